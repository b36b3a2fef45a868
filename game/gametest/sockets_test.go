package gametest

import (
	"slices"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/part"
)

// attentive is a room that notifies its members when another member disconnects or reconnects.
type attentive struct{ part.Stateless }

func (attentive) Call(c *part.Context, _ *part.Message) { c.Join() }
func (attentive) Connected(c *part.Context, player string, isConnected bool) {
	c.Broadcast(map[bool]string{false: "dropped", true: "resumed"}[isConnected], nil, part.Except(player))
}
func (attentive) Left(c *part.Context, player string) { c.Broadcast("left", nil, part.Except(player)) }

func TestSockets(t *testing.T) {
	w := New(t, game.Game{Name: "probe",
		Room: roomKind(part.Capabilities{WatchesConnections: true}, func() part.Room { return attentive{} })})
	ann := w.Player("ann")
	bob := w.Player("bob")
	ann.OK("probe:x", "join", nil)
	bob.OK("probe:x", "join", nil)
	bob.Drop()
	bob.Resume()
	bob.Drop()
	w.Advance(time.Minute)

	var heard []string
	for _, p := range ann.Pushes() {
		heard = append(heard, p.Event)
	}
	if want := []string{"dropped", "resumed", "dropped", "left"}; !slices.Equal(heard, want) {
		t.Errorf("ann's pushes = %q, want %q", heard, want)
	}
}

func TestFind(t *testing.T) {
	var heard []string
	g := players(nil)
	g.PlayerParts = game.OutliveRoom
	g.Player = playerKind(part.Capabilities{}, func() part.Player {
		return hearing{&probe{call: func(_ *probe, c *part.Context, m *part.Message) { c.Find(m.Event, m.Event) }},
			func(_ *part.Context, what string) { heard = append(heard, what) }}
	})
	w := New(t, g)
	ann := w.Player("ann")
	bob := w.Player("bob")
	ann.OK("probe:x", "bob", nil)
	bob.Drop()
	ann.OK("probe:x", "bob", nil)
	bob.End()
	ann.OK("probe:x", "bob", nil)

	gone := `answered bob not_found {"message":"the player is not here"}`
	if want := []string{`answered bob ok {"socket":true}`, `answered bob ok {"socket":false}`, gone}; !slices.Equal(heard, want) {
		t.Errorf("results of Find = %q, want %q", heard, want)
	}
}
