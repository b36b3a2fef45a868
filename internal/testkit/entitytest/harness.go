// Package entitytest runs one player or room for a test, without sockets. The entity has a real worker, a real task pool and a real
// replica. The test stands in for all other entities and nodes: it posts their messages, and inspects what the entity sent to them.
//
// Use a Harness only in fake time (tier.InFakeTime), because its methods wait until all goroutines are idle.
package entitytest

import (
	"cmp"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/replica/replicatest"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/store"
	"gamed/internal/store/state"
)

// The nodes of a test.
var (
	OwnerNode   = envelope.NodeID{Name: "here", Boot: 1}
	CopyNode    = envelope.NodeID{Name: "copy", Boot: 2}
	GatewayNode = envelope.NodeID{Name: "far", Boot: 3}
)

// Options describes the entity under test.
type Options struct {
	Key   string
	Games map[string]*part.Game
	Table *shard.Table // its first node runs the entity
	Store store.Kind   // with a store, the test runs a replica.StoreWriter

	Dispatch shard.Dispatch // the default is shard.Single

	// NewEntity creates the entity. It is first called for the first message, so it may use the Deps of the Harness.
	NewEntity func(key string) shard.Entity
	// OnUnsent receives each committed message whose receiver is unreachable.
	OnUnsent func(e *envelope.Envelope, err error)
	// ExpectedPanic is the cause of a panic that may reach the worker. Any other one fails the test.
	ExpectedPanic string
}

// Sent is a message that the entity has sent.
type Sent struct {
	To envelope.NodeID // zero if the message was routed by its key
	envelope.Envelope
}

// Harness is the node that runs the entity. It implements replica.Router.
type Harness struct {
	Deps    entity.Deps
	Workers *shard.Workers
	Pair    *replicatest.Pair

	// Read these only while the entity is idle, for example after Post.
	DeadLetters []actor.DeadLetter
	Quarantined []string // the keys that were reported as quarantined

	tb          testing.TB
	opt         Options
	self        envelope.NodeID
	table       atomic.Pointer[shard.Table]
	brokenLinks atomic.Uint64

	mu          sync.Mutex // guards the fields below
	sent        []Sent
	unreachable map[string]bool   // by key or node name
	attempts    map[uint64]uint64 // the last attempt of each request, by its ref
}

// New starts a harness. The caller must close it. GAMED_TEST_LOG=1 prints the entity's log.
func New(t testing.TB, opt Options) *Harness {
	h := &Harness{tb: t, opt: opt, self: opt.Table.Nodes[0], unreachable: map[string]bool{}, attempts: map[uint64]uint64{}}
	h.SetTable(opt.Table)
	h.Pair = replicatest.NewPair(opt.Key, opt.Store, h.sendCommitted,
		func(key string, read func(*state.Change)) { h.Workers.WithCommittedState(key, read) })

	log := slog.New(slog.DiscardHandler)
	if os.Getenv("GAMED_TEST_LOG") != "" {
		log = slog.Default()
	}

	h.Deps = entity.Deps{
		Games:         opt.Games,
		Log:           log,
		Replica:       &replica.Policy{Router: h, Partitions: h.Pair.Owner},
		Link:          func(envelope.NodeID) uint64 { return h.brokenLinks.Load() },
		OnDeadLetter:  func(l actor.DeadLetter) { h.DeadLetters = append(h.DeadLetters, l) },
		OnQuarantined: func(key string, _ time.Time) { h.Quarantined = append(h.Quarantined, key) },
	}
	h.Deps.Tasks = tasks.New(tasks.Options{Games: opt.Games, Answer: h.Route, OnDeadLetter: h.Deps.OnDeadLetter, Log: log})

	workers := shard.Options{
		Dispatch: cmp.Or(opt.Dispatch, shard.Single),
		New:      func(_ *shard.Worker, key string) shard.Entity { return opt.NewEntity(key) },
		Panicked: func(l actor.DeadLetter) {
			if opt.ExpectedPanic == "" || l.Cause != opt.ExpectedPanic {
				t.Errorf("a panic escaped: %s: %s\n%s", l.What, l.Cause, l.Stack)
			}
		},
	}
	if opt.Store != store.InMemory {
		workers.Load = h.Pair.Owner.Load
		workers.TakeSaved = h.Pair.Owner.Take
	}
	h.Workers = shard.NewWorkers(workers)
	return h
}

// Close stops the tasks and the worker.
func (h *Harness) Close() {
	h.Deps.Tasks.Close()
	h.Workers.Close()
}

// NewTable returns a table in which the first node owns every partition.
func NewTable(term uint64, nodes ...envelope.NodeID) *shard.Table {
	table := &shard.Table{Term: term, OwnerTerm: term, Nodes: nodes}
	for p := range shard.Partitions {
		table.PartitionTerm[p] = term
	}
	return table
}

// Self returns the node that runs the entity.
func (h *Harness) Self() envelope.NodeID { return h.self }

// Table returns the current table.
func (h *Harness) Table() *shard.Table { return h.table.Load() }

// SetTable replaces the table. It does not notify the entity.
func (h *Harness) SetTable(table *shard.Table) { h.table.Store(table) }

// BreakLinks makes all links look as if they had been lost and opened again.
func (h *Harness) BreakLinks() { h.brokenLinks.Add(1) }

// SetReachable sets whether messages to a key or a node name can be sent. If not, sending fails with shard.ErrNoLink.
func (h *Harness) SetReachable(name string, isReachable bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.unreachable[name] = !isReachable
}

func (h *Harness) isReachable(name string) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return !h.unreachable[name]
}

// Route delivers a message for the entity under test, and records any other.
func (h *Harness) Route(e *envelope.Envelope) error {
	e.Partition = shard.PartitionOf(e.Key)
	e.Term = h.Table().PartitionTerm[e.Partition]
	if !h.isReachable(e.Key) {
		return shard.ErrNoLink
	}
	if e.Key == h.opt.Key {
		return h.Workers.Post(e)
	}

	h.record(envelope.NodeID{}, e)
	return nil
}

// ToNode delivers a message for the task pool, and records any other.
func (h *Harness) ToNode(to envelope.NodeID, e *envelope.Envelope) error {
	if !h.isReachable(to.Name) {
		return shard.ErrNoLink
	}

	switch e.Kind {
	case envelope.StartTask:
		envelope.Open(e, h.Deps.Tasks.Start)
	case envelope.StopTask:
		envelope.Open(e, h.Deps.Tasks.Stop)
	default:
		h.record(to, e)
	}
	return nil
}

func (h *Harness) sendCommitted(e *envelope.Envelope, to envelope.NodeID) {
	var err error
	if to.IsZero() {
		err = h.Route(e)
	} else {
		err = h.ToNode(to, e)
	}
	if err != nil {
		h.opt.OnUnsent(e, err)
	}
}

func (h *Harness) record(to envelope.NodeID, e *envelope.Envelope) {
	s := Sent{To: to, Envelope: *e}
	s.Payload = slices.Clone(e.Payload)

	h.mu.Lock()
	defer h.mu.Unlock()
	if s.Kind.IsCall() {
		s.Ref = cmp.Or(s.Ref, s.Attempt) // so that a test can reply to any request by its ref
		h.attempts[s.Ref] = s.Attempt
	}
	h.sent = append(h.sent, s)
}

// Take waits until the entity is idle. It then removes and returns the recorded messages that match, in the order they were sent.
func (h *Harness) Take(matches func(Sent) bool) (taken []Sent) {
	synctest.Wait()
	h.mu.Lock()
	defer h.mu.Unlock()

	var rest []Sent
	for _, s := range h.sent {
		if matches(s) {
			taken = append(taken, s)
		} else {
			rest = append(rest, s)
		}
	}
	h.sent = rest
	return taken
}

// Drain takes all recorded messages.
func (h *Harness) Drain() []Sent { return h.Take(func(Sent) bool { return true }) }

// PutBack undoes Take: it puts the messages back in front of the other recorded messages.
func (h *Harness) PutBack(taken []Sent) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.sent = slices.Concat(taken, h.sent)
}

// Post sends the entity a message, and waits until it is idle. If the message is a reply whose Attempt is 0, Post fills in the last attempt
// number of the request.
func (h *Harness) Post(e envelope.Envelope) {
	h.tb.Helper()
	e.Key = h.opt.Key
	e.Partition = shard.PartitionOf(e.Key)
	if e.Kind == envelope.Reply {
		h.mu.Lock()
		e.Attempt = cmp.Or(e.Attempt, h.attempts[e.Ref])
		h.mu.Unlock()
	}
	h.settle(h.Workers.Post(&e))
}

// WithEntity runs f on the entity's worker, and waits until the entity is idle. It fails the test if the entity is not in memory.
func (h *Harness) WithEntity(f func(*shard.Worker, shard.Entity)) {
	h.tb.Helper()
	h.settle(h.Workers.WithEntitySync(h.opt.Key, time.Second, func(w *shard.Worker, e shard.Entity) {
		if e == nil {
			h.tb.Errorf("%s is not in memory", h.opt.Key)
			return
		}
		w.WithEntity(h.opt.Key, func(e shard.Entity) { f(w, e) })
	}))
}

// Copy waits until the entity is idle, and returns the state that its replica has.
func (h *Harness) Copy() state.Sections {
	synctest.Wait()
	sections, _ := h.Pair.Copy.Peek(h.opt.Key)
	return sections
}

// takeovers counts the calls of TakeOver, so that each gets a different boot id.
var takeovers atomic.Uint64

// TakeOver restores the entity from sections, as its next owner does after a failover. Call it on a new Harness, which gets a new boot id.
func (h *Harness) TakeOver(sections state.Sections) {
	h.tb.Helper()
	h.self.Boot = 100 + takeovers.Add(1)
	h.Table().Nodes[0] = h.self
	h.settle(h.Workers.Restore(h.opt.Key, sections))
}

// SetStartTerm says that this table has last started all partitions from the store. Call it before TakeOver.
func (h *Harness) SetStartTerm(term uint64) {
	for p := range h.Table().Assignments {
		h.Table().Assignments[p].StartTerm = term
	}
}

// settle fails the test after an error. Otherwise it waits until the entity is idle.
func (h *Harness) settle(err error) {
	h.tb.Helper()
	if err != nil {
		h.tb.Fatal(err)
	}
	synctest.Wait()
}
