package cli

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/protocol"
)

// storeOptions say which store a command uses.
type storeOptions struct {
	e             *Env
	name, dataDir string
}

func newStore(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "store",
		Short: "Check, back up and restore the stored accounts and rooms",
		Long: `Works on the store itself, without a node: on the file in --data-dir, while its node is stopped, or on the database at any time.

A cluster whose nodes have files: each file has what its node owned or copied. Export all of them; import takes the newest state of each
entity, in whatever order the files come.`,
		Example: `  gamed store check --data-dir /var/lib/gamed
  gamed store export --store postgres://gamed@db/gamed | zstd >backup.jsonl.zst
  zstdcat backup.jsonl.zst | gamed store import --data-dir /var/lib/gamed`,
		Args: NoSuchCommand,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	o := &storeOptions{e: e}
	f := cmd.PersistentFlags()
	f.StringVar(&o.name, "store", "", "`URL` of the database (environment GAMED_STORE)")
	f.StringVar(&o.dataDir, "data-dir", "", "`DIR` of a stopped node (environment GAMED_DATA_DIR)")
	sub := func(use, short, long string, run func(ctx context.Context, s store.Store) error) *cobra.Command {
		c := &cobra.Command{Use: use, Short: short, Long: long, Args: cobra.NoArgs}
		c.RunE = Action(func(*cobra.Command, []string) error { return o.with(run, use == "import") })
		cmd.AddCommand(c)
		return c
	}
	sub("check", "Read every record and compare its checksum (exit code 1 when some are damaged)", `Reads everything and names what is damaged. The bytes of damaged records are kept
in the store. Replace such an entity from a backup: gamed store import --force.`, o.check)
	sub("export", "Write all records to standard output, one JSON object a line", `Each line has key, partition, term, count and state (base64), which import reads, and the
games' parts in readable form, for people. Progress goes to standard error.`, o.export)
	force := false
	imports := sub("import", "Read records from standard input, as export writes them", `A record that is newer in the store stays, unless --force is given. Entities that running nodes have in memory
are written over again: import while the nodes are stopped.`, func(ctx context.Context, s store.Store) error { return o.restore(ctx, s, force) })
	imports.Flags().BoolVar(&force, "force", false, "replace newer records, too")
	return cmd
}

// with opens the store, calls run and closes the store.
func (o *storeOptions) with(run func(ctx context.Context, s store.Store) error, writes bool) (err error) {
	if o.name == "" && o.dataDir == "" {
		o.name, o.dataDir = o.e.getenv("GAMED_STORE"), o.e.getenv("GAMED_DATA_DIR")
	}
	if o.dataDir != "" {
		o.name = "bolt"
	}
	if o.name != "bolt" && !store.Shared(o.name) || o.name == "bolt" && o.dataDir == "" {
		return Usage(errors.New("which store? give --data-dir DIR of a stopped node, or --store postgres://…"))
	}
	ctx, cancel := o.e.UntilSignal()
	defer cancel()
	var s store.Store
	if o.name == "bolt" && !writes {
		s, err = store.ReadBolt(o.dataDir) // it creates no file, so a typing error gives no empty backup
	} else {
		s, err = store.Open(ctx, o.name, o.dataDir)
	}
	if err != nil {
		return Unreachable(err)
	}
	return errors.Join(run(ctx, s), s.Close())
}

// counter shows the progress on standard error, once a second.
type counter struct {
	w    io.Writer
	what string
	n    int
	next time.Time
}

func (c *counter) add() {
	if c.n++; c.n%256 == 0 && time.Now().After(c.next) {
		c.next = time.Now().Add(time.Second)
		_, _ = fmt.Fprintf(c.w, "%d %s\n", c.n, c.what) // an error only means that nobody reads it
	}
}

// check reads all records and reports the damaged ones.
func (o *storeOptions) check(ctx context.Context, s store.Store) error {
	seen, damaged, bytes := counter{w: o.e.Stderr, what: "records read"}, 0, 0
	for p := range uint16(shard.Partitions) {
		err := s.Scan(ctx, p, func(r store.Record, err error) error {
			var d *store.DamagedError
			if errors.As(err, &d) {
				damaged++
				_, err = fmt.Fprintf(o.e.Stdout, "✗ %s is damaged: its %d bytes are kept in the store\n", d.Key, len(d.Raw))
				return err
			}
			if isUnreadable(&r) {
				damaged++
				_, err = fmt.Fprintf(o.e.Stdout, "✗ %s was damaged in the file that it came from\n", r.Key)
			} else if r.Key != "" {
				seen.add()
				bytes += len(r.State)
			}
			return err
		})
		if err != nil {
			return Unreachable(fmt.Errorf("read partition %d: %w", p, err))
		}
	}
	if damaged > 0 {
		return Finding(fmt.Errorf("%d records are damaged, %d are well: replace the damaged ones from a backup with gamed store import --force", damaged, seen.n))
	}
	_, err := fmt.Fprintf(o.e.Stdout, "✓ %d records, %d bytes\n", seen.n, bytes)
	return err
}

// isUnreadable reports whether no entity can be built from a record, although its checksum matches.
func isUnreadable(r *store.Record) bool {
	_, err := replica.Stored(r)
	return err != nil && r.Key != "" && len(r.State) > 0
}

// line is a record in the form that export writes.
type line struct {
	Key   string `json:"key"`
	Part  uint16 `json:"partition"`
	Term  uint64 `json:"term"`
	Count uint64 `json:"count"`
	State []byte `json:"state"`

	Parts map[string]json.RawMessage `json:"parts,omitempty"` // readable form for people; import ignores it
}

// export writes all records as lines of JSON.
func (o *storeOptions) export(ctx context.Context, s store.Store) error {
	out := bufio.NewWriterSize(o.e.Stdout, 1<<16)
	enc := json.NewEncoder(out)
	done, damaged := counter{w: o.e.Stderr, what: "records exported"}, 0
	for p := range uint16(shard.Partitions) {
		err := s.Scan(ctx, p, func(r store.Record, err error) error {
			switch {
			case errors.As(err, new(*store.DamagedError)) || isUnreadable(&r):
				damaged++
				return nil
			case err != nil || r.Key == "":
				return err
			}
			done.add()
			return enc.Encode(line{r.Key, r.Part, r.Term, r.Count, r.State, readable(&r)})
		})
		if err != nil {
			return Unreachable(fmt.Errorf("read partition %d: %w", p, err))
		}
	}
	if err := out.Flush(); err != nil {
		return err
	}
	_, _ = fmt.Fprintf(o.e.Stderr, "%d records exported\n", done.n) // an error only means that nobody reads it
	if damaged > 0 {
		return Finding(fmt.Errorf("%d damaged records are left out (see gamed store check)", damaged))
	}
	return nil
}

// readable decodes the states of an entity's game parts.
func readable(r *store.Record) map[string]json.RawMessage {
	sections, err := replica.Stored(r)
	if err != nil {
		return nil
	}
	parts := map[string]json.RawMessage{}
	for name, b := range sections {
		topic, isPart := strings.CutPrefix(name, "p/")
		if !isPart && name != "g" { // the game of a room
			continue
		}
		var list []json.RawMessage
		for len(b) > 0 {
			c := protocol.NewCursor(b)
			value, ok := c.Raw()
			text, err := protocol.AppendJSON(nil, value)
			if !ok || err != nil || !json.Valid(text) {
				break
			}
			list, b = append(list, text), c.Rest()
		}
		if joined, err := json.Marshal(list); err == nil && len(list) > 0 {
			parts[topic] = joined
		}
	}
	return parts
}

// One write contains at most importBatch records and about importBytes of states.
const (
	importBatch = 1000
	importBytes = 8 << 20
)

// restore imports the lines that export has written. Without force, newer records in the store stay.
func (o *storeOptions) restore(ctx context.Context, s store.Store, force bool) error {
	in := bufio.NewReaderSize(o.e.Stdin, 1<<16)
	done, newer, lines, term := counter{w: o.e.Stderr, what: "records imported"}, 0, 0, uint64(0)
	batch, size := map[string]store.Record{}, 0
	_, err := s.Load(ctx, store.ClusterPart, "")
	used := err == nil                  // in a new store, a newer record can only be from another export in the same input
	forced := map[string]store.Record{} // versions only: an older export must not be forced over a newer one
	flush := func() error {
		for key, r := range batch {
			if old := forced[key]; r.Before(&old) {
				delete(batch, key)
			} else if force {
				forced[key] = store.Record{Term: r.Term, Count: r.Count}
			}
		}
		n, err := save(ctx, s, batch, force)
		newer += n
		batch, size = map[string]store.Record{}, 0
		return err
	}
	var end error // why the input has ended
	for end == nil {
		var text []byte
		text, end = in.ReadBytes('\n')
		if lines++; len(bytes.TrimSpace(text)) > 0 {
			r, bad := parseLine(text)
			if bad != nil {
				end = fmt.Errorf("line %d is no record of gamed store export; the lines before it are imported: %w", lines, bad)
				break
			}
			if old, twice := batch[r.Key]; !twice || old.Before(&r) {
				batch[r.Key] = r
			}
			size, term = size+len(r.State), max(term, r.Term)
			done.add()
		}
		if len(batch) >= importBatch || size > importBytes {
			if failed := flush(); failed != nil {
				return Unreachable(failed)
			}
		}
	}
	if err := errors.Join(flush(), admit(ctx, s, term)); err != nil { // also after a bad line: without admit, other nodes ignore this file
		return Unreachable(err)
	}
	if !errors.Is(end, io.EOF) {
		return Finding(end)
	}
	_, err = fmt.Fprintf(o.e.Stdout, "✓ %d records read, %d imported\n", done.n, done.n-newer)
	if newer > 0 && used {
		return Finding(errors.Join(err, fmt.Errorf("%d records are newer in the store and stay; --force replaces them", newer)))
	}
	return err
}

// maxImported bounds terms and counts. They grow after the import, and a store refuses them from 2⁶³ on.
const maxImported = 1 << 62

func parseLine(text []byte) (r store.Record, err error) {
	var l line
	if err := json.Unmarshal(text, &l); err != nil {
		return r, err
	}
	r = store.Record{Part: l.Part, Key: l.Key, Term: l.Term, Count: l.Count, State: l.State}
	if r.Key == "" || shard.PartitionOf(r.Key) != r.Part || max(r.Term, r.Count) > maxImported || r.State == nil || isUnreadable(&r) {
		return r, errors.New("key, partition, term, count or state is missing or wrong")
	}
	return r, r.Validate()
}

// save writes records. It returns how many were refused because the store has newer ones. With force it replaces those too.
func save(ctx context.Context, s store.Store, records map[string]store.Record, force bool) (newer int, err error) {
	late, err := s.Save(ctx, slices.Collect(maps.Values(records)))
	for try := 0; try < 2 && force && err == nil && len(late) > 0; try++ { // two tries: the partition's term may refuse a record, and then the record's own version
		var batch []store.Record
		for _, l := range late {
			l.Term, l.Count = l.StoredTerm, l.StoredCount+1
			batch = append(batch, l.Record)
		}
		late, err = s.Save(ctx, batch)
	}
	return len(late), err
}

// admit prepares the store for a start after an import. It says that any node may start with the partitions, and sets the largest term,
// so that new tables have larger ones.
func admit(ctx context.Context, s store.Store, term uint64) error {
	batch := []store.Record{{Part: store.ClusterPart, Term: term, State: []byte{}}}
	for p := range uint16(shard.Partitions) {
		batch = append(batch, store.Record{Part: p, Term: 1, State: []byte(store.AnyNode)})
	}
	_, err := s.Save(ctx, batch) // records that exist already are newer and stay
	return err
}
