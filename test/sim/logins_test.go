package sim

import (
	"slices"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/base/sched"
	"gamed/internal/base/timing"
	"gamed/internal/envelope"
	"gamed/internal/wire"
	"gamed/protocol"
)

// All members of a room lose their sockets, and their resumes take three times the timeout of a login. If those logins ended, the room
// would still execute their resumes, and the next logins would queue behind them for ever.
func TestSimLogin_KeepsItsPlaceInLongQueue(t *testing.T) {
	const members, replayTime = 450, 200 * time.Millisecond
	seeds(t, 1, 5, func(w *world) {
		replays := 0
		w.games = []game.Game{{Name: "hall", Room: game.RoomOf(
			game.On("say", func(_ *int, c *game.RoomContext, _ game.None) (game.None, error) {
				c.Broadcast("said", 1)
				return game.None{}, nil
			}),
			game.OnReplay("said", func(_ int, _ *game.RoomContext, old int, _ bool) int {
				replays++
				sched.Sleep(replayTime)
				return old
			}))}}
		w.buildCluster(3, 0, true, "memory")

		heard := 0
		for i := range members + 1 {
			w.addPhone(playerName(0, i), "hall:a", 0).onPush = func(p wire.Push) {
				if string(p.Event) == "said" {
					heard++
				}
			}
		}
		w.callAll("join", nil, w.phones...)
		for _, p := range w.phones[1:] {
			p.disconnect(2 * time.Second)
		}
		w.callAll("say", nil, w.phones[0])

		w.run(members*replayTime+10*time.Second, func() bool { return heard > members })
		if heard != members+1 || replays != members {
			w.fail("%d members got the push from %d replays, want %d and %d", heard, replays, members+1, members)
		}
	})
}

// The queues are short, and yet a login gets no reply. Another login may succeed, for example on a node that has a newer table.
func TestSimLogin_EndsIfStuck(t *testing.T) {
	for _, lost := range []envelope.Kind{envelope.Hello, envelope.Resume} {
		seeds(t, 1, 5, func(w *world) {
			phones := w.joinTicker(12, 3)
			w.drops = func(e *envelope.Envelope) bool { return e.Kind == lost }
			for _, p := range phones {
				p.disconnect(0)
			}

			wasSentAway := func(p *phone) bool { return p.lastGoaway == protocol.CodeUnavailable }
			if w.run(timing.LoginTimeout, func() bool { return slices.ContainsFunc(phones, wasSentAway) }) {
				w.fail("a login has ended before its timeout")
			}

			stuck := slices.DeleteFunc(phones, func(p *phone) bool { return p.conn.welcomed }) // only links drop messages
			w.run(10*time.Second, nil)
			if waiting := slices.DeleteFunc(slices.Clone(stuck), wasSentAway); len(stuck) == 0 || len(waiting) > 0 {
				w.fail("%d of %d logins whose %v is lost still wait 10 s after their timeout, want none of some", len(waiting), len(stuck), lost)
			}
		})
	}
}
