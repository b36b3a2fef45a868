package sim

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/base/timing"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/wire"
)

// tickerGame broadcasts outside the stream.
var tickerGame = game.Game{Name: "ticker", Room: game.RoomOf(
	game.View(func(n int, _ *game.RoomContext) tickerView { return tickerView{N: n} }),
	game.On("tick", func(n *int, c *game.RoomContext, _ game.None) (game.None, error) {
		*n++
		c.Broadcast("tick", tickerView{N: *n}, game.Latest("tick"))
		return game.None{}, nil
	}))}

type tickerView struct{ N int }

func (w *world) joinTicker(members, rooms int) (phones []*phone) {
	w.games = []game.Game{tickerGame}
	w.buildCluster(3, 0, true, "files")
	for i := range members {
		phones = append(phones, w.addPhone(playerName(0, i), fmt.Sprint("ticker:", i%rooms), 0))
	}
	w.callAll("join", nil, phones...)
	return phones
}

func (w *world) resends() map[string]uint64 {
	sum := map[string]uint64{}
	for _, n := range w.slots {
		for kind, count := range n.core.Prober.Resends.All {
			sum[kind] += count
		}
	}
	return sum
}

// Calls take longer than every first backoff, but nothing is lost.
func TestSimResend_NotWhileQueued(t *testing.T) {
	seeds(t, 2, 20, func(w *world) {
		phones := w.joinTicker(90, 90) // an even load, so that no partition moves
		w.run(3*time.Second, nil)
		before := w.resends()
		var took [2]time.Duration
		var messages [2]int
		for i, cost := range []time.Duration{1500 * time.Microsecond, 15 * time.Millisecond} {
			w.messageCost = cost
			w.playerMessages = 0
			began := w.now()
			w.callAll("tick", nil, phones...)
			took[i] = w.now() - began
			w.run(10*time.Second, nil)
			messages[i] = w.playerMessages
		}

		w.messageCost = 0
		t.Logf("the calls took %v, and %v messages", took, messages)
		if messages[1] > messages[0]*6/5 {
			w.fail("messages = %v, want a growth of less than a fifth", messages)
		}
		if after := w.resends(); !maps.Equal(after, before) || took[1] < timing.CallResend {
			w.fail("resends = %v after calls that took %v, want still %v", after, took[1], before)
		}
	})
}

func TestSimPush_LostLatestIsRepaired(t *testing.T) {
	seeds(t, 2, 20, func(w *world) {
		phones := w.joinTicker(9, 1)
		seen := make([]int64, len(phones))
		for i, p := range phones {
			p.onPush = func(push wire.Push) {
				fields := part.Payload(push.Payload).Fields()
				seen[i] = max(seen[i], fields.Int("n"))
			}
		}

		w.rejects = func(e *envelope.Envelope) bool { return e.Kind == envelope.Push }
		w.callAll("tick", nil, phones[0])
		w.rejects = nil
		if !slices.Contains(seen, 0) || !w.run(5*time.Second, func() bool { return !slices.Contains(seen, 0) }) {
			w.fail("the members have seen %v, want a loss and then 1 for all", seen)
		}
	})
}

// A room has a member whose entity knows nothing of it, as after a network partition that has undone the entity's changes.
func TestSimRollCall_RemovesUnknownMember(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		w.hasAudit = true
		w.joinTicker(0, 0)
		join := envelope.NewCall(envelope.Call, "player/ann", "ticker:a", part.Address{Topic: "ticker:a"}, "join", part.EmptyMap)
		join.Flags = envelope.FlagClient
		join.Session = "lost"
		join.Node = w.slots[0].id
		join.Ref = 1
		join.Conn = 99
		w.rejects = func(e *envelope.Envelope) bool { return e.Kind == envelope.Reply }
		if err := w.slots[0].core.Router.Route(&join); err != nil {
			w.fail("Route: %v", err)
		}
		w.run(15*time.Second, nil)
		w.rejects = nil
		if !slices.Contains(w.keysInMemory(), "ticker/a") {
			w.fail("the room has no member")
		}
		w.awaitIdle(0)
	})
}

// Owners drop the sockets of a node that is out of the table. When it is back, their replies to its checks are lost. The members on
// that node only listen, so no call of theirs reveals the loss.
func TestSimAudit_SurvivesLostReply(t *testing.T) {
	seeds(t, 2, 20, func(w *world) {
		w.hasAudit = true
		phones := w.joinTicker(18, 1)
		paused := w.slots[2]
		hasSeen := make([]bool, len(phones))
		for i, p := range phones {
			p.onPush = func(push wire.Push) {
				fields := part.Payload(push.Payload).Fields()
				hasSeen[i] = hasSeen[i] || fields.Int("n") == 1
			}
		}

		w.rejects = func(e *envelope.Envelope) bool { return e.Flags.Has(envelope.FlagClose) }
		w.do("pause 3 6s")
		w.run(8*time.Second, func() bool {
			for _, p := range phones {
				if p.conn != nil && p.conn.node == paused {
					p.conn.heard = w.now() // a client that is not in play tolerates such a silence
				}
			}
			return false
		})
		w.run(20*time.Second, nil)
		w.rejects = nil
		w.run(15*time.Second, nil)

		w.callAll("tick", nil, phones[0])
		if !w.run(5*time.Second, func() bool { return !slices.Contains(hasSeen, false) }) {
			w.fail("the members have seen the broadcast: %v, want true for all", hasSeen)
		}
	})
}
