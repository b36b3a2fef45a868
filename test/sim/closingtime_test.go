package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/protocol"
)

const auctionTopic = "auction:x"

// auction has a round and a play timer of one second each, and records the order of its events.
type auction struct {
	Events  []string
	Waiting []game.Caller
}

func onAuction(event string, handle func(*auction, *game.RoomContext)) game.Handler[auction, *game.RoomContext] {
	return game.On(event, func(a *auction, c *game.RoomContext, _ game.None) (auction, error) {
		handle(a, c)
		return auction{Events: a.Events}, nil
	})
}

func onBidder(event string, handle func(*game.PlayerContext) bool) game.Handler[int, *game.PlayerContext] {
	return game.On(event, func(_ *int, c *game.PlayerContext, _ game.None) (none game.None, _ error) {
		if !handle(c) {
			return none, game.Refuse(protocol.CodeTooLate, "the round is closed")
		}
		return none, nil
	})
}

var auctionGame = game.Game{
	Name: "auction",
	Room: game.RoomOf(
		onAuction("open", func(_ *auction, c *game.RoomContext) { crowd.RoundOf(c, "r").Open(time.Second) }),
		onAuction("turn", func(_ *auction, c *game.RoomContext) { c.AfterPlay("turn", time.Second) }),
		onAuction("move", func(a *auction, c *game.RoomContext) { a.Events = append(a.Events, c.Player()) }),
		onAuction("await", func(a *auction, c *game.RoomContext) { a.Waiting = append(a.Waiting, c.Defer()) }),
		onAuction("events", func(*auction, *game.RoomContext) {}),
		game.OnTimer("turn", func(a *auction, _ *game.RoomContext) { a.Events = append(a.Events, "timer") }),
		crowd.OnTally(func(a *auction, c *game.RoomContext, t crowd.Tally) {
			a.Events = append(a.Events, fmt.Sprint("sum ", t.Slots[0]))
			for _, caller := range a.Waiting {
				c.Reply(caller, game.None{}, nil)
			}
		})),
	PlayerParts: game.OutliveRoom,
	Player: game.PlayerOf(
		game.InPlay(func(int) bool { return true }),
		onBidder("bid", func(c *game.PlayerContext) bool { return crowd.Add(c, "r", 0, 1) }),
		onBidder("defer", func(c *game.PlayerContext) bool {
			c.Defer()
			return true
		}),
		onBidder("block", func(*game.PlayerContext) bool {
			sched.Sleep(8 * time.Second)
			return true
		})),
}

// startAuction returns two members. They and the room are on three different nodes, and both sockets are on the room's.
func (w *world) startAuction() (early, late *phone) {
	w.buildCluster(3, 0, true, "files")
	roomOwner := w.ownerOf(envelope.RoomKey(auctionTopic))
	var phones []*phone
	for _, owner := range w.nodesExcept(roomOwner) {
		p := w.addPhone(w.nameOwnedBy("bidder", owner), auctionTopic, 0)
		p.connect(roomOwner)
		phones = append(phones, p)
	}
	w.callAll("join", nil, phones...)
	return phones[0], phones[1]
}

// start makes a call. The result is empty until the reply has come.
func (p *phone) start(event string) *protocol.Code {
	result := new(protocol.Code)
	p.call(event, nil, func(code protocol.Code, _ part.Payload) { *result = code })
	return result
}

func (p *phone) expectEvents(want ...string) {
	var got auction
	if err := game.Payload(p.w.callAll("events", nil, p)[0]).Decode(&got); err != nil || !slices.Equal(got.Events, want) {
		p.w.fail("events = %q, %v; want %q", got.Events, err, want)
	}
}

func TestSimClosingTime_IgnoresDeferredCalls(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		ann, bob := w.startAuction()
		w.callAll("open", nil, ann)
		bob.start("defer")
		reply := ann.start("await")
		if !w.run(2*time.Second, func() bool { return *reply == protocol.CodeOK }) {
			w.fail("OnTally has not replied 2 s after a round of 1 s was opened")
		}
	})
}

// After a failover the partitions have different terms. The room must compare a barrier's term with that of its sender's partition.
func TestSimClosingTime_IgnoresDeferredCallsAfterFailover(t *testing.T) {
	for _, victim := range []string{"1", "2", "3"} {
		seeds(t, 1, 20, func(w *world) {
			ann, bob := w.startAuction()
			w.do("kill " + victim)
			w.settle()
			w.run(20*time.Second, nil)

			w.callAll("open", nil, ann)
			first, second := ann.start("await"), bob.start("await")
			if !w.run(2*time.Second, func() bool { return *first == protocol.CodeOK && *second == protocol.CodeOK }) {
				w.fail("OnTally has not replied 2 s after a round of 1 s was opened")
			}
		})
	}
}

// The first bid waits behind a blocked worker, and the room waits for it. The second comes after the closing time.
func TestSimClosingTime_LateCallWaits(t *testing.T) {
	for _, hasOutage := range []bool{false, true} {
		seeds(t, 1, 20, func(w *world) {
			early, late := w.startAuction()
			early.start("block")
			w.run(1500*time.Millisecond, nil)
			w.callAll("open", nil, late)
			first := early.start("bid")
			w.run(3*time.Second, nil)
			second := late.start("bid")
			if w.run(time.Second, func() bool { return *second != "" || early.retries+late.retries > 0 }) {
				w.fail("a bid was rejected before the sum was stored")
			}

			want, sum := protocol.CodeTooLate, "sum 1"
			if hasOutage {
				want, sum = protocol.CodeOK, "sum 2"
				w.do("kill " + late.conn.node.id.Name[1:])
			}
			w.run(10*time.Second, nil)
			if *first != protocol.CodeOK || *second != want {
				w.fail("the bids got %q and %q, want ok and %s", *first, *second, want)
			}
			late.expectEvents(sum)
		})
	}
}

func TestSimClosingTime_LateCallRunsAfterTimer(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		early, late := w.startAuction()
		early.start("block")
		w.run(1500*time.Millisecond, nil)
		w.callAll("turn", nil, late)
		early.start("move")
		w.run(4*time.Second, nil)
		w.callAll("move", nil, late)
		late.expectEvents(early.name, "timer", late.name)
	})
}

func TestSimClosingTime_HoldsOnRestartedNode(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		ann, _ := w.startAuction()
		w.callAll("open", nil, ann)
		w.run(2*time.Second, nil)
		w.do("kill " + w.ownerOf(envelope.PlayerPrefix + ann.name).id.Name[1:])
		w.settle()

		reply := ann.start("bid")
		if !w.run(time.Second, func() bool { return *reply == protocol.CodeTooLate }) {
			w.fail("a bid after the sum got %q, want too_late", *reply)
		}
	})
}

// The room's node loses power and restarts at once. The room moves away and back before the players have noticed.
func TestSimClosingTime_WaitForPlayersSurvivesMove(t *testing.T) {
	seeds(t, 1, 20, func(w *world) {
		ann, _ := w.startAuction()
		w.callAll("open", nil, ann)
		w.do("kill " + ann.conn.node.id.Name[1:] + " dark")
		w.settle()
		w.callAll("bid", nil, ann)
	})
}

// Ann's gateway freezes, and returns as the same process. While she is still reconnecting, the room moves to that node or to the third.
func TestSimClosingTime_WaitForPlayersSurvivesThawAndMove(t *testing.T) {
	for name, isCloseLost := range map[string]bool{"the gateway sees her close": false, "her close is lost": true} {
		for i := range 2 {
			t.Run(fmt.Sprint(name, " ", i), func(t *testing.T) {
				seeds(t, 1, 20, func(w *world) { w.bidAfterThawAndMove(i, isCloseLost) })
			})
		}
	}
}

func (w *world) bidAfterThawAndMove(gatewayIndex int, isCloseLost bool) {
	ann, _ := w.startAuction()
	roomOwner := ann.conn.node
	gateway := w.nodesExcept(roomOwner)[gatewayIndex]
	ann.disconnect(0)
	ann.connect(gateway)
	w.callAll("open", nil, ann)
	w.run(300*time.Millisecond, nil)

	w.do("pause " + gateway.id.Name[1:] + " 6s")
	if !isCloseLost {
		ann.conn.hangUp()
	}
	ann.conn, ann.retryAt = nil, w.now()+16*time.Second
	w.run(8*time.Second, nil)

	w.do("move " + roomOwner.id.Name[1:])
	if !w.run(4*time.Second, func() bool { return w.ownerOf(envelope.RoomKey(auctionTopic)) != roomOwner }) {
		w.fail("the room has not moved")
	}
	w.callAll("bid", nil, ann)
}
