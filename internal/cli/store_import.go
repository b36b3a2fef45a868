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

	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/archive"
	"gamed/internal/store/files"
)

// One write of an import contains at most importBatch records and about importBytes of states.
const (
	importBatch = 1000
	importBytes = 8 << 20
)

// importer writes exported records into a store. To the store it looks like a new cluster, although it has no nodes.
type importer struct {
	*storeCommand
	claim        store.Claim
	term, serial uint64

	pending      map[string]store.Write
	pendingBytes int
	progress     progressCounter
}

func (c *storeCommand) newImporter() *importer {
	return &importer{storeCommand: c, pending: map[string]store.Write{},
		progress: progressCounter{out: c.env.Stderr, label: "records imported so far"}}
}

// importFromStdin imports the lines that exportRecords has written.
func (c *storeCommand) importFromStdin(ctx context.Context) error {
	merger, err := c.openReplicaMerger()
	if err != nil {
		return cmdkit.UnreachableError(err)
	}
	defer merger.close()

	im := c.newImporter()
	err = im.prepareStoreForImport(ctx)
	if err == nil && !c.force {
		err = c.forEachRecord(ctx, func(r store.Record, _ error) error { return merger.protect(r.Key) })
	}
	if err != nil {
		return err
	}

	badLine, err := im.readRecordsFromStdin(ctx, merger)
	if err = errors.Join(err, im.savePendingRecords(ctx)); err == nil {
		err = im.finishImport(ctx) // also after a bad line: the records before it count
	}

	switch {
	case err != nil:
		return cmdkit.UnreachableError(err)
	case badLine != nil:
		return cmdkit.ProblemError(badLine)
	}

	fmt.Fprintf(c.env.Stdout, "✓ %s read, %d imported\n", admin.Plural(im.progress.count, "record"), merger.imported)
	if merger.kept > 0 {
		return cmdkit.ProblemError(fmt.Errorf("%d records are in the store already and stay; --force replaces them", merger.kept))
	}
	return nil
}

func (im *importer) prepareStoreForImport(ctx context.Context) error {
	for p := range uint16(shard.Partitions) {
		if !im.heldPartitions.Has(p) { // a new cluster from this directory would silently lose the other partitions
			return cmdkit.UsageError(fmt.Errorf("%s has only a part of its cluster's entities: export all data directories, "+
				"and import into an empty one",
				im.dataDir))
		}
	}

	if db, ok := im.store.(store.Database); ok {
		return im.claimDatabaseForImport(ctx, db)
	}

	// Clear the Raft log and any earlier import's digest, or a node would serve half of an interrupted import.
	return im.raftLog.MarkImported(files.Import{})
}

// claimDatabaseForImport fences the database's cluster, which must have stopped.
func (im *importer) claimDatabaseForImport(ctx context.Context, db store.Database) error {
	old, err := db.Claim(ctx)
	if err != nil {
		return cmdkit.UnreachableError(err)
	}

	if old.Cluster != 0 && !old.IsReleased {
		fmt.Fprintf(im.env.Stderr, "cluster %s did not shut down cleanly: waiting %v for a heartbeat\n",
			cmdkit.Printable(old.Name), store.ClaimTimeout)
		if !wait.Sleep(ctx, store.ClaimTimeout) {
			return context.Cause(ctx)
		}
	}

	// HasDirs tells nodes that the cluster which holds this lease on the database may come back, so they never take the lease over by
	// themselves. Thus no cluster starts from half of an interrupted import.
	next := store.Claim{Name: old.Name, Cluster: rand.Uint64()>>1 | 1, Counter: old.Counter + 1, IsReleased: true, HasDirs: true}
	current, err := db.SwapClaim(ctx, old, next)
	if err == nil && current != next {
		return cmdkit.ProblemError(fmt.Errorf("cluster %s is using the database: stop all its nodes first", cmdkit.Printable(current.Name)))
	}

	last, lastErr := db.LastBatches(ctx)
	if err := errors.Join(err, lastErr); err != nil {
		return cmdkit.UnreachableError(err)
	}

	im.claim = next
	for _, v := range last {
		im.term = max(im.term, v.Term+1)
	}
	return nil
}

// readRecordsFromStdin queues the lines of the input that merger accepts. badLine is an input error, and err a store error.
func (im *importer) readRecordsFromStdin(ctx context.Context, merger *replicaMerger) (badLine, err error) {
	in := bufio.NewReaderSize(im.env.Stdin, 1<<16)
	for number := 1; ; number++ {
		text, end := in.ReadBytes('\n')
		if len(bytes.TrimSpace(text)) > 0 {
			w, err := archive.ParseLine(text)
			if err != nil {
				return fmt.Errorf("line %d is not a record from gamed store export; the lines before it are imported: %w", number, err), nil
			}
			im.progress.incrementAndReport()
			isAccepted, err := merger.accept(&w)
			if isAccepted && err == nil {
				err = im.queueRecord(ctx, w, len(text))
			}
			if err != nil {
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

// queueRecord adds a record to the next batch, and saves the batch when that is full.
func (im *importer) queueRecord(ctx context.Context, w store.Write, sizeBytes int) error {
	im.pending[w.Key] = w
	im.pendingBytes += sizeBytes
	if len(im.pending) < importBatch && im.pendingBytes <= importBytes {
		return nil
	}
	return im.savePendingRecords(ctx)
}

func (im *importer) savePendingRecords(ctx context.Context) error {
	im.serial++
	byPartition := map[uint16]store.Batch{}
	for key, w := range im.pending {
		partition := shard.PartitionOf(key)
		byPartition[partition] = store.Batch{Partition: partition, Term: im.term, Serial: im.serial,
			Writes: append(byPartition[partition].Writes, w)}
	}

	clear(im.pending)
	im.pendingBytes = 0
	refused, err := im.store.Save(ctx, im.claim.Cluster, slices.Collect(maps.Values(byPartition)))
	if err == nil && len(refused) > 0 {
		return errors.New("the database is in use: stop all nodes, and end open transactions")
	}
	return err
}

// finishImport marks the store as ready for a new cluster to start from. A data directory records a digest of its entities; directories
// with the same entities get the same digest.
func (im *importer) finishImport(ctx context.Context) error {
	if db, ok := im.store.(store.Database); ok {
		free := im.claim
		free.Counter++
		free.HasDirs = false
		_, err := db.SwapClaim(ctx, im.claim, free)
		return err
	}

	var mark files.Import
	digest := xxhash.New()
	err := im.forEachRecord(ctx, func(r store.Record, _ error) error {
		mark.Term = max(mark.Term, r.Version.Term)
		_, err := digest.Write(r.Sections.Change().Append([]byte(r.Key)))
		return err
	})
	if err != nil {
		return err
	}

	mark.Digest = digest.Sum64() | 1
	return im.raftLog.MarkImported(mark)
}
