package cli

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/cluster/consensus"
	"gamed/internal/node/memlimit"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/archive"
	"gamed/internal/store/files"
	"gamed/internal/store/postgres"
)

// storeCommand is a command that works on a store without a node.
type storeCommand struct {
	env          *Env
	url, dataDir string
	force        bool
	roles        []string

	store          store.Store
	raftLog        *files.Log         // nil: the store is a database
	heldPartitions shard.PartitionSet // the partitions that the store has completely. A data directory may have old states of others
}

func newStore(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "store",
		Short: "Check, export and import the stored accounts and rooms",
		Long: `Works on the store itself, without a node: on a data directory while its node is stopped, or on the database.
For a running cluster, see gamed backup.

In a cluster with files, each directory has the partitions that its node owned or copied. Export all of them; import takes the newest
state of each entity, in whatever order the exports come.`,
		Example: `  gamed store check --data-dir /var/lib/gamed
  gamed store export --store postgres://gamed@db/gamed | zstd >backup.jsonl.zst
  zstdcat backup.jsonl.zst | gamed store import --data-dir /var/lib/gamed`,
		Args: cmdkit.RejectUnknownCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}

	c := addStoreFlags(cmd, e)
	sub := func(use, short, long string, needs storeAccess, run func(context.Context) error) *cobra.Command {
		sub := &cobra.Command{Use: use, Short: short, Long: long, Args: cobra.NoArgs}
		sub.RunE = e.Interruptible(func(ctx context.Context, _ []string) error { return c.withOpenStore(ctx, run, needs) })
		cmd.AddCommand(sub)
		return sub
	}

	sub("check", "Verify the checksum of every record (exit code 1 if any are damaged)",
		`Reads all records and lists the damaged ones. The bytes of damaged records stay in the store.
In a cluster with files, start that node with an empty directory: it catches up from the others. Otherwise see docs/guides/storage.md.`,
		accessRead, c.reportDamagedRecords)
	sub("export", "Write all records to standard output, one JSON object per line",
		`Each line has the fields that import reads: key, partition, term and count (together the record's version), and state (base64).
The field parts repeats each game's state in human-readable form. Progress goes to standard error.`, accessRead, c.exportRecords)
	sub("import", "Read records from standard input, as export writes them",
		`An import creates a new cluster, so stop all nodes first. With files, import into one empty data directory, and start
the other nodes with empty ones: they catch up. Existing entities are kept, unless --force is given.
The keys are kept in temporary files meanwhile: in the data directory, or else in TMPDIR.`,
		accessWrite, c.importFromStdin).Flags().BoolVar(&c.force, "force", false, "overwrite entities that already exist in the store")

	sub("migrate", "Create the tables in a database, and grant privileges to the nodes' role",
		`Run it as the database's owner, if the nodes' role may not create tables. It changes nothing that already exists:

  gamed store migrate --store postgres://owner@db/gamed --grant gamed_nodes`,
		accessWriteDatabase, c.migrateDatabase).Flags().StringArrayVar(&c.roles, "grant", nil,
		"grant this `ROLE` the minimum privileges that a node needs")
	return cmd
}

// storeAccess says what a command does with the store.
type storeAccess uint8

const (
	accessRead storeAccess = iota
	accessWrite
	accessWriteDatabase
)

// resolveLocation takes the store from the environment if no flag names it. It fails if nothing does.
func (c *storeCommand) resolveLocation() error {
	if c.url == "" && c.dataDir == "" {
		c.url = c.env.Getenv("GAMED_STORE")
		c.dataDir = c.env.Getenv("GAMED_DATA_DIR")
	}
	if !store.IsDatabase(c.url) && c.dataDir == "" {
		return cmdkit.UsageError(errors.New("a store is required: use --data-dir DIR of a stopped node, or --store postgres://…"))
	}
	return nil
}

// withOpenStore opens the store, calls run and closes the store.
func (c *storeCommand) withOpenStore(ctx context.Context, run func(context.Context) error, access storeAccess) (err error) {
	if err := c.resolveLocation(); err != nil && access != accessWriteDatabase {
		return err
	}
	for p := range uint16(shard.Partitions) {
		c.heldPartitions.Add(p)
	}

	memory := memlimit.Apply()
	switch {
	case store.IsDatabase(c.url) && access == accessRead:
		c.store, err = postgres.OpenReadOnly(c.url)
	case store.IsDatabase(c.url):
		c.store, err = postgres.Open(c.url)
	case access == accessWriteDatabase:
		return cmdkit.UsageError(errors.New("a database is required: use --store postgres://…"))
	default:
		// A command that only reads creates nothing, so a typo produces no empty backup.
		err = c.openFileStore(access == accessRead, memory.Bytes)
	}

	if c.raftLog != nil {
		defer c.raftLog.Close()
	}
	if err != nil {
		return cmdkit.UnreachableError(err)
	}
	return errors.Join(run(ctx), c.store.Close())
}

func (c *storeCommand) openFileStore(readOnly bool, memoryBytes uint64) (err error) {
	c.raftLog, err = files.OpenLog(c.dataDir, readOnly)
	if err != nil && !errors.Is(err, fs.ErrNotExist) { // entities can be read without a Raft log
		return err
	}

	if c.raftLog != nil && len(c.raftLog.Read()) > 0 {
		t, member, err := consensus.ReadLog(c.raftLog.Read())
		if err != nil {
			return fmt.Errorf("data directory %s: %w", c.dataDir, err)
		}
		for p, assignment := range &t.Assignments {
			if !slices.ContainsFunc(assignment.Replicas, func(s shard.Replica) bool { return s.Member == member && s.IsHolder() }) {
				c.heldPartitions.Remove(uint16(p))
			}
		}
	}

	c.store, err = files.Open(c.dataDir, files.Options{ReadOnly: readOnly, CacheBytes: int(min(memoryBytes/8, maxCommandCacheBytes))})
	return err
}

// maxCommandCacheBytes limits the file store's cache. A command reads or writes each record once, so more would not help.
const maxCommandCacheBytes = 64 << 20

// temporaryDir returns the directory for large temporary files.
func (c *storeCommand) temporaryDir() string {
	return cmp.Or(c.dataDir, c.env.Getenv("TMPDIR"), os.TempDir())
}

func addStoreFlags(cmd *cobra.Command, e *Env) *storeCommand {
	c := &storeCommand{env: e}
	f := cmd.PersistentFlags()
	f.StringVar(&c.url, "store", "", "`URL` of the database (environment GAMED_STORE)")
	f.StringVar(&c.dataDir, "data-dir", "", "`DIR` of a stopped node (environment GAMED_DATA_DIR)")
	return c
}

func (c *storeCommand) migrateDatabase(ctx context.Context) error {
	if err := c.store.(*postgres.Store).Migrate(ctx, c.roles); err != nil {
		return cmdkit.UnreachableError(err)
	}
	_, err := fmt.Fprintln(c.env.Stdout, "✓ the tables are up to date")
	return err
}

// forEachRecord calls visit for all entities of the partitions that the store holds, from a consistent snapshot.
func (c *storeCommand) forEachRecord(ctx context.Context, visit func(r store.Record, damage error) error) error {
	snapshot, err := c.store.Snapshot(ctx)
	if err != nil {
		return cmdkit.UnreachableError(err)
	}
	defer snapshot.Close()

	for p := range c.heldPartitions.All {
		if err := snapshot.Scan(ctx, p, visit); err != nil {
			return cmdkit.UnreachableError(fmt.Errorf("read partition %d: %w", p, err))
		}
	}
	return nil
}

// progressCounter shows the progress on standard error, once a second.
type progressCounter struct {
	out          io.Writer
	label        string
	count        int
	nextReportAt time.Time
}

func (c *progressCounter) incrementAndReport() {
	c.count++
	if c.count%256 == 0 && time.Now().After(c.nextReportAt) {
		c.nextReportAt = time.Now().Add(time.Second)
		_, _ = fmt.Fprintf(c.out, "%d %s\n", c.count, c.label) // an error only means that nobody reads it
	}
}

// reportDamagedRecords reads all records and reports the corrupt ones.
func (c *storeCommand) reportDamagedRecords(ctx context.Context) error {
	seen := progressCounter{out: c.env.Stderr, label: "records read"}
	damaged := 0
	size := 0
	err := c.forEachRecord(ctx, func(r store.Record, damage error) (err error) {
		if damage != nil {
			damaged++
			return c.printDamage(r.Key, store.Readable(r, damage))
		}
		seen.incrementAndReport()
		size += r.Sections.Change().Len()
		return nil
	})

	switch {
	case err != nil:
		return err
	case damaged > 0:
		return cmdkit.ProblemError(fmt.Errorf("%d records are damaged, %d are intact: %s", damaged, seen.count, c.repairAdvice()))
	}

	_, err = fmt.Fprintf(c.env.Stdout, "✓ %s, %d bytes\n", admin.Plural(seen.count, "record"), size)
	return err
}

// printDamage prints the outdated state of a damaged entity, if there is one, as a line for gamed store import.
func (c *storeCommand) printDamage(key string, outdated store.Record) error {
	_, err := fmt.Fprintf(c.env.Stdout, "✗ %s is damaged\n", cmdkit.Printable(key))
	if err != nil || outdated.Version.IsZero() {
		return err
	}

	line := archive.LineOf(outdated)
	line.Parts = archive.Readable(outdated.Sections)
	fmt.Fprintln(c.env.Stdout, "  This older state is left. It may lack acknowledged changes, so only gamed store import brings it back:")
	return json.NewEncoder(c.env.Stdout).Encode(line)
}

func (c *storeCommand) repairAdvice() string {
	if c.raftLog == nil {
		return "replace the damaged ones from a backup with gamed store import --force"
	}
	return "if other nodes have copies, start this one with an empty directory. Otherwise export what is left, and import it into an empty " +
		"directory, together with the damaged ones from a backup"
}

// exportRecords writes all records as lines of JSON.
func (c *storeCommand) exportRecords(ctx context.Context) error {
	out := bufio.NewWriterSize(c.env.Stdout, 1<<16)
	enc := json.NewEncoder(out)
	done := progressCounter{out: c.env.Stderr, label: "records exported"}
	damaged := 0
	err := c.forEachRecord(ctx, func(r store.Record, damage error) error {
		if damage != nil {
			damaged++
			return nil
		}
		done.incrementAndReport()
		line := archive.LineOf(r)
		line.Parts = archive.Readable(r.Sections)
		return enc.Encode(line)
	})
	if err := errors.Join(err, out.Flush()); err != nil {
		return err
	}

	fmt.Fprintf(c.env.Stderr, "%s exported\n", admin.Plural(done.count, "record"))
	if damaged > 0 {
		return cmdkit.ProblemError(fmt.Errorf("%d damaged records are left out (see gamed store check)", damaged))
	}
	return nil
}
