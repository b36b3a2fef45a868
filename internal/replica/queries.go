package replica

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
)

// The replicas of a partition read each other's files for two reasons: to reload a partition that no node has in memory (start.go), and to
// repair an entity.

const queryTimeout = 5 * time.Second

var queryPieceSize = knob.New("replica: bytes in a piece of a repair", 256<<10, 128)

// pendingQuery is a fileQuery that awaits its reply.
type pendingQuery struct {
	to     envelope.NodeID
	sentAt time.Time
	done   func(*fileAnswer)
}

// queryFiles queries another replica. done is called once, under the partition's lock; with nil if the node cannot serve the query now.
func (p *partition) queryFiles(to envelope.NodeID, query *fileQuery, done func(*fileAnswer)) {
	p.streamCount++
	if p.sendSyncMessage(to, &syncMessage{Round: streamID{p.assignment.OwnerTerm, p.streamCount}, Query: query}) != nil {
		done(nil)
		return
	}
	if p.queries == nil {
		p.queries = map[uint64]pendingQuery{}
	}
	p.queries[p.streamCount] = pendingQuery{to: to, sentAt: p.parent.opt.Now(), done: done}
}

func (p *partition) handleFileAnswer(from envelope.NodeID, id streamID, answer *fileAnswer) {
	query, isPending := p.queries[id.Number]
	if !isPending || query.to != from {
		return
	}

	delete(p.queries, id.Number)
	if !answer.IsReady {
		answer = nil
	}
	query.done(answer)
}

// failQueries fails the chosen queries.
func (p *partition) failQueries(isChosen func(pendingQuery) bool) {
	if len(p.queries) == 0 {
		return
	}
	for _, number := range slices.Sorted(maps.Keys(p.queries)) {
		if query := p.queries[number]; isChosen(query) {
			delete(p.queries, number)
			query.done(nil)
		}
	}
}

// answerFileQuery serves another replica's read of this node's file store, but only if both know the same owner term. Once this node knows
// that term, no earlier owner can add anything to its file store (rule 8).
func (p *partition) answerFileQuery(from envelope.NodeID, id streamID, query *fileQuery) {
	answer := &fileAnswer{}
	send := func(err error) {
		if err != nil {
			answer = &fileAnswer{}
		}
		_ = p.sendSyncMessage(from, &syncMessage{Round: id, Answer: answer}) // if it is lost, the query times out
	}

	isInTerm := p.role != shard.Nothing && p.assignment.OwnerTerm == id.OwnerTerm
	if p.parent.opt.Store != store.InFiles || !isInTerm {
		send(nil)
		return
	}

	p.queueStoreRead(func(ctx context.Context, s store.Store) error {
		*answer = fileAnswer{IsReady: true, IsIncomplete: s.(store.Files).IsIncomplete()}
		if query.Key == "" {
			return answer.readListing(ctx, s.(store.Files), p.number, query.After)
		}
		return answer.readPiece(ctx, s, p.number, query)
	}, send)
}

func (a *fileAnswer) readListing(ctx context.Context, files store.Files, partitionID uint16, after string) error {
	page, err := files.List(ctx, partitionID, after, startPageSize.Value())
	a.Until = lastKeyOfPage(page, startPageSize)
	for _, e := range page {
		a.Entries = appendFileEntry(a.Entries, e)
	}
	return err
}

func (a *fileAnswer) readPiece(ctx context.Context, s store.Store, partitionID uint16, query *fileQuery) error {
	r, err := s.Load(ctx, partitionID, query.Key, 0)
	if a.IsDamaged = errors.As(err, new(*store.DamagedError)); a.IsDamaged {
		return nil
	}
	if err != nil || r.Version.IsZero() && len(r.Sections) == 0 {
		return err
	}

	encoded := state.AppendEdits(nil, r.Sections.Change().Edits()) // sorted, so that the pieces of several reads fit together
	rest := encoded[min(max(query.Offset, 0), len(encoded)):]
	a.Term = r.Version.Term
	a.Count = r.Version.Count
	a.Size = len(encoded)
	a.Piece = rest[:queryPieceSize.Clamp(len(rest))]
	return nil
}

// fetchResult is the outcome of fetching an entity from another replica's files.
type fetchResult uint8

const (
	fetchFailed   fetchResult = iota // the node has not replied
	fetchDamaged                     // it cannot read the entity
	fetchAbsent                      // it does not have the entity
	fetchComplete                    // it has a state, or a tombstone
)

// fetched is what another replica's files have of an entity. The record has a version and sections only with fetchComplete.
type fetched struct {
	store.Record
	result       fetchResult
	isIncomplete bool // those files have lost data that they cannot identify
}

// fetchFromFiles reads an entity from the files of another replica, piece by piece. done is called once, under the partition's lock.
func (p *partition) fetchFromFiles(from envelope.NodeID, key string, done func(fetched)) {
	var version store.Version
	var encoded []byte
	var takePiece func(*fileAnswer)
	takePiece = func(a *fileAnswer) {
		found := fetched{Key: key, isIncomplete: a != nil && a.IsIncomplete}
		switch {
		case a == nil:
		case a.IsDamaged:
			found.result = fetchDamaged
		case a.Size == 0 && len(encoded) == 0:
			found.result = fetchAbsent
		case a.continues(version, len(encoded)):
			version = store.Version{Term: a.Term, Count: a.Count}
			encoded = append(encoded, a.Piece...)
			if len(encoded) < a.Size {
				p.queryFiles(from, &fileQuery{Key: key, Offset: len(encoded)}, takePiece)
				return
			}
			if sections := (state.Sections{}); sections.Apply(encoded) == nil {
				found.Record = store.Record{Key: key, Version: version, Sections: sections}
				found.result = fetchComplete
			}
		}
		done(found)
	}
	p.queryFiles(from, &fileQuery{Key: key}, takePiece)
}

// continues reports whether the reply has the next piece of a state, of which offset bytes have arrived.
func (a *fileAnswer) continues(version store.Version, offset int) bool {
	isSameState := offset == 0 || version == store.Version{Term: a.Term, Count: a.Count}
	return isSameState && len(a.Piece) > 0 && a.Size <= maxWhole
}

// writeToOwnFiles persists a state fetched from another replica. It does not bring the entity into memory.
func (p *partition) writeToOwnFiles(found *store.Record, isRepair bool) {
	p.queueWholeStateForWrite(&Record{key: found.Key, version: found.Version, sections: state.Pack(found.Sections)})
	p.scheduleStoreWrite(atOnce)
	if isRepair {
		p.parent.storeQueues.recovered.Add(1)
	}
}

// otherReplica is a replica of the partition on another node.
type otherReplica struct {
	shard.Replica
	node envelope.NodeID // zero: its member is not up
	// wasLastHolder means that no change was acknowledged without this replica. It is in sync (the owner or a copy). If no other node is in
	// sync, the replicas that were in sync most recently count instead.
	wasLastHolder bool
}

// otherReplicas returns the other replicas of the partition, those with wasLastHolder first.
func (p *partition) otherReplicas() (others []otherReplica) {
	table := p.parent.Table()
	lastHeldUntil := uint64(0)
	for _, r := range p.assignment.Replicas {
		member := table.Member(r.Member)
		if member == nil || member.Node == p.parent.opt.Self { // nil: the next table is being installed
			continue
		}
		other := otherReplica{Replica: r}
		if member.Presence == shard.Up {
			other.node = member.Node
		}
		others = append(others, other)
		lastHeldUntil = max(lastHeldUntil, r.HeldUntil)
	}

	var last, earlier []otherReplica
	hasCopy := slices.ContainsFunc(others, func(o otherReplica) bool { return o.IsHolder() })
	for _, o := range others {
		heldLongest := o.HeldUntil > 0 && o.HeldUntil == lastHeldUntil
		o.wasLastHolder = o.IsHolder() || !hasCopy && heldLongest
		if o.wasLastHolder {
			last = append(last, o)
		} else {
			earlier = append(earlier, o)
		}
	}
	return append(last, earlier...)
}
