package player

import (
	"errors"
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/entity"
	"gamed/internal/entity/outcome"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player/accounts"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/protocol"
)

// errNotHere is the reason for rejecting calls of a connection that is not the session's.
var errNotHere = errors.New("the session does not belong to this connection: the connection was replaced, or its login is not complete")

// Part implements entity.Host.
func (h host) Part(topic string) (*entity.Part, *part.Reply) {
	pt, _, refusal := h.player.findOrCreatePart([]byte(topic))
	if pt == nil && refusal == nil {
		return nil, &noPart
	}
	return pt, refusal
}

// Prepare implements entity.Host.
func (h host) Prepare(w *shard.Worker, f *part.Frame) {
	p := h.player
	p.local.partServices.player = p
	p.local.partServices.now = w.Now()
	p.local.partServices.origin = fromSocket
	p.local.framePart = nil
	f.Me.Player = p.Name()
	f.Tallies = &p.local.partServices
	f.Membership = &p.local.partServices
	f.HasSession = p.session != nil
	f.IsErased = p.account.IsErased()
	f.IsBanned = p.account != nil && p.account.IsBanned(w)
	f.Identity = p.sessionIdentity()
	p.local.Recorder.Begin()
}

// Undo implements entity.Host.
func (h host) Undo() { h.player.local.Recorder.Undo() }

// Commit implements entity.Host. If the handler did anything that others can notice, or might have, its reply must be cached too, so that a
// retried call is not executed again.
func (h host) Commit(w *shard.Worker, pt *entity.Part, out *part.Outcome, snapshot []byte) {
	p := h.player
	p.updateEndBeforeCommit(w, out)
	pt.IsSettled = pt.IsSettled || out.IsSettled
	if out.Changed {
		p.session.markViewDirty(pt.Topic)
	}

	if isUsed := out.Changed || len(out.Effects) > 0; isUsed && !pt.IsBindingStored {
		p.bindAtFirstUse(pt)
	}
	if out.Changed {
		pt.Commit(&p.local.Change, snapshot)
	}
	if pt.IsSettled || pt.SettledDigest != 0 {
		p.storeSettlement(pt)
	}
	if out.Changed || out.MayChange || len(out.Effects) > 0 {
		p.dirty |= dirtyState
	}
	if len(out.Effects) > 0 {
		p.local.framePart = nil // the effects may change what the frame says, or close the part
	}
	if p.local.Recorder.HasAdditions() {
		p.local.Recorder.Commit(w.Now(), contributor{p})
		p.dirty |= dirtyState
	}
}

// Execute implements entity.Host.
func (h host) Execute(w *shard.Worker, _ *entity.Part, e *part.Effect) bool {
	switch e.Kind { // the runtime executes the others, or only rooms have them
	case part.EffectPush:
		h.player.pushToOwnStream(e.Event, e.Payload)
	case part.EffectReply:
		h.player.answerDeferredCall(w.Now(), e.To, e.Reply)
	default:
		return false
	}
	return true
}

// Address implements entity.Host. If a player part sends a message to the room of its own topic, Address adds the client's connection and
// session. The room needs them to make the player a member.
func (h host) Address(e *envelope.Envelope) {
	if s := h.player.session; s != nil && e.Key == envelope.RoomKey(e.FromTopic) {
		e.Conn = s.conn
		e.Node = s.node
		e.Session = s.id
		e.Role = s.role
	}
}

// Reply implements entity.Host.
func (h host) Reply(e *envelope.Envelope) { h.player.Outbox.Route(e) }

// Deleted implements entity.Host. A membership belongs to the session, and stays.
func (h host) Deleted(_ *shard.Worker, pt *entity.Part) {
	h.player.session.markViewDirty(pt.Topic)
	h.player.setBindingStored(pt, h.player.session.isMemberOf(pt.Topic))
	if p := h.player; !p.session.isMemberOf(pt.Topic) {
		p.local.Subscribers.Remove(follower{p}, pt.Topic)
	}
}

// Life implements entity.Host. A monitor of a player watches its session, so Life returns a hash that does not reveal the session's id.
func (h host) Life(bool) uint64 {
	if h.player.session == nil {
		return 0
	}
	return max(xxhash.Sum64String(h.player.session.id), 1)
}

// Record implements entity.Host.
func (h host) Record(c *state.Change) { h.player.putAllSections(c) }

// prepareHandlerContext is Begin for a call of the client. It reuses the part.Frame of the previous call, if that call came in the same
// socket read and went to the same topic.
func (p *Entity) prepareHandlerContext(w *shard.Worker, pt *entity.Part) *part.Frame {
	if p.local.framePart == pt {
		p.local.Recorder.Begin()
		return p.local.Context.Again()
	}
	f := p.Begin(w, pt)
	f.To.Key = p.Key
	f.To.Client = true
	f.To.Session = p.session.id
	p.local.framePart = pt
	return f
}

// answerDeferredCall sends a reply to the client or entity that waits for it.
func (p *Entity) answerDeferredCall(now time.Time, to part.Caller, a part.Reply) {
	if !to.Client {
		p.AnswerDeferredCall(now, to, a, p.local.Context.Outcome().Durable)
		return
	}

	s := p.session
	if s == nil || s.id != to.Session {
		return
	}
	if i := s.openCallIndex(to.Ref); i >= 0 && s.openCalls[i].forwarded == nil {
		p.completeOpenCall(to.Ref, new(outcome.Finalize(a)), false)
	}
}

// handleEntityCall handles a call or cast of another entity to one of the player's parts.
func (p *Entity) handleEntityCall(w *shard.Worker, e *envelope.Envelope) {
	if e.Event == part.InviteEvent {
		p.pushInvitation(w.Now(), e)
		return
	}

	if e.Topic == "" {
		p.replyToEntity(e, p.presenceAnswer(), 0)
		return
	}

	p.DependOn(e.Topic)
	pt, refusal := host{p}.Part(e.Topic)
	switch note, isConflict := p.FindNote(e); {
	case isConflict:
		p.replyToEntity(e, entity.UsedRef, 0)
	case note != nil && note.Phase == outcome.Running:
	case note != nil && p.IsInDoubt(note.Answer.Code):
		p.replyToEntity(e, replica.InDoubt, 0)
	case note != nil:
		p.replyToEntity(e, note.Answer, envelope.FlagNoted)
	case pt == nil:
		p.replyToEntity(e, *refusal, 0)
	case p.IsLedgerFullFor(e):
		p.replyToEntity(e, entity.LedgerFull, 0)
	default:
		p.executeEntityCall(w, pt, e)
	}
}

func (p *Entity) executeEntityCall(w *shard.Worker, pt *entity.Part, e *envelope.Envelope) {
	f := p.Begin(w, pt)
	p.local.msg = entity.MessageOf(e)
	f.Message = &p.local.msg
	f.Wants = e.Kind == envelope.Call
	f.To = part.Caller{Key: e.From, Ref: e.Ref}

	out := p.Call(w, pt)
	if out.Forward {
		out.Reply = part.Failed(protocol.CodeInternal, -1, "a message of another entity was forwarded")
	}

	var flags envelope.Flags
	if note, isNeeded := entity.NoteFor(e, out); isNeeded {
		p.AddNote(w.Now(), e.From, note)
		flags = envelope.FlagNoted
	}
	if !out.Deferred {
		p.replyToEntity(e, out.Reply, flags)
	}
	p.Execute(w, pt, out)
}

// replyToEntity replies to a call. It ignores a cast.
func (p *Entity) replyToEntity(call *envelope.Envelope, a part.Reply, flags envelope.Flags) {
	if call.Kind == envelope.Call {
		reply := call.Reply(a)
		reply.Flags |= flags
		p.Outbox.Route(&reply)
	}
}

// presenceAnswer returns the reply to monitor.Find: whether the player has a session, and whether it has a socket.
func (p *Entity) presenceAnswer() part.Reply {
	if p.session == nil {
		return part.Failed(protocol.CodeNotFound, -1, "the player is not here")
	}
	return part.Reply{Set: true, Code: protocol.CodeOK, Payload: part.NewMap().Bool("socket", p.session.conn != 0).Payload()}
}

func (p *Entity) handleNodeCall(w *shard.Worker, e *envelope.Envelope) {
	switch {
	case accounts.InterceptNodeCall(w, accountOwner{p}, e):
	case e.Flags.Has(envelope.FlagAsk):
		p.AnswerBackendAsk(w, p.findPart(e.Topic), e)
	default:
		p.ReplyToNode(e.Ref, noEvent)
	}
}
