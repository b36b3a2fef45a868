package player

import (
	"bytes"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"gamed/game"
	gamemonitor "gamed/game/monitor"
	"gamed/internal/entity/monitor"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/testkit/entitytest"
	"gamed/protocol"
)

// wardenGame monitors the addresses that it is given, and pushes each Down notification. While refuse is set, that handler panics.
func wardenGame(refuse *atomic.Bool) game.Game {
	type order struct {
		Player, Topic, Node string `msgpack:",optional"`
		Ref                 uint64 `msgpack:",optional"`
	}
	type ctx = *game.PlayerContext
	on := func(event string, f func(ctx, order) (uint64, error)) game.Handler[game.None, ctx] {
		return game.On(event, func(_ *game.None, c ctx, in order) (uint64, error) { return f(c, in) })
	}

	return game.Game{Name: "warden", Player: game.PlayerOf(
		on("watch", func(c ctx, in order) (uint64, error) {
			return gamemonitor.Watch(c, game.Address{Player: in.Player, Topic: in.Topic})
		}),
		on("node", func(c ctx, in order) (uint64, error) { return gamemonitor.WatchNode(c, in.Node) }),
		on("many", func(c ctx, _ order) (accepted uint64, _ error) {
			for range maxMonitors + 1 {
				if _, err := gamemonitor.Watch(c, game.Address{Player: "bob"}); err == nil {
					accepted++
				}
			}
			return accepted, nil
		}),
		on("stop", func(c ctx, in order) (uint64, error) {
			gamemonitor.Unwatch(c, in.Ref)
			return 0, nil
		}),
		on("boom", func(c ctx, _ order) (uint64, error) {
			_, _ = gamemonitor.Watch(c, game.Address{Player: "bob"})
			panic("boom")
		}),
		gamemonitor.OnDown(func(_ *game.None, c ctx, d gamemonitor.Down) {
			c.Push("down", map[string]string{"of": d.Of.Player + d.Of.Topic + d.Node, "reason": d.Reason})
			if refuse.Load() {
				panic("not now")
			}
		}),
	)}
}

// maxMonitors is the limit that monitor.Watch documents.
const maxMonitors = 1024

// downs returns the Down notifications that a connection received, as "target reason".
func (h heard) downs() (out []string) {
	for _, p := range h.pushes {
		if f := part.Payload(p.Payload).Fields(); string(p.Event) == "down" {
			out = append(out, f.Text("of")+" "+f.Text("reason"))
		}
	}
	return out
}

// sentWatch is a watch, with the key of the watched entity.
type sentWatch struct {
	monitor.Watch
	Key string
}

// asked returns and removes the watches that were sent.
func (r *rig) asked() (out []sentWatch) {
	for _, s := range r.routed() {
		if s.Kind == envelope.Watch {
			out = append(out, sentWatch{envelopetest.As[monitor.Watch](&s.Envelope), s.Key})
		}
	}
	return out
}

func watchBy(watcher string, ref, life uint64) envelope.Envelope {
	return *envelope.Pack("", &monitor.Watch{Watcher: watcher, Ref: ref, Life: life})
}

func (r *rig) watches(ref uint64, payload *part.Map) sentWatch {
	r.t.Helper()
	if re := r.call(1, ref, "warden:", "watch", payload.Payload()); re.Status != protocol.CodeOK {
		r.t.Fatalf("watch status = %s, want ok", re.Status)
	}
	list := r.asked()
	if len(list) != 1 || list[0].Watcher != ann {
		r.t.Fatalf("watches = %+v, want one from ann", list)
	}
	return list[0]
}

func down(of sentWatch, life uint64, why part.DownReason) envelope.Envelope {
	return *envelope.Pack(ann, &monitor.Down{Ref: of.Ref, Life: life, Reason: why})
}

func wantDowns(t *testing.T, got []string, want ...string) {
	t.Helper()
	if len(got) != len(want) {
		t.Fatalf("notifications = %q, want %q", got, want)
	}
	for i := range want {
		if got[i] != want[i] {
			t.Fatalf("notifications = %q, want %q", got, want)
		}
	}
}

// soon waits until the wake-ups that are due have happened.
func (r *rig) soon() heard {
	time.Sleep(5 * time.Millisecond)
	return r.conn(1)
}

func TestMonitor_ReportsDownOnce(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		bob := r.watches(1, part.NewMap().Text("player", "bob"))
		if bob.Key != "player/bob" || bob.Life != 0 {
			t.Fatalf("watch = %+v, want player/bob with Life 0", bob)
		}

		r.Post(down(bob, 7, ""))
		time.Sleep(30*time.Second + 500*time.Millisecond)
		if again := r.asked(); len(again) != 1 || again[0].Life != 7 {
			t.Fatalf("watches after 30 s = %+v, want one with Life 7", again)
		}

		r.Post(down(bob, 7, ""))
		wantDowns(t, r.soon().downs())
		r.Post(down(bob, 6, part.DownEnded)) // of an earlier life; the message was delayed
		wantDowns(t, r.soon().downs())
		r.Post(down(bob, 7, part.DownEnded))
		r.Post(down(bob, 7, part.DownEnded))
		wantDowns(t, r.soon().downs(), "bob ended")
		time.Sleep(2 * time.Minute)

		if list := r.asked(); len(list) > 0 {
			t.Fatalf("watches after Down = %+v, want none", list)
		}
		wantDowns(t, r.soon().downs())
	})
}

func TestMonitor_RetriesWithoutReply(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.watches(1, part.NewMap().Text("topic", "chat:a"))
		time.Sleep(10 * time.Second)
		if n := len(r.asked()); n < 3 || n > 4 {
			t.Errorf("watches in 10 s = %d, want 3 or 4", n)
		}
	})
}

func TestUnwatch_StopsNotifications(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		bob := r.watches(1, part.NewMap().Text("player", "bob"))
		r.Post(down(bob, 7, ""))
		r.call(1, 2, "warden:", "stop", part.NewMap().Int("ref", int64(bob.Ref)).Payload())
		if list := r.asked(); len(list) != 1 || !list[0].IsOver {
			t.Errorf("watches after Unwatch = %+v, want one with IsOver", list)
		}
		r.Post(down(bob, 7, part.DownEnded))
		wantDowns(t, r.soon().downs())
	})
}

func TestMonitor_SurvivesFailover(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		bob := r.watches(1, part.NewMap().Text("player", "bob"))
		r.Post(down(bob, 7, ""))
		cyn := r.watches(2, part.NewMap().Text("player", "cyn"))
		r.Post(down(cyn, 8, part.DownQuarantined))
		r.call(1, 3, "warden:", "node", part.NewMap().Text("node", "copy").Payload())
		wantDowns(t, r.soon().downs(), "cyn quarantined")

		if _, bad := monitor.Load(time.Now(), r.Copy()); bad > 0 {
			t.Fatalf("monitor.Load reported %d malformed sections, want 0", bad)
		}

		next := r.successor(r.Copy())
		defer next.Close()

		list := next.asked()
		if len(list) != 1 || list[0].Key != "player/bob" || list[0].Life != 7 || list[0].Ref != bob.Ref {
			t.Fatalf("the next owner's watches = %+v, want one for bob with the same Ref and Life", list)
		}

		next.hello(1, r.session())
		next.Post(down(bob, 7, part.DownEnded))
		wantDowns(t, next.soon().downs(), "bob ended")

		last := r.successor(next.Copy())
		defer last.Close()

		alone := &shard.Table{Term: 2, Nodes: []envelope.NodeID{last.Self(), far}}
		for p := range shard.Partitions {
			alone.PartitionTerm[p] = 1
		}

		last.SetTable(alone)
		last.entity(func(w *shard.Worker, p *Entity) { p.OnTableChanged(w, alone.Has) })
		last.hello(1, r.session())
		wantDowns(t, last.soon().downs(), "copy ended")
	})
}

// session returns the id of ann's session.
func (r *rig) session() (id string) {
	r.entity(func(_ *shard.Worker, p *Entity) { id = p.session.id })
	return id
}

func TestMonitor_UnownedIsDown(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		bob := r.watches(1, part.NewMap().Text("player", "bob"))
		r.Post(down(bob, 7, ""))
		r.call(1, 2, "warden:", "node", part.NewMap().Text("node", "copy").Payload())
		r.call(1, 3, "warden:", "node", part.NewMap().Text("node", "nowhere").Payload())
		wantDowns(t, r.soon().downs(), "nowhere noproc")

		cut := entitytest.NewTable(1, here, envelope.NodeID{})
		cut.Term = 2
		cut.Nodes = []envelope.NodeID{here, far}
		cut.Missing = []shard.Missing{{ID: copyNode}}
		cut.Owner[shard.PartitionOf("player/bob")] = shard.None
		r.SetTable(cut)
		r.entity(func(w *shard.Worker, p *Entity) { p.OnTableChanged(w, cut.Has) })

		got := r.soon().downs()
		if len(got) == 2 && got[0] > got[1] {
			got[0], got[1] = got[1], got[0]
		}
		wantDowns(t, got, "bob noconnection", "copy noconnection")
	})
}

func TestMonitor_BoundedAndRolledBackOnPanic(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		if re := r.call(1, 1, "warden:", "boom", nil); re.Status != protocol.CodeInternal {
			t.Fatalf("boom status = %s, want internal", re.Status)
		}
		if list := r.asked(); len(list) > 0 {
			t.Fatalf("watches of a handler that panicked = %+v, want none", list)
		}
		if re := r.call(1, 2, "warden:", "many", nil); !bytes.Equal(re.Payload, game.Encode(maxMonitors)) {
			t.Fatalf("accepted monitors = %s % x, want %d", re.Status, re.Payload, maxMonitors)
		}
		if n := len(r.asked()); n != maxMonitors {
			t.Fatalf("monitors = %d, want %d", n, maxMonitors)
		}
		if re := r.call(1, 3, "warden:", "watch", part.NewMap().Text("player", "bob").Payload()); re.Status != protocol.CodeInvalid {
			t.Fatalf("status of a further watch = %s, want invalid", re.Status)
		}
	})
}

func TestMonitor_RetriesFailedDownHandler(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		bob := r.watches(1, part.NewMap().Text("player", "bob"))
		r.refuse.Store(true)
		r.Post(down(bob, 7, part.DownEnded))
		wantDowns(t, r.soon().downs())
		r.refuse.Store(false)
		time.Sleep(2 * time.Second)
		wantDowns(t, r.soon().downs(), "bob ended")
		if len(r.DeadLetters) != 1 {
			t.Errorf("dead letters = %d, want 1", len(r.DeadLetters))
		}
	})
}

// told returns the reasons of the Down messages to ann's watcher chat/a, and the last message.
func (r *rig) told() (out []part.DownReason, last monitor.Down) {
	for _, s := range r.routed() {
		if s.Kind == envelope.Down && s.Key == "chat/a" {
			last = envelopetest.As[monitor.Down](&s.Envelope)
			out = append(out, last.Reason)
		}
	}
	return out, last
}

func (r *rig) wantTold(want ...part.DownReason) monitor.Down {
	r.t.Helper()
	got, last := r.told()
	if len(got) != len(want) {
		r.t.Fatalf("Down reasons = %q, want %q", got, want)
	}

	for i := range want {
		if got[i] != want[i] {
			r.t.Fatalf("Down reasons = %q, want %q", got, want)
		}
	}
	return last
}

func TestMonitor_PlayerWithSessionIsUp(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		watch := watchBy("chat/a", 5, 0)
		r.Post(watch)
		r.wantTold(part.DownNoProc)
		r.hello(1, "")
		r.Post(watch)

		first := r.wantTold("")
		if first.Ref != 5 || first.Life == 0 {
			t.Fatalf("reply to the watch = %+v, want Ref 5 and a nonzero Life", first)
		}

		r.hello(2, r.session()) // the same session
		r.wantTold()
		next := r.successor(r.wholeState()) // a replacement
		defer next.Close()

		next.hello(3, "") // another session
		if told := next.wantTold(part.DownEnded); told.Life != first.Life {
			t.Errorf("Down.Life = %d, want %d", told.Life, first.Life)
		}

		watch = watchBy("chat/a", 5, first.Life)
		next.Post(watch)
		next.wantTold(part.DownEnded)
		watch = watchBy("chat/a", 5, 0)
		next.Post(watch)
		next.wantTold("")
		next.entity(func(w *shard.Worker, p *Entity) { p.Kick(w, "out") })
		next.wantTold(part.DownClosed)
	})
}

func TestMonitor_QuarantinedPlayerIsDown(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.Post(watchBy("chat/a", 5, 0))
		r.wantTold("")
		for i := range actor.MaxPanics {
			r.call(1, uint64(i+1), "warden:", "boom", nil)
		}
		r.wantTold(part.DownQuarantined)
		r.Post(watchBy("chat/a", 6, 0))
		r.wantTold(part.DownQuarantined)
		time.Sleep(time.Minute)
		synctest.Wait()
		r.Post(watchBy("chat/a", 7, 0))
		r.wantTold("")
	})
}
