// Package entity is the runtime that players and rooms share. It runs a game's handlers, rolls back those that fail, and applies their
// effects.
//
// A player or room embeds a [Runtime], and gives it a [Host] for what differs. The worker gives the entity one message at a time:
//
//	r.Start()                  // the change is empty
//	frame := r.Begin(w, p)     // the context for one handler of the part p
//	out := r.Call(w, p)        // run the handler; then commit its change, or undo it
//	r.Execute(w, p, out)       // timers, calls, tasks, pushes: all wait in the outbox
//	r.Finish(w)                // the change goes to the copies; the messages leave when the copies have it
//
// Nothing here blocks. A Runtime and its [Local] belong to the goroutine of one worker.
package entity

import (
	"log/slog"
	"math/rand/v2"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/base/logging"
	"gamed/internal/cluster/clock"
	"gamed/internal/entity/deliver"
	"gamed/internal/entity/handlers"
	"gamed/internal/entity/monitor"
	"gamed/internal/entity/outcome"
	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/shard/poison"
	"gamed/internal/shard/resend"
	"gamed/internal/store/state"
	"gamed/protocol"
)

// Deps is shared by all entities of a node. It is immutable.
type Deps struct {
	Replica       *replica.Policy
	Clock         *clock.Clock // the time that games see; nil: the machine's clock
	Games         map[string]*part.Game
	Tasks         *tasks.Pool
	Cluster       part.Cluster
	OnDeadLetter  func(actor.DeadLetter)
	OnQuarantined func(key string, until time.Time) // reports a restored entity that is in quarantine
	OnSymptom     func(Symptom)                     // may be nil. The texts are valid only during the call
	Log           *slog.Logger
	GameLog       *slog.Logger // for the games' own lines; nil: Log
	Problems      *ProblemRegistry
	Prober        *resend.Prober // may be nil in tests
	// Link returns the number of the link to a node. If it has changed, messages that were sent before may be lost.
	Link     func(envelope.NodeID) uint64
	AuditLog *logging.Audit // nil without authentication
	Memory   *budget.Budget // nil: no memory limit
	Guests   Guests
	Handlers *handlers.Registry // nil: handlers are neither guarded nor measured
	Guard    *poison.Guard      // may be nil

	// These are nil on a server.
	Audit         func(p *Part, c *part.Context)                            // gametest checks the part after each handler that returned
	WatchHandler  func(isRunning bool)                                      // gametest watches each handler while it runs
	TimeTick      func(topic string, period time.Duration, began time.Time) // gametest measures ticks in real time
	ReportMistake func(text string)                                         // fails the test
}

// Local is shared by entities of one worker. The zero value is ready.
type Local struct {
	Context part.Context
	Change  state.Change // what the message being handled has changed
	Scratch []byte
	Rand    *rand.Rand     // nil: Begin seeds one
	Thread  *poison.Thread // the worker's; required with Deps.Guard

	supervisor     supervisor
	recentHandlers [part.HandlerKinds]recentHandler // spares most look-ups in Deps.Handlers

	snapshot []byte       // the state that a handler left behind, before it is committed
	failure  part.Outcome // of a handler that did not run, or was undone
}

// Shrink frees the buffers, which keep the size of the largest message so far. Call it between two messages.
func (l *Local) Shrink() {
	l.Change = state.Change{}
	l.Scratch = nil
}

// Host is the behavior that differs between players and rooms.
type Host interface {
	// Part returns the part of a topic, and creates it if it is not in memory. If there can be none, refusal says why.
	Part(topic string) (p *Part, refusal *part.Reply)
	// Prepare fills in the parts of the next handler's context that only a player or only a room has, such as a room's member list.
	Prepare(w *shard.Worker, f *part.Frame)
	// Veto returns the reply if the handler of a call has to be rolled back because of a limit. growth is the bytes that it adds to the
	// state.
	Veto(p *Part, out *part.Outcome, growth int) *part.Reply
	// StateBytes returns the size of what the games keep in the entity.
	StateBytes() int
	// Undo reverts what the handler changed through the fields that Prepare set, such as a room's member list.
	Undo()
	// Commit records what the handler changed. snapshot is the part's new state if out.Changed is set.
	Commit(w *shard.Worker, p *Part, out *part.Outcome, snapshot []byte)
	// Execute applies an effect that the Runtime does not know. It returns false if the host does not know it either.
	Execute(w *shard.Worker, p *Part, e *part.Effect) bool
	// Address completes the envelope of a part's call or cast.
	Address(e *envelope.Envelope)
	// Reply completes the reply to another entity's call, and sends it.
	Reply(e *envelope.Envelope)
	// Deleted drops what the host keeps for a part that is being deleted.
	Deleted(w *shard.Worker, p *Part)
	// Life returns the incarnation number by which watchers know the entity; 0: it does not exist. isWatched is set when a watcher asks.
	Life(isWatched bool) uint64
	// Record writes the entity's whole state, including that of Runtime.Record.
	Record(c *state.Change)
}

// Runtime is the common part of a player and a room. Call Init before anything else.
type Runtime struct {
	Key        string
	Outbox     replica.Outbox
	Timers     actor.Timers
	Quarantine actor.Quarantine
	Monitors   *monitor.Set // nil: the entity neither watches nor is watched

	deps              *Deps
	local             *Local
	host              Host
	requests          *requestQueue   // nil: none is open
	ledger            *outcome.Ledger // nil: no call of another entity is recorded
	tasks             actor.Calls[*awaitedAnswer]
	failures          []scheduledFailure
	deliveries        *deliver.Endpoint // nil: the entity has neither sent nor received a message of Deliver
	closing           *Part             // the part that the last handler closed, until CloseIfAsked deletes it
	deniedRestore     *handlers.Info    // the handler that decodes a part's state, if it is quarantined; usually nil
	unstored          []string          // the topics of a player's parts with a durable change that may not be persisted yet
	endsAt            int64             // the expiry time in Unix seconds; 0: never. See lifetime.go
	senderQuarantines actor.Quarantines // of a room, by player; see sendingPlayer
	dirty             sectionFlags
	isRoom            bool
	isTicking         bool // the next handler is a tick

	hasOverdueTimers bool // a timer was due when the entity was restored, and RunDue has not run since
	hasHeldRequests  bool // a sent request may still be in the outbox, waiting for the store
	hasDurableState  bool // a part has ever made a durable change
	wasDeniedStore   bool // a durable change was undone here, because it could not be stored
}

// RetryEvery is the minimum delay before a failed handler is retried, for example that of a timer.
const RetryEvery = time.Second

// Init prepares the runtime of a new entity.
func (r *Runtime) Init(d *Deps, l *Local, key string, host Host) {
	r.deps = d
	r.local = l
	r.Key = key
	r.host = host
	_, isPlayer := envelope.PlayerOf(key)
	r.isRoom = !isPlayer
}

// Deps returns what the entity shares with all others of its node.
func (r *Runtime) Deps() *Deps { return r.deps }

// Change returns what the current message has changed so far.
func (r *Runtime) Change() *state.Change { return &r.local.Change }

// Sender returns the source of the paths for the entity's resend timers.
func (r *Runtime) Sender() resend.Sender {
	return resend.Sender{Prober: r.deps.Prober, Outbox: &r.Outbox}
}

// HistoryTerm returns shard.Assignment.HistoryTerm for the entity's partition.
func (r *Runtime) HistoryTerm() uint64 {
	return r.deps.Replica.Router.Table().Assignments[shard.PartitionOf(r.Key)].HistoryTerm()
}

// Start prepares for one message.
func (r *Runtime) Start() {
	r.local.Change.Reset()
	r.dirty = 0
	r.resetBarrier()
}

// HandleCommon handles the kinds of messages that mean the same to all entities. It ignores the others.
func (r *Runtime) HandleCommon(w *shard.Worker, e *envelope.Envelope) {
	switch e.Kind {
	case envelope.Reply:
		r.HandleReply(w, e, e.Answer())
	case envelope.Returned:
		envelope.Open(e, func(m *shard.Returned) { r.handleReturnedAttempt(w, m) })
	case envelope.AskAck:
		envelope.Open(e, r.acknowledgeOutcomes)
	case envelope.Ack:
		envelope.Open(e, func(m *outcome.Ack) { r.ledger.Forget(&r.local.Change, e.From, m) })
	case envelope.Watch:
		envelope.Open(e, func(m *monitor.Watch) { r.answerWatchProbe(w, m) })
	case envelope.Down:
		envelope.Open(e, func(m *monitor.Down) { r.Monitors.HandleDown(&r.local.Change, w.Now(), r.deps.Replica.Router, m) })
	case envelope.Deliver:
		envelope.Open(e, func(m *deliver.Batch) { r.receiveDurableMessages(w, m, e.Flags.Has(envelope.FlagUnsaved)) })
	case envelope.Delivered:
		envelope.Open(e, func(m *deliver.Outcomes) { r.handleDeliveryOutcomes(w, m) })
	default: // the host handles the others
	}
}

// RunDue runs all work that is due.
func (r *Runtime) RunDue(w *shard.Worker) {
	r.hasOverdueTimers = false
	r.restartIfReleased(w)
	r.runDueTimers(w)
	r.retryPostponedOutcomes(w)
	r.reportDueFailures(w)
	if r.requests != nil && !r.requests.dueAt.After(w.Now()) {
		r.repeatRequests(w, false)
	}
	r.runDueDownHandlers(w)
}

// HasChanged reports whether the message being handled has changed the state.
func (r *Runtime) HasChanged() bool { return r.dirty != 0 || !r.local.Change.Empty() }

// Finish records what the message changed, sends what it produced, and schedules the next wake-up. Call CloseIfAsked first.
func (r *Runtime) Finish(w *shard.Worker) {
	change := &r.local.Change
	if r.dirty != 0 {
		r.putDirtySections(change, r.dirty)
	}
	if at, ok := r.Monitors.SendDueProbes(change, w.Now(), r.deps.Replica.Router, r.Key, &r.Outbox, r.Sender()); ok {
		w.WakeAt(at)
	}
	if r.deliveries != nil {
		r.flushDurableMessages(w)
	}
	if r.ledger != nil {
		r.serveDueCallers(w)
	}

	r.Outbox.UsesStore = r.usesStore()
	r.Outbox.Finish(r.deps.Replica, r.Key, change)
	if at, ok := r.Timers.Next(); ok {
		w.WakeAt(at)
	}
	if at, ok := r.tasks.Next(); ok {
		w.WakeAt(at)
	}
	if r.deniedRestore != nil {
		w.WakeAt(w.Now().Add(RetryEvery))
	}
	for i := range r.failures {
		w.WakeAt(r.failures[i].at)
	}
	if r.requests != nil && !r.requests.dueAt.IsZero() {
		w.WakeAt(r.requests.dueAt)
	}
}

// The replies that Refusal returns.
var (
	copyIsBehind  = part.Failed(protocol.CodeBusy, 200*time.Millisecond, "the copy is behind")
	storeIsBehind = part.Failed(protocol.CodeUnavailable, time.Second, replica.ErrUnstored.Error())
)

// Refusal returns the rejection for all commands while the replicas, the store or the receivers of durable messages are far behind. Usually
// it is nil. Call DependOn first. The reply must not go through the outbox.
func (r *Runtime) Refusal() *part.Reply {
	switch err := r.Outbox.Refusal(); {
	case err == replica.ErrUnstored:
		return &storeIsBehind
	case err != nil || r.deliveries.IsFull():
		return &copyIsBehind
	}
	return nil
}

// IsBusy reports whether Refusal has a reply.
func (r *Runtime) IsBusy() bool { return r.Refusal() != nil }

// HasWork reports whether work is pending, so that the entity must stay in memory. Timers do not count; see NeedsMemoryForTimers.
func (r *Runtime) HasWork() bool {
	pending := r.tasks.Len() + len(r.failures) + len(r.Requests()) + r.ledger.Len() + r.Monitors.Len()
	return pending > 0 || r.Outbox.MustHold() || !r.deliveries.IsEmpty()
}

// HasHistory reports whether the entity remembers a panic or a durable message (Deliver). A newly created entity would not know of them.
func (r *Runtime) HasHistory() bool { return r.deliveries != nil || r.HasPanicked() }

// HasPanicked reports whether any panic is remembered. Then the entity must stay in memory, or no quarantine would ever be reached.
func (r *Runtime) HasPanicked() bool {
	return r.Quarantine.HasPanicked() || len(r.senderQuarantines) > 0
}

// TableChanged resends the requests and messages that were in flight to old owners.
func (r *Runtime) TableChanged(w *shard.Worker) {
	r.RepeatRequests(w)
	r.Monitors.TableChanged(&r.local.Change, r.deps.Replica.Router.Table())
}

// Moved is called when another instance of the entity continues from this one's state. It cancels the running tasks; the new instance
// restarts those that have RestartOnFailover.
func (r *Runtime) Moved(*shard.Worker) {
	r.deps.Problems.updateProblemOf(r.Key, func(t *Problem) { *t = Problem{} })
	if r.tasks.Len() > 0 {
		r.deps.Tasks.Cancel(r.Key)
	}
}
