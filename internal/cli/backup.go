package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/base/logging"
	"gamed/internal/base/wait"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/config/textfile"
	"gamed/internal/store/archive"
)

// A backup that fails, because a node has died or partitions have moved, is retried after a delay.
const (
	maxBackupAttempts = 20
	backupRetryDelay  = time.Second
	backupIdleTimeout = time.Minute // how long the node may send nothing
)

// standardStream stands for standard output or input in the place of a file's name.
const standardStream = "-"

// backupClient downloads backups.
type backupClient struct {
	*cmdkit.AdminClient
	env *Env
}

func newBackup(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup FILE",
		Short: "Back up all accounts and rooms of a running cluster to one file",
		Long: `Works through any node, and needs a token with the role backup or admin. The cluster must have a store: files or a database.
Play continues. A payment that is in transit between two accounts is neither lost nor doubled in the backup.
If a node dies meanwhile, the backup restarts.
FILE appears only when it is complete and its checksum is correct. It contains the players' data, so only its owner may read it.

If FILE is a directory, the backup gets a timestamped name. If it is -, the backup goes to standard output. If a node dies then,
the backup can restart only within its first 16 MiB. Later it fails with exit code 1, and gamed restore rejects what was written.

--keep counts only the successors that have at least half of a backup's size. So the backups of a cluster that has lost its data do not
replace the real ones. The command warns while the directory has such a larger backup.

With --every, the command keeps running, and takes a backup whenever the directory's last complete one is that old. It retries after a
failure. If it runs as root, it gives its files to the directory's owner.`,
		Example: `  gamed backup monday.gamed
  gamed backup /backups --keep 14
  gamed backup /backups --keep 14 --every 24h --metrics 127.0.0.1:7304
  gamed backup - | zstd >monday.zst
  gamed backup --check monday.gamed`,
		Args: cmdkit.ArgsFromUsage,
	}

	a := backupClient{AdminClient: cmdkit.AddLazyAdminClient(cmd, &e.Process), env: e}
	isCheck := cmd.Flags().Bool("check", false, "verify FILE and summarize its contents, without contacting a node")
	keep := cmd.Flags().Uint("keep", 0, "with a directory: after a complete backup, delete all but the newest `N` (default: keep all)")
	every := cmd.Flags().Duration("every", 0, "with a directory: keep running, and take a backup at this `INTERVAL`")
	metricsAddr := cmd.Flags().String("metrics", "", "with --every: serve the time of the last complete backup at `HOST:PORT`/metrics")
	cmd.MarkFlagsMutuallyExclusive("check", "keep")
	cmd.MarkFlagsMutuallyExclusive("check", "every")

	cmd.RunE = e.Interruptible(func(ctx context.Context, args []string) error {
		path := args[0]
		if *isCheck {
			return checkBackup(ctx, e, path)
		}
		if cmd.Flags().Changed("every") || *metricsAddr != "" {
			if *every < time.Second || !isDirectory(path) {
				return cmdkit.UsageError(errors.New("scheduled backups need an existing directory, and --every with 1s or more"))
			}
			schedule := BackupSchedule{client: a, dir: path, keep: int(*keep), interval: *every}
			return schedule.run(ctx, *metricsAddr)
		}
		if err := a.ResolveURLAndToken(); err != nil {
			return err
		}

		switch {
		case isDirectory(path):
			return a.saveBackupInDirectory(ctx, path, int(*keep))
		case *keep > 0:
			return cmdkit.UsageError(fmt.Errorf("--keep needs an existing directory, and %s is not one", path))
		case path == standardStream:
			return a.streamBackup(ctx)
		}
		return a.saveBackup(ctx, path)
	})
	return cmd
}

var errDamagedRecords = errors.New("damaged records")

func printBackup(out io.Writer, s archive.Summary) error {
	total := 0
	var rows []string
	for _, kind := range slices.Sorted(maps.Keys(s.Entities)) {
		rows = append(rows, cmdkit.FormatRow("%s\t%d", kind, s.Entities[kind]))
		total = total + s.Entities[kind]
	}

	fmt.Fprintf(out, "✓ %s of cluster %s, from %s, written by gamed %s\nsha256 %s\n", admin.Plural(total, "record"),
		cmdkit.Printable(s.Cluster), s.Time.Format(time.RFC3339), cmdkit.Printable(s.Version), s.SHA256)
	cmdkit.PrintColumns(out, "KIND\tRECORDS", rows)
	for _, key := range s.Damaged {
		fmt.Fprintf(out, "✗ %s was damaged in the store, and is missing\n", cmdkit.Printable(key))
	}
	if len(s.Damaged) > 0 {
		return cmdkit.ProblemError(fmt.Errorf("the backup is missing %d %w: keep the previous backup too", len(s.Damaged), errDamagedRecords))
	}
	return nil
}

// datedBackupName is the name of a backup in a directory, as a layout of package time. The names sort by age.
const datedBackupName = "backup-20060102T150405Z.gamed"

func isDirectory(path string) bool {
	info, err := os.Stat(path)
	return path != standardStream && err == nil && info.IsDir()
}

// damagedSuffix marks a backup in a directory that is missing damaged records, so that it never counts as complete.
const damagedSuffix = ".damaged"

// listDatedBackups returns the paths of the backups that saveBackupInDirectory has written, the oldest first.
func listDatedBackups(dir string) ([]string, error) { return listDatedFiles(dir, datedBackupName) }

func listDatedFiles(dir, layout string) (paths []string, err error) {
	entries, err := os.ReadDir(dir)
	for _, entry := range entries {
		if _, notDated := time.Parse(layout, entry.Name()); notDated == nil {
			paths = append(paths, filepath.Join(dir, entry.Name()))
		}
	}
	return paths, err
}

func datedBackupPath(dir string, began time.Time) string {
	return filepath.Join(dir, began.UTC().Format(datedBackupName))
}

// saveBackupInDirectory deletes complete backups only after a complete new one.
func (a backupClient) saveBackupInDirectory(ctx context.Context, dir string, keep int) error {
	path, err := a.saveDatedBackup(ctx, dir, time.Now())
	if path == "" {
		return err
	}
	return errors.Join(err, a.rotateBackups(path, keep))
}

// saveDatedBackup returns the path of the new backup, or "" if there is none. A damaged backup has both a path and an error.
func (a backupClient) saveDatedBackup(ctx context.Context, dir string, began time.Time) (path string, err error) {
	path = datedBackupPath(dir, began)
	switch err = a.saveBackup(ctx, path); {
	case err == nil:
		return path, nil
	case !errors.Is(err, errDamagedRecords):
		return "", err
	}

	if notRenamed := os.Rename(path, path+damagedSuffix); notRenamed != nil {
		return "", errors.Join(err, notRenamed)
	}
	return path + damagedSuffix, err
}

// saveBackup downloads a backup beside the file, so that a failure does not destroy the last good one.
func (a backupClient) saveBackup(ctx context.Context, path string) error {
	if old, err := os.Lstat(path); err == nil && !old.Mode().IsRegular() {
		return cmdkit.UsageError(fmt.Errorf("%s is not a regular file: use gamed backup - to write to a pipe", path))
	}

	var summary archive.Summary
	hasFile := false
	err := textfile.Replace(path, func(file *os.File) (err error) {
		hasFile = true
		summary, err = a.downloadBackup(ctx, &backupFile{file: file})
		return err
	})

	switch {
	case !hasFile:
		return cmdkit.UsageError(err)
	case err != nil:
		return err
	}
	return printBackup(a.env.Stdout, summary)
}

// streamBackup writes a backup to standard output, and its summary to standard error.
func (a backupClient) streamBackup(ctx context.Context) error {
	if logging.IsTerminal(a.env.Stdout) {
		return cmdkit.UsageError(errors.New("cannot write a backup to a terminal: add >FILE. In a container, run it without one (exec -T)"))
	}

	pipe := &backupPipe{out: a.env.Stdout}
	summary, err := a.downloadBackup(ctx, pipe)
	if err == nil {
		err = pipe.flush()
	}
	if err != nil {
		return err
	}
	return printBackup(a.env.Stderr, summary)
}

// backupSink receives a backup while it is downloaded.
type backupSink interface {
	io.Writer
	// rewind discards what was written, so that the backup can be retried.
	rewind() error
}

// bytesPerSync bounds the unsynced part of a backup file. A node on the same disk would wait while the kernel flushes it all at once.
const bytesPerSync = 2 << 20

type backupFile struct {
	file     *os.File
	unsynced int // bytes
}

func (f *backupFile) Write(b []byte) (int, error) {
	n, err := f.file.Write(b)
	f.unsynced += n
	if err != nil || f.unsynced < bytesPerSync {
		return n, err
	}
	f.unsynced = 0
	return n, f.file.Sync()
}

func (f *backupFile) rewind() error {
	_, err := f.file.Seek(0, io.SeekStart)
	return errors.Join(err, f.file.Truncate(0))
}

// pipeBufferBytes is how much of a backup is buffered in memory before it goes into a pipe. A temporary file would hold all of it, but a
// container often has no place for one.
const pipeBufferBytes = 16 << 20

// backupPipe is a backupSink that can rewind only until it has flushed.
type backupPipe struct {
	out        io.Writer
	buffer     []byte
	hasFlushed bool
}

func (p *backupPipe) Write(b []byte) (int, error) {
	p.buffer = append(p.buffer, b...)
	if !p.hasFlushed && len(p.buffer) < pipeBufferBytes {
		return len(b), nil
	}
	return len(b), p.flush()
}

func (p *backupPipe) flush() error {
	_, err := p.out.Write(p.buffer)
	p.buffer = p.buffer[:0]
	p.hasFlushed = true
	return err
}

func (p *backupPipe) rewind() error {
	if p.hasFlushed {
		return errors.New("what went to standard output is incomplete: delete it, and run the backup again")
	}
	p.buffer = p.buffer[:0]
	return nil
}

func (a backupClient) downloadBackup(ctx context.Context, sink backupSink) (archive.Summary, error) {
	for attempt := 1; ; attempt++ {
		summary, mayRetry, err := a.downloadBackupOnce(ctx, sink)
		if err == nil {
			return summary, nil
		}
		if notRewound := sink.rewind(); notRewound != nil {
			return summary, fmt.Errorf("%s; %w", cmdkit.Printable(err.Error()), notRewound)
		}
		if !mayRetry || attempt == maxBackupAttempts || ctx.Err() != nil {
			return summary, err
		}

		fmt.Fprintln(a.env.Stderr, "beginning again:", cmdkit.Printable(err.Error()))
		if !wait.Sleep(ctx, backupRetryDelay) {
			return summary, context.Cause(ctx)
		}
	}
}

func (a backupClient) downloadBackupOnce(ctx context.Context, to io.Writer) (s archive.Summary, mayRetry bool, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	idleTimer := time.AfterFunc(backupIdleTimeout, cancel)
	defer idleTimer.Stop()

	body, err := admin.GetBackup.Download(ctx, &a.Client)
	if refusal, ok := errors.AsType[*admin.StatusError](err); ok && refusal.Status == http.StatusServiceUnavailable {
		return s, true, err
	}
	if err != nil {
		return s, false, err
	}
	defer body.Close()

	out := &errorRecorder{Writer: to}
	progress := progressCounter{out: a.env.Stderr, label: "records received"}
	s, err = archive.Read(io.TeeReader(body, out), func([]byte) error {
		progress.incrementAndReport()
		idleTimer.Reset(backupIdleTimeout)
		return nil
	})
	if out.err != nil {
		return s, false, out.err
	}
	return s, true, err
}

// errorRecorder remembers that a write has failed. A reader behind io.TeeReader may mistake the error for the end of its input.
type errorRecorder struct {
	io.Writer
	err error
}

func (r *errorRecorder) Write(b []byte) (int, error) {
	n, err := r.Writer.Write(b)
	if err != nil {
		r.err = err
	}
	return n, err
}
