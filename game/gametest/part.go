package gametest

import (
	"bytes"
	"runtime/debug"
	"slices"
	"time"

	"gamed/game"
	"gamed/protocol"
)

// part is a part of a game between two messages. Only its committed state exists then.
type part struct {
	me        game.Address
	id        string // id of the topic
	game      *game.Game
	room      *room // nil: it is a player part
	committed []byte
	kept      bool
}

// find returns the part with an address, nil when no game has such a part.
func (w *World) find(a game.Address) *part {
	if p := w.parts[a]; p != nil {
		return p
	}
	name, id, ok := protocol.SplitTopic(a.Topic)
	g := w.games[name]
	if !ok || g == nil || (g.HasTopic != nil && !g.HasTopic(id)) || (a.Player == "" && g.Room == nil) || (a.Player != "" && g.Player == nil) {
		return nil
	}
	p := &part{me: a, id: id, game: g}
	if a.Player == "" {
		p.room = newRoom()
		w.rooms[a.Topic] = p.room
	}
	w.parts[a] = p
	return p
}

// fresh creates the part from its committed state.
func (w *World) fresh(p *part) game.Stater {
	var impl game.Stater
	if p.room != nil {
		impl = p.game.Room(p.id)
	} else {
		impl = p.game.Player(p.id)
	}
	if p.kept {
		b := append([]byte{}, p.committed...)
		if err := impl.Restore(b); err != nil {
			w.t.Fatalf("gametest: %v cannot restore its own snapshot: %v", p.me, err)
		}
		spoil(b)
	}
	return impl
}

// snapshot calls Snapshot and checks that it appends to dst.
func (w *World) snapshot(p *part, impl game.Stater) []byte {
	dst := append(make([]byte, 0, 256), 0xee)
	b := impl.Snapshot(dst)
	if len(b) == 0 || b[0] != 0xee {
		w.t.Fatalf("gametest: Snapshot of %v does not append to what it was given", p.me)
	}
	state := append([]byte{}, b[1:]...)
	spoil(b)
	return state
}

// handle runs one handler. Either all its changes and effects happen, or none. Afterwards it overwrites payload. If settle is not nil, it
// gets the outcome before the effects are carried out. If the handler failed, handle returns the answer that says why.
func (w *World) handle(p *part, f game.Frame, payload []byte, handler func(*game.Context, any), settle func(game.Outcome)) (undone game.Answer) {
	w.t.Helper()
	impl := w.fresh(p)
	before := w.snapshot(p, impl)
	f.At, f.Me, f.Tallies, f.Watches = w.now, p.me, &w.tallies, w.monitorsOf(p.me)
	f.Tasks, f.Cluster = w, w
	f.Tallies.(*tallies).begin(p.me.Player)
	if p.room != nil {
		p.room.begin(f.Message)
		f.Roster, f.Offset, f.Entries = p.room, p.room.offset, noEntries{}
	}
	c := &w.ctx
	*c.Begin() = f
	switch out := c.Outcome(); {
	case w.panicked(p, func() { handler(c, impl) }):
		undone = failure(protocol.CodeInternal, "the handler failed")
	case out.Durable && w.storeDown:
		undone = game.Answer{Set: true, Code: protocol.CodeUnavailable, Text: "the store is down", Retry: time.Second}
	case f.Message != nil && w.full(p, out.Effects):
		undone = game.Answer{Set: true, Code: protocol.CodeBusy, Text: "too many messages wait", Retry: time.Second}
	case out.Undone(f.Message):
		undone = out.Answer
	}
	if undone.Set {
		w.tallies.rollback()
		if p.room != nil {
			p.room.rollback()
		}
		if f.Message != nil {
			w.reply(f.To.Ref, undone)
		}
		spoil(payload)
		return undone
	}
	out := c.Outcome()
	after := w.snapshot(p, impl)
	switch {
	case out.Changed:
		p.committed, p.kept = after, true
	case !bytes.Equal(before, after):
		w.t.Errorf("gametest: %v changed its state without Context.Changed", p.me)
	}
	if settle != nil {
		settle(*out)
	}
	w.apply(p, impl, out.Effects)
	spoil(payload)
	return undone
}

func (w *World) panicked(p *part, f func()) (yes bool) {
	defer func() {
		if v := recover(); v != nil {
			w.panics++
			w.t.Logf("gametest: handler of %v panicked: %v\n%s", p.me, v, debug.Stack())
			yes = true
		}
	}()
	f()
	return false
}

// forget resets a part, as if it had never got a message.
func (w *World) forget(p *part) {
	p.committed, p.kept = nil, false
	for id := range w.timers {
		if id.part == p.me {
			w.cancelTimer(id)
		}
	}
	w.monitors = slices.DeleteFunc(w.monitors, func(m monitor) bool { return m.who == p.me })
	if p.room != nil {
		p.room.begin(nil)
		for _, name := range slices.Clone(p.room.order) {
			p.room.Remove(name)
			if own := (game.Address{Player: name, Topic: p.me.Topic}); w.find(own) != nil {
				w.queue = append(w.queue, func() { w.left(own, name) })
			}
		}
	}
	w.look(game.DownEnded)
}
