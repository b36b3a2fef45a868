package player

import (
	"fmt"
	"runtime"
	"strings"
	"time"

	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// testGames has a game with both parts, one with rooms only, and one with players only.
func testGames() []part.Game {
	probes := part.SingleKind(part.Capabilities{}, func() part.Player { return &probe{} })
	watchers := part.SingleKind(part.Capabilities{}, func() part.Player { return &watcher{} })
	rooms := func(caps part.Capabilities) func(string) part.RoomKind {
		return part.SingleKind(caps, func() part.Room { panic("a player must not create a room part") })
	}

	return []part.Game{
		{Name: "probe", Player: probes, Room: rooms(part.Capabilities{})},
		{Name: "quiz", Player: probes, Room: rooms(part.Capabilities{HasStanding: true})},
		{Name: "rooms", Room: rooms(part.Capabilities{})},
		{Name: "sums", Player: probes, Room: rooms(part.Capabilities{})},
		{Name: "watch", Player: watchers, Room: rooms(part.Capabilities{WatchesConnections: true})},
		{Name: "solo", HasTopic: func(id string) bool { return id == "" }, Player: probes},
	}
}

// watcher records the notifications about its player's session.
type watcher struct {
	part.NoHooks
	heard string
}

func (p *watcher) OnCall(c *part.Context, m *part.Message) {
	if m.Event == "pass" {
		c.Forward()
		return
	}
	c.Reply(part.NewMap().Text("heard", p.heard))
}

func (p *watcher) OnLeave(c *part.Context, player string) {
	p.heard += "left " + player + ";"
	c.Changed()
	c.Push("heard", part.NewMap().Text("what", "left"))
}

func (p *watcher) Snapshot(dst []byte) []byte { return wire.AppendStr(dst, p.heard) }

func (p *watcher) Restore(b []byte) error {
	return part.Payload(b).Decode(&p.heard)
}

// probe is a player part with one event for each behavior under test.
type probe struct {
	part.NoHooks
	n        int64 // the number of state changes
	waiting  []part.Caller
	isInPlay bool // not saved
}

func (p *probe) InPlay() bool { return p.isInPlay }

func (p *probe) done(c *part.Context) *part.Map {
	p.n++
	c.Changed()
	return part.NewMap().Int("n", p.n)
}

func (p *probe) OnCall(c *part.Context, m *part.Message) {
	f := m.Payload.Fields()
	switch m.Event {
	case "add":
		c.Reply(p.done(c))
	case "play":
		p.isInPlay = true
		c.Changed()
	case "rest":
		p.isInPlay = false
		c.Changed()
	case "sleep":
		time.Sleep(shard.BatchBudget / 4)
	case "save":
		c.Reply(p.done(c))
		c.Durable()
	case "get":
		c.Reply(part.NewMap().Int("n", p.n))
	case "same":
		c.ReplyPayload(m.Payload)
	case "count":
		p.done(c)
		c.ReplyPayload(m.Payload)
	case "push":
		c.Push("pushed", m.Payload.Clone())
		c.Reply(part.NewMap().Int("n", p.n))
	case "boom":
		skipRoomCheck(c)
		p.done(c)
		c.Push("pushed", nil)
		c.Tallies.Add(c.Me.Topic, "r", 1, 1)
		panic("boom")
	case "exit":
		skipRoomCheck(c)
		p.done(c)
		c.Tallies.Add(c.Me.Topic, "r", 1, 1)
		runtime.Goexit()
	case "busy":
		c.Outcome().Reply = part.Failed(protocol.CodeBusy, time.Second, "later")
	case "defer":
		p.waiting = append(p.waiting, c.Defer())
		p.done(c)
	case "wait":
		p.waiting = append(p.waiting, c.Defer())
	case "release":
		for _, to := range p.waiting {
			c.ReplyTo(to, p.done(c))
		}
		p.waiting = nil
		c.Changed()
	case "pass":
		c.Forward()
	case "catch up":
		c.Outcome().CatchUp = c.Membership.MayCatchUp(c.Me.Topic)
		c.Outcome().Forward = c.Outcome().CatchUp
	case "ask":
		for range f.IntOr("times", 1) {
			c.Ask(part.Address{Topic: "rooms:far"}, "question", nil, "tag")
		}
	case "join":
		c.Ask(part.Address{Topic: c.Me.Topic}, "join", nil, "join")
	case "expire":
		p.done(c)
		c.ExpireAfter(time.Duration(f.Int("ms")) * time.Millisecond)
	case "after":
		c.After("alarm", time.Duration(f.Int("ms"))*time.Millisecond)
	case "tally":
		skipRoomCheck(c)
		topic, round := c.Me.Topic, f.Text("round")
		isAdded := c.Tallies.Add(topic, round, int(f.Int("slot")), 1) && c.Tallies.Add(topic, round, 0, 1)
		c.Reply(part.NewMap().Bool("ok", isAdded && c.Tallies.SetScore(topic, round, part.Scored{Player: c.Me.Player, Label: "nick", Score: 7})))
		c.Changed()
	case "role":
		c.Reply(part.NewMap().Text("role", m.Role).Bool("client", m.Client))
	case "long":
		p.done(c)
		c.Reply(part.NewMap().Text("b", strings.Repeat("x", protocol.MaxFrameOut)))
	default:
		c.Fail(protocol.CodeNotFound, "no such event")
	}
}

func (p *probe) OnReply(c *part.Context, tag string, status protocol.Code, _ part.Payload) {
	p.done(c)
	c.Push("answered", part.NewMap().Text("tag", tag).Text("status", string(status)))
}

func (p *probe) OnTimer(c *part.Context, name string) {
	p.done(c)
	if p.n < 3 {
		panic("not yet") // the count is lost with it
	}
	c.Push("rang", nil)
}

func (p *probe) OnStanding(c *part.Context) {
	p.done(c)
	c.Push("news", nil)
}

func (p *probe) OnLeave(c *part.Context, player string) {
	c.Push("left", part.NewMap().Text("player", player))
}

func (p *probe) Snapshot(dst []byte) []byte {
	dst = wire.AppendInt(dst, p.n)
	dst = wire.AppendArray(dst, len(p.waiting))
	for _, to := range p.waiting {
		dst = wire.AppendStr(wire.AppendStr(dst, to.Key), to.Session)
		dst = wire.AppendBool(wire.AppendUint(dst, to.Ref), to.Client)
	}
	return dst
}

func (p *probe) Restore(b []byte) error {
	if string(b) == "\xc1panic" {
		panic("a bug in Restore")
	}

	cur := wire.NewCursor(b)
	p.n, _ = cur.Int()
	count, ok := cur.Array()
	p.waiting = nil

	if !ok {
		return fmt.Errorf("probe: malformed state %q", b)
	}

	for range count {
		key, _ := cur.Text()
		session, _ := cur.Text()
		ref, _ := cur.Int()
		isClient, _ := cur.Bool()
		p.waiting = append(p.waiting, part.Caller{Key: string(key), Session: string(session), Ref: uint64(ref), Client: isClient})
	}
	return nil
}

// skipRoomCheck lets a player who is no member add to a round, as if the room had just named its incarnation. These tests run no rooms.
func skipRoomCheck(c *part.Context) {
	p := c.Tallies.(*partServices).player
	p.local.partServices.origin = afterParking
	p.setBinding(p.findPart(c.Me.Topic), part.LegacyIncarnation)
}
