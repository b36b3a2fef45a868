package entity

import (
	"fmt"
	"runtime/debug"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/protocol"
)

// HandlerFailed is the answer to a call whose handler panicked.
var HandlerFailed = part.Failed(protocol.CodeInternal, 100*time.Millisecond, "the handler failed; nothing was changed")

// Begin resets the context for one handler of a part, and returns its frame. The caller adds the message.
func (r *Runtime) Begin(w *shard.Worker, p *Part) *part.Frame {
	r.CloseIfAsked(w)
	if r.local.Rand == nil {
		r.local.Rand = part.NewRand()
	}

	f := r.local.Context.Begin()
	f.At = r.deps.Clock.Of(w.Now())
	f.Me.Topic = p.Topic
	f.Watches = r.Monitors.Len()
	f.Tasks = r.deps.Tasks
	f.Cluster = r.deps.Cluster
	f.Rand = r.local.Rand
	r.host.Prepare(w, f)
	return f
}

// QuarantineRefusal returns the answer for callers while the entity is in quarantine, and otherwise nil.
func (r *Runtime) QuarantineRefusal(w *shard.Worker) *part.Answer {
	if left := r.Quarantine.Remaining(w.Now()); left > 0 {
		return new(part.Failed(protocol.CodeUnavailable, left, "quarantined after repeated failures"))
	}
	return nil
}

// nextHandlerRetryTime returns when a handler that failed may run again.
func (r *Runtime) nextHandlerRetryTime(w *shard.Worker) time.Time {
	return w.Now().Add(max(RetryEvery, r.Quarantine.Remaining(w.Now())))
}

// Call lets a part handle the message of the frame, and commits what it changed. The caller sends the answer and calls Execute. If the
// handler was undone, the outcome has only an answer. The outcome is valid until the next handler.
//
// isReplay says that the client's call ran before, and changed nothing then.
func (r *Runtime) Call(w *shard.Worker, p *Part, isReplay bool) *part.Outcome {
	if refusal := r.QuarantineRefusal(w); refusal != nil {
		return r.failureOutcome(refusal)
	}
	if r.isClosing(p) {
		return r.failureOutcome(&beingDeleted)
	}
	if r.Timers.Len() > 0 && r.Timers.Touch(p.Scope(), w.Now()) {
		r.dirty |= dirtyTimers
	}
	if failure := r.Run(w, p, func(c *part.Context) { p.Impl.Call(c, c.Message) }); failure != nil {
		return r.failureOutcome(failure)
	}

	out := r.local.Context.Outcome()
	if refusal := r.errorReplyIfRollbackNeeded(out, isReplay); refusal != nil {
		r.rollBackPart(p)
		return r.failureOutcome(refusal)
	}

	r.commitHandlerChanges(w, p, out)
	if !out.Answer.Set {
		out.Answer.Set = true
		out.Answer.Code = protocol.CodeOK
	}
	return out
}

func (r *Runtime) failureOutcome(a *part.Answer) *part.Outcome {
	r.local.failure.Answer = *a
	return &r.local.failure
}

// Answers to calls whose handler is undone although it returned.
var (
	noStore = part.Failed(protocol.CodeUnavailable, time.Second,
		"the store is not available, and this change must be in it; nothing was changed")
	receiverFull = part.Failed(protocol.CodeBusy, time.Second, "too many messages wait for a player or room that cannot be reached")
	beingDeleted = part.Failed(protocol.CodeBusy, 100*time.Millisecond, "it was closed, and waits until its last messages have arrived")
	interrupted  = part.Failed(protocol.CodeBusy, 0, "the call was interrupted: send it again")
)

// errorReplyIfRollbackNeeded returns the answer if the handler of a call has to be undone, and otherwise nil.
func (r *Runtime) errorReplyIfRollbackNeeded(out *part.Outcome, isReplay bool) *part.Answer {
	m := r.local.Context.Message
	switch {
	case out.Durable && r.deps.Replica.CheckStorable(r.Key) != nil:
		return &noStore
	case out.HasDelivered && r.deliveries.IsFullFor(out.Effects, m.Once):
		return &receiverFull
	case out.Undone(m):
		return &out.Answer
	case !isReplay || out.Forward:
		return nil
	case out.Changed || out.HasDelivered: // the client may have the first answer, such as "nothing to collect". If not, it calls again
		return &interrupted
	}
	return nil
}

// handlerResult says how a handler without a caller has ended. Unless it is resultDone, nothing was changed.
type handlerResult uint8

const (
	resultDone    handlerResult = iota
	resultFailed                // it panicked, or the entity is in quarantine
	resultUnknown               // this version of the game lacks the handler, or cannot read the state
)

// Invoke runs a handler of the interface T, for example part.Timed, and carries out its effects. It returns false if the handler failed
// or cannot run; nothing was changed then. It returns true if p is nil, has been closed, or does not implement T.
func Invoke[T any](r *Runtime, w *shard.Worker, p *Part, handle func(T, *part.Context)) bool {
	return invoke(r, w, p, handle) == resultDone
}

func invoke[T any](r *Runtime, w *shard.Worker, p *Part, handle func(T, *part.Context)) handlerResult {
	if p == nil {
		return resultDone
	}
	r.CloseIfAsked(w)
	if r.isClosing(p) { // OnClose pays out. A member who leaves now must not be paid again
		return resultDone
	}
	return invokeEvenIfClosing(r, w, p, handle)
}

func invokeEvenIfClosing[T any](r *Runtime, w *shard.Worker, p *Part, handle func(T, *part.Context)) handlerResult {
	impl, ok := p.Impl.(T)
	switch {
	case p.isUnreadable:
		return resultUnknown
	case !ok:
		return resultDone
	case r.Quarantine.Remaining(w.Now()) > 0:
		return resultFailed
	}

	r.Begin(w, p)
	if r.Run(w, p, func(c *part.Context) { handle(impl, c) }) != nil {
		return resultFailed
	}

	out := r.local.Context.Outcome()
	if out.IsUnknown {
		return resultUnknown
	}

	r.commitHandlerChanges(w, p, out)
	r.Execute(w, p, out)
	return resultDone
}

// PartOf returns the part of a topic or scope, and makes it if it is not in memory; nil: there can be none.
func (r *Runtime) PartOf(topic string) *Part {
	p, _ := r.host.Part(topic)
	return p
}

// Run calls a handler after Begin, and commits nothing. If the handler panics or passes a limit, Run undoes it and returns the answer for
// its caller.
func (r *Runtime) Run(w *shard.Worker, p *Part, handle func(c *part.Context)) (failure *part.Answer) {
	c := &r.local.Context
	if a := r.Outbox.PoisonAnswer(w.BeginHandler(&c.Frame)); a != nil {
		return a
	}
	if p.isUnreadable {
		return &cannotRead
	}
	if r.deps.WatchHandler != nil {
		r.deps.WatchHandler(true)
		defer r.deps.WatchHandler(false)
	}

	failure = &HandlerFailed
	defer func() {
		if cause := recover(); cause != nil {
			r.reportPanic(w, p, cause)
		}
		if failure != nil { // also when the handler called runtime.Goexit
			r.rollBackPart(p)
		}
	}()

	handle(c)
	if err := c.Judge(); err != nil {
		r.deps.OnDeadLetter(actor.DeadLetter{At: w.Now(), Key: r.Key, What: p.Topic, Cause: err.Error()})
		return new(part.Failed(protocol.CodeInvalid, -1, err.Error()))
	}
	if c.Entries != nil && c.Entries.HasEdits() {
		c.Changed() // a room with entries has state, and a call that changed them must not be executed again
	}
	if r.deps.Audit != nil {
		r.deps.Audit(p, c)
	}
	if c.Outcome().Changed {
		r.local.snapshot = p.Impl.Snapshot(r.local.snapshot[:0])
	}
	return nil
}

func (r *Runtime) reportPanic(w *shard.Worker, p *Part, cause any) {
	deadLetter := actor.DeadLetter{At: w.Now(), Key: r.Key, What: p.Topic, Cause: fmt.Sprint(cause), Stack: string(debug.Stack())}
	if m := r.local.Context.Message; m != nil {
		deadLetter.What = p.Topic + " " + m.Event
		deadLetter.Size = len(m.Payload)
	}
	if why, ok := cause.(part.Unreadable); ok {
		r.reportUnreadableState(p, string(why))
	}
	if r.Quarantine.RecordPanic(w.Now()) {
		deadLetter.QuarantinedUntil = r.Quarantine.Until()
		r.ReportQuarantine()
	}
	r.deps.OnDeadLetter(deadLetter)
}

// rollBackPart returns a part to its committed state. The effects of the handler have not been executed.
func (r *Runtime) rollBackPart(p *Part) {
	r.host.Undo()
	p.Impl = p.NewImpl()
	if p.HasSnapshot {
		r.RestorePart(p, p.Snapshot)
	}
}

func (r *Runtime) commitHandlerChanges(w *shard.Worker, p *Part, out *part.Outcome) {
	if out.Durable {
		r.Outbox.MarkDurable()
	}
	r.host.Commit(w, p, out, r.local.snapshot)
}

// MessageOf makes the message that a part gets for a call or cast of another entity.
func MessageOf(e *envelope.Envelope) part.Message {
	m := part.Message{Event: e.Event, Payload: e.Payload, Role: e.Role, Client: e.Flags.Has(envelope.FlagClient)}
	m.From.Topic = e.FromTopic
	if name, ok := envelope.PlayerOf(e.From); ok {
		m.From.Player = name
	}
	return m
}

// ToMsgpack turns a payload that came as JSON into msgpack, which every client and part can read. An empty payload becomes an empty map.
func ToMsgpack(p part.Payload) part.Payload {
	b, err := protocol.Normalize(p)
	if err != nil || len(b) == 0 {
		return part.EmptyMap
	}
	return b
}
