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

// Call is something whose answer the entity waits for: a part's call, a part's task, or an errand of the host.
type Call struct {
	Topic  string          // of the part that called; for an errand: of the room that is called
	Errand Errand          // nil: a part waits for the answer
	To     envelope.NodeID // the receiver's owner when the call was sent

	ref   uint64
	place replica.Place // the receiver's place then, see replica.Policy.Elsewhere
	tag   string
	task  string // the name of the task
	arg   []byte // the argument of a task that the next owner starts again
}

// Errand is a call that the host makes for itself, such as a player's resume of a room's stream. The Runtime does not save it.
type Errand interface {
	// Answered gets the answer with its envelope's flags, or unavailable when none can come any more.
	Answered(w *shard.Worker, call *Call, a part.Answer, flags envelope.Flags)
	// Retry runs at the time of Runtime.RetryAt.
	Retry(w *shard.Worker, call *Call)
}

// retry is an errand that is repeated at a time, or a part's call that is then reported as failed.
type retry struct {
	at   time.Time
	call *Call
}

// untilUpgrade is the pause of a call whose handler this version of the game lacks. The next owner does not wait for its end.
const untilUpgrade = 24 * time.Hour

var (
	timedOut = part.Failed(protocol.CodeUnavailable, -1, "no answer within its deadline")
	nodeGone = part.Failed(protocol.CodeUnavailable, 100*time.Millisecond, "the node that had to answer is gone")
)

// Send sends a call, and waits for its answer until the deadline. It returns false if too many calls are open.
func (r *Runtime) Send(call *Call, e *envelope.Envelope, deadline time.Time) (ok bool) {
	call.To, _ = r.deps.Replica.Router.Table().OwnerOf(shard.PartitionOf(e.Key))
	call.place = r.deps.Replica.PlaceOf(e.Key)
	if call.ref, ok = r.calls.Add(call, deadline); ok {
		e.Ref = call.ref
		r.Outbox.Route(e)
	}
	return ok
}

// RetryAt keeps a call that is not open until a time; see retry.
func (r *Runtime) RetryAt(at time.Time, call *Call) { r.retries = append(r.retries, retry{at, call}) }

// EachCall calls f with all calls that are open or wait for a retry, in no order.
func (r *Runtime) EachCall(f func(call *Call, isOpen bool)) {
	r.calls.Each(func(call *Call) { f(call, true) })
	for i := range r.retries {
		f(r.retries[i].call, false)
	}
}

func (r *Runtime) envelopeOf(kind envelope.Kind, p *Part, effect *part.Effect) *envelope.Envelope {
	e := new(envelope.NewCall(kind, r.Key, p.Topic, effect.Address, effect.Event, Plain(effect.Payload)))
	e.TTL = part.CallTimeout
	r.host.Address(e)
	return e
}

func (r *Runtime) sendCall(w *shard.Worker, p *Part, effect *part.Effect) {
	e := r.envelopeOf(envelope.Call, p, effect)
	call := &Call{Topic: p.Topic, tag: effect.Name}
	e.TTL = r.local.Context.CallLimit()
	r.dirty |= dirtyCalls
	if !r.Send(call, e, w.Now().Add(e.TTL)) {
		r.deps.Log.Warn("too many open calls of one entity", "key", r.Key)
		r.RetryAt(w.Now(), call)
	}
}

// startTask begins a task. It starts when the copies have what the handler changed.
func (r *Runtime) startTask(w *shard.Worker, call *Call, arg []byte) {
	if r.deps.Tasks.Again(call.Topic, call.task) {
		call.arg = append([]byte{}, arg...)
	}
	r.dirty |= call.section()
	var ok bool
	if call.ref, ok = r.calls.Add(call, w.Now().Add(r.deps.Tasks.Limit(call.Topic, call.task))); !ok {
		r.RetryAt(w.Now(), call)
		return
	}
	r.toPool(&tasks.Start{Key: r.Key, Ref: call.ref, Topic: call.Topic, Name: call.task, Arg: arg})
}

// stopTasks ends the tasks that a part began with this tag.
func (r *Runtime) stopTasks(topic, tag string) {
	for _, call := range r.openCalls(func(c *Call) bool { return c.task != "" && c.Topic == topic && c.tag == tag }) {
		r.calls.Take(call.ref)
		r.dirty |= call.section()
		r.toPool(&tasks.Stop{Key: r.Key, Ref: call.ref})
	}
}

func (r *Runtime) toPool(m envelope.Message) {
	r.Outbox.ToNode(r.deps.Replica.Router.Self(), envelope.Pack("", m))
}

func (r *Runtime) openCalls(isWanted func(*Call) bool) (list []*Call) {
	r.calls.Each(func(call *Call) {
		if isWanted(call) {
			list = append(list, call)
		}
	})
	return list
}

// Answered ends an open call. It ignores the answer to a call whose deadline has passed.
func (r *Runtime) Answered(w *shard.Worker, ref uint64, a part.Answer, flags envelope.Flags) {
	switch call, isOpen := r.calls.Take(ref); {
	case !isOpen:
	case call.Errand != nil:
		call.Errand.Answered(w, call, a, flags)
	default:
		r.reportAnswer(w, call, a)
	}
}

// reportAnswer gives an answer to the part that called. If the entity is in quarantine, the part is told later, and then only that the
// call failed.
func (r *Runtime) reportAnswer(w *shard.Worker, call *Call, a part.Answer) {
	r.dirty |= call.section()
	if left := r.Quarantine.Left(w.Now()); left > 0 {
		r.RetryAt(w.Now().Add(left), call)
		return
	}
	p := r.PartOf(call.Topic)
	tell := func(h part.Answered, c *part.Context) { h.Answered(c, call.tag, a.Code, envelope.AnswerPayload(a)) }
	if p == nil || invoke(r, w, p, tell) == unknown {
		r.RetryAt(w.Now().Add(untilUpgrade), call)
	}
}

// expireCalls fails the calls whose deadline has passed, and runs the retries that are due.
func (r *Runtime) expireCalls(w *shard.Worker) {
	for _, ref := range r.calls.Expired(w.Now()) {
		r.Answered(w, ref, timedOut, 0)
	}

	list := r.retries
	r.retries = nil
	for _, next := range list {
		switch {
		case next.at.After(w.Now()):
			r.retries = append(r.retries, next)
		case next.call.Errand != nil:
			next.call.Errand.Retry(w, next.call)
		default:
			r.reportAnswer(w, next.call, timedOut)
		}
	}
}

// abandonCalls fails the calls to nodes that are gone, so that nobody waits for their deadlines.
func (r *Runtime) abandonCalls(w *shard.Worker, alive func(envelope.NodeID) bool) {
	isLost := func(c *Call) bool { return !c.To.IsZero() && !alive(c.To) || r.deps.Replica.Elsewhere(c.place) }
	for _, call := range r.openCalls(isLost) {
		r.Answered(w, call.ref, nodeGone, 0)
	}
}
