package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"os"
	"slices"
	"time"

	"github.com/cenkalti/backoff/v5"
	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/config/textfile"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/archive"
)

// A backup that fails, because a node has died or partitions have moved, begins again after a pause.
const (
	maxBackupAttempts = 20
	backupRetryDelay  = time.Second
	backupIdleTimeout = time.Minute // how long the node may send nothing
)

func newBackup(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "backup FILE",
		Short: "Write all accounts and rooms of a running cluster to one file",
		Long: `Asks any node, and needs a token with the role admin. The cluster must have a store: files or a database.
Players play on. Money that is on its way is counted once. If a node dies meanwhile, the backup begins again.
FILE appears only when it is complete and its checksum is right. It has the players' data, so only its owner may read it.`,
		Example: `  gamed backup monday.gamed
  gamed backup --check monday.gamed`,
		Args: ArgsFromUsage,
	}

	a := addLazyAdminClient(cmd, e)
	isCheck := cmd.Flags().Bool("check", false, "ask no node: read FILE, and say what is in it")
	cmd.RunE = e.Interruptible(func(ctx context.Context, args []string) (err error) {
		var summary archive.Summary
		if *isCheck {
			summary, err = checkBackup(args[0])
		} else {
			summary, err = a.saveBackup(ctx, args[0])
		}
		if err != nil {
			return err
		}
		return printBackup(e.Stdout, summary)
	})
	return cmd
}

func printBackup(out io.Writer, s archive.Summary) error {
	total := 0
	var rows []string
	for _, kind := range slices.Sorted(maps.Keys(s.Entities)) {
		rows = append(rows, FormatRow("%s\t%d", kind, s.Entities[kind]))
		total = total + s.Entities[kind]
	}

	fmt.Fprintf(out, "✓ %d records of cluster %s, from %s, written by gamed %s\nsha256 %s\n",
		total, Printable(s.Cluster), s.Time.Format(time.RFC3339), Printable(s.Version), s.SHA256)
	PrintColumns(out, "KIND\tRECORDS", rows)
	for _, key := range s.Damaged {
		fmt.Fprintf(out, "✗ %s was damaged in the store, and is missing\n", Printable(key))
	}
	if len(s.Damaged) > 0 {
		return ProblemError(fmt.Errorf("the backup lacks %d damaged records: keep the backup before it too", len(s.Damaged)))
	}
	return nil
}

// saveBackup downloads a backup beside the file, so that a failure does not destroy the last good one.
func (a *adminClient) saveBackup(ctx context.Context, path string) (s archive.Summary, err error) {
	if err := a.resolveURLAndToken(); err != nil {
		return s, err
	}
	if old, err := os.Lstat(path); err == nil && !old.Mode().IsRegular() || path == "-" {
		return s, UsageError(fmt.Errorf("%s is no ordinary file: a backup may have to begin again, so it cannot go to a pipe", path))
	}

	hasFile := false
	err = textfile.Replace(path, func(file *os.File) (err error) {
		hasFile = true
		s, err = backoff.Retry(ctx, func() (archive.Summary, error) { return a.downloadBackupOnce(ctx, file) },
			backoff.WithBackOff(backoff.NewConstantBackOff(backupRetryDelay)), backoff.WithMaxTries(maxBackupAttempts),
			backoff.WithMaxElapsedTime(0),
			backoff.WithNotify(func(err error, _ time.Duration) {
				fmt.Fprintln(a.env.Stderr, "beginning again:", Printable(err.Error()))
			}))
		return err
	})

	if !hasFile {
		return s, UsageError(err)
	}
	return s, err
}

func (a *adminClient) downloadBackupOnce(ctx context.Context, file *os.File) (s archive.Summary, err error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	idleTimer := time.AfterFunc(backupIdleTimeout, cancel)
	defer idleTimer.Stop()

	body, err := a.Backup(ctx)
	if refusal, ok := errors.AsType[*admin.StatusError](err); ok && refusal.Status == http.StatusServiceUnavailable {
		return s, err
	}
	if err != nil {
		return s, backoff.Permanent(err)
	}
	defer body.Close()

	if err := file.Truncate(0); err != nil {
		return s, backoff.Permanent(err)
	}

	progress := progressCounter{out: a.env.Stderr, label: "records received"}
	s, err = archive.Read(io.TeeReader(body, io.NewOffsetWriter(file, 0)), func([]byte) error {
		progress.incrementAndReport()
		idleTimer.Reset(backupIdleTimeout)
		return nil
	})
	if errors.As(err, new(*os.PathError)) {
		return s, backoff.Permanent(err)
	}
	return s, err
}

// readBackup calls visit for each entity of a backup file.
func readBackup(path string, visit func(w store.Write, size int) error) (s archive.Summary, err error) {
	file, err := os.Open(path)
	if err != nil {
		return s, UsageError(err)
	}
	defer file.Close()

	s, err = archive.Read(file, func(line []byte) error {
		w, err := archive.ParseLine(line)
		if err != nil {
			return fmt.Errorf("it is damaged: %w", err)
		}
		return visit(w, len(line))
	})
	if err != nil {
		return s, ProblemError(fmt.Errorf("backup %s: %w", path, err))
	}
	return s, nil
}

func checkBackup(path string) (archive.Summary, error) {
	return readBackup(path, func(store.Write, int) error { return nil })
}

func newRestore(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "restore FILE",
		Short: "Fill the store of a new cluster from a backup",
		Long: `Run it before any node of the new cluster starts. The store must be empty, and need not be of the kind that the backup came from.
With files, restore into the data directory of one node, and start the others with empty ones: they are filled.
A backup that is cut off or damaged is refused before anything is written.`,
		Example: `  gamed restore monday.gamed --data-dir /var/lib/gamed
  gamed restore monday.gamed --store postgres://gamed@db/gamed`,
		Args: ArgsFromUsage,
	}

	c := addStoreFlags(cmd, e)
	cmd.RunE = e.Interruptible(func(ctx context.Context, args []string) error {
		summary, err := checkBackup(args[0])
		if err == nil {
			err = c.withOpenStore(ctx, func(ctx context.Context) error { return c.restoreBackup(ctx, args[0]) }, accessWrite)
		}
		if err != nil {
			return err
		}
		fmt.Fprintln(e.Stderr, "restored: now start the nodes")
		return printBackup(e.Stdout, summary)
	})
	return cmd
}

func (c *storeCommand) restoreBackup(ctx context.Context, path string) error {
	notEmpty := errors.New("the store is not empty, and a restore makes a new cluster: give it an empty directory or database")
	for partition := range uint16(shard.Partitions) {
		if err := c.store.Scan(ctx, partition, func(store.Record, error) error { return notEmpty }); errors.Is(err, notEmpty) {
			return ProblemError(notEmpty)
		} else if err != nil {
			return UnreachableError(err)
		}
	}

	im := c.newImporter()
	if err := im.prepareStoreForImport(ctx); err != nil {
		return err
	}

	_, err := readBackup(path, func(w store.Write, size int) error { return errors.Join(im.queueRecord(ctx, w, size), ctx.Err()) })
	if err == nil {
		err = im.savePendingRecords(ctx)
	}
	if err == nil {
		err = im.finishImport(ctx)
	}
	if err != nil {
		return UnreachableError(fmt.Errorf("the restore is incomplete; empty the store and begin again: %w", err))
	}
	return nil
}
