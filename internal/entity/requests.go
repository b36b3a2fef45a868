package entity

import (
	"slices"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/shard/resend"
	"gamed/protocol"
)

// This file is the sender's half of the rule that a call has exactly one outcome (rule 5 in docs/how-it-works/architecture.md); notes.go is
// the receiver's. An entity keeps each request until it has the outcome. When the route to a receiver changes, it resends all of them, in
// order.

// Request is a message to another entity that needs a reply: a client's call to a room, a part's call, a resume or a leave.
type Request struct {
	envelope.Envelope

	// GiveUpAt is when the request fails with unavailable; zero: never. A request that may have arrived does not fail, unless it is a read.
	GiveUpAt time.Time
	IsRead   bool
	IsStored bool // it is part of the entity's state, and the next owner resumes it
	IsFence  bool // later requests to its receiver wait for its reply

	wasRejected   bool   // the receiver has asked for a retry
	tag           string // of a part's call
	sequence      uint64 // orders the stored requests
	route         route  // of the last attempt; zero: that attempt is not in flight
	firstAttempt  uint64 // a random number, so that no reply to another request or owner is mistaken for its own
	lastAtStandIn uint64 // the last attempt that went to a stand-in, see shard.Table.HasStandIn; 0: none
	unreturned    int    // attempts that may have arrived
	timer         resend.Timer
}

// MayHaveArrived returns false if the receiver has certainly not received the request from this owner.
func (q *Request) MayHaveArrived() bool { return q.unreturned > 0 }

func (q *Request) isOfPart() bool {
	return q.Kind == envelope.Call && !q.Flags.Has(envelope.FlagClient)
}

func (q *Request) mayBeGivenUp() bool {
	return !q.GiveUpAt.IsZero() && (q.IsRead || !q.MayHaveArrived())
}

// Requester is a Host that sends requests of its own. The Runtime handles those of parts.
type Requester interface {
	// Refresh brings the envelope up to date before each attempt.
	Refresh(w *shard.Worker, q *Request)
	// ShouldRetry reports whether to retry a request whose reply has a retryable code. Otherwise that reply is the outcome.
	ShouldRetry(w *shard.Worker, q *Request, a part.Reply) bool
	// Answered gets the outcome, with the flags of its envelope.
	Answered(w *shard.Worker, q *Request, a part.Reply, flags envelope.Flags)
	// MayRepeat reports whether the client of a session may still retry its call ref, which would make the entity send that call again.
	MayRepeat(session string, ref uint64) bool
	// IsInherited reports whether another owner of this entity may have sent a session's call ref.
	IsInherited(session string, ref uint64) bool
}

// route is a path to another entity. Messages on one route arrive in order.
type route struct {
	owner envelope.NodeID
	term  uint64 // the term of the receiver's partition; 0: no route
	link  uint64

	// fromTerm is the term of the sender's own partition. It can change although the sender stays on its node, for example after a network
	// partition in which it had no owner. The receiver then drops the messages of the old term.
	fromTerm uint64

	isToStandIn bool
}

// requestQueue holds an entity's open requests. It exists only while there are some.
type requestQueue struct {
	list  []*Request // oldest first
	dueAt time.Time  // when to run repeatRequests, or earlier
}

var unreachable = part.Failed(protocol.CodeUnavailable, 500*time.Millisecond, "its owner cannot be reached")

// failure returns the outcome of a request that has timed out.
func (q *Request) failure() part.Reply {
	if q.isOfPart() && q.MayHaveArrived() {
		return timedOut
	}
	return unreachable
}

// Requests returns the open requests, oldest first. The caller must not change the list.
func (r *Runtime) Requests() []*Request {
	if r.requests == nil {
		return nil
	}
	return r.requests.list
}

// HasRoomForRequest reports whether the entity may take on more work that needs a request.
func (r *Runtime) HasRoomForRequest() bool { return !actor.MaxCalls.IsReached(len(r.Requests())) }

// Send records a request, and sends it unless it would overtake an earlier one.
func (r *Runtime) Send(w *shard.Worker, q *Request) {
	by := r.routeTo(q.Key) // read once, because another goroutine may install a table at any moment
	mustWait := r.wouldOvertakeOn(by, q.Key)
	r.enqueueRequest(w, q)
	if q.IsStored {
		q.putSection(&r.local.Change)
	}
	if mustWait {
		r.scheduleRequests(w.Now())
	} else {
		r.sendAttempt(w, q, by)
	}
	r.scheduleRequests(q.GiveUpAt)
}

// WouldOvertake reports whether a message to an entity could arrive before an open request to it.
func (r *Runtime) WouldOvertake(key string) bool {
	return r.requests != nil && r.wouldOvertakeOn(r.routeTo(key), key)
}

func (r *Runtime) wouldOvertakeOn(by route, key string) bool {
	return slices.ContainsFunc(r.Requests(), func(q *Request) bool { return q.Key == key && (q.IsFence || !q.isUnderWayOn(by)) })
}

// IsUnderWay reports whether a request was sent along the current route to its receiver.
func (r *Runtime) IsUnderWay(q *Request) bool { return q.isUnderWayOn(r.routeTo(q.Key)) }

func (q *Request) isUnderWayOn(by route) bool { return q.route != route{} && q.route == by }

// SendBehind sends a message to the receiver of q, which must be under way. The message arrives after q, or not at all.
func (r *Runtime) SendBehind(q *Request, e *envelope.Envelope) {
	e.From = r.Key // the receiver looks up the sender's term by it
	r.addressByRoute(e, q.route)
	r.Outbox.Route(e)
}

func (r *Runtime) enqueueRequest(w *shard.Worker, q *Request) {
	if r.requests == nil {
		r.requests = &requestQueue{}
	}
	if list := r.requests.list; len(list) > 0 {
		q.sequence = max(q.sequence, list[len(list)-1].sequence+1)
	}
	q.firstAttempt = 1 + sched.Rand().Uint64N(1<<62)
	q.Attempt = q.firstAttempt - 1
	q.timer.Set(w.Now())
	r.requests.list = append(r.requests.list, q)
}

// CancelRequests drops requests without an outcome. They may still be executed.
func (r *Runtime) CancelRequests(matches func(*Request) bool) {
	for _, q := range slices.Clone(r.Requests()) {
		if matches(q) {
			r.removeRequest(q)
		}
	}
}

func (r *Runtime) removeRequest(q *Request) {
	i := slices.Index(r.requests.list, q)
	r.requests.list = slices.Delete(r.requests.list, i, i+1)
	if q.IsStored {
		r.local.Change.Delete(q.sectionName())
	}
	if len(r.requests.list) == 0 {
		r.requests = nil
	}
}

func (r *Runtime) routeTo(key string) route {
	t := r.deps.Replica.Router.Table()
	partition := shard.PartitionOf(key)
	owner, ok := t.OwnerOf(partition)
	if !ok {
		return route{}
	}
	return route{owner: owner, term: t.PartitionTerm[partition], link: r.deps.Link(owner), fromTerm: t.PartitionTerm[shard.PartitionOf(r.Key)],
		isToStandIn: t.HasStandIn(partition)}
}

// addressByRoute ties an envelope to one route and to the sending entity's current owner. If either changes, the envelope is dropped.
func (r *Runtime) addressByRoute(e *envelope.Envelope, by route) {
	e.Term = by.term
	e.Link = uint32(by.link) + 1
	e.FromTerm = by.fromTerm
}

func (r *Runtime) pathOf(q *Request) resend.Path { return r.Sender().ToEntity(q.Kind, q.Key) }

func (r *Runtime) sendAttempt(w *shard.Worker, q *Request, by route) {
	if by == (route{}) {
		r.postponeRequest(w, q)
		return
	}

	if q.isOfPart() {
		r.host.Address(&q.Envelope)
	} else {
		r.host.(Requester).Refresh(w, q)
	}

	q.route = by
	q.Attempt++
	if by.isToStandIn {
		q.lastAtStandIn = q.Attempt
	}
	q.timer.Sent(w.Now(), resend.Call, r.pathOf(q))
	q.unreturned++
	r.addressByRoute(&q.Envelope, by)
	r.scheduleRequests(q.timer.Deadline())

	barrier := r.barrierOf(q.FromTopic)
	r.hasHeldRequests = r.hasHeldRequests || barrier != replica.AfterCopies
	r.Outbox.RouteBehind(barrier, &q.Envelope)
}

// postponeRequest makes a request wait, and the later ones to its receiver behind it.
func (r *Runtime) postponeRequest(w *shard.Worker, q *Request) {
	q.route = route{}
	q.timer.Rejected(w.Now())
	r.scheduleRequests(q.timer.Deadline())
}

func (r *Runtime) scheduleRequests(at time.Time) {
	if queue := r.requests; !at.IsZero() && (queue.dueAt.IsZero() || at.Before(queue.dueAt)) {
		queue.dueAt = at
	}
}

// RepeatRequests resends the requests and durable messages whose route has changed, and fails the requests that have timed out.
func (r *Runtime) RepeatRequests(w *shard.Worker) {
	r.repeatRequests(w, true)
	r.deliveries.CheckRoutes(w.Now())
}

// repeatRequests is RepeatRequests. Unless hasNewRoutes is set, a request that is postponed waits for its time.
func (r *Runtime) repeatRequests(w *shard.Worker, hasNewRoutes bool) {
	r.giveUpRequests(w)
	if r.requests == nil {
		return
	}

	r.requests.dueAt = time.Time{}
	blocked := map[string]bool{} // receivers
	overdue := map[string]bool{} // receivers
	routes := map[string]route{} // by receiver. If a route changed during the loop, a request could overtake an earlier one
	for _, q := range r.requests.list {
		if q.GiveUpAt.After(w.Now()) {
			r.scheduleRequests(q.GiveUpAt)
		}
		if blocked[q.Key] { // the earlier request has scheduled another run of this function
			continue
		}

		if _, isKnown := routes[q.Key]; !isKnown {
			routes[q.Key] = r.routeTo(q.Key)
		}
		current := routes[q.Key]
		isPostponed := q.route == route{}
		hasLostItsRoute := q.route != current && (hasNewRoutes || !isPostponed)
		if q.timer.IsDue(w.Now(), r.pathOf(q)) || hasLostItsRoute {
			if overdue[q.Key] { // it stays due, and must not overtake an earlier one that is probably lost too
				continue
			}
			r.sendAttempt(w, q, current)
		}
		overdue[q.Key] = overdue[q.Key] || q.timer.IsOverdue()
		r.scheduleRequests(q.timer.Deadline())
		blocked[q.Key] = q.route == route{} || q.IsFence
	}
}

// giveUpRequests fails the requests that have timed out. If one was never sent, the younger ones to its receiver fail with it. Otherwise
// they would be executed before its client has retried it.
func (r *Runtime) giveUpRequests(w *shard.Worker) {
	var over []*Request
	for _, q := range r.Requests() {
		followsOne := slices.ContainsFunc(over, func(older *Request) bool { return older.Key == q.Key && !older.IsRead })
		isOver := !q.GiveUpAt.After(w.Now()) || followsOne && !q.IsRead
		if isOver && q.mayBeGivenUp() {
			over = append(over, q)
		}
	}

	for _, q := range over {
		if slices.Contains(r.Requests(), q) { // the outcome of another one may have canceled it
			r.completeRequest(w, q, q.failure(), 0)
		}
	}
}

// HasRequestsTo reports whether a request or a durable message may be in flight to the node of this name.
func (r *Runtime) HasRequestsTo(nodeName string) bool {
	isToNode := func(q *Request) bool { return r.routeTo(q.Key).owner.Name == nodeName }
	return r.deliveries.IsSending() || slices.ContainsFunc(r.Requests(), isToNode)
}

func (r *Runtime) findRequest(attempt uint64) *Request {
	for _, q := range r.Requests() {
		if q.firstAttempt <= attempt && attempt <= q.Attempt {
			return q
		}
	}
	return nil
}

func (r *Runtime) handleReturnedAttempt(w *shard.Worker, m *shard.Returned) {
	q := r.findRequest(m.Attempt)
	if q == nil {
		return
	}
	q.unreturned--
	if m.Attempt == q.Attempt {
		r.postponeRequest(w, q)
	}
}

// HandleReply handles the reply to a request, or the result of a task. a is the reply in e, or what the host has made of it, such as an
// error for a join that exceeds the player's limit of topics.
func (r *Runtime) HandleReply(w *shard.Worker, e *envelope.Envelope, a part.Reply) {
	if e.Attempt == 0 {
		r.completeTask(w, e.Ref, a)
		return
	}

	q := r.findRequest(e.Attempt)
	if q == nil {
		return
	}

	// A stand-in cannot know whether the agreed owner has executed the call. The sender may outlast it, so it does not keep its rejection.
	a.IsUncached = a.Code != protocol.CodeOK && e.Attempt <= q.lastAtStandIn
	if a.IsUncached && !r.IsUnderWay(q) { // the stand-in's time is over, and the next attempt is due
		return
	}

	// A rejection that is not cached applies only to its own attempt. A later one may be executed, but no Resume brings a member back.
	isCached := e.Flags.Has(envelope.FlagNoted) && !a.IsUncached
	isNoMember := q.Kind == envelope.Resume && a.Code == protocol.CodeNotFound
	isOutcome := a.Code == protocol.CodeOK || isCached || isNoMember
	if !isOutcome && e.Attempt != q.Attempt {
		return
	}
	if r.shouldRetry(w, q, a) {
		q.wasRejected = true
		r.postponeRequest(w, q)
		return
	}
	r.completeRequest(w, q, a, e.Flags)
}

func (r *Runtime) shouldRetry(w *shard.Worker, q *Request, a part.Reply) bool {
	if q.isOfPart() { // during a quarantine the reply stays cached at the receiver, and is fetched afterwards
		return a.Code == protocol.CodeBusy || r.Quarantine.Remaining(w.Now()) > 0
	}
	return a.Code.Class() == protocol.ClassRetry && r.host.(Requester).ShouldRetry(w, q, a)
}

func (r *Runtime) completeRequest(w *shard.Worker, q *Request, a part.Reply, flags envelope.Flags) {
	r.removeRequest(q)
	if r.requests != nil && (q.IsFence || q.route == route{}) { // others may wait behind it
		r.scheduleRequests(w.Now())
	}

	if q.isOfPart() {
		r.reportAnswerToPart(w, &awaitedAnswer{topic: q.FromTopic, tag: q.tag}, a)
	} else {
		r.host.(Requester).Answered(w, q, a, flags)
	}
}

// maxAgreedRef is the highest ref of a part's call, unless a stand-in makes it. So a stand-in can tell its own calls from inherited ones.
const maxAgreedRef = 1 << 62

// isStandIn reports whether the entity runs on a node that is cut off, in place of its agreed owner.
func (r *Runtime) isStandIn() bool {
	return r.deps.Replica.Router.Table().HasStandIn(shard.PartitionOf(r.Key))
}

// sendCallOfPart carries out an EffectAsk.
func (r *Runtime) sendCallOfPart(w *shard.Worker, p *Part, effect *part.Effect) {
	if !r.HasRoomForRequest() {
		r.scheduleFailure(w.Now(), &awaitedAnswer{topic: p.Topic, tag: effect.Name, held: tooManyOpen("requests")})
		return
	}

	q := &Request{Envelope: r.envelopeForEffect(envelope.Call, p, effect), tag: effect.Name}
	q.Payload = slices.Clone(q.Payload)
	q.Ref = 1 + sched.Rand().Uint64N(maxAgreedRef)
	if r.isStandIn() {
		q.Ref += maxAgreedRef
	}
	q.GiveUpAt = w.Now().Add(part.AskTimeout)
	q.IsRead = true
	q.IsStored = true
	r.Send(w, q)
}

func (r *Runtime) envelopeForEffect(kind envelope.Kind, p *Part, effect *part.Effect) envelope.Envelope {
	e := envelope.NewCall(kind, r.Key, p.Topic, effect.Address, effect.Event, ToMsgpack(effect.Payload))
	if r.isRoom && e.IsRuntimeCall() { // a flood of client calls must not cut a branch off from its lead
		e.Flags |= envelope.FlagUrgent
	}
	if r.sendsForGuests(p) {
		e.Flags |= envelope.FlagGuests
	}
	r.host.Address(&e)
	return e
}
