package room

import (
	"testing"
	"time"

	"gamed/internal/entity/monitor"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/shard"
)

func watchBy(watcher string, ref, life uint64) envelope.Envelope {
	return *envelope.Pack("", &monitor.Watch{Watcher: watcher, Ref: ref, Life: life})
}

// wantTold checks and removes the Down messages to zoe, who monitors the room. It returns the last one.
func (r *rig) wantTold(why ...part.DownReason) (last monitor.Down) {
	r.t.Helper()
	list := r.of(envelope.Down)
	if len(list) != len(why) {
		r.t.Fatalf("Down messages = %s, want reasons %q", kinds(list), why)
	}

	for i, s := range list {
		last = envelopetest.As[monitor.Down](&s.Envelope)
		if last.Reason != why[i] || s.Key != "player/zoe" {
			r.t.Fatalf("Down to %s has reason %q, want %q to player/zoe", s.Key, last.Reason, why[i])
		}
	}
	return last
}

func TestMonitor_RoomWithMembersOrStateIsUp(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		watch := watchBy("player/zoe", 5, 0)
		r.Post(watch)
		r.wantTold(part.DownNoProc)
		r.ok("ann", "join", nil)
		r.Post(watch)
		first := r.wantTold("")
		r.as("ann", "leave", nil)
		r.Post(watch) // the watch crosses the room's Down message
		r.wantTold(part.DownNoProc)
		watch = watchBy("player/zoe", 5, first.Life)
		r.ok("ann", "join", nil)
		r.Post(watch)
		r.wantTold(part.DownEnded)
	})
}

func TestMonitor_ReportsRoomDown(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.Post(watchBy("player/zoe", 5, 0))
		first := r.wantTold("")
		next := r.successor(r.Copy()) // the watchers ask the new owner again
		defer next.Close()

		next.Post(watchBy("player/zoe", 5, first.Life))
		if again := next.wantTold(""); again.Life != first.Life {
			t.Fatalf("Life after the failover = %d, want %d", again.Life, first.Life)
		}

		next.Post(call("ann", 50, "leave", nil))
		if told := next.wantTold(part.DownEnded); told.Ref != 5 || told.Life != first.Life {
			t.Fatalf("Down = %+v, want Ref 5 and the first Life", told)
		}

		next.ok("ann", "say", nil) // from now on the room has state
		next.Post(watchBy("player/zoe", 6, 0))
		next.wantTold("")
		next.home(func(w *shard.Worker, h *Entity) { w.WithEntity(key, func(shard.Entity) { h.CloseRoom(w) }) })
		next.wantTold(part.DownClosed)
	})
}

func TestMonitor_QuarantinedRoomIsDown(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.Post(watchBy("player/zoe", 5, 0))
		r.wantTold("")
		r.panicUntilQuarantined()
		r.wantTold(part.DownQuarantined)
	})
}

func TestMonitor_NotifiesRoom(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.Post(call("ann", 50, "watch", part.NewMap().Text("text", "zoe").Payload()))
		asked := r.of(envelope.Watch)
		if len(asked) != 1 || asked[0].Key != "player/zoe" {
			t.Fatalf("watches = %+v, want one for player/zoe", asked)
		}

		watch := envelopetest.As[monitor.Watch](&asked[0].Envelope)
		r.Post(*envelope.Pack(watch.Watcher, &monitor.Down{Ref: watch.Ref, Life: 7}))
		next := r.successor(r.Copy())
		defer next.Close()

		want := monitor.Watch{Watcher: key, Ref: watch.Ref, Life: 7}
		if again := next.of(envelope.Watch); len(again) != 1 || envelopetest.As[monitor.Watch](&again[0].Envelope) != want {
			t.Fatalf("the next owner's watches = %+v, want one with %+v", again, want)
		}
		for range 2 {
			next.Post(*envelope.Pack(key, &monitor.Down{Ref: watch.Ref, Life: 7, Reason: part.DownEnded}))
		}

		time.Sleep(time.Second)
		var heard []string
		for _, s := range next.of(envelope.Cast) {
			heard = append(heard, s.Key+" "+s.Event)
		}
		if len(heard) != 1 || heard[0] != "player/zoe ended" {
			t.Fatalf("casts = %q, want one ended to player/zoe", heard)
		}
	})
}
