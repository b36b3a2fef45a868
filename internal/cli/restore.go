package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"gamed/internal/base/logging"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/archive"
)

func newRestore(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Restore a backup into the store of a new cluster",
		Long: `Run it before any node of the new cluster starts. The store must be empty, and need not be of the kind that the backup
came from. With files, restore into the data directory of one node, and start the others with empty ones: they catch up.
Start them all with --expect 3 or more, so that no payment is accepted on one disk.
A backup that is truncated or damaged is rejected before anything is written to the store.

If FILE is a directory, its newest backup is restored. If it is -, the backup comes from standard input. Piped input is buffered
in a temporary file until it is verified: in the data directory, or else in TMPDIR.`,
		Example: `  gamed restore monday.gamed --data-dir /var/lib/gamed
  gamed restore monday.gamed --store postgres://gamed@db/gamed
  zstdcat monday.zst | gamed restore - --data-dir /var/lib/gamed`,
		Args: cmdkit.ArgsFromUsage,
	}

	c := addStoreFlags(cmd, e)
	cmd.RunE = e.Interruptible(func(ctx context.Context, args []string) error {
		if err := c.resolveLocation(); err != nil {
			return err
		}

		backup, err := openBackup(e, args[0])
		if err != nil {
			return err
		}
		defer backup.close()

		summary, err := backup.verifyAndRewind(ctx, c.temporaryDir())
		if err == nil {
			err = c.withOpenStore(ctx, func(ctx context.Context) error { return c.restoreBackup(ctx, backup) }, accessWrite)
		}
		if err != nil {
			return err
		}

		fmt.Fprintln(e.Stderr, "restored into the store, from which the nodes will start")
		return printBackup(e.Stdout, summary)
	})
	return cmd
}

// backupSource is a backup that is open for reading.
type backupSource struct {
	name  string // for messages
	in    io.Reader
	file  *os.File // nil: it is standard input
	spool *os.File // the temporary copy of a pipe, or nil
}

// openBackup opens a file, the newest backup in a directory, or standard input.
func openBackup(e *Env, path string) (*backupSource, error) {
	if path == standardStream {
		if logging.IsTerminal(e.Stdin) {
			return nil, cmdkit.UsageError(errors.New("cannot read a backup from a terminal: add <FILE. In a container, " +
				"run it without one (run -T)"))
		}
		return &backupSource{name: "on standard input", in: e.Stdin}, nil
	}

	if isDirectory(path) {
		backups, err := listDatedBackups(path)
		if len(backups) == 0 {
			return nil, cmdkit.UsageError(cmp.Or(err, fmt.Errorf("gamed backup has written no backup into the directory %s: name a file", path)))
		}
		path = backups[len(backups)-1]
		fmt.Fprintf(e.Stderr, "the newest backup of %d is %s\n", len(backups), path)
		if history, err := backupHistory(path); err == nil { // an unreadable old file must not prevent the restore
			warnIfShrunk(e.Stderr, history)
		}
		warnIfDamagedIsNewer(e.Stderr, path)
	}

	file, err := os.Open(path)
	if err != nil {
		return nil, cmdkit.UsageError(err)
	}
	return &backupSource{name: path, in: file, file: file}, nil
}

func (b *backupSource) close() {
	if b.file != nil {
		_ = b.file.Close()
	}
	if b.spool != nil {
		_ = b.spool.Close()
		_ = os.Remove(b.spool.Name()) // needed only on Windows; elsewhere the file was removed while open
	}
}

// forEachRecord reads the backup, and calls visit for each entity.
func (b *backupSource) forEachRecord(visit func(w store.Write, sizeBytes int) error) (archive.Summary, error) {
	summary, err := archive.Read(b.in, func(line []byte) error {
		w, err := archive.ParseLine(line)
		if err != nil {
			return fmt.Errorf("it is damaged: %w", err)
		}
		return visit(w, len(line))
	})
	if err != nil {
		return summary, cmdkit.ProblemError(fmt.Errorf("backup %s: %w", b.name, err))
	}
	return summary, nil
}

// verify reads the whole backup. If ctx is done first, the read continues until the process exits: a read from a pipe cannot be
// interrupted.
func (b *backupSource) verify(ctx context.Context) (archive.Summary, error) {
	var summary archive.Summary
	done := make(chan error, 1)
	go func() {
		var err error
		summary, err = b.forEachRecord(func(store.Write, int) error { return nil })
		done <- err
	}()

	select {
	case err := <-done:
		return summary, err
	case <-ctx.Done():
		return archive.Summary{}, context.Cause(ctx)
	}
}

// verifyAndRewind is verify for a backup that is read a second time. For that, a pipe is copied into a file in spoolDir.
func (b *backupSource) verifyAndRewind(ctx context.Context, spoolDir string) (archive.Summary, error) {
	again := b.file
	copied := &errorRecorder{}
	if !isRegularFile(b.file) {
		if err := b.createSpool(spoolDir); err != nil {
			return archive.Summary{}, cmdkit.UsageError(fmt.Errorf("a backup from a pipe needs a temporary file in --data-dir or TMPDIR: %w", err))
		}
		again = b.spool
		copied.Writer = b.spool
		b.in = io.TeeReader(b.in, copied)
	}

	summary, err := b.verify(ctx)
	if ctx.Err() == nil && copied.err != nil {
		err = fmt.Errorf("buffer the backup in a temporary file: %w", copied.err)
	}
	if err != nil {
		return summary, err
	}

	b.in = again
	_, err = again.Seek(0, io.SeekStart)
	return summary, err
}

func (b *backupSource) createSpool(dir string) (err error) {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}

	b.spool, err = os.CreateTemp(dir, "restore-")
	if err == nil {
		_ = os.Remove(b.spool.Name()) // so that a kill leaves no players' data behind. This fails on Windows
	}
	return err
}

func isRegularFile(file *os.File) bool {
	info, err := file.Stat() // a nil file returns an error
	return err == nil && info.Mode().IsRegular()
}

func checkBackup(ctx context.Context, e *Env, path string) error {
	backup, err := openBackup(e, path)
	if err != nil {
		return err
	}
	defer backup.close()

	summary, err := backup.verify(ctx)
	if err != nil {
		return err
	}
	return printBackup(e.Stdout, summary)
}

func (c *storeCommand) restoreBackup(ctx context.Context, backup *backupSource) error {
	notEmpty := errors.New("the store is not empty, and a restore creates a new cluster: give it an empty directory or database")
	for partition := range uint16(shard.Partitions) {
		if err := c.store.Scan(ctx, partition, func(store.Record, error) error { return notEmpty }); errors.Is(err, notEmpty) {
			return cmdkit.ProblemError(notEmpty)
		} else if err != nil {
			return cmdkit.UnreachableError(err)
		}
	}

	im := c.newImporter()
	if err := im.prepareStoreForImport(ctx); err != nil {
		return err
	}

	_, err := backup.forEachRecord(func(w store.Write, size int) error { // a backup has each key once, so nothing is merged
		im.progress.incrementAndReport()
		return errors.Join(im.queueRecord(ctx, w, size), ctx.Err())
	})
	if err == nil {
		err = im.savePendingRecords(ctx)
	}
	if err == nil {
		err = im.finishImport(ctx)
	}
	if err != nil {
		return cmdkit.UnreachableError(fmt.Errorf("the restore is incomplete; empty the store and retry: %w", err))
	}
	return nil
}
