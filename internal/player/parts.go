package player

import (
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/protocol"
)

// topicPart is a game's player part for one topic, for example the player's side of `trivia:friday`.
type topicPart struct {
	topic     string
	game      *part.Game
	impl      part.Player
	snapshot  []byte // the committed state
	kept      bool   // the part has committed state
	noticed   uint64 // the number of the last notice of the room that the part has heard
	isClosing bool
	caughtUp  int64 // when the part last asked for the room's brief, in Unix nanoseconds
}

// errNotHere is the reason for refusing calls of a connection that is not the session's.
var errNotHere = errors.New("the session is not at this connection")

// handle runs a part's Call on the message in the frame that begin returned, and commits what it changed. The caller sends the answer, and
// then executes the effects. If the handler failed, the outcome has an answer and no effects. The outcome is valid until the next call of
// handle.
func (p *Entity) handle(w *shard.Worker, pt *topicPart) *part.Outcome {
	if left := p.q.Left(w.Now()); left > 0 {
		return p.failed(protocol.CodeUnavailable, left, "quarantined after repeated failures")
	}
	if p.timers.Len() > 0 && p.timers.Touch(pt.topic, w.Now()) {
		p.dirty |= dirtyTimers
	}
	if failure := p.run(w, pt, func(c *part.Context) { pt.impl.Call(c, c.Message) }); failure != nil {
		return p.failed(failure.Code, failure.Retry, failure.Text)
	}
	out := p.l.ctx.Outcome()
	if why := p.undone(out); why != nil {
		p.undo(pt)
		return why
	}
	p.commit(pt, out)
	if !out.Answer.Set {
		out.Answer.Set, out.Answer.Code = true, protocol.CodeOK
	}
	return out
}

func (p *Entity) failed(code protocol.Code, retry time.Duration, text string) *part.Outcome {
	p.l.failure.Answer = failed(code, retry, text)
	return &p.l.failure
}

// invoke runs another method of a part than Call, for example Timer. It returns false if the method failed or the player is in quarantine.
// Then nothing was changed.
func (p *Entity) invoke(w *shard.Worker, pt *topicPart, f func(c *part.Context)) bool {
	if p.q.Left(w.Now()) > 0 {
		return false
	}
	p.begin(w, pt)
	if p.run(w, pt, f) != nil {
		return false
	}
	out := p.l.ctx.Outcome()
	p.commit(pt, out)
	p.effects(w, pt, out.Effects)
	return true
}

func (p *Entity) begin(w *shard.Worker, pt *topicPart) *part.Frame {
	f := p.l.ctx.Begin()
	f.At = p.d.Clock.Of(w.Now())
	f.Tasks, f.Cluster = p.d.Tasks, p.d.Cluster
	f.Me.Player, f.Me.Topic = p.Name(), pt.topic
	p.l.tally.p, p.l.tally.now = p, w.Now()
	f.Tallies, f.Membership, f.HasSession, f.Rand = &p.l.tally, &p.l.tally, p.s != nil, p.l.Rand
	p.l.called = nil
	p.renew(f)
	return f
}

// beginCall is begin for a call of the client. It reuses the frame if the call before it in the same read went to the same part.
func (p *Entity) beginCall(w *shard.Worker, pt *topicPart) *part.Frame {
	if p.l.called == pt {
		f := p.l.ctx.Again()
		p.renew(f)
		return f
	}
	f := p.begin(w, pt)
	f.To.Key, f.To.Client, f.To.Session = p.key, true, p.s.id
	p.l.called = pt
	return f
}

// renew resets what each message may change.
func (p *Entity) renew(f *part.Frame) {
	f.Watches = p.mon.Len()
	p.l.Tallies.Begin()
	p.l.added = p.l.added[:0]
}

// handlerFailed is the answer to a call whose handler panicked.
var handlerFailed = failed(protocol.CodeInternal, 100*time.Millisecond, "the handler failed; nothing was changed")

// run calls a handler. If the handler panics or passes a limit, run undoes it and returns the answer for its caller.
func (p *Entity) run(w *shard.Worker, pt *topicPart, f func(c *part.Context)) (failure *part.Answer) {
	if a := p.o.Poisonous(w.Handling(&p.l.ctx.Frame)); a != nil {
		return a
	}
	failure = &handlerFailed
	defer func() {
		if r := recover(); r != nil {
			p.crashed(w, pt, r)
		} else if failure != nil { // the handler passed a limit, or called runtime.Goexit
			p.undo(pt)
		}
	}()
	f(&p.l.ctx)
	if err := p.l.ctx.Judge(); err != nil {
		p.d.Dead(actor.DeadLetter{At: w.Now(), Key: p.key, What: pt.topic, Cause: err.Error()})
		return new(failed(protocol.CodeInvalid, -1, err.Error()))
	}
	if p.l.ctx.Outcome().Changed {
		p.l.snap = pt.impl.Snapshot(p.l.snap[:0])
	}
	return nil
}

func (p *Entity) crashed(w *shard.Worker, pt *topicPart, cause any) {
	l := actor.DeadLetter{At: w.Now(), Key: p.key, What: pt.topic, Cause: fmt.Sprint(cause), Stack: string(debug.Stack())}
	if m := p.l.ctx.Message; m != nil {
		l.What, l.Size = pt.topic+" "+m.Event, len(m.Payload)
	}
	if p.q.Panicked(w.Now()) {
		l.Banned = p.q.Until()
		p.mon.Quarantined(p.life(), p.o.Route)
	}
	p.d.Dead(l)
	p.undo(pt)
}

// forget resets a part, as if the player had never used it.
func (p *Entity) forget(pt *topicPart) {
	_, id, _ := protocol.SplitTopic(pt.topic)
	pt.impl, pt.kept, pt.snapshot = pt.game.Player(id), false, nil
	p.l.change.Delete(partSection + pt.topic)
	p.timers.CancelAll(pt.topic)
	p.mon.Forget(&p.l.change, p.key, pt.topic, &p.o)
}

// commit makes what the handler changed the state that a later failure returns to. If the handler did anything that others can notice, its
// answer must be recorded too, so that a repeated call is not executed again.
func (p *Entity) commit(pt *topicPart, out *part.Outcome) {
	if out.Changed {
		pt.snapshot = append(pt.snapshot[:0], p.l.snap...)
		pt.kept = true
		p.l.change.Put(partSection+pt.topic, pt.snapshot)
	}
	if out.Durable {
		p.o.Durable()
	}
	if out.Changed || len(out.Effects) > 0 {
		p.dirty |= dirtyState
	}
	p.commitTallies()
}

// effects executes what the handler asked for, in order.
func (p *Entity) effects(w *shard.Worker, pt *topicPart, effects []part.Effect) {
	for i := range effects {
		f := &effects[i]
		switch f.Kind {
		case part.EffectPush:
			p.push(f.Event, f.Payload)
		case part.EffectCall:
			p.sendCall(w, pt, f)
		case part.EffectCast:
			e := p.message(envelope.Cast, pt, f)
			p.o.Route(&e)
		case part.EffectAnswer:
			p.answer(f.To, f.Answer)
		case part.EffectTimer:
			p.timers.Set(pt.topic, f.Name, w.Now().Add(f.After))
			p.dirty |= dirtyTimers
		case part.EffectCancel:
			p.timers.Cancel(pt.topic, f.Name)
			p.dirty |= dirtyTimers
		case part.EffectExpire:
			p.timers.SetPeriod(pt.topic, actor.Expiry, w.Now(), f.After)
			p.dirty |= dirtyTimers
		case part.EffectClose:
			pt.isClosing = true
		case part.EffectGo:
			p.startTask(w, &pending{topic: pt.topic, tag: f.Name, task: f.Event}, f.Payload)
		case part.EffectStop:
			p.stopTasks(pt.topic, f.Name)
		case part.EffectMonitor, part.EffectMonitorWorker:
			p.monitors().Watch(&p.l.change, p.d.Replica.Router.Table(), pt.topic, f)
		case part.EffectDeliver:
			p.posted().Add(&p.l.change, w.Now(), pt.topic, f)
		case part.EffectDemonitor:
			p.mon.Unwatch(&p.l.change, p.key, pt.topic, f.Ref, &p.o)
		default:
			p.d.Log.Error("a player part asked for what only rooms can do", "topic", pt.topic, "effect", f.Kind)
		}
	}
	if pt.isClosing {
		pt.isClosing = false
		p.timers.Set(pt.topic, actor.Expiry, w.Now())
	}
}

// message makes the envelope of a part's call or cast. If it goes to the room of the part's own topic, it also names the client's
// connection. The room needs the connection to make the player a member.
func (p *Entity) message(kind envelope.Kind, pt *topicPart, f *part.Effect) envelope.Envelope {
	e := envelope.Envelope{Kind: kind, Key: envelope.KeyOf(f.Address), Topic: f.Address.Topic, Event: f.Event, From: p.key,
		FromTopic: pt.topic, TTL: part.CallTimeout, Payload: plain(f.Payload)}
	if s := p.s; s != nil && f.Address == (part.Address{Topic: pt.topic}) {
		e.Conn, e.Node, e.Session, e.Role = s.conn, s.node, s.id, s.role
	}
	return e
}

// answer sends an answer to the client or entity that waits for it.
func (p *Entity) answer(to part.ReplyTo, a part.Answer) {
	switch {
	case to.Ref == 0:
	case to.Client && to.Key == p.key:
		if p.s != nil && p.s.id == to.Session && p.s.isOpen(to.Ref) {
			p.settle(to.Ref, &a, false)
		}
	default:
		e := envelope.Envelope{Kind: envelope.Reply, Key: to.Key, Ref: to.Ref, Event: string(a.Code), Payload: envelope.AnswerPayload(a)}
		p.o.Route(&e)
	}
}

// called handles a call or cast of another entity to one of the player's parts.
func (p *Entity) called(w *shard.Worker, e *envelope.Envelope) {
	if e.Flags&envelope.FlagLeft != 0 {
		p.leftRoom(w, e)
		return
	}
	if e.Flags&envelope.FlagConfirm != 0 {
		p.roomAsks(e)
		return
	}
	to := part.ReplyTo{Key: e.From, Ref: e.Ref}
	if e.Kind == envelope.Cast {
		to.Ref = 0
	}
	if e.Event == part.InviteEvent {
		if p.s != nil {
			p.push("invited", e.Payload)
		}
		return
	}
	if e.Topic == "" {
		p.answer(to, p.found())
		return
	}
	pt, _, fail := p.target([]byte(e.Topic))
	if pt == nil {
		if fail == nil {
			fail = &noPart
		}
		p.answer(to, *fail)
		return
	}
	f := p.begin(w, pt)
	p.l.msg = messageOf(e)
	f.Message, f.Wants, f.To = &p.l.msg, to.Ref != 0, to
	if e.Kind == envelope.Call {
		f.Left = e.TTL
	}
	out := p.handle(w, pt)
	switch {
	case out.Deferred:
	case out.Forward:
		p.answer(to, failed(protocol.CodeInternal, -1, "a message of another entity was forwarded"))
	default:
		p.answer(to, out.Answer)
	}
	p.effects(w, pt, out.Effects)
}

// found returns the answer to part.Context.Find: whether the player has a session, and whether it has a socket.
func (p *Entity) found() part.Answer {
	if p.s == nil {
		return failed(protocol.CodeNotFound, -1, "the player is not here")
	}
	return part.Answer{Set: true, Code: protocol.CodeOK, Payload: part.NewMap().Bool("socket", p.s.conn != 0).Payload()}
}

// Notice tells the player part what a room told its members. A part hears each notice once: seq is the room's number of it, 0 when it has
// none.
func (p *Entity) Notice(w *shard.Worker, topic, event string, seq uint64, payload part.Payload) {
	pt := p.find(topic)
	if pt == nil || !p.s.in(topic) || seq != 0 && seq <= pt.noticed {
		return
	}
	p.start()
	done := p.invoke(w, pt, func(c *part.Context) {
		if h, ok := pt.impl.(part.Noticed); ok {
			h.Notice(c, event, payload)
		}
	})
	if seq != 0 {
		pt.noticed = seq
		if done && p.dirty&dirtyState != 0 { // otherwise the notice changed nothing, or its handler failed, and the part may hear it again on another node
			p.recordNoticed(pt)
		}
	}
	p.finish(w)
}

// Part returns a copy of the state of a topic's part, nil if it has none, and the names of its timers.
func (p *Entity) Part(topic string) (snapshot []byte, timers []string) {
	if pt := p.find(topic); pt != nil && pt.kept {
		snapshot = append([]byte{}, pt.snapshot...)
	}
	return snapshot, p.timers.Names(topic)
}
