package gametest

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"strings"
	"time"

	"gamed/game"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
	"gamed/protocol"
)

// Player is a player with a client that records every push.
type Player struct {
	world        *World
	login        string      // the name with which the client logs in
	name         string      // differs from login once the account is linked to a guest
	goaway       wire.Goaway // why the server has closed the last connection
	role         string
	identity     part.Identity
	session      string              // "": there is none
	conn         uint64              // 0: the client has no connection
	calls        map[uint64]*Pending // by ref
	offsets      map[string]uint64   // by topic: the offset of the last push
	unreadPushes []Push
	mirrors      map[string]*delta.Mirror // by topic; nil: the client keeps no views
	lastPushes   map[string]game.Payload  // the last push, by topic and event
	lastReplies  map[string]game.Payload  // the last ok reply, by topic and event
	lastJoined   string                   // the topic joined last
	lag          time.Duration
	lastRef      uint64 // the ref of the last call
	isInPlay     bool   // whether a game has the player in play; the value last reported to conn
}

// Player returns the player with that name and logs it in on first use. A new player may do everything, as on a server without
// authentication. [Player.SetRole] changes that.
func (w *World) Player(name string) *Player {
	if p := w.players[name]; p != nil {
		return p
	}
	if !protocol.ValidPlayer(name) {
		w.tb.Fatalf("gametest: %q is not a valid player name", name)
	}

	p := w.addPlayer(name)
	p.Resume()
	return p
}

// addPlayer returns a new player who has not logged in yet.
func (w *World) addPlayer(name string) *Player {
	p := &Player{world: w, login: name, name: name, role: part.AnyRole,
		lastPushes: map[string]game.Payload{}, lastReplies: map[string]game.Payload{},
		calls: map[uint64]*Pending{}, offsets: map[string]uint64{}, mirrors: map[string]*delta.Mirror{}}
	w.players[name] = p
	return p
}

// Name is the player's name. For an account that has logged in after [World.Link], it is the guest's.
func (p *Player) Name() string { return p.name }

// SetRole sets the role in the player's token; "" for none. With "guest" the player gets only the events in [game.Game.Guests].
func (p *Player) SetRole(role string) {
	p.role = role
	if p.conn != 0 {
		p.sendHello()
	}
}

// SetScope limits the token as gamed token does with --max-prize and --topic. Call it after SetRole. Without topics all are allowed.
func (p *Player) SetScope(maxPrize int64, topics ...string) {
	p.identity.Topics = strings.Join(topics, " ")
	p.SetRole(part.LimitRole(part.RoleName(p.role), maxPrize))
}

// SetClaim sets a claim of the player's token; see [game.PlayerContext.Claim].
func (p *Player) SetClaim(name, value string) {
	claims, _ := url.ParseQuery(p.identity.Claims) // only this method writes them
	claims.Set(name, value)
	p.identity.Claims = claims.Encode()
	p.SetRole(p.role)
}

// SetNetwork sets the address from which the client connects; see [game.PlayerContext.Network].
func (p *Player) SetNetwork(address netip.Addr) {
	p.identity.Network = address
	p.SetRole(p.role)
}

// Call sends a call of the player's client and waits for its reply; see [Pending.Wait]. payload is nil (no payload), a struct, a map or a
// game.Payload. Use [JSON] for the payload of a JSON client.
func (p *Player) Call(topic, event string, payload any) (protocol.Code, game.Payload) {
	p.world.tb.Helper()
	code, answer := p.Start(topic, event, payload).Wait()
	if code == protocol.CodeOK {
		p.lastReplies[topic+" "+event] = answer.Clone()
		if event == "join" {
			p.lastJoined = topic
		}
	}
	return code, answer
}

// Start sends a call and does not wait for the reply. A client without a connection connects first. If that login is rejected, the call
// gets its code and reason.
func (p *Player) Start(topic, event string, payload any) *Pending {
	p.world.tb.Helper()
	p.Resume()
	p.lastRef++

	call := &Pending{world: p.world, deadline: p.world.Now().Add(part.AskTimeout)}
	if p.conn == 0 {
		call.code, call.payload = p.goaway.Code, wire.AppendFailure(nil, p.goaway.Reason, -1)
	} else if err := p.enqueueCall(p.lastRef, topic, event, payload); err != nil {
		call.code, call.payload = protocol.CodeInvalid, wire.AppendFailure(nil, err.Error(), -1)
	} else {
		p.calls[p.lastRef] = call
	}

	p.world.runUntilIdle()
	return call
}

// Cast sends an event that gets no reply. The payload is as for [Player.Call]. [World.RefusedCasts] reports rejected casts.
func (p *Player) Cast(topic, event string, payload any) {
	p.world.tb.Helper()
	p.Resume()
	if err := p.enqueueCall(0, topic, event, payload); err != nil {
		p.world.tb.Errorf("%s: %s %s: %v", p.name, topic, event, err)
	}
	p.world.runUntilIdle()
}

// SetLag makes the player's next calls look as if a node had received them d ago; see [game.Context.Age].
func (p *Player) SetLag(d time.Duration) { p.lag = d }

// enqueueCall queues a call, unless the listener would reject it.
func (p *Player) enqueueCall(ref uint64, topic, event string, payload any) error {
	body := p.world.encodePayload(payload)
	frame := wire.AppendCall(nil, ref, topic, event, body)
	if n := len(frame) - wire.LengthSize; n > protocol.MaxFrameIn {
		return fmt.Errorf("the call has %d bytes, the limit is %d", n, protocol.MaxFrameIn)
	}
	if err := wire.CheckPayload(body, 0); err != nil {
		return err
	}

	e := envelope.NewFrames(p.entityKey(), p.conn, frame)
	if p.lag > 0 {
		e.Received = uint64(p.world.Now().Add(-p.lag).UnixMilli())
	}

	p.sendToEntity(e)
	return nil
}

func (p *Player) entityKey() string { return envelope.PlayerPrefix + p.name }

// sendToEntity sends what the gateway of the connection would send to the player's entity.
func (p *Player) sendToEntity(e envelope.Envelope) {
	e.Node = localNode
	p.world.enqueueForEntity(&e)
}

// OK is Call, and stops the test when the reply is not ok.
func (p *Player) OK(topic, event string, payload any) Value {
	p.world.tb.Helper()
	code, answer := p.Call(topic, event, payload)
	v := Value{p.world.tb, answer}
	if code != protocol.CodeOK {
		p.world.tb.Fatalf("%s: %s %s: %s %s", p.name, topic, event, code, v)
	}
	return v
}

// Refused is Call, and fails the test when the reply does not have this code.
func (p *Player) Refused(code protocol.Code, topic, event string, payload any) {
	p.world.tb.Helper()
	if got, answer := p.Call(topic, event, payload); got != code {
		p.world.tb.Errorf("%s: %s %s: %s %s, want %s", p.name, topic, event, got, Value{p.world.tb, answer}, code)
	}
}

// Drop breaks the connection of the player's client. The session waits a minute for Resume.
func (p *Player) Drop() {
	p.world.runUntilIdle()
	p.disconnect(0)
	p.world.runUntilIdle()
}

func (p *Player) disconnect(flags envelope.Flags) {
	if p.conn != 0 {
		p.sendToEntity(envelope.NewGone(p.entityKey(), p.conn, flags))
		delete(p.world.sockets, p.conn)
		p.conn = 0
		p.isInPlay = false
	}
}

// Resume reconnects the client. It gets the pushes that it missed, or the push "state" if they were too many. If the session has ended, a
// new one begins.
func (p *Player) Resume() {
	if p.conn != 0 {
		return
	}

	p.connect()
	if p.goaway.Code == protocol.CodeKicked || p.goaway.Code == protocol.CodeReplaced { // after an erasure or a link, a new login is needed
		p.session = ""
		p.connect()
	}
}

func (p *Player) connect() {
	p.name = p.login
	p.goaway = wire.Goaway{}
	p.world.lastID++
	p.conn, p.world.sockets[p.world.lastID] = p.world.lastID, p
	p.sendHello()
}

func (p *Player) sendHello() {
	if rival := p.world.lastLogins[p.name]; rival != nil && rival != p && rival.name == p.name { // a linked guest and account are one player
		rival.disconnect(0)
	}
	p.world.lastLogins[p.name] = p

	h := wire.Hello{Session: p.session}
	for topic, offset := range p.offsets {
		h.Seen = append(h.Seen, wire.Seen{Topic: topic, Offset: offset})
	}
	e := envelope.NewHello(p.entityKey(), localNode, p.conn, p.role, h)
	e.SetIdentity(p.identity)
	if p.name != p.login {
		e.SetAlias(p.login)
	}
	e.Flags = envelope.FlagText
	p.sendToEntity(e)
	p.world.runUntilIdle()
}

// End ends the player's session and memberships, as when the client sends BYE. A client without a connection connects first.
func (p *Player) End() {
	p.Resume()
	p.world.runUntilIdle()
	p.disconnect(envelope.FlagBye)
	p.world.runUntilIdle()
}

// handleEntityOutput handles a message of the player's entity to the connection.
func (p *Player) handleEntityOutput(e *envelope.Envelope) {
	switch {
	case e.Flags.Has(envelope.FlagRedirect):
		p.name = string(e.Payload)
		p.sendHello()
	case e.Flags.Has(envelope.FlagClose):
		if len(e.Payload) > wire.LengthSize {
			p.goaway, _ = wire.ParseGoaway(e.Payload[wire.LengthSize:])
		}
		p.disconnect(0)
	case e.Kind != envelope.Out:
		p.sendToEntity(envelope.NewSeen(p.entityKey(), p.conn, p.offsets[""], 0))
	default:
		if e.Flags.Has(envelope.FlagWelcome) {
			p.offsets[""] = e.Offset
		}
		if e.Flags.Has(envelope.FlagInPlay | envelope.FlagNotInPlay) {
			p.isInPlay = e.Flags.Has(envelope.FlagInPlay)
		}
		p.handleServerFrames(e.Payload)
	}
}

// IsInPlay reports whether the player's client would detect an unresponsive node within seconds; see [game.InPlay]. It is false without a
// connection.
func (p *Player) IsInPlay() bool {
	p.world.runUntilIdle()
	return p.isInPlay
}

// handleServerFrames processes frames from the server.
func (p *Player) handleServerFrames(frames []byte) {
	for frame, rest := envelope.CutFrame(frames); frame != nil; frame, rest = envelope.CutFrame(rest) {
		body := frame[wire.LengthSize:]
		if push, ok := wire.ParsePush(body); ok {
			p.recordPush(string(push.Topic), push.Offset, string(push.Event), push.Payload)
		} else if r, ok := wire.ParseReply(body); ok && p.calls[r.Ref] != nil {
			p.calls[r.Ref].code = r.Status
			p.calls[r.Ref].payload = r.Payload
			delete(p.calls, r.Ref)
		} else if welcome, ok := wire.ParseWelcome(body); ok {
			p.session = welcome.Session
		}
	}
}

// Push is an event sent by the server that is not a reply to a call. Offset 0 means that it is not part of the topic's stream.
type Push struct {
	Topic  string
	Offset uint64
	Event  string
	Value
}

// String returns the push as a plain-text client sees it: topic, event and payload.
func (p Push) String() string { return cmp.Or(p.Topic, "-") + " " + p.Event + " " + p.Value.String() }

func (p *Player) recordPush(topic string, offset uint64, event string, payload game.Payload) {
	payload = payload.Clone()
	p.offsets[topic] = max(p.offsets[topic], offset)
	p.lastPushes[topic+" "+event] = payload
	p.unreadPushes = append(p.unreadPushes, Push{Topic: topic, Offset: offset, Event: event, Value: Value{p.world.tb, payload}})

	if event != delta.Event || p.mirrors == nil {
		return
	}
	if p.mirrors[topic] == nil {
		p.mirrors[topic] = new(delta.Mirror)
	}
	if _, err := p.mirrors[topic].Take(payload); err != nil {
		p.world.tb.Errorf("gametest: %s in %s: %v", p.name, topic, err)
	}
}

// State returns the client's copy of the state of a room with [game.Sync]: room.state in the client libraries. A view of more than 32 KiB
// arrives in chunks, so advance the clock first.
func (p *Player) State(topic string) Value {
	p.world.tb.Helper()
	p.world.runUntilIdle()
	if m := p.mirrors[topic]; m == nil || !m.HasView() {
		p.world.tb.Fatalf("%s has no synchronized state of %s", p.name, topic)
	}
	return Value{p.world.tb, p.mirrors[topic].View()}
}

// Pushes returns the pushes since the last call, in order.
func (p *Player) Pushes() []Push {
	p.world.runUntilIdle()
	all := p.unreadPushes
	p.unreadPushes = nil
	return all
}

// Push returns the oldest push of that event that the test has not consumed yet. If there is none, it stops the test.
func (p *Player) Push(event string) Push {
	p.world.tb.Helper()
	p.world.runUntilIdle()
	for i, push := range p.unreadPushes {
		if push.Event == event {
			p.unreadPushes = append(p.unreadPushes[:i:i], p.unreadPushes[i+1:]...)
			return push
		}
	}
	p.world.tb.Fatalf("%s: no push %q; there are %v", p.name, event, p.unreadPushes)
	return Push{}
}
