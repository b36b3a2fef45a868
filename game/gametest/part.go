package gametest

import (
	"bytes"
	"slices"

	"gamed/game"
	"gamed/internal/entity/part"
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
		strict.Player = func(id string) part.Player {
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
func run[T any](p *strictPart, c *part.Context, handler func(T)) {
	impl := p.create()
	t, ok := impl.(T)
	if !ok {
		return
	}
	if b := slices.Clone(p.snapshot); b != nil {
		if err := impl.Restore(b); err != nil {
			p.w.t.Errorf("gametest: %v cannot restore its own snapshot: %v", c.Me, err)
		}
		spoil(b)
	}
	before := p.snapshotOf(c, impl)
	handler(t)
	out := c.Outcome()
	if out.Undone(c.Message) {
		return
	}
	if p.snapshot = p.snapshotOf(c, impl); !out.Changed && !bytes.Equal(before, p.snapshot) {
		p.w.t.Errorf("gametest: %v changed its state without Context.Changed", c.Me)
		p.snapshot = before
	}
	for i := range out.Effects {
		if mistake := p.check(c.Me, impl, &out.Effects[i]); mistake != "" {
			p.w.t.Errorf("gametest: %v %s", c.Me, mistake)
		}
	}
}

// snapshotOf calls Snapshot and checks that it appends to dst.
func (p *strictPart) snapshotOf(c *part.Context, impl part.Stater) []byte {
	b := impl.Snapshot(append(make([]byte, 0, 256), 0xee))
	defer spoil(b)
	state, appends := bytes.CutPrefix(b, []byte{0xee})
	if !appends {
		p.w.t.Errorf("gametest: Snapshot of %v does not append to what it was given", c.Me)
	}
	return append([]byte{}, state...)
}

// check says what is wrong with an effect; "": nothing.
func (p *strictPart) check(me game.Address, impl any, e *part.Effect) string {
	onlyRooms := []part.EffectKind{part.EffectBroadcast, part.EffectAnnounce, part.EffectNotify, part.EffectCollect, part.EffectEvery, part.EffectShare}
	switch k := e.Kind; {
	case me.Player != "" && slices.Contains(onlyRooms, k):
		return "does what only a room can"
	case me.Player == "" && k == part.EffectPush:
		return "uses Push, which only a player part can: use Send"
	case k == part.EffectNotify && p.game.Player == nil:
		return "notifies, but its game has no player part"
	case k == part.EffectTimer:
		return needs[part.Timed](impl, "Timer")
	case k == part.EffectEvery:
		return needs[part.Ticker](impl, "Tick")
	case k == part.EffectCall, k == part.EffectGo:
		return needs[part.Answered](impl, "Answered")
	case k == part.EffectCollect:
		return needs[part.Collected](impl, "Collected")
	case k == part.EffectMonitor, k == part.EffectMonitorWorker:
		if e.Name != "" {
			p.w.addNode(e.Name)
		}
		return needs[part.Downed](impl, "Down")
	}
	return ""
}

func needs[T any](impl any, method string) string {
	if _, ok := impl.(T); ok {
		return ""
	}
	return "starts something whose result it cannot get: add the method " + method
}

func (p *strictPart) Call(c *part.Context, m *part.Message) {
	run(p, c, func(t game.Room) { t.Call(c, m) })
}

func (p *strictPart) Timer(c *part.Context, name string) {
	run(p, c, func(t part.Timed) {
		t.Timer(c, name)
		// A timer that sets itself again within a second is a tick made by hand. It may leave out Changed on purpose.
		if slices.ContainsFunc(c.Outcome().Effects, func(e part.Effect) bool { return e.Kind == part.EffectTimer && e.Name == name && e.After.Seconds() < 1 }) {
			c.Changed()
		}
	})
}

func (p *strictPart) Tick(c *part.Context) { run(p, c, func(t part.Ticker) { t.Tick(c); c.Changed() }) }

func (p *strictPart) Replay(c *part.Context, offset uint64, event string, payload game.Payload) game.Payload {
	run(p, c, func(t part.Replayer) { payload = t.Replay(c, offset, event, payload) })
	return payload
}

func (p *strictPart) Answered(c *part.Context, tag string, status protocol.Code, payload game.Payload) {
	run(p, c, func(t part.Answered) { t.Answered(c, tag, status, payload) })
}

func (p *strictPart) Delivered(c *part.Context, d *part.Delivery) {
	run(p, c, func(t part.Deliverer) { t.Delivered(c, d) })
}

func (p *strictPart) Down(c *part.Context, d part.Down) {
	run(p, c, func(t part.Downed) { t.Down(c, d) })
}

func (p *strictPart) Notice(c *part.Context, event string, payload game.Payload) {
	run(p, c, func(t part.Noticed) { t.Notice(c, event, payload) })
}

func (p *strictPart) Left(c *part.Context, player string) {
	run(p, c, func(t part.Leaver) { t.Left(c, player) })
}

func (p *strictPart) Dropped(c *part.Context, player string) {
	run(p, c, func(t part.Dropper) { t.Dropped(c, player) })
}

func (p *strictPart) Resumed(c *part.Context, player string) {
	run(p, c, func(t part.Resumer) { t.Resumed(c, player) })
}

func (p *strictPart) Retell(c *part.Context, round string) {
	run(p, c, func(t part.Reteller) { t.Retell(c, round) })
}

func (p *strictPart) Collected(c *part.Context, round string, sum part.Tally) {
	run(p, c, func(t part.Collected) { t.Collected(c, round, sum) })
}

func (p *strictPart) Expiring(c *part.Context) {
	run(p, c, func(t part.Expirer) { t.Expiring(c) })
}

func (p *strictPart) Joined(c *part.Context, view part.Payload) {
	run(p, c, func(t part.Joiner) { t.Joined(c, view) })
}

func (p *strictPart) Session(c *part.Context, isOnline bool) {
	run(p, c, func(t part.Greeter) { t.Session(c, isOnline) })
}

func (p *strictPart) Task(name string) *part.Task {
	if t, ok := p.create().(part.Tasker); ok {
		return t.Task(name)
	}
	return nil
}
