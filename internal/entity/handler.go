package entity

import (
	"cmp"
	"fmt"
	"runtime/debug"
	"time"

	"gamed/internal/entity/handlers"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/wire"
	"gamed/protocol"
)

// HandlerFailed is the reply to a call whose handler panicked.
var HandlerFailed = part.Failed(protocol.CodeInternal, 100*time.Millisecond, "the handler failed; nothing was changed")

// Begin resets the context for one handler of a part, and returns its frame: the server's data about the message being handled. The caller
// adds the message itself.
func (r *Runtime) Begin(w *shard.Worker, p *Part) *part.Frame {
	r.CloseIfAsked(w)
	if r.local.Rand == nil {
		r.local.Rand = part.NewRand()
	}

	r.DependOn(p.Topic)
	f := r.local.Context.Begin()
	f.At = r.deps.Clock.Of(w.Now())
	f.Me.Topic = p.Topic
	f.IsTick = r.isTicking
	f.HasState = p.HasSnapshot
	f.Watches = r.Monitors.Len()
	f.Tasks = r.deps.Tasks
	f.Cluster = r.deps.Cluster
	f.Rand = r.local.Rand
	f.Audit.IsOn = r.deps.AuditLog != nil
	r.host.Prepare(w, f)
	return f
}

// QuarantineRefusal returns the reply for callers while the entity is in quarantine, and otherwise nil.
func (r *Runtime) QuarantineRefusal(w *shard.Worker) *part.Reply {
	if left := r.Quarantine.Remaining(w.Now()); left > 0 {
		return new(part.Failed(protocol.CodeUnavailable, left, "quarantined after repeated failures"))
	}
	return nil
}

// sendingPlayer returns the player whose message a room is handling, or "". A panic counts against that player. If it counted against the
// room, a client that has found a bug could stop the match for everybody.
func (r *Runtime) sendingPlayer() string {
	if m := r.local.Context.Message; r.isRoom && m != nil {
		return m.From.Player
	}
	return ""
}

// senderQuarantineRefusal returns the reply for a player whom this room has put into quarantine, and otherwise nil.
func (r *Runtime) senderQuarantineRefusal(w *shard.Worker) *part.Reply {
	if until := r.senderQuarantines.Until(r.sendingPlayer()); until.After(w.Now()) {
		return new(part.Failed(protocol.CodeUnavailable, until.Sub(w.Now()), "quarantined after repeated failures of your messages"))
	}
	return nil
}

// nextHandlerRetryTime returns when a handler that failed may run again.
func (r *Runtime) nextHandlerRetryTime(w *shard.Worker) time.Time {
	return w.Now().Add(max(RetryEvery, r.Quarantine.Remaining(w.Now())))
}

// Call runs a part's handler for the message that was set after Begin, and commits the handler's changes. The caller sends the reply and
// calls Execute. If the handler was rolled back, the outcome has only a reply. The outcome is valid until the next handler.
func (r *Runtime) Call(w *shard.Worker, p *Part) *part.Outcome {
	r.local.supervisor.begin(r, p, handlerOf(r.local.Context.Message))
	out := r.runAndCommitCall(w, p)
	r.local.supervisor.end(resultOf(out), out.Reply.Text)

	if audit := &r.local.Context.Audit; audit.IsWanted && audit.IsOn {
		r.auditCall(out)
	}
	return out
}

func (r *Runtime) runAndCommitCall(w *shard.Worker, p *Part) *part.Outcome {
	if refusal := cmp.Or(r.QuarantineRefusal(w), r.senderQuarantineRefusal(w)); refusal != nil {
		return r.failureOutcome(refusal)
	}
	if r.isClosing(p) {
		return r.failureOutcome(&beingDeleted)
	}
	isHeartbeat := p.Caps.IsHeartbeat != nil && p.Caps.IsHeartbeat(r.local.Context.Message)
	if r.Timers.Len() > 0 && !isHeartbeat && r.Timers.Touch(p.Scope(), w.Now()) {
		r.dirty |= dirtyTimers
	}

	bytesBefore := r.stateBytes(p.Snapshot)
	if failure := r.runGuarded(w, p, func(c *part.Context) { p.Impl().OnCall(c, c.Message) }); failure != nil {
		return r.failureOutcome(failure)
	}

	out := r.local.Context.Outcome()
	refusal := r.errorReplyIfRollbackNeeded(out)
	if refusal == nil {
		refusal = r.vetoHandler(p, out, bytesBefore)
	}
	if refusal != nil {
		r.rollBackPart(p)
		r.wasDeniedStore = r.wasDeniedStore || refusal == &noStore
		failure := r.failureOutcome(refusal)
		failure.MayChange = out.MayChange
		return failure
	}

	r.commitHandlerChanges(w, p, out)
	if !out.Reply.Set {
		out.Reply.Set = true
		out.Reply.Code = protocol.CodeOK
	}
	return out
}

func resultOf(out *part.Outcome) protocol.Code {
	switch {
	case out.Forward:
		return handlers.Forwarded
	case out.Deferred:
		return handlers.Deferred
	}
	return out.Reply.Code
}

func handlerOf(m *part.Message) part.Handler {
	if m.IsDeliver {
		return part.Handler{Kind: part.OnDeliver, Name: m.Event}
	}
	return part.Handler{Kind: part.OnCall, Name: m.Event}
}

func (r *Runtime) failureOutcome(a *part.Reply) *part.Outcome {
	r.local.failure.Reply = *a
	r.local.failure.MayChange = false
	return &r.local.failure
}

// Replies to calls whose handler returned but is rolled back.
var (
	noStore = part.Failed(protocol.CodeUnavailable, time.Second,
		"the store is not available, and this change must be persisted; nothing was changed")
	afterClosingTime = part.Failed(protocol.CodeBusy, 0, "the round is being counted")
	receiverFull     = part.Failed(protocol.CodeBusy, time.Second, "too many messages are queued for an unreachable player or room")
	beingDeleted     = part.Failed(protocol.CodeBusy, 100*time.Millisecond,
		"the receiver is closed, and is still delivering its last messages")
)

// errorReplyIfRollbackNeeded returns the reply if the handler of a call has to be rolled back, and otherwise nil.
func (r *Runtime) errorReplyIfRollbackNeeded(out *part.Outcome) *part.Reply {
	m := r.local.Context.Message
	switch {
	case out.IsParked:
		return &afterClosingTime
	case out.Durable && (r.local.Context.IsUnsaved || r.deps.Replica.CheckStorable(r.Key) != nil):
		return &noStore
	case out.MayChange && out.Reply.Set && r.IsInDoubt(out.Reply.Code):
		return &replica.InDoubt
	case out.HasDelivered && r.deliveries.IsFullFor(out.Effects, m.IsDeliver):
		return &receiverFull
	case out.Undone(m):
		return &out.Reply
	}
	return nil
}

// IsInDoubt reports whether replica.InDoubt must replace a reply with this code, whether it is new or cached. That holds for a rejection
// while this node is cut off from the majority of nodes, which may commit that same call. Example: Ann sends a deposit and a transfer, and
// the majority executes both. She retries them on an isolated node, which finds too few coins for the transfer.
func (r *Runtime) IsInDoubt(code protocol.Code) bool {
	return code != protocol.CodeOK && r.usesStore() && r.deps.Replica.Router.Table().IsCutOff
}

func (r *Runtime) usesStore() bool { return r.hasDurableState || r.wasDeniedStore }

// handlerResult says how a handler without a caller has ended. Unless it is resultDone, nothing was changed.
type handlerResult uint8

const (
	resultDone    handlerResult = iota
	resultFailed                // it panicked, or the entity is in quarantine
	resultUndone                // it has exceeded a limit
	resultHeld                  // the handler has killed a node, or may be about to; see package poison
	resultUnknown               // this version of the game lacks the handler, or cannot read the state
)

// Invoke runs a hook that has no caller, and executes its effects. It returns false if the hook failed or cannot run; nothing was changed
// then. It skips the hook and returns true if p is nil or has been closed.
//
// handle must read p.Player or p.Room itself, and not be a method value: a pending close or rollback replaces them before it runs.
func (r *Runtime) Invoke(w *shard.Worker, p *Part, h part.Handler, handle func(*part.Context)) bool {
	return r.invoke(w, p, h, handle) == resultDone
}

// InvokeOrPostpone is Invoke for a hook that the caller retries. It returns false if the hook cannot run now, or was undone. A panic is
// final, because repeating it would put the entity into quarantine.
func (r *Runtime) InvokeOrPostpone(w *shard.Worker, p *Part, h part.Handler, handle func(*part.Context)) (isFinal bool) {
	if r.Quarantine.Remaining(w.Now()) > 0 {
		return false
	}
	result := r.invoke(w, p, h, handle)
	return result == resultDone || result == resultFailed
}

func (r *Runtime) invoke(w *shard.Worker, p *Part, h part.Handler, handle func(*part.Context)) handlerResult {
	if p == nil {
		return resultDone
	}
	r.CloseIfAsked(w)
	if r.isClosing(p) { // OnClose pays out any prizes, so a member who leaves now must not be paid again by a later handler
		return resultDone
	}
	return r.invokeEvenIfClosing(w, p, h, handle)
}

func (r *Runtime) invokeEvenIfClosing(w *shard.Worker, p *Part, h part.Handler, handle func(*part.Context)) handlerResult {
	switch {
	case p.isUnreadable:
		return resultUnknown
	case r.Quarantine.Remaining(w.Now()) > 0:
		return resultFailed
	}

	r.Begin(w, p)
	switch r.Run(w, p, h, handle) {
	case nil:
	case &handlerQuarantined, &handlerPaused:
		return resultHeld
	case &HandlerFailed:
		return resultFailed
	default:
		return resultUndone
	}

	out := r.local.Context.Outcome()
	if out.IsUnknown {
		return resultUnknown
	}

	r.commitHandlerChanges(w, p, out)
	r.Execute(w, p, out)
	return resultDone
}

// PartOf returns the part of a topic or scope, and creates it if it is not in memory; nil: there can be none.
func (r *Runtime) PartOf(topic string) *Part {
	p, _ := r.host.Part(topic)
	return p
}

// Run calls a handler after Begin, and commits nothing. If the handler panics or exceeds a limit, Run rolls it back and returns the reply
// for its caller.
func (r *Runtime) Run(w *shard.Worker, p *Part, h part.Handler, handle func(c *part.Context)) (failure *part.Reply) {
	r.local.supervisor.begin(r, p, h)
	if failure = r.runGuarded(w, p, handle); failure != nil {
		r.local.supervisor.end(failure.Code, failure.Text)
	} else {
		r.local.supervisor.end(protocol.CodeOK, "")
	}
	return failure
}

func (r *Runtime) runGuarded(w *shard.Worker, p *Part, handle func(c *part.Context)) (failure *part.Reply) {
	c := &r.local.Context
	if p.isUnreadable {
		return &cannotRead
	}
	if refusal := r.local.supervisor.enter(); refusal != nil {
		return refusal
	}
	defer r.local.supervisor.leave()

	if r.deps.WatchHandler != nil {
		r.deps.WatchHandler(true)
		defer r.deps.WatchHandler(false)
	}

	failure = &HandlerFailed
	defer func() {
		switch cause := recover().(type) {
		case nil:
		case notAdmitted:
			failure = cause.reply
		default:
			r.reportPanic(w, p, cause)
		}
		if failure != nil { // also when the handler called runtime.Goexit
			r.rollBackPart(p)
		}
	}()

	handle(c)
	if caught := c.Outcome().Recovered; caught != nil {
		r.publishPanic(p, actor.DeadLetter{At: w.Now(), Key: r.Key, What: p.Topic, Cause: caught.Cause, Stack: caught.Stack})
	}
	if err := c.Judge(); err != nil {
		h := r.local.supervisor.handler
		name := cmp.Or(h.Name, h.Kind.String())
		r.deps.OnDeadLetter(actor.DeadLetter{At: w.Now(), Key: r.Key, What: p.Topic + " " + name, Cause: err.Error()})
		if c.Message == nil { // no caller gets the rejection
			r.reportSymptom(Symptom{Kind: UndoneHooks, Topic: p.Topic, Event: name, Cause: err.Error(), Count: 1})
		}
		return new(part.Failed(protocol.CodeInvalid, -1, err.Error()))
	}
	if c.IsInput && !c.HasOnlyPushed() {
		c.Changed() // its effects may depend on earlier inputs, whose changes are not in the snapshot yet
	}
	if c.Entries != nil && c.Entries.HasEdits() {
		c.Changed() // table edits count as state, so a call that made them must not be executed again
	}
	if r.deps.Audit != nil {
		r.deps.Audit(p, c)
	}
	if c.Outcome().Changed && !c.IsPendingInput() {
		r.local.snapshot = p.Impl().Snapshot(r.local.snapshot[:0])
	}
	return nil
}

func (r *Runtime) reportPanic(w *shard.Worker, p *Part, cause any) {
	deadLetter := actor.DeadLetter{At: w.Now(), Key: r.Key, What: p.Topic, Cause: fmt.Sprint(cause), Stack: string(debug.Stack())}
	m := r.local.Context.Message
	if m != nil {
		deadLetter.What = p.Topic + " " + m.Event
		deadLetter.Size = len(m.Payload)
	}
	if why, ok := cause.(part.Unreadable); ok {
		r.reportUnreadableState(p, string(why))
	}
	switch player := r.sendingPlayer(); {
	case m != nil && m.IsBackendAsk: // a shop that retries must not put its customer into quarantine
	case player != "":
		r.senderQuarantines.RecordPanic(player, w.Now())
	case r.Quarantine.RecordPanic(w.Now()):
		deadLetter.QuarantinedUntil = r.Quarantine.Until()
		r.ReportQuarantine()
	}
	r.publishPanic(p, deadLetter)
}

// rollBackPart returns a part to its committed state. The effects of the handler have not been executed.
func (r *Runtime) rollBackPart(p *Part) {
	r.host.Undo()
	p.Reset()
	if p.HasSnapshot {
		r.decodePart(p, p.Snapshot)
	}
}

func (r *Runtime) commitHandlerChanges(w *shard.Worker, p *Part, out *part.Outcome) {
	if out.Durable {
		r.markDurable(p.Topic)
	}
	if out.Durable && out.Changed && !r.hasDurableState {
		r.hasDurableState = true
		r.dirty |= dirtyDurable
	}
	if out.FlushFirst {
		r.Outbox.FlushFirst()
	}
	r.host.Commit(w, p, out, r.local.snapshot)
}

// MessageOf creates the message that a part gets for a call or cast of another entity.
func MessageOf(e *envelope.Envelope) part.Message {
	m := part.Message{Event: e.Event, Payload: e.Payload, Role: e.Role, Claims: e.Claims, Client: e.Flags.Has(envelope.FlagClient)}
	m.From.Topic = e.FromTopic
	m.IsFromGuests = isFromGuests(e)
	if name, ok := envelope.PlayerOf(e.From); ok {
		m.From.Player = name
	}
	return m
}

// ToMsgpack turns a payload that came as JSON into msgpack, which every client and part can read. An empty payload becomes an empty map.
func ToMsgpack(p part.Payload) part.Payload {
	b, err := wire.Normalize(p)
	if err != nil || len(b) == 0 {
		return part.EmptyMap
	}
	return b
}

// RunReadOnly runs a hook that must change nothing, and reports whether it returned. Its effects are not executed; they stay in the
// context until the next handler.
func (r *Runtime) RunReadOnly(w *shard.Worker, p *Part, kind part.HandlerKind, handle func(*part.Context)) bool {
	r.Begin(w, p)
	if r.Run(w, p, part.Handler{Kind: kind}, handle) != nil {
		return false
	}
	r.host.Undo()
	return true
}
