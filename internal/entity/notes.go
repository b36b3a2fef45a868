package entity

import (
	"slices"
	"strings"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/entity/outcome"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/protocol"
)

// Replies to calls that are not executed.
var (
	// LedgerFull is the reply to a call while Runtime.IsLedgerFullFor its caller.
	LedgerFull = part.Failed(protocol.CodeBusy, 200*time.Millisecond, "too many outcomes are not acknowledged yet")
	// Overloaded is the reply to a call while shard.Worker.IsOverloaded.
	Overloaded = part.Failed(protocol.CodeBusy, 500*time.Millisecond, "the server is overloaded")
	// UsedRef is the reply to a call whose ref another call has used.
	UsedRef = part.Failed(protocol.CodeConflict, -1, "this ref was used for another call")
)

// IsFromFormerOwner reports whether a request or Ack comes from a node that no longer owns the sending entity. Such a message must be
// dropped: the sender's new owner may have acknowledged the call's reply already. The cached reply is then gone, so a duplicate could no
// longer be detected.
func (r *Runtime) IsFromFormerOwner(e *envelope.Envelope) bool {
	return e.FromTerm != 0 && e.FromTerm < r.deps.Replica.Router.Table().PartitionTerm[shard.PartitionOf(e.From)]
}

// IsLedgerFullFor reports whether a new call has to be rejected, because its outcome could not be cached.
func (r *Runtime) IsLedgerFullFor(call *envelope.Envelope) bool {
	return call.Kind == envelope.Call && r.ledger.IsFullFor(call.From)
}

// LastUnacknowledgedRef returns the ref of a session's latest call whose outcome is still cached, or 0.
func (r *Runtime) LastUnacknowledgedRef(playerKey, session string) uint64 {
	return r.ledger.LastRef(playerKey, session)
}

// FindNote returns the cached outcome of a call that was executed before, or nil. isConflict says that the outcome belongs to a different
// call with the same session and ref.
func (r *Runtime) FindNote(call *envelope.Envelope) (note *outcome.Note, isConflict bool) {
	note = r.ledger.Find(call.From, outcome.NameOf(call))
	if note == nil || call.Kind != envelope.Call {
		return nil, false
	}

	if note.Fingerprint == 0 || note.Fingerprint == fingerprintOf(call) {
		if note.Phase == outcome.Running {
			note.Attempt = call.Attempt
		}
		return note, false
	}
	if isRefusal := note.Phase == outcome.Done && note.Answer.Code != protocol.CodeOK; isRefusal && !note.IsDurable {
		return nil, false // a client may correct a call that was rejected, and keep its ref
	}
	return note, true
}

// fingerprintOf returns the hash that tells a retry from a different call with the same ref. It returns 0 for a call that the game's player
// part has rewritten, because a retry of that call may have another payload.
func fingerprintOf(call *envelope.Envelope) uint64 {
	if strings.HasPrefix(call.Event, ".") {
		return 0
	}
	return actor.Fingerprint(call.Topic, call.Event, call.Payload)
}

// NoteFor returns the deduplication record for a call whose handler has run, and whether it is needed. Call it before Execute, which may
// run other handlers and so overwrite out.
func NoteFor(call *envelope.Envelope, out *part.Outcome) (note outcome.Note, isNeeded bool) {
	hasEffect := out.Changed || out.Deferred || len(out.Effects) > 0
	isFinal := out.Deferred || out.Reply.Code.Class() != protocol.ClassRetry
	isRead := !hasEffect && !out.MayChange
	if isRead || !isFinal || call.Kind != envelope.Call {
		return note, false
	}

	note = outcome.Note{Name: outcome.NameOf(call), Fingerprint: fingerprintOf(call), IsDurable: out.Durable, Answer: out.Reply}
	if out.Deferred {
		note.Phase = outcome.Running
		note.Answer = part.Reply{}
		note.Attempt = call.Attempt
	}
	return note, true
}

// AddNote caches an outcome until the caller has acknowledged it.
func (r *Runtime) AddNote(now time.Time, callerKey string, note outcome.Note) {
	if r.ledger == nil {
		r.ledger = &outcome.Ledger{}
	}
	r.ledger.Add(&r.local.Change, now, callerKey, note)
}

// AnswerDeferredCall replies to another entity's call whose handler has deferred its reply. It does nothing unless the ledger lists the
// call as still running. isDurable says that the reply follows from a durable change.
func (r *Runtime) AnswerDeferredCall(now time.Time, to part.Caller, a part.Reply, isDurable bool) {
	if to.Key == "" && to.Ref != 0 { // the caller is the node
		r.ReplyToNode(to.Ref, a)
		return
	}

	name := outcome.Name{Ref: to.Ref}
	if to.Client {
		name.Session = to.Session
	}
	running := r.ledger.Find(to.Key, name)
	if running == nil || running.Phase != outcome.Running {
		return
	}

	a = outcome.Finalize(a)
	reply := envelope.NewReply(to.Key, to.Ref, a)
	reply.Attempt = running.Attempt
	reply.Session = to.Session
	if a.IsUncached {
		r.ledger.Remove(&r.local.Change, to.Key, running)
	} else {
		r.AddNote(now, to.Key, outcome.Note{Name: name, Fingerprint: running.Fingerprint, IsDurable: running.IsDurable || isDurable, Answer: a})
		reply.Flags = envelope.FlagNoted
	}
	if to.Client {
		reply.Flags |= envelope.FlagClient
	}
	r.host.Reply(&reply)
}

// An entity asks only a few callers at a time to acknowledge their outcomes, because all acknowledgements arrive in its mailbox.
var maxAsksAtOnce = knob.New("outcome: batch of callers to ask", 64, 1)

const askPause = 5 * time.Millisecond // between two batches

// serveDueCallers asks callers to acknowledge their outcomes, and times out the deferred calls that got no reply.
func (r *Runtime) serveDueCallers(w *shard.Worker) {
	for asked := 0; !maxAsksAtOnce.IsReached(asked); asked++ {
		due, ok := r.ledger.PopDue(w.Now(), r.IsAwaitingResults(), r.Sender())
		if !ok {
			break
		}
		for _, name := range due.Unanswered {
			to := part.Caller{Key: due.Caller, Ref: name.Ref, Session: name.Session, Client: name.Session != ""}
			r.AnswerDeferredCall(w.Now(), to, outcome.Unanswered, false)
		}
		for i := range due.Questions {
			due.Questions[i].Receiver = r.Key
			r.Outbox.Route(envelope.Pack(due.Caller, &due.Questions[i]))
		}
	}

	at, ok := r.ledger.Next()
	switch {
	case !ok:
		r.ledger = nil
	case at.After(w.Now()):
		w.WakeAt(at)
	default:
		w.WakeAt(w.Now().Add(askPause))
	}
}

// IsAwaitingResults reports whether a part waits for a task, a call or a message of Deliver.
func (r *Runtime) IsAwaitingResults() bool {
	return r.tasks.Len() > 0 || r.deliveries.IsSending() || slices.ContainsFunc(r.Requests(), (*Request).isOfPart)
}

// acknowledgeOutcomes answers an entity that has cached its replies to this entity's calls. It tells that entity which of the calls in ask
// will never be retried, so that their replies can be dropped.
//
// A stand-in knows that only of the calls that began with it: the agreed owner sends its open calls again when the network has healed.
func (r *Runtime) acknowledgeOutcomes(ask *outcome.AskAck) {
	requester, hasClient := r.host.(Requester)
	isStandIn := r.isStandIn()
	refs := slices.DeleteFunc(ask.Refs, func(ref uint64) bool {
		if isStandIn && r.isInherited(ask.Session, ref) {
			return true
		}
		isOpen := slices.ContainsFunc(r.Requests(), func(q *Request) bool {
			return q.Ref == ref && outcome.NameOf(&q.Envelope).Session == ask.Session
		})
		return isOpen || hasClient && requester.MayRepeat(ask.Session, ref)
	})

	barrier := replica.AfterCopies
	switch {
	case ask.IsDurable && r.deps.Replica.CheckStorable(r.Key) != nil:
		return // the receiver retries
	case ask.IsDurable:
		barrier = replica.AfterStore
	case r.hasHeldRequests: // a request may still wait for the store, and its Ack must not overtake it
		barrier = replica.AfterDurable
	}

	if by := r.routeTo(ask.Receiver); len(refs) > 0 && by != (route{}) {
		ack := envelope.Pack(ask.Receiver, &outcome.Ack{Session: ask.Session, Refs: refs})
		ack.From = r.Key
		r.addressByRoute(ack, by)
		r.Outbox.RouteBehind(barrier, ack)
	}
}

// isInherited reports whether another owner of this entity may have sent a call.
func (r *Runtime) isInherited(session string, ref uint64) bool {
	if requester, hasClient := r.host.(Requester); hasClient && session != "" {
		return requester.IsInherited(session, ref)
	}
	return ref <= maxAgreedRef
}
