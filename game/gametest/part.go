package gametest

import (
	"bytes"
	"slices"

	"gamed/game"
	"gamed/protocol"
)

// strictPart stands between the server and a part of the game. It builds the part anew from its snapshot for each handler, as if the node had
// crashed in between. It also reports the mistakes that a server cannot see, or only logs.
type strictPart struct {
	w        *World
	game     *game.Game
	create   func() game.Room // player parts have the same methods
	snapshot []byte           // nil: the part has never changed
}

func (w *World) strictGame(g game.Game) *game.Game {
	strict := g
	if g.Room != nil {
		strict.Room = func(id string) game.Room {
			return &strictPart{w: w, game: &g, create: func() game.Room { return g.Room(id) }}
		}
	}
	if g.Player != nil {
		strict.Player = func(id string) game.Player {
			return &strictPart{w: w, game: &g, create: func() game.Room { return g.Player(id) }}
		}
	}
	return &strict
}

func (p *strictPart) Snapshot(dst []byte) []byte { return append(dst, p.snapshot...) }

func (p *strictPart) Restore(b []byte) error {
	p.snapshot = append([]byte{}, b...)
	return nil
}

// run calls a handler, if the part has the interface T.
func run[T any](p *strictPart, c *game.Context, handler func(T)) {
	part := p.create()
	t, ok := part.(T)
	if !ok {
		return
	}
	if b := slices.Clone(p.snapshot); b != nil {
		if err := part.Restore(b); err != nil {
			p.w.t.Errorf("gametest: %v cannot restore its own snapshot: %v", c.Me, err)
		}
		spoil(b)
	}
	before := p.snapshotOf(c, part)
	handler(t)
	out := c.Outcome()
	if out.Undone(c.Message) {
		return
	}
	if p.snapshot = p.snapshotOf(c, part); !out.Changed && !bytes.Equal(before, p.snapshot) {
		p.w.t.Errorf("gametest: %v changed its state without Context.Changed", c.Me)
		p.snapshot = before
	}
	for i := range out.Effects {
		if mistake := p.check(c.Me, part, &out.Effects[i]); mistake != "" {
			p.w.t.Errorf("gametest: %v %s", c.Me, mistake)
		}
	}
}

// snapshotOf calls Snapshot and checks that it appends to dst.
func (p *strictPart) snapshotOf(c *game.Context, part game.Stater) []byte {
	b := part.Snapshot(append(make([]byte, 0, 256), 0xee))
	defer spoil(b)
	state, appends := bytes.CutPrefix(b, []byte{0xee})
	if !appends {
		p.w.t.Errorf("gametest: Snapshot of %v does not append to what it was given", c.Me)
	}
	return append([]byte{}, state...)
}

// check says what is wrong with an effect; "": nothing.
func (p *strictPart) check(me game.Address, part any, e *game.Effect) string {
	onlyRooms := []game.EffectKind{game.EffectBroadcast, game.EffectAnnounce, game.EffectNotify, game.EffectCollect, game.EffectEvery, game.EffectShare}
	switch k := e.Kind; {
	case me.Player != "" && slices.Contains(onlyRooms, k):
		return "does what only a room can"
	case me.Player == "" && k == game.EffectPush:
		return "uses Push, which only a player part can: use Send"
	case k == game.EffectNotify && p.game.Player == nil:
		return "notifies, but its game has no player part"
	case k == game.EffectDeliver && e.Name == "":
		return "uses Deliver where no command is handled: name the cause with DeliverFor"
	case k == game.EffectTimer:
		return needs[game.Timed](part, "Timer")
	case k == game.EffectEvery:
		return needs[game.Ticker](part, "Tick")
	case k == game.EffectCall, k == game.EffectGo:
		return needs[game.Answered](part, "Answered")
	case k == game.EffectCollect:
		return needs[game.Collected](part, "Collected")
	case k == game.EffectMonitor, k == game.EffectMonitorWorker:
		if e.Name != "" {
			p.w.addNode(e.Name)
		}
		return needs[game.Downed](part, "Down")
	}
	return ""
}

func needs[T any](part any, method string) string {
	if _, ok := part.(T); ok {
		return ""
	}
	return "starts something whose result it cannot get: add the method " + method
}

func (p *strictPart) Call(c *game.Context, m *game.Message) {
	run(p, c, func(t game.Room) { t.Call(c, m) })
}

func (p *strictPart) Timer(c *game.Context, name string) {
	run(p, c, func(t game.Timed) {
		t.Timer(c, name)
		// A timer that sets itself again within a second is a tick made by hand. It may leave out Changed on purpose.
		if slices.ContainsFunc(c.Outcome().Effects, func(e game.Effect) bool { return e.Kind == game.EffectTimer && e.Name == name && e.After.Seconds() < 1 }) {
			c.Changed()
		}
	})
}

func (p *strictPart) Tick(c *game.Context) { run(p, c, func(t game.Ticker) { t.Tick(c); c.Changed() }) }

func (p *strictPart) Replay(c *game.Context, offset uint64, event string, payload game.Payload) game.Payload {
	run(p, c, func(t game.Replayer) { payload = t.Replay(c, offset, event, payload) })
	return payload
}

func (p *strictPart) Answered(c *game.Context, tag string, status protocol.Code, payload game.Payload) {
	run(p, c, func(t game.Answered) { t.Answered(c, tag, status, payload) })
}

func (p *strictPart) Delivered(c *game.Context, d *game.Delivery) {
	run(p, c, func(t game.Deliverer) { t.Delivered(c, d) })
}

func (p *strictPart) Down(c *game.Context, d game.Down) {
	run(p, c, func(t game.Downed) { t.Down(c, d) })
}

func (p *strictPart) Notice(c *game.Context, event string, payload game.Payload) {
	run(p, c, func(t game.Noticed) { t.Notice(c, event, payload) })
}

func (p *strictPart) Left(c *game.Context, player string) {
	run(p, c, func(t game.Leaver) { t.Left(c, player) })
}

func (p *strictPart) Dropped(c *game.Context, player string) {
	run(p, c, func(t game.Dropper) { t.Dropped(c, player) })
}

func (p *strictPart) Resumed(c *game.Context, player string) {
	run(p, c, func(t game.Resumer) { t.Resumed(c, player) })
}

func (p *strictPart) Retell(c *game.Context, round string) {
	run(p, c, func(t game.Reteller) { t.Retell(c, round) })
}

func (p *strictPart) Collected(c *game.Context, round string, sum game.Tally) {
	run(p, c, func(t game.Collected) { t.Collected(c, round, sum) })
}

func (p *strictPart) Expiring(c *game.Context) {
	run(p, c, func(t game.Expirer) { t.Expiring(c) })
}
