package player

import (
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player/standings"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
	"gamed/internal/store/state"
	"gamed/internal/wire"
	"gamed/protocol"
)

// After a failover many parts ask for the snapshot at once, and the room may be busy. The call must keep the time of its arrival.
func TestStanding_RequestIsRetried(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.send(1, frames(wire.AppendCall(nil, 1, "quiz:a", "catch up", part.EmptyMap)))
		for i := range 3 {
			asked := r.routed()
			if len(asked) != 1 || asked[0].Event != part.StandingEvent || asked[0].Age != (1<<i-1)*timing.UrgentResend {
				t.Fatalf("requests to the room = %+v, want one for the standing, with the age of the call", asked)
			}
			r.Post(asked[0].Reply(part.Failed(protocol.CodeBusy, 0, "the mailbox is full")))
			time.Sleep(resend.Urgent.Delay(i))
			synctest.Wait()
		}
	})
}

func TestStanding_NoCallOvertakesParkedCall(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		both := wire.AppendCall(wire.AppendCall(nil, 1, "quiz:a", "catch up", part.EmptyMap), 2, "quiz:a", "add", part.EmptyMap)
		if got := r.send(1, frames(both)).replies; len(got) > 0 {
			t.Fatalf("replies before the standing = %+v, want none", got)
		}
		for _, asked := range r.routed() {
			r.Post(asked.Reply(part.Reply{Set: true, Code: protocol.CodeOK, Payload: envelope.Marshal(&membership.Standing{})}))
		}
		if got := r.conn(1).replies; len(got) != 2 || got[0].Ref != 1 || got[1].Status != protocol.CodeOK {
			t.Errorf("replies after the standing = %+v, want both in order", got)
		}
	})
}

// The player has moved after her call to join, so her new entity has no player part when the reply arrives.
func TestStanding_ReachesMemberWhoMovedDuringJoin(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		id := r.hello(1, "").Session
		r.Post(envelope.Envelope{Kind: envelope.Reply, Session: id, FromTopic: "quiz:a", Flags: envelope.FlagJoined, Room: 7, Event: "ok"})
		r.entity(func(_ *shard.Worker, p *Entity) {
			if got := p.local.Subscribers.Missing("quiz:a", 7, 1); len(got) != 1 {
				t.Errorf("recipients of the room's next standing = %d, want the new member", len(got))
			}
		})
	})
}

// A standing to a large room lets other work pass, but no message to a member overtakes it.
func TestStanding_BatchedInLargeRoom(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		id := r.hello(1, "").Session
		r.call(1, 1, "quiz:a", "add", nil)
		r.Post(envelope.Envelope{Kind: envelope.Reply, Session: id, FromTopic: "quiz:a", Flags: envelope.FlagJoined, Room: 7, Event: "ok"})
		var member state.Change
		r.entity(func(_ *shard.Worker, p *Entity) { p.Snapshot(&member) })

		others := 3 * standings.BatchSize.Value()
		for i := range others {
			if err := r.Workers.Restore(fmt.Sprint("player/", i), member.Sections()); err != nil {
				t.Fatal(err)
			}
		}

		synctest.Wait()
		want := func(number uint64, deaf int) {
			if got := len(r.local.Subscribers.Missing("quiz:a", 7, number)); got != deaf {
				t.Errorf("%d members have not received standing %d, want %d", got, number, deaf)
			}
		}

		r.entity(func(w *shard.Worker, p *Entity) {
			r.local.Subscribers.Notify(w, "quiz:a", &entity.Standing{Room: 7, Number: 4})
			r.local.Subscribers.Notify(w, "quiz:a", &entity.Standing{Room: 7, Number: 5})
			p.Handle(w, &envelope.Envelope{Kind: envelope.Gone, Conn: 99})
			want(5, others)
			w.Later(func(*shard.Worker) { want(4, others-standings.BatchSize.Value()) })
		})

		synctest.Wait()
		want(5, 0)

		r.entity(func(_ *shard.Worker, p *Entity) {
			before := r.local.Subscribers.HaveReceived("quiz:a", 7, 5)
			p.setBinding(p.findPart("quiz:a"), 7)
			if after := r.local.Subscribers.HaveReceived("quiz:a", 7, 5); !before || after {
				t.Errorf("HaveReceived = %v before and %v after a part lost its standing, want true and false", before, after)
			}
		})
	})
}

func TestContributions_KeptUntilRoundIsFinal(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		const rounds = 40
		stored := func() (n int) {
			for name := range r.Copy() {
				if strings.HasPrefix(name, state.TallyPrefix) {
					n++
				}
			}
			return n
		}
		add := func(round uint64) {
			r.call(1, round, "probe:a", "tally", part.NewMap().Text("round", fmt.Sprint(round)).Int("slot", 1).Payload())
		}

		r.hello(1, "")
		for round := range uint64(rounds) {
			add(round + 1)
		}
		if stored() != rounds {
			t.Errorf("the copy has %d contributions, want %d", stored(), rounds)
		}

		for round := range rounds {
			closed := tally.Closed{TallyRequest: part.FinalTally(fmt.Sprint(round + 1)), Topic: "probe:a", Number: 1}
			r.local.Tallies.Gate().Finish(time.Now(), &closed)
		}
		add(rounds + 1)
		if stored() != 1 {
			t.Errorf("the copy has %d contributions after the rounds were closed, want 1", stored())
		}
	})
}

func TestStanding_ParkedCallsKeepOrderIfRoomIsBusy(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.send(1, frames(wire.AppendCall(wire.AppendCall(nil, 1, "quiz:a", "catch up", nil), 2, "quiz:a", "add", part.EmptyMap)))
		asked := r.routed()
		r.Post(asked[0].Reply(part.Failed(protocol.CodeBusy, 0, "the mailbox is full")))
		r.Post(asked[1].Reply(part.Reply{Set: true, Code: protocol.CodeOK, Payload: envelope.Marshal(&membership.Standing{})}))
		if got := r.conn(1).replies; len(got) != 2 || got[0].Ref != 1 {
			t.Errorf("replies after the standing = %+v, want both in order", got)
		}
	})
}
