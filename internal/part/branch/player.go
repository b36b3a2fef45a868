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

// Call implements part.Player.
func (p *Player) Call(c *part.Context, m *part.Message) {
	own := p.location.branchOfPlayer(c.Me.Player)
	isForLead := m.Client && !p.location.isBranch() && m.Event != part.JoinEvent
	switch {
	case m.Client && m.Event == branchQueryEvent:
		c.Reply(part.NewMap().Text("topic", p.location.branchTopic(own)))
	case own == p.location.Branch:
		p.inner.Call(c, m)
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

// Answered implements part.Player.
func (p *Player) Answered(c *part.Context, tag string, status protocol.Code, reply part.Payload) {
	p.inner.Answered(c, tag, status, reply)
}

// Delivered implements part.Player.
func (p *Player) Delivered(c *part.Context, d *part.Delivery) { p.inner.Delivered(c, d) }

// Timer implements part.Player.
func (p *Player) Timer(c *part.Context, name string) { p.inner.Timer(c, name) }

// Down implements part.Player.
func (p *Player) Down(c *part.Context, d part.Down) { p.inner.Down(c, d) }

// Left implements part.Player.
func (p *Player) Left(c *part.Context, player string) { p.inner.Left(c, player) }

// Expiring implements part.Player.
func (p *Player) Expiring(c *part.Context) { p.inner.Expiring(c) }

// AppendSync implements part.Player.
func (p *Player) AppendSync(dst []byte, c *part.Context, player string) ([]byte, part.Scope) {
	return p.inner.AppendSync(dst, c, player)
}

// Session implements part.Player.
func (p *Player) Session(c *part.Context, isOnline bool) { p.inner.Session(c, isOnline) }

// Joined implements part.Player.
func (p *Player) Joined(c *part.Context, view part.Payload) { p.inner.Joined(c, view) }

// StandingReceived implements part.Player.
func (p *Player) StandingReceived(c *part.Context) { p.inner.StandingReceived(c) }

// DerivePushes implements part.Player.
func (p *Player) DerivePushes(c *part.Context, since *part.SharedValue) {
	p.inner.DerivePushes(c, since)
}

// Query implements part.Player.
func (p *Player) Query(c *part.Context, event string, arg *part.SharedValue, result *part.QueryResult) {
	p.inner.Query(c, event, arg, result)
}

// IsInPlay implements part.Player.
func (p *Player) IsInPlay() bool { return p.inner.IsInPlay() }
