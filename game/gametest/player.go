package gametest

import (
	"cmp"
	"fmt"
	"time"

	"gamed/game"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/protocol"
	"gamed/protocol/delta"
)

// Player is a player with a client that records every push.
type Player struct {
	world   *World
	name    string
	role    string
	session string              // "": there is none
	conn    uint64              // 0: the client has no connection
	calls   map[uint64]*Pending // by ref
	seen    map[string]uint64   // by topic: the offset of the last push
	unseen  []Push
	mirrors map[string]*delta.Mirror // by topic
	last    map[string]game.Payload  // the last push, by topic and event
	replies map[string]game.Payload  // the last ok answer, by topic and event
	joined  string                   // the topic joined last
	lag     time.Duration
	ref     uint64 // of the last call
}

// clientTimeout is how long a client waits for an answer.
const clientTimeout = 10 * time.Second

// Player returns the player with that name and logs it in at the first call. A new player may do everything, as on a server without
// authentication. [Player.SetRole] changes that.
func (w *World) Player(name string) *Player {
	if p := w.players[name]; p != nil {
		return p
	}
	if !protocol.ValidPlayer(name) {
		w.tb.Fatalf("gametest: %q is no player's name", name)
	}

	p := &Player{world: w, name: name, role: part.AnyRole, last: map[string]game.Payload{}, replies: map[string]game.Payload{},
		calls: map[uint64]*Pending{}, seen: map[string]uint64{}, mirrors: map[string]*delta.Mirror{}}
	w.players[name] = p
	p.Resume()
	return p
}

// Name is the player's name.
func (p *Player) Name() string { return p.name }

// SetRole sets the role in the player's token; "" for none.
func (p *Player) SetRole(role string) {
	p.role = role
	if p.conn != 0 {
		p.hello()
	}
}

// Call sends a call of the player's client and waits for its answer; see [Pending.Wait]. payload is nil (no payload), a struct, a map
// or a game.Payload. Use [JSON] for the payload of a JSON client.
func (p *Player) Call(topic, event string, payload any) (protocol.Code, game.Payload) {
	p.world.tb.Helper()
	code, answer := p.Start(topic, event, payload).Wait()
	if code == protocol.CodeOK {
		p.replies[topic+" "+event] = answer.Clone()
		if event == "join" {
			p.joined = topic
		}
	}
	return code, answer
}

// Start sends a call and does not wait for the answer. A client without a connection connects first.
func (p *Player) Start(topic, event string, payload any) *Pending {
	p.world.tb.Helper()
	p.Resume()
	p.ref++

	call := &Pending{world: p.world, deadline: p.world.Now().Add(clientTimeout)}
	if err := p.send(p.ref, topic, event, payload); err != nil {
		call.code, call.payload = protocol.CodeInvalid, protocol.AppendFailure(nil, err.Error(), -1)
	} else {
		p.calls[p.ref] = call
	}

	p.world.settle()
	return call
}

// Cast sends an event that gets no answer.
func (p *Player) Cast(topic, event string, payload any) {
	p.world.tb.Helper()
	p.Resume()
	if err := p.send(0, topic, event, payload); err != nil {
		p.world.tb.Errorf("%s: %s %s: %v", p.name, topic, event, err)
	}
	p.world.settle()
}

// SetLag makes the player's next calls look as if a node had received them d ago; see [game.Context.Age].
func (p *Player) SetLag(d time.Duration) { p.lag = d }

// send queues a call, unless the listener would refuse it.
func (p *Player) send(ref uint64, topic, event string, payload any) error {
	body := p.world.encode(payload)
	frame := protocol.AppendCall(nil, ref, topic, event, body)
	if n := len(frame) - protocol.LengthSize; n > protocol.MaxFrameIn {
		return fmt.Errorf("the call has %d bytes, the limit is %d", n, protocol.MaxFrameIn)
	}
	if err := protocol.CheckPayload(body, 0); err != nil {
		return err
	}

	e := envelope.NewFrames(p.key(), p.conn, frame)
	if p.lag > 0 {
		e.Received = uint64(p.world.Now().Add(-p.lag).UnixMilli())
	}

	p.post(e)
	return nil
}

func (p *Player) key() string { return envelope.PlayerPrefix + p.name }

// post sends what the gateway of the connection would send to the player's entity.
func (p *Player) post(e envelope.Envelope) {
	e.Node = here
	p.world.route(&e)
}

// OK is Call, and stops the test when the answer is not ok.
func (p *Player) OK(topic, event string, payload any) Value {
	p.world.tb.Helper()
	code, answer := p.Call(topic, event, payload)
	v := Value{p.world.tb, answer}
	if code != protocol.CodeOK {
		p.world.tb.Fatalf("%s: %s %s: %s %s", p.name, topic, event, code, v)
	}
	return v
}

// Refused is Call, and fails the test when the answer does not have this code.
func (p *Player) Refused(code protocol.Code, topic, event string, payload any) {
	p.world.tb.Helper()
	if got, answer := p.Call(topic, event, payload); got != code {
		p.world.tb.Errorf("%s: %s %s: %s %s, want %s", p.name, topic, event, got, Value{p.world.tb, answer}, code)
	}
}

// Drop breaks the connection of the player's client. The session waits a minute for Resume.
func (p *Player) Drop() {
	p.world.settle()
	p.disconnect(0)
	p.world.settle()
}

func (p *Player) disconnect(flags envelope.Flags) {
	if p.conn != 0 {
		p.post(envelope.NewGone(p.key(), p.conn, flags))
		delete(p.world.sockets, p.conn)
		p.conn = 0
	}
}

// Resume reconnects the client. It gets the pushes that it missed, or the push "state" if they were too many. If the session has ended, a
// new one begins.
func (p *Player) Resume() {
	if p.conn == 0 {
		p.world.last++
		p.conn, p.world.sockets[p.world.last] = p.world.last, p
		p.hello()
	}
}

func (p *Player) hello() {
	h := protocol.Hello{Session: p.session}
	for topic, offset := range p.seen {
		h.Seen = append(h.Seen, protocol.Seen{Topic: topic, Offset: offset})
	}
	e := envelope.NewHello(p.key(), here, p.conn, p.role, h)
	e.Flags = envelope.FlagText
	p.post(e)
	p.world.settle()
}

// End ends the player's session and memberships, as when the client says BYE. A client without a connection connects first.
func (p *Player) End() {
	p.Resume()
	p.world.settle()
	p.disconnect(envelope.FlagBye)
	p.world.settle()
}

// out handles a message of the player's entity to the connection.
func (p *Player) out(e *envelope.Envelope) {
	switch {
	case e.Flags.Has(envelope.FlagClose):
		p.disconnect(0)
	case e.Kind != envelope.Out:
		p.post(envelope.NewSeen(p.key(), p.conn, p.seen[""], 0))
	default:
		if e.Flags.Has(envelope.FlagWelcome) {
			p.seen[""] = e.Offset
		}
		p.read(e.Payload)
	}
}

// read takes frames from the server.
func (p *Player) read(frames []byte) {
	for frame, rest := envelope.CutFrame(frames); frame != nil; frame, rest = envelope.CutFrame(rest) {
		body := frame[protocol.LengthSize:]
		if push, ok := protocol.ParsePush(body); ok {
			p.receive(string(push.Topic), push.Offset, string(push.Event), push.Payload)
		} else if r, ok := protocol.ParseReply(body); ok && p.calls[r.Ref] != nil {
			p.calls[r.Ref].code = r.Status
			p.calls[r.Ref].payload = r.Payload
			delete(p.calls, r.Ref)
		} else if welcome, ok := protocol.ParseWelcome(body); ok {
			p.session = welcome.Session
		}
	}
}

// Push is an event that the server sent to a player's client without being asked. Offset 0 means that it is not part of the topic's
// stream.
type Push struct {
	Topic  string
	Offset uint64
	Event  string
	Value
}

// String returns the push as word mode prints it.
func (p Push) String() string { return cmp.Or(p.Topic, "-") + " " + p.Event + " " + p.Value.String() }

func (p *Player) receive(topic string, offset uint64, event string, payload game.Payload) {
	payload = payload.Clone()
	p.seen[topic] = max(p.seen[topic], offset)
	p.last[topic+" "+event] = payload
	p.unseen = append(p.unseen, Push{Topic: topic, Offset: offset, Event: event, Value: Value{p.world.tb, payload}})

	if event != delta.Event {
		return
	}
	if p.mirrors[topic] == nil {
		p.mirrors[topic] = new(delta.Mirror)
	}
	if _, err := p.mirrors[topic].Take(payload); err != nil {
		p.world.tb.Errorf("gametest: %s in %s: %v", p.name, topic, err)
	}
}

// State returns what the client has of a room with [game.Sync]: room.state in the client libraries. A view of more than 32 KiB comes in
// steps, so advance the clock first.
func (p *Player) State(topic string) Value {
	p.world.tb.Helper()
	p.world.settle()
	if m := p.mirrors[topic]; m == nil || !m.HasView() {
		p.world.tb.Fatalf("%s has no synchronized state of %s", p.name, topic)
	}
	return Value{p.world.tb, p.mirrors[topic].View()}
}

// Pushes returns the pushes since the last call, in order.
func (p *Player) Pushes() []Push {
	p.world.settle()
	all := p.unseen
	p.unseen = nil
	return all
}

// Push returns the oldest push of that event that the test has not taken yet. If there is none, it stops the test.
func (p *Player) Push(event string) Push {
	p.world.tb.Helper()
	p.world.settle()
	for i, push := range p.unseen {
		if push.Event == event {
			p.unseen = append(p.unseen[:i:i], p.unseen[i+1:]...)
			return push
		}
	}
	p.world.tb.Fatalf("%s: no push %q; there are %v", p.name, event, p.unseen)
	return Push{}
}
