package branch

import (
	"strings"

	"gamed/internal/part"
	"gamed/protocol"
)

// branchQueryEvent is the event with which a client asks for the topic of its branch.
const branchQueryEvent = "branch"

// PlayerKind wraps a game's kind of player part, for a topic with branches.
type PlayerKind struct {
	Inner    part.PlayerKind
	Location Location
}

// Capabilities implements part.Kind.
func (k PlayerKind) Capabilities() *part.Capabilities { return k.Inner.Capabilities() }

// New implements part.Kind.
func (k PlayerKind) New() part.Player { return &Player{inner: k.Inner.New(), location: k.Location} }

// Player runs the game's player part only in the player's own branch. Otherwise a player could join every branch, and answer once in each.
type Player struct {
	inner    part.Player // not embedded, so that a new hook does not compile until Player handles it
	location Location
}

// OnCall implements part.Player.
func (p *Player) OnCall(c *part.Context, m *part.Message) {
	own := p.location.branchOfPlayer(c.Me.Player)
	isForLead := m.Client && !p.location.isBranch() && m.Event != part.JoinEvent
	switch {
	case m.Client && m.Event == branchQueryEvent:
		c.Reply(part.NewMap().Text("topic", p.location.branchTopic(own)))
	case own == p.location.Branch:
		p.inner.OnCall(c, m)
	case isForLead && !strings.HasPrefix(m.Event, "."):
		c.Forward()
	default:
		c.Fail(protocol.CodeForbidden, "this room has branches: your topic is %s, as the event %s tells",
			p.location.branchTopic(own), branchQueryEvent)
	}
}

// Snapshot implements part.Player.
func (p *Player) Snapshot(dst []byte) []byte { return p.inner.Snapshot(dst) }

// Restore implements part.Player.
func (p *Player) Restore(b []byte) error { return p.inner.Restore(b) }

// Upgrade implements part.Player.
func (p *Player) Upgrade(c *part.Context) { p.inner.Upgrade(c) }

// OnReply implements part.Player.
func (p *Player) OnReply(c *part.Context, tag string, status protocol.Code, reply part.Payload) {
	p.inner.OnReply(c, tag, status, reply)
}

// OnDelivered implements part.Player.
func (p *Player) OnDelivered(c *part.Context, d *part.Delivery) { p.inner.OnDelivered(c, d) }

// OnTimer implements part.Player.
func (p *Player) OnTimer(c *part.Context, name string) { p.inner.OnTimer(c, name) }

// OnDown implements part.Player.
func (p *Player) OnDown(c *part.Context, d part.Down) { p.inner.OnDown(c, d) }

// OnLeave implements part.Player.
func (p *Player) OnLeave(c *part.Context, player string) { p.inner.OnLeave(c, player) }

// OnClose implements part.Player.
func (p *Player) OnClose(c *part.Context) { p.inner.OnClose(c) }

// AppendSync implements part.Player.
func (p *Player) AppendSync(dst []byte, c *part.Context, player string) ([]byte, part.Scope) {
	return p.inner.AppendSync(dst, c, player)
}

// OnSession implements part.Player.
func (p *Player) OnSession(c *part.Context, isOnline bool) { p.inner.OnSession(c, isOnline) }

// OnView implements part.Player.
func (p *Player) OnView(c *part.Context, view part.Payload) { p.inner.OnView(c, view) }

// OnStanding implements part.Player.
func (p *Player) OnStanding(c *part.Context) { p.inner.OnStanding(c) }

// DerivedPushes implements part.Player.
func (p *Player) DerivedPushes(c *part.Context, since *part.SharedValue) {
	p.inner.DerivedPushes(c, since)
}

// OnQuery implements part.Player.
func (p *Player) OnQuery(c *part.Context, event string, arg *part.SharedValue, result *part.Accumulator) {
	p.inner.OnQuery(c, event, arg, result)
}

// InPlay implements part.Player.
func (p *Player) InPlay() bool { return p.inner.InPlay() }
