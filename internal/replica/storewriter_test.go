package replica

import (
	"errors"
	"log/slog"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit/tier"
)

var firstOwner, heir = envelope.NodeID{Name: "owner", Boot: 1}, envelope.NodeID{Name: "heir", Boot: 2}

func claimedDatabase(t *testing.T) *storetest.Memory {
	db := storetest.NewDatabase()
	db.Delay = 10 * time.Millisecond
	if _, err := db.SwapClaim(t.Context(), store.Claim{}, store.Claim{Cluster: 1}); err != nil {
		t.Fatal(err)
	}
	return db
}

// runKeeper runs the store writer of an isolated node. Call it in a synctest bubble.
func runKeeper(t *testing.T, db store.Store, self envelope.NodeID, table *shard.Table) *StoreWriter {
	return runKeeperWith(t, db, table, PartitionsOptions{Self: self, Store: store.InDatabase,
		Send: func(envelope.NodeID, *envelope.Envelope) error { return nil }})
}

func runKeeperWith(t *testing.T, db store.Store, table *shard.Table, opt PartitionsOptions) *StoreWriter {
	opt.Wake = func() {}
	parts := NewPartitions(opt)
	parts.Install(table)
	sw := NewStoreWriter(parts, StoreWriterOptions{Store: db, Log: slog.New(slog.DiscardHandler), Registerer: prometheus.NewRegistry(),
		IsNeeded: func(_ string, s state.Sections) bool { return s["absent"] == nil }, Build: func(string) {},
		AlarmOf: func(s state.Sections) Alarm { return Alarm(len(s["timer"])) }})
	done := make(chan struct{})
	go func() { defer close(done); sw.Run(t.Context()) }()
	t.Cleanup(func() { <-done })
	return sw
}

// deposit gives simKeys[0] a state, as a durable change.
func (sw *StoreWriter) deposit() { sw.commitDurably([]byte{5}) }

func (sw *StoreWriter) commitDurably(coins []byte) {
	p := sw.partitions.lockPartition(simPart)
	defer p.mu.Unlock()
	r := p.addRecord(simKeys[0])
	r.sections = state.Pack(state.Sections{"coins": coins})
	p.commitChange(r, r.wholeState(), whole, true)
}

func hasDeposit(t *testing.T, s store.Scanner) (isFound bool) {
	if err := s.Scan(t.Context(), simPart, func(store.Record, error) error { isFound = true; return nil }); err != nil {
		t.Fatal(err)
	}
	return isFound
}

func TestSnapshot_IncludesLostDatabaseWrites(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		db := claimedDatabase(t)
		sw := runKeeper(t, db, firstOwner, shard.TableOf(1, firstOwner))
		goBack := db.Backup()
		sw.deposit()
		time.Sleep(lostWritesInterval / 3)
		goBack()
		var parts shard.PartitionSet
		parts.Add(simPart)
		s, err := sw.Snapshot(t.Context(), parts)
		for try := 0; errors.Is(err, errWentBack) && try < 5; try++ { // as gamed backup does
			s, err = sw.Snapshot(t.Context(), parts)
		}
		if err != nil || !hasDeposit(t, s) {
			t.Errorf("the deposit is missing from the snapshot (err = %v)", err)
		}
	})
}

// The database and an owner fail together. The standby database is promoted before the copy takes over.
func TestSuccessor_RewritesLostDatabaseWrites(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		db := claimedDatabase(t)
		version := store.Version{Term: 1, Count: 2}
		sw := runKeeper(t, db, heir, shard.TableOf(1, firstOwner, heir))
		goBack := db.Backup()

		if _, err := db.Save(t.Context(), 1, []store.Batch{{Partition: simPart, Term: 1, Serial: 1}}); err != nil {
			t.Fatal(err)
		}

		p := sw.partitions.lockPartition(simPart)
		r := p.addRecord(simKeys[0])
		r.sections = state.Pack(state.Sections{"coins": {5}})
		r.version = version
		p.stored = version
		p.mu.Unlock()

		time.Sleep(2 * lostWritesInterval)
		goBack()
		time.Sleep(2 * lostWritesInterval)
		sw.partitions.Install(shard.TableOf(2, heir))
		time.Sleep(time.Second)

		if !hasDeposit(t, db) {
			t.Error("the new owner did not rewrite the deposit that the database lost")
		}
	})
}

// An erasure looks for unsent transfers in memory. After a restart they are only in the store at first.
func TestAwaitRestored(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		db := claimedDatabase(t)
		write := store.Write{Key: simKeys[0], Edits: []state.Edit{{Name: "d/1", Value: []byte{1}}}}
		_, saveErr := db.Save(t.Context(), 1, []store.Batch{{Partition: simPart, Term: 1, Serial: 1, Writes: []store.Write{write}}})
		sw := runKeeper(t, db, firstOwner, shard.TableOf(2, firstOwner))
		err := errors.Join(saveErr, sw.partitions.AwaitRestored(t.Context(), simPart))
		if s, _ := sw.partitions.Peek(simKeys[0]); err != nil || len(s) == 0 {
			t.Errorf("AwaitRestored = %v, want nil and the entity in memory", err)
		}
	})
}

func TestCopy_ReportsDiskOnlyWhenNeeded(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		keepers := map[envelope.NodeID]*StoreWriter{}
		sent := make(chan func(), 1<<16)
		for _, self := range []envelope.NodeID{firstOwner, heir} {
			keepers[self] = runKeeperWith(t, storetest.NewFiles(), shard.TableOf(1, firstOwner, heir), PartitionsOptions{Self: self,
				Store: store.InFiles, HasSendCapacity: func(envelope.NodeID) bool { return true },
				Send: func(to envelope.NodeID, e *envelope.Envelope) error {
					m := envelope.Envelope{Kind: e.Kind, Partition: e.Partition, Key: e.Key, Payload: slices.Clone(e.Payload)}
					sent <- func() { keepers[to].partitions.Receive(self, &m) }
					return nil
				}})
		}

		owner := keepers[firstOwner].partitions
		messagesIn := func(d time.Duration) (n int) {
			for range d / (100 * time.Millisecond) {
				for owner.SendSnapshots(); len(sent) > 0; n++ {
					(<-sent)()
				}
				time.Sleep(100 * time.Millisecond)
				owner.Tick(time.Now())
			}
			return n
		}

		messagesIn(5 * time.Second)
		var o Outbox
		policy, change := &Policy{Partitions: owner}, state.Sections{"coins": {5}}.Change()
		p := owner.lockPartition(simPart)
		r := p.addRecord(simKeys[0]) // as after a load that has found nothing
		r.phase = building
		r.base = nowhere
		p.mu.Unlock()

		o.Finish(policy, simKeys[0], change)
		if n := messagesIn(5 * time.Second); n != 2 {
			t.Errorf("a change took %d messages, want the update and its confirmation", n)
		}

		o.IsStored() // the entity is about to be evicted
		messagesIn(300 * time.Millisecond)
		if !o.IsStored() {
			t.Error("IsStored = false, want true: the owner must ask whether the copy has persisted the change")
		}

		o.Finish(policy, simKeys[0], change)
		o.MarkDurable()
		o.Finish(policy, simKeys[0], new(state.Change))
		messagesIn(300 * time.Millisecond)

		if o.MustHold() {
			t.Error("MustHold = true for a durable call without a change, want false once the previous change is persisted")
		}
	})
}

func TestStoreWriter_FailsOnlyWithoutProgress(t *testing.T) {
	for name, c := range map[string]struct {
		kind                    store.Kind
		bytes                   int
		delay                   time.Duration
		wantOverdue, wantFailed bool
	}{
		"busy files":       {kind: store.InFiles, bytes: 6 << 20, delay: 6 * time.Second},
		"slow files":       {kind: store.InFiles, bytes: 1, delay: 3 * time.Second, wantOverdue: true},
		"hanging files":    {kind: store.InFiles, bytes: 1, delay: time.Hour, wantOverdue: true, wantFailed: true},
		"busy database":    {kind: store.InDatabase, bytes: 6 << 20, delay: 6 * time.Second},
		"hanging database": {kind: store.InDatabase, bytes: 1, delay: time.Hour, wantOverdue: true, wantFailed: true},
	} {
		tier.InFakeTime(t, func(t *testing.T) {
			db := storetest.NewFiles()
			if c.kind == store.InDatabase {
				db = claimedDatabase(t)
			}
			sw := runKeeperWith(t, db, shard.TableOf(1, firstOwner), PartitionsOptions{Self: firstOwner, Store: c.kind})
			time.Sleep(time.Second)
			db.SetSlow(c.delay)
			sw.commitDurably(make([]byte, c.bytes))

			var wasOverdue, hasFailed bool
			for range 70 {
				time.Sleep(100 * time.Millisecond)
				wasOverdue = wasOverdue || sw.IsWriteOverdue()
				hasFailed = hasFailed || sw.partitions.StoreFailure() != nil
			}
			if wasOverdue != c.wantOverdue || hasFailed != c.wantFailed {
				t.Errorf("%s: overdue = %v, failed = %v, want %v and %v", name, wasOverdue, hasFailed, c.wantOverdue, c.wantFailed)
			}
			if got := sw.Condition(); c.wantFailed && got != store.TimingOut {
				t.Errorf("%s: Condition = %v, want TimingOut, so that an overload is not mistaken for a broken store", name, got)
			}
			if isStored := hasDeposit(t, db); isStored == c.wantFailed {
				t.Errorf("%s: stored = %v, want %v", name, isStored, !isStored)
			}
		})
	}
}

func TestScrub_RestoresMissingAlarm(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		sw := runKeeper(t, claimedDatabase(t), firstOwner, shard.TableOf(1, firstOwner))
		p := sw.partitions.lockPartition(simPart)
		r := p.addRecord(simKeys[0])
		r.sections = state.Pack(state.Sections{"timer": []byte("soon")})
		p.commitChange(r, r.wholeState(), whole, true)
		p.mu.Unlock()
		time.Sleep(time.Minute)

		p.mu.Lock()
		p.evictRecord(r)
		p.mu.Unlock()
		sw.scrubPartition(t.Context(), simPart)
		if got := sw.partitions.CountAlarms(); got != 1 {
			t.Errorf("CountAlarms after the scrub = %d, want 1", got)
		}
	})
}
