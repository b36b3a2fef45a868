package entity

import (
	"time"

	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/protocol"
)

// Call is something whose answer the entity waits for: a part's call, a part's task, or an internal call of the host.
type Call struct {
	Topic    string          // of the part that called; for an internal call: of the room that is called
	Internal InternalCall    // nil: a part waits for the answer
	To       envelope.NodeID // the receiver's owner when the call was sent

	ref          uint64
	receiverTerm replica.OwnerTerm // the receiver's owner and term then, see replica.Policy.HasOwnerChanged
	tag          string
	task         string // the name of the task
	arg          []byte // the argument of a task that the next owner starts again
}

// InternalCall is a call that the host makes for itself, such as a player's resume of a room's stream. The Runtime does not save it.
type InternalCall interface {
	// Answered gets the answer with its envelope's flags, or unavailable when none can come any more.
	Answered(w *shard.Worker, call *Call, a part.Answer, flags envelope.Flags)
	// Retry runs at the time of Runtime.ScheduleRetry.
	Retry(w *shard.Worker, call *Call)
}

// scheduledRetry is an internal call that is repeated at a time, or a part's call that is then reported as failed.
type scheduledRetry struct {
	at   time.Time
	call *Call
}

// upgradeRetryDelay is the pause of a call whose handler this version of the game lacks. The next owner does not wait for its end.
const upgradeRetryDelay = 24 * time.Hour

var (
	timedOut = part.Failed(protocol.CodeUnavailable, -1, "no answer within its deadline")
	nodeGone = part.Failed(protocol.CodeUnavailable, 100*time.Millisecond, "the node that had to answer is gone")
)

// Send sends a call, and waits for its answer until the deadline. It returns false if too many calls are open.
func (r *Runtime) Send(call *Call, e *envelope.Envelope, deadline time.Time) (ok bool) {
	call.To, _ = r.deps.Replica.Router.Table().OwnerOf(shard.PartitionOf(e.Key))
	call.receiverTerm = r.deps.Replica.OwnerTermOf(e.Key)
	if call.ref, ok = r.calls.Add(call, deadline); ok {
		e.Ref = call.ref
		r.Outbox.Route(e)
	}
	return ok
}

// ScheduleRetry keeps a call that is not open until a time; see scheduledRetry.
func (r *Runtime) ScheduleRetry(at time.Time, call *Call) {
	r.retries = append(r.retries, scheduledRetry{at, call})
}

// EachCall calls f with all calls that are open or wait for a retry, in no order.
func (r *Runtime) EachCall(f func(call *Call, isOpen bool)) {
	r.calls.Each(func(call *Call) { f(call, true) })
	for i := range r.retries {
		f(r.retries[i].call, false)
	}
}

func (r *Runtime) envelopeForEffect(kind envelope.Kind, p *Part, effect *part.Effect) *envelope.Envelope {
	e := new(envelope.NewCall(kind, r.Key, p.Topic, effect.Address, effect.Event, ToMsgpack(effect.Payload)))
	e.TTL = part.CallTimeout
	r.host.Address(e)
	return e
}

func (r *Runtime) sendCall(w *shard.Worker, p *Part, effect *part.Effect) {
	e := r.envelopeForEffect(envelope.Call, p, effect)
	call := &Call{Topic: p.Topic, tag: effect.Name}
	e.TTL = r.local.Context.CallLimit()
	r.dirty |= dirtyCalls
	if !r.Send(call, e, w.Now().Add(e.TTL)) {
		r.deps.Log.Warn("too many open calls of one entity", "key", r.Key)
		r.ScheduleRetry(w.Now(), call)
	}
}

// startTask begins a task. It starts when the copies have what the handler changed.
func (r *Runtime) startTask(w *shard.Worker, call *Call, arg []byte) {
	if r.deps.Tasks.RestartsAfterMove(call.Topic, call.task) {
		call.arg = append([]byte{}, arg...)
	}
	r.dirty |= call.sectionFlag()
	var ok bool
	if call.ref, ok = r.calls.Add(call, w.Now().Add(r.deps.Tasks.MaxDuration(call.Topic, call.task))); !ok {
		r.ScheduleRetry(w.Now(), call)
		return
	}
	r.sendToTaskPool(&tasks.Start{Key: r.Key, Ref: call.ref, Topic: call.Topic, Name: call.task, Arg: arg})
}

// stopTasks ends the tasks that a part began with this tag.
func (r *Runtime) stopTasks(topic, tag string) {
	for _, call := range r.filterOpenCalls(func(c *Call) bool { return c.task != "" && c.Topic == topic && c.tag == tag }) {
		r.calls.Take(call.ref)
		r.dirty |= call.sectionFlag()
		r.sendToTaskPool(&tasks.Stop{Key: r.Key, Ref: call.ref})
	}
}

func (r *Runtime) sendToTaskPool(m envelope.Message) {
	r.Outbox.ToNode(r.deps.Replica.Router.Self(), envelope.Pack("", m))
}

func (r *Runtime) filterOpenCalls(isWanted func(*Call) bool) (list []*Call) {
	r.calls.Each(func(call *Call) {
		if isWanted(call) {
			list = append(list, call)
		}
	})
	return list
}

// HandleReply ends an open call. It ignores the answer to a call whose deadline has passed.
func (r *Runtime) HandleReply(w *shard.Worker, ref uint64, a part.Answer, flags envelope.Flags) {
	switch call, isOpen := r.calls.Take(ref); {
	case !isOpen:
	case call.Internal != nil:
		call.Internal.Answered(w, call, a, flags)
	default:
		r.reportAnswerToPart(w, call, a)
	}
}

// reportAnswerToPart gives an answer to the part that called. If the entity is in quarantine, the part is told later, and then only that
// the call failed.
func (r *Runtime) reportAnswerToPart(w *shard.Worker, call *Call, a part.Answer) {
	r.dirty |= call.sectionFlag()
	if left := r.Quarantine.Remaining(w.Now()); left > 0 {
		r.ScheduleRetry(w.Now().Add(left), call)
		return
	}
	p := r.PartOf(call.Topic)
	handle := func(h part.Answered, c *part.Context) { h.Answered(c, call.tag, a.Code, envelope.AnswerPayload(a)) }
	if p == nil || invoke(r, w, p, handle) == resultUnknown {
		r.ScheduleRetry(w.Now().Add(upgradeRetryDelay), call)
	}
}

// expireCallsAndRunRetries fails the calls whose deadline has passed, and runs the retries that are due.
func (r *Runtime) expireCallsAndRunRetries(w *shard.Worker) {
	for _, ref := range r.calls.Expired(w.Now()) {
		r.HandleReply(w, ref, timedOut, 0)
	}

	list := r.retries
	r.retries = nil
	for _, next := range list {
		switch {
		case next.at.After(w.Now()):
			r.retries = append(r.retries, next)
		case next.call.Internal != nil:
			next.call.Internal.Retry(w, next.call)
		default:
			r.reportAnswerToPart(w, next.call, timedOut)
		}
	}
}

// failCallsToLostOwners fails the calls to nodes that are gone or have lost the partition, so that nobody waits for their deadlines.
func (r *Runtime) failCallsToLostOwners(w *shard.Worker, isAlive func(envelope.NodeID) bool) {
	isLost := func(c *Call) bool {
		return !c.To.IsZero() && !isAlive(c.To) || r.deps.Replica.HasOwnerChanged(c.receiverTerm)
	}
	for _, call := range r.filterOpenCalls(isLost) {
		r.HandleReply(w, call.ref, nodeGone, 0)
	}
}
