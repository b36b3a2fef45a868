package room

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/base/timing"
	"gamed/internal/cli/catalog"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/store/state"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
	"gamed/protocol"
)

type thing struct {
	Kind string
	X, Y float32
}

// world has its things in a list or in a map.
type world struct {
	Tick int
	List []thing
	Map  map[string]thing
}

// worldOf is a room in which 50 of count things move at each tick.
func worldOf(count int, isMap bool) func(string) game.Room {
	random := rand.New(rand.NewPCG(tier.FirstSeed(), 1))
	place := func(w *world, i int) {
		if t := (thing{"tree", 1000 * random.Float32(), 1000 * random.Float32()}); isMap {
			w.Map[fmt.Sprint("thing-", i)] = t
		} else {
			w.List[i] = t
		}
	}

	moving := random.Perm(count)[:50]
	return game.RoomOf(
		game.OnCreate(func(w *world, c *game.RoomContext) {
			if !isMap {
				w.List = make([]thing, count)
			}
			for i := range count {
				place(w, i)
			}
		}),
		game.On("start", func(_ *world, c *game.RoomContext, _ game.None) (game.None, error) {
			c.SetTickInterval(50 * time.Millisecond)
			return game.None{}, nil
		}),
		game.OnTick(func(w *world, _ *game.RoomContext) {
			w.Tick++
			for _, i := range moving {
				place(w, i)
			}
		}),
		game.On("step", func(w *world, _ *game.RoomContext, _ game.None) (game.None, error) {
			w.Tick++
			return game.None{}, nil
		}),
		game.Sync(func(w world, _ *game.RoomContext) world { return w }),
	)
}

// tickCosts returns the bytes of a tick: the most that a client gets, and what the room sends to the gateway and the copy on average.
func tickCosts(t *testing.T, count int, isMap bool) (client, gateway, copied int) {
	const ticks = 40
	run(t, func(t *testing.T, r *rig) {
		r.games["club"].Room = forRuntime(worldOf(count, isMap))
		relay := newPacedRelay(r)
		relay.call("ann", "join")
		relay.runFor(time.Second)
		r.ok("ann", "start", nil)
		time.Sleep(time.Second + time.Millisecond)
		r.Drain()
		copied = -r.Pair.Bytes()
		time.Sleep(ticks * 50 * time.Millisecond)
		pushes := r.of(envelope.Push)
		for _, e := range pushes {
			client, gateway = max(client, len(e.Payload)), gateway+len(e.Append(nil))
		}
		copied += r.Pair.Bytes()
		if len(pushes) != ticks {
			t.Errorf("%d ticks sent %s, want one push each", ticks, kinds(pushes))
		}
	})
	return client, gateway / ticks, copied / ticks
}

func TestTick_CostScalesWithChanges(t *testing.T) {
	for _, isMap := range []bool{false, true} {
		client, gateway, copied := tickCosts(t, 500, isMap)
		_, moreGateway, moreCopied := tickCosts(t, 2000, isMap)
		t.Logf("map: %t; bytes of a tick: %d to a client; of 500 and 2,000 things %d and %d to the gateway, %d and %d to the copy",
			isMap, client, gateway, moreGateway, copied, moreCopied)
		if client > 650 {
			t.Errorf("a tick costs a client %d bytes, want at most 650", client)
		}
		// Only the distances between the moving things need longer numbers: in the patch for the copy, two bytes for each.
		if moreGateway > gateway+25 || moreCopied > copied+2*50 {
			t.Error("mesh traffic per tick grows with the number of unchanged objects")
		}
	}
}

func TestView_SentInFullAfterLoss(t *testing.T) {
	step := func(r *rig) { r.ok("ann", "step", nil) }
	for name, lose := range map[string]func(r *rig){
		"the link is full": func(r *rig) {
			r.SetReachable(far.Name, false)
			step(r)
			r.SetReachable(far.Name, true)
		},
		"the link breaks, or the relay is full": step,
	} {
		run(t, func(t *testing.T, r *rig) {
			r.games["club"].Room = forRuntime(worldOf(50, false))
			r.ok("ann", "join", nil)
			lose(r)
			time.Sleep(timing.Resend)
			r.Post(*envelope.Pack(key, &stream.Receipt{Node: far, Asked: r.of(envelope.AskReceipt)[0].Ref}))
			time.Sleep(time.Second)
			var mirror delta.Mirror
			for _, e := range r.of(envelope.Push) {
				push, _ := wire.ParsePush(e.Payload[wire.LengthSize:])
				if _, err := mirror.Take(push.Payload); err != nil || e.Receivers() != "ann" {
					t.Errorf("%s: receivers = %q, Take error = %v, want ann, nil", name, e.Receivers(), err)
				}
			}
			if view := game.Payload(mirror.View()).Fields(); view.Int("tick") != 1 {
				t.Errorf("%s: the view's tick is not 1; error: %v", name, view.Err())
			}
		})
	}
}

// gametest cannot show this, because it builds a new part after each handler.
func TestState_ResetToZeroIsPersisted(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.games["club"].Room = forRuntime(game.RoomOf(
			game.OnCreate(func(lives *int, _ *game.RoomContext) { *lives = 1 }),
			game.On("hit", func(lives *int, _ *game.RoomContext, _ game.None) (game.None, error) {
				*lives--
				return game.None{}, nil
			})))
		r.ok("ann", "join", nil)
		r.ok("ann", "hit", nil)
		if saved := r.Copy()[state.RoomPartSection]; string(saved) != "\x00" {
			t.Errorf("state on the copy = %x, want 00", saved)
		}
	})
}

func forRuntime(create func(string) game.Room) func(string) part.RoomKind {
	return catalog.Of(game.Game{Room: create})[0].Room
}

// Otherwise the game would seat a player who is not a member.
func TestJoin_IsRefusedIfOnLeaveRemovesTheNewSession(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.games["club"].Room = forRuntime(game.RoomOf(game.OnLeave(func(_ *int, c *game.RoomContext) { c.Remove(c.Player()) })))
		r.ok("ann", "join", nil)

		reload := call("ann", 9, "join", nil)
		reload.Session = "after-a-reload"
		r.Post(reload)
		if replies := r.of(envelope.Reply); len(replies) != 1 || replies[0].Event != string(protocol.CodeBusy) {
			t.Errorf("replies = %+v, want one with busy", replies)
		}
	})
}
