package cli

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// storedBackup is a file in a directory of backups.
type storedBackup struct {
	path string
	size int64 // in bytes
}

// dwarfs reports whether a newer backup is too small to replace b. A cluster that has lost its volumes starts empty, and its backups are
// complete.
func (b storedBackup) dwarfs(newer storedBackup) bool { return b.size > 2*newer.size }

// backupHistory returns the backup at path, and then the others of its directory, the newest first. Damaged and complete backups have
// separate histories, so that neither kind replaces the other.
func backupHistory(path string) ([]storedBackup, error) {
	layout := datedBackupName
	if strings.HasSuffix(path, damagedSuffix) {
		layout += damagedSuffix
	}
	paths, err := listDatedFiles(filepath.Dir(path), layout)
	if err != nil {
		return nil, err
	}
	paths = slices.DeleteFunc(paths, func(other string) bool { return other == path }) // with a wrong clock it may not sort last

	var history []storedBackup
	for _, file := range slices.Backward(append(paths, path)) {
		info, err := os.Stat(file)
		if err != nil {
			return nil, err
		}
		history = append(history, storedBackup{path: file, size: info.Size()})
	}
	return history, nil
}

// warnIfShrunk names the last backup that dwarfs the first one of a history.
func warnIfShrunk(out io.Writer, history []storedBackup) {
	newest := history[0]
	if i := slices.IndexFunc(history, func(old storedBackup) bool { return old.dwarfs(newest) }); i >= 0 {
		fmt.Fprintf(out, "warning: the newest backup has only %d bytes, and %s has %d. If the cluster has lost its data, restore that file. "+
			"If it has shrunk on purpose, delete the large backups: --keep does not replace them with far smaller ones\n",
			newest.size, history[i].path, history[i].size)
	}
}

// warnIfDamagedIsNewer names the last damaged backup beside a complete one. After weeks of damage the complete one is weeks old.
func warnIfDamagedIsNewer(out io.Writer, complete string) {
	damaged, _ := listDatedFiles(filepath.Dir(complete), datedBackupName+damagedSuffix) // the caller has just read the directory
	if n := len(damaged); n > 0 && damaged[n-1] > complete {
		fmt.Fprintf(out, "warning: %s is newer, but is missing damaged records. To restore it instead, name that file\n", damaged[n-1])
	}
}

// rotateBackups deletes the backups beside the new one at path that have keep successors of at least half their size. So at most keep
// files stay for each halving of the size. If keep is 0, it deletes none.
func (a backupClient) rotateBackups(path string, keep int) error {
	fmt.Fprintln(a.env.Stdout, "written to", path)
	history, err := backupHistory(path)
	if err != nil {
		return err
	}
	warnIfShrunk(a.env.Stderr, history)
	if keep <= 0 {
		return nil
	}

	var kept []storedBackup
	for _, backup := range history {
		successors := 0
		for _, newer := range kept {
			if !backup.dwarfs(newer) {
				successors++
			}
		}
		if successors < keep {
			kept = append(kept, backup)
			continue
		}

		if err := os.Remove(backup.path); err != nil {
			return err
		}
		fmt.Fprintln(a.env.Stdout, "deleted", backup.path)
	}
	return nil
}
