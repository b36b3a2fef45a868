package cli

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/archive"
	"gamed/internal/store/files"
	"gamed/internal/wait"
)

// One write of an import contains at most importBatch records and about importBytes of states.
const (
	importBatch = 1000
	importBytes = 8 << 20
)

// importer writes exported records into a store, as a cluster of its own that has no nodes.
type importer struct {
	*storeCommand
	claim        store.Claim
	term, serial uint64

	present  map[string]bool          // the entities that the store had before
	imported map[string]store.Version // those that the input has brought so far
	kept     map[string]bool          // those of the input that stay as they are in the store
	pending  map[string]store.Write
	size     int
	done     counter
}

func (c *storeCommand) newImporter() *importer {
	return &importer{storeCommand: c, present: map[string]bool{}, imported: map[string]store.Version{}, kept: map[string]bool{},
		pending: map[string]store.Write{}, done: counter{out: c.env.Stderr, what: "records imported"}}
}

// importLines imports the lines that export has written.
func (c *storeCommand) importLines(ctx context.Context) error {
	im := c.newImporter()
	if err := im.begin(ctx); err != nil {
		return err
	}

	badLine, err := im.readAll(ctx)
	if err = errors.Join(err, im.flush(ctx)); err == nil {
		err = im.finish(ctx) // also after a bad line: the records before it count
	}

	switch {
	case err != nil:
		return Unreachable(err)
	case badLine != nil:
		return Finding(badLine)
	}

	fmt.Fprintf(c.env.Stdout, "✓ %d records read, %d imported\n", im.done.count, len(im.imported))
	if len(im.kept) > 0 {
		return Finding(fmt.Errorf("%d records are in the store already and stay; --force replaces them", len(im.kept)))
	}
	return nil
}

func (im *importer) begin(ctx context.Context) error {
	for p := range uint16(shard.Partitions) {
		if !im.held.Has(p) { // as the beginning of a new cluster, it would lose the other partitions silently
			return Usage(fmt.Errorf("%s has only a part of its cluster's entities: export all data directories, and import into an empty one",
				im.dataDir))
		}
	}

	var err error
	if db, ok := im.store.(store.Database); ok {
		err = im.takeClaim(ctx, db)
	} else { // with the Raft log or the mark of an earlier cluster, a node would serve half of an import that was interrupted
		err = im.log.MarkImported(files.Import{})
	}

	if err != nil {
		return err
	}

	return im.scan(ctx, func(r store.Record, _ error) error {
		im.present[r.Key] = true
		return nil
	})
}

// takeClaim fences the database's cluster, which must have stopped.
func (im *importer) takeClaim(ctx context.Context, db store.Database) error {
	old, err := db.Claim(ctx)
	if err != nil {
		return Unreachable(err)
	}

	if old.Cluster != 0 && !old.IsReleased {
		fmt.Fprintf(im.env.Stderr, "cluster %s has not stopped in order: waiting %v for a sign of life\n", Printable(old.Name), store.StillFor)
		if !wait.Sleep(ctx, store.StillFor) {
			return context.Cause(ctx)
		}
	}

	// No node takes a claim with HasDirs by itself. So no cluster begins with half of an import that was interrupted.
	next := store.Claim{Name: old.Name, Cluster: rand.Uint64()>>1 | 1, Counter: old.Counter + 1, IsReleased: true, HasDirs: true}
	now, err := db.SwapClaim(ctx, old, next)
	if err == nil && now != next {
		return Finding(fmt.Errorf("cluster %s is using the database: stop all its nodes first", Printable(now.Name)))
	}

	last, lastErr := db.LastBatches(ctx)
	if err := errors.Join(err, lastErr); err != nil {
		return Unreachable(err)
	}

	im.claim = next
	for _, v := range last {
		im.term = max(im.term, v.Term+1)
	}
	return nil
}

func (im *importer) readAll(ctx context.Context) (badLine, err error) {
	in := bufio.NewReaderSize(im.env.Stdin, 1<<16)
	for number := 1; ; number++ {
		text, end := in.ReadBytes('\n')
		if len(bytes.TrimSpace(text)) > 0 {
			w, err := archive.ParseLine(text)
			if err != nil {
				return fmt.Errorf("line %d is no record of gamed store export; the lines before it are imported: %w", number, err), nil
			}
			if err := im.add(ctx, w, len(text)); err != nil {
				return nil, err
			}
		}
		if errors.Is(end, io.EOF) {
			return nil, nil
		} else if end != nil {
			return end, nil
		}
	}
}

// add takes a record, unless the input has had a newer one. The holders of a partition export the same entities.
func (im *importer) add(ctx context.Context, w store.Write, size int) error {
	switch {
	case im.present[w.Key] && !im.force:
		im.kept[w.Key] = true
	case !w.Version.Before(im.imported[w.Key]):
		im.imported[w.Key] = w.Version
		im.pending[w.Key] = w
		im.size = im.size + size
	}

	im.done.add()
	if len(im.pending) < importBatch && im.size <= importBytes {
		return nil
	}
	return im.flush(ctx)
}

func (im *importer) flush(ctx context.Context) error {
	im.serial++
	byPart := map[uint16]store.Batch{}
	for key, w := range im.pending {
		part := shard.PartitionOf(key)
		byPart[part] = store.Batch{Partition: part, Term: im.term, Serial: im.serial, Writes: append(byPart[part].Writes, w)}
	}

	clear(im.pending)
	im.size = 0
	refused, err := im.store.Save(ctx, im.claim.Cluster, slices.Collect(maps.Values(byPart)))
	if err == nil && len(refused) > 0 {
		return errors.New("somebody else uses the database: stop all nodes, and end open transactions")
	}
	return err
}

// finish makes the store the beginning of a new cluster. Directories with the same entities get the same digest.
func (im *importer) finish(ctx context.Context) error {
	if db, ok := im.store.(store.Database); ok {
		free := im.claim
		free.Counter = free.Counter + 1
		free.HasDirs = false
		_, err := db.SwapClaim(ctx, im.claim, free)
		return err
	}

	var mark files.Import
	digest := xxhash.New()
	err := im.scan(ctx, func(r store.Record, _ error) error {
		mark.Term = max(mark.Term, r.Version.Term)
		_, err := digest.Write(r.Sections.Change().Append([]byte(r.Key)))
		return err
	})
	if err != nil {
		return err
	}

	mark.Digest = digest.Sum64() | 1
	return im.log.MarkImported(mark)
}
