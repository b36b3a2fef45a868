package room

import (
	"testing"
	"time"

	"gamed/internal/entity/part"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
)

// told returns and removes what those that watch the room were told.
func (r *rig) told() (out []sent) { return r.of(envelope.Down) }

func (r *rig) wantTold(why ...part.DownReason) sent {
	r.t.Helper()
	list := r.told()
	if len(list) != len(why) {
		r.t.Fatalf("told %s, want %q", kinds(list), why)
	}
	for i := range why {
		if list[i].Event != string(why[i]) {
			r.t.Fatalf("told %q, want %q", list[i].Event, why[i])
		}
	}
	if len(list) == 0 {
		return sent{}
	}
	return list[len(list)-1]
}

func TestARoomIsThereWhileItHasMembersOrState(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		watch := envelope.Envelope{Kind: envelope.Watch, From: "player/zoe", Ref: 5}
		r.post(watch)
		r.wantTold(part.DownNoProc)
		r.ok("ann", "join", nil)
		r.post(watch)
		first := r.wantTold("")
		r.as("ann", "leave", nil)
		r.post(watch) // the question crosses the message that the room has ended
		r.wantTold(part.DownNoProc)
		watch.Offset = first.Offset
		r.ok("ann", "join", nil)
		r.post(watch)
		r.wantTold(part.DownEnded)
	})
}

func TestTheEndOfARoomIsTold(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.post(envelope.Envelope{Kind: envelope.Watch, From: "player/zoe", Ref: 5})
		first := r.wantTold("")
		next := r.successor(r.copy()) // the watchers ask the new home again
		defer next.workers.Close()
		next.post(envelope.Envelope{Kind: envelope.Watch, From: "player/zoe", Ref: 5, Offset: first.Offset})
		if again := next.wantTold(""); again.Offset != first.Offset {
			t.Fatalf("the life is %d, was %d", again.Offset, first.Offset)
		}
		next.post(call("ann", 50, "leave", nil))
		if told := next.wantTold(part.DownEnded); told.Key != "player/zoe" || told.Ref != 5 || told.Offset != first.Offset {
			t.Fatalf("told %+v", told)
		}
		next.ok("ann", "say", nil) // from now on the room has state
		next.post(envelope.Envelope{Kind: envelope.Watch, From: "player/zoe", Ref: 6})
		next.wantTold("")
		next.home(func(w *shard.Worker, h *Home) { w.With(key, func(shard.Entity) { h.CloseRoom(w) }) })
		next.wantTold(part.DownClosed)
	})
}

func TestARoomInQuarantineIsDown(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.post(envelope.Envelope{Kind: envelope.Watch, From: "player/zoe", Ref: 5})
		r.wantTold("")
		for range actor.MaxPanics - 1 {
			r.as("ann", "boom", nil)
		}
		r.ref++
		r.post(call("ann", r.ref, "boom", nil))
		r.wantTold(part.DownQuarantined)
	})
}

func TestARoomIsToldOfEnds(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.post(call("ann", 50, "watch", part.NewMap().Text("text", "zoe").Payload()))
		asked := r.of(envelope.Watch)
		if len(asked) != 1 || asked[0].Key != "player/zoe" || asked[0].From != key {
			t.Fatalf("asked %+v", asked)
		}
		r.post(envelope.Envelope{Kind: envelope.Down, Ref: asked[0].Ref, Offset: 7})
		next := r.successor(r.copy())
		defer next.workers.Close()
		if again := next.of(envelope.Watch); len(again) != 1 || again[0].Ref != asked[0].Ref || again[0].Offset != 7 {
			t.Fatalf("asked again %+v", again)
		}
		for range 2 {
			next.post(envelope.Envelope{Kind: envelope.Down, Ref: asked[0].Ref, Offset: 7, Event: string(part.DownEnded)})
		}
		time.Sleep(time.Second)
		var heard []string
		for _, s := range next.of(envelope.Cast) {
			heard = append(heard, s.Key+" "+s.Event)
		}
		if len(heard) != 1 || heard[0] != "player/zoe ended" {
			t.Fatalf("the room said %q, want one word", heard)
		}
	})
}
