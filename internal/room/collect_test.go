package room

import (
	"slices"
	"testing"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/stoppage"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/testkit/entitytest"
	"gamed/internal/wire"
)

// third returns the third of the partitions that node n owns in these tests.
func third(n int) (have shard.PartitionSet) {
	for p := range shard.Partitions {
		if p%3 == n {
			have.Add(uint16(p))
		}
	}
	return have
}

// tallied makes a node's reply: n in slot 0, and a name.
func tallied(asked sent, term uint64, have shard.PartitionSet, n int64, name string) envelope.Envelope {
	sum := part.Tally{Best: []part.Scored{{Player: name}}}
	sum.Slots[0] = n
	return *envelope.Pack(key, &tally.Tallied{Attempt: collectOf(asked).Attempt, OwnerTerm: term, Covers: have, Sum: sum})
}

func collectOf(s sent) tally.Collect {
	return envelopetest.As[tally.Collect](&s.Envelope)
}

// summed returns the sum that the room broadcast, or -1 if there is none yet.
func (r *rig) summed() int64 {
	r.t.Helper()
	for _, s := range r.of(envelope.Push) {
		p, ok := wire.ParsePush(s.Payload[min(len(s.Payload), 4):])
		if !ok || string(p.Event) != "sum" {
			continue
		}
		f := part.Payload(p.Payload).Fields()
		c := wire.NewCursor(f.List("slots")[0])
		n, _ := c.Int()
		return n
	}
	return -1
}

// askedAgain returns the Collect requests of a retry, one for each node. All nodes must have been sent Reopen first.
func (r *rig) askedAgain() (asked []sent) {
	r.t.Helper()
	begun := 0
	for _, s := range r.Drain() {
		switch s.Kind {
		case envelope.Reopen:
			begun++
		case envelope.Collect:
			asked = append(asked, s)
			if begun < 3 {
				r.t.Error("Collect was retried before Reopen was sent to all nodes")
			}
		default:
		}
	}
	return asked
}

// answerProbesFor replies to the room's probes at once, for some time. All other messages stay in the harness.
func (r *rig) answerProbesFor(d time.Duration) {
	for end := time.Now().Add(d); !time.Now().After(end); time.Sleep(5 * time.Millisecond) { // on the fake clock of synctest
		probes := r.Take(func(s sent) bool { return s.Kind == envelope.ClockProbe })

		for _, probe := range probes {
			r.Post(nothingLeft(probe))
		}
	}
}

// collects starts to collect a round, and returns the request to each node.
func (r *rig) collects() (asked []sent) {
	r.t.Helper()
	r.ok("ann", "join", nil)
	r.ref++
	r.Post(call("ann", r.ref, "collect", nil))

	for _, s := range r.of(envelope.ClockProbe) {
		r.Post(nothingLeft(s))
	}

	asked = r.of(envelope.Collect)
	if len(asked) != 3 || collectOf(asked[0]).Attempt.Topic != topic || collectOf(asked[0]).Attempt.Round != "r" {
		r.t.Fatalf("Collect requests = %+v, want three for round r", asked)
	}
	return asked
}

// nothingLeft returns a node's reply to a probe: it is healthy, and no call is in flight.
func nothingLeft(probe sent) envelope.Envelope {
	number := envelopetest.As[stoppage.ClockProbe](&probe.Envelope).Number
	return *envelope.Pack(key, &stoppage.ClockReply{Node: probe.To, Number: number, ReadUntil: time.Now().UnixNano()})
}

func TestCollect(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		asked := r.collects()
		r.Post(tallied(asked[0], 1, third(0), 1, "a"))
		r.Post(tallied(asked[0], 1, third(0), 1, "a")) // duplicated
		r.Post(tallied(asked[0], 1, third(1), 10, "b"))

		if n := r.summed(); n != -1 {
			t.Fatalf("sum = %d before all nodes replied, want none", n)
		}

		r.Post(tallied(asked[0], 1, third(2), 100, "c"))
		if n := r.summed(); n != 111 {
			t.Fatalf("sum = %d, want 111", n)
		}

		r.Post(tallied(asked[0], 1, third(2), 100, "c"))
		time.Sleep(5 * time.Second)
		if all := r.of(envelope.Collect); len(all) != 0 {
			t.Fatal("Collect was sent for a completed round")
		}
	})
}

// If the room's OnTally fails, the sum is delivered again later.
func TestCollect_SumSurvivesHandlerFailure(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		all := func(asked []sent) {
			for i, n := range []int64{1, 2, 10} {
				r.Post(tallied(asked[0], 1, third(i), n, "a"))
			}
		}

		all(r.collects())
		if n := r.summed(); n != -1 || len(r.DeadLetters) != 1 {
			t.Fatalf("sum = %d, dead letters = %d, want -1 (none), 1", n, len(r.DeadLetters))
		}

		r.ok("ann", "say", nil)
		r.Drain()
		time.Sleep(entity.RetryEvery + time.Millisecond)
		again := r.of(envelope.Collect)
		if len(again) == 0 {
			t.Fatal("Collect was not retried after the handler failed")
		}

		all(again[len(again)-1:])
		if n := r.summed(); n != 13 {
			t.Errorf("sum = %d, want 13", n)
		}
	})
}

func TestCollect_RetriesLostReply(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		first := r.collects()
		r.Post(tallied(first[0], 1, third(0), 1, "a"))
		r.Post(tallied(first[0], 1, third(1), 10, "b"))
		time.Sleep(timing.Resend + time.Millisecond)

		again := r.askedAgain()
		if len(again) != 3 || collectOf(again[0]).Attempt.Number == collectOf(first[0]).Attempt.Number {
			t.Fatalf("retried requests = %+v, want three with a new attempt number", again)
		}

		r.Post(tallied(first[0], 1, third(2), 100, "c")) // it belongs to the first attempt, whose sums were thrown away
		r.Post(tallied(again[0], 1, third(0), 1, "a"))
		r.Post(tallied(again[0], 1, third(1), 10, "b"))
		if n := r.summed(); n != -1 {
			t.Fatalf("sum = %d from replies to different attempts, want none", n)
		}

		r.Post(tallied(again[0], 1, third(2), 200, "c"))
		if n := r.summed(); n != 211 {
			t.Fatalf("sum = %d, want 211", n)
		}
	})
}

func TestCollect_DoesNotMixTerms(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		first := r.collects()
		r.Post(tallied(first[0], 1, third(0), 1, "a"))
		r.Post(tallied(first[0], 2, third(1), 10, "b")) // that node has a newer table, so a player may have moved meanwhile
		r.Post(tallied(first[0], 1, third(2), 100, "c"))

		if n := r.summed(); n != -1 {
			t.Fatalf("sum = %d from replies of different terms, want none", n)
		}

		next := entitytest.NewTable(2, here, copyNode, far)
		r.SetTable(next)
		r.home(func(w *shard.Worker, h *Entity) { h.OnTableChanged(w, func(envelope.NodeID) bool { return true }) })
		again := r.askedAgain()
		if len(again) != 3 || collectOf(again[0]).Attempt.Number == collectOf(first[0]).Attempt.Number {
			t.Fatalf("retried requests = %+v, want three with a new attempt number", again)
		}
		for i := range 3 {
			r.Post(tallied(again[0], 2, third(i), 1, "a"))
		}
		if n := r.summed(); n != 3 {
			t.Fatalf("sum = %d, want 3", n)
		}
	})
}

func TestCollect_IgnoresCorruptSum(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		asked := r.collects()
		e := tallied(asked[0], 1, third(0), 1, "a")
		for n := range e.Payload {
			bad := e
			bad.Payload = e.Payload[:n]
			r.Post(bad)
		}
		for i := range 3 {
			r.Post(tallied(asked[0], 1, third(i), 1, "a"))
		}
		if n := r.summed(); n != 3 {
			t.Fatalf("sum = %d, want 3", n)
		}
	})
}

func TestCollect_SuccessorRetries(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		first := r.collects()
		next := r.successor(r.Copy())
		defer next.Close()

		next.answerProbesFor(3 * stoppage.FineInterval)
		again := next.askedAgain()
		if len(again) != 3 || collectOf(again[0]).Attempt.Number <= collectOf(first[0]).Attempt.Number+1000 {
			t.Fatalf("the successor's requests = %+v, want three with an attempt number above %d+1000",
				again, collectOf(first[0]).Attempt.Number)
		}

		last := next.successor(next.Copy()) // that node dies too, before it has the sum
		defer last.Close()

		last.answerProbesFor(3 * stoppage.FineInterval)
		if asked := last.askedAgain(); len(asked) != 3 || collectOf(asked[0]).Attempt.Number <= collectOf(again[0]).Attempt.Number+1000 {
			t.Fatalf("the successor's requests = %+v, want three with an attempt number above %d+1000",
				asked, collectOf(again[0]).Attempt.Number)
		}
		for i := range 3 {
			next.Post(tallied(first[0], 1, third(i), 7, "a")) // a reply to the old owner
			next.Post(tallied(again[0], 1, third(i), 1, "a"))
		}
		if n := next.summed(); n != 3 {
			t.Fatalf("sum = %d, want 3", n)
		}
	})
}

// The successor waits for its clock before it collects again. If it dies meanwhile, the next one still has to reopen the round.
func TestCollect_SuccessorReopensClosedRound(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.collects()
		next := r.successor(r.Copy())
		defer next.Close()
		last := next.successor(next.Copy())
		defer last.Close()

		last.answerProbesFor(3 * stoppage.FineInterval)
		if asked := last.askedAgain(); len(asked) != 3 {
			t.Fatalf("retried requests = %+v, want three", asked)
		}
	})
}

func standingNumbers(list []sent) (numbers []uint64) {
	for _, s := range list {
		if s.Kind == envelope.Standing {
			numbers = append(numbers, envelopetest.As[membership.Standing](&s.Envelope).Number)
		}
	}
	return slices.Compact(numbers)
}

// A power cut rolls the room back behind a standing that members have. They would skip the next one if it had the same number.
func TestStanding_NumberGrowsAfterRollback(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		old := r.Copy()
		lost, _ := r.ok("ann", "news", nil)
		time.Sleep(time.Millisecond)
		next := r.successor(old)
		defer next.Close()
		if later, _ := next.ok("ann", "news", nil); standingNumbers(later)[0] <= standingNumbers(lost)[0] {
			t.Errorf("standing after the rollback = %d, want above %d", standingNumbers(later), standingNumbers(lost))
		}
	})
}

func TestStanding_ResentAfterFaults(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.ok("ann", "news", nil)
		last, _ := r.ok("ann", "news", nil)
		wantResent := func(fault string, messages []sent) {
			if got, want := standingNumbers(messages), standingNumbers(last); len(got) != 1 || got[0] != want[0] {
				t.Errorf("after %s the room sent the standings %v, want %v", fault, got, want)
			}
		}

		r.home(func(w *shard.Worker, h *Entity) { h.OnTableChanged(w, func(envelope.NodeID) bool { return true }) })
		wantResent("a new table", r.Drain())
		r.home(func(w *shard.Worker, h *Entity) { h.HandleLinkUp(w, "other") })
		wantResent("a new link", r.Drain())
		next := r.successor(r.Copy())
		defer next.Close()
		wantResent("a failover", next.Drain())
	})
}

func TestCollect_RetriesInFlightSoon(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		asked := r.collects()
		r.Post(tallied(asked[0], 1, third(0), 1, "a"))
		r.Post(tallied(asked[0], 1, third(1), 10, "b"))
		r.Post(tallied(asked[0], 1, shard.PartitionSet{}, 0, "c"))
		time.Sleep(collectRetryDelay + 2*time.Millisecond)
		if again := r.askedAgain(); len(again) != 3 {
			t.Fatalf("retried requests = %+v, want three", again)
		}
	})
}

// Slow nodes get a longer timeout with each attempt. Otherwise a room with many members would resend its standing forever.
func TestCollect_ExtendsTimeout(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		asked := r.collects()
		for want := timing.Resend; want <= 32*time.Second; want *= 2 {
			time.Sleep(want / 2)
			if len(r.askedAgain()) > 0 {
				t.Fatalf("Collect was retried before the timeout of %v", want)
			}
			time.Sleep(want/2 + 2*time.Millisecond)
			asked = r.askedAgain()
			if len(asked) != 3 {
				t.Fatalf("retried requests after %v = %+v, want three", want, asked)
			}
		}

		for i := range 3 {
			r.Post(tallied(asked[0], 1, third(i), 1, "a"))
		}
		if n := r.summed(); n != 3 {
			t.Fatalf("sum = %d, want 3", n)
		}
	})
}

func TestStanding_OmittedIfCached(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		for player, cached := range map[string]part.Payload{"ann": part.EmptyMap, "bob": text("outdated")} {
			join := call(player, 1, "join", nil)
			join.Offset = membership.Digest(cached)
			r.Post(join)

			var reply membership.JoinReply
			err := envelope.Unmarshal(r.of(envelope.Reply)[0].Payload, &reply)
			if isOmitted := len(reply.Standing.Payload) == 0; err != nil || isOmitted != (player == "ann") {
				t.Errorf("%s got %+v (%v), want a payload only if the cached one is outdated", player, reply.Standing, err)
			}
		}
	})
}

func TestCollect_ResumesQueryOfVersion02(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		stored := r.Copy()
		stored[state.RoundsSection] = envelope.Marshal(&storedRounds{RequestsV2: envelope.AppendItem(nil, "\xff.query 0 0 \"scores\" gA")})
		next := r.successor(stored)
		defer next.Close()

		want := part.TallyRequest{Kind: part.TallyQuery, Query: part.Query{Event: "scores", Arg: "\x80"}}
		if got := envelopetest.As[tally.Collect](&next.of(envelope.Collect)[0].Envelope).Attempt.TallyRequest; got != want {
			t.Errorf("request = %+v, want %+v", got, want)
		}
	})
}
