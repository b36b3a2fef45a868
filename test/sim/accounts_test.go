package sim

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player/accounts"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// In the game estate coins only move, and a balance may be negative. So all balances must add up to 0.
const estateTopic = "estate:"

type (
	estate  struct{ Coins int64 }
	bequest struct {
		To, Topic string
		Coins     int64
	}
)

func (e *estate) pay(c *game.PlayerContext, b bequest) {
	e.Coins -= b.Coins
	c.Deliver(game.Address{Player: b.To, Topic: b.Topic}, "credit", b)
	c.Durable()
}

var estateGame = game.Game{Name: "estate", HasTopic: game.AnyTopic, Player: game.PlayerOf(
	game.On("pay", func(e *estate, c *game.PlayerContext, b bequest) (game.None, error) {
		e.pay(c, b)
		return game.None{}, nil
	}),
	game.OnDeliver("credit", func(e *estate, c *game.PlayerContext, b bequest) error {
		e.Coins += b.Coins
		if c.Player() != "heir" { // so that an erasure races with messages in both directions
			e.pay(c, bequest{To: "heir", Topic: estateTopic, Coins: 1})
		}
		return nil
	}),
	game.OnDelivered("credit", func(e *estate, _ *game.PlayerContext, b bequest, refused error) {
		if refused != nil {
			e.Coins += b.Coins
		}
	}),
	game.OnClose(func(e *estate, c *game.PlayerContext) {
		e.pay(c, bequest{To: "heir", Topic: estateTopic, Coins: e.Coins})
	}),
	game.Read("coins", func(e estate, _ *game.PlayerContext, _ game.None) (estate, error) { return e, nil }),
)}

// operation retries a command as the admin API does, until its result is final.
type operation struct {
	result accounts.Result
}

func (o *operation) isOpen() bool { return o.result.Code == "" || !o.result.IsFinal() }

func (w *world) startOperation(c accounts.Command) *operation {
	w.numbers++
	c.ID = w.numbers
	o := &operation{}
	w.actors = append(w.actors, func() {
		if o.isOpen() {
			o.result, _ = c.Attempt(w.applyCommand)
		}
	})
	return o
}

func (w *world) applyCommand(c accounts.Command) (accounts.Result, error) {
	key := envelope.PlayerPrefix + c.Player
	result := accounts.Result{Code: protocol.CodeUnavailable}
	for _, n := range w.slots {
		if !n.runs() || w.now() >= n.lease || !n.core.Partitions.Owns(shard.PartitionOf(key)) {
			continue
		}
		reply, done := n.core.Call(c.NodeCall(0))
		w.scheduler.runUntilIdle()
		done()
		if len(reply) > 0 {
			result = accounts.ResultOf(<-reply)
		}
	}
	return result, nil
}

// readEstate logs in, and sends its call right after HELLO. It returns the name in WELCOME, or "" if the login was rejected.
func (w *world) readEstate(login string) (name string, coins int64) {
	n := w.slots[w.rnd.IntN(len(w.slots))]
	k := w.newConn(login, n)
	n.core.Gateway.Hello(k, wire.Hello{})
	defer n.core.ConnClosed(k)
	defer k.Close()
	n.core.Gateway.Frames(k, wire.AppendCall(nil, 1, estateTopic, "coins", nil))

	isDone := w.run(10*time.Second, func() bool {
		for frame, rest := envelope.CutFrame(k.frames); frame != nil && k.welcome != nil; frame, rest = envelope.CutFrame(rest) {
			if reply, ok := wire.ParseReply(frame[wire.LengthSize:]); ok && reply.Status == protocol.CodeOK {
				welcome, _ := wire.ParseWelcome(k.welcome[wire.LengthSize:])
				fields := part.Payload(reply.Payload).Fields()
				name, coins = welcome.Player, fields.Int("coins")
			}
		}
		return name != "" || k.closed.Load()
	})
	if !isDone {
		w.fail("timed out waiting for a reply to the login of %s", login)
	}
	return name, coins
}

// lifeCycles has many pairs of a guest and an account. Their commands begin one after the other, so one fault hits every step.
type lifeCycles struct {
	*world
	payer *client
	fault string
}

const pairCount = 40

func guestName(pair int) string   { return fmt.Sprint("guest-", pair) }
func accountName(pair int) string { return fmt.Sprint("account-", pair) }

func (l *lifeCycles) pay(to, topic string) {
	l.payer.call(estateTopic, "pay", part.PayloadOf(bequest{To: to, Topic: topic, Coins: 2 + l.rnd.Int64N(1e6)}), 0, nil)
}

// runAll runs a command for each pair, with payments to both names and a fault. It returns the final results, and those at the fault.
func (l *lifeCycles) runAll(pause time.Duration, command func(pair int) accounts.Command) (final, atFault []accounts.Result) {
	var all []*operation
	results := func() (list []accounts.Result) {
		for _, o := range all {
			list = append(list, o.result)
		}
		return list
	}

	for pair := range pairCount {
		all = append(all, l.startOperation(command(pair)))
		l.pay(guestName(min(pair+l.rnd.IntN(10), pairCount-1)), estateTopic)
		l.pay(accountName(max(pair-l.rnd.IntN(20), 0)), estateTopic)
		l.run(pause, nil)
	}

	atFault = results()
	l.do(l.fault)
	l.run(time.Second, nil)
	l.settle()
	if !l.run(time.Minute, func() bool { return !slices.ContainsFunc(all, (*operation).isOpen) }) {
		l.fail("commands are still pending a minute after the fault: %+v", results())
	}
	l.run(10*time.Second, nil) // the last payments arrive, and idle players are evicted
	return results(), atFault
}

// checkCoins adds up the balances of the payer, the heir and some others.
func (l *lifeCycles) checkCoins(others []string) {
	l.payer.leave()
	l.clients = nil
	sum := int64(0)
	for _, name := range append(others, l.payer.name, "heir") {
		_, coins := l.readEstate(name)
		sum += coins
	}
	if sum != 0 {
		l.fail("the balances add up to %d, want 0", sum)
	}
}

func forEachCrash(t *testing.T, scenario func(l *lifeCycles)) {
	for _, c := range [][2]string{{"kill 2", "memory"}, {"kill 3 dark", "files"}, {"cut-power", "files"}, {"cut-power", "database"}} {
		t.Run(c[0]+" "+c[1], func(t *testing.T) {
			seeds(t, 1, 20, func(w *world) {
				w.buildCluster(3, 1, true, c[1])
				l := &lifeCycles{world: w, payer: w.addClient("payer"), fault: c[0]}
				for pair := range pairCount {
					l.pay(guestName(pair), estateTopic)
				}
				w.settle()
				scenario(l)
			})
		})
	}
}

func linkCommand(pair int) accounts.Command {
	return accounts.Command{Action: accounts.ActionLink, Player: guestName(pair), Account: accountName(pair)}
}

func (l *lifeCycles) linkAll() {
	for pair := range pairCount {
		l.startOperation(linkCommand(pair))
	}
	l.run(3*time.Second, nil)
}

// Some accounts get a payment before their link, which must then fail.
func TestSimLink_CrashKeepsEveryCoin(t *testing.T) {
	seen := map[accounts.LinkPhase]bool{}
	forEachCrash(t, func(l *lifeCycles) {
		for pair := 0; pair < pairCount; pair += 5 {
			l.pay(accountName(pair), estateTopic)
		}

		final, atFault := l.runAll(step, linkCommand)
		var players []string
		for pair, result := range final {
			seen[atFault[pair].Account.Link] = true
			players = append(players, guestName(pair))
			want := guestName(pair)
			if result.Code == protocol.CodeConflict {
				want = accountName(pair)
				players = append(players, want)
			}
			if got, _ := l.readEstate(accountName(pair)); got != want {
				l.fail("after link result %s, %s logs in as %q, want %q", result.Code, accountName(pair), got, want)
			}
		}
		l.checkCoins(players)
	})
	if !seen[accounts.Linking] || !seen[accounts.Linked] {
		t.Errorf("link phases hit by a fault = %v, want Linking and Linked", seen)
	}
}

func TestSimErase_CrashKeepsEveryCoin(t *testing.T) {
	seen := map[accounts.ErasurePhase]bool{}
	forEachCrash(t, func(l *lifeCycles) {
		for pair := range pairCount {
			l.pay(guestName(pair), "estate:table")
		}
		l.linkAll()

		_, atFault := l.runAll(2*step, func(pair int) accounts.Command {
			return accounts.Command{Action: accounts.ActionErase, Player: []string{guestName(pair), accountName(pair)}[pair%2]}
		})
		for pair, result := range atFault {
			seen[result.Account.Erasure] = true
			if name, coins := l.readEstate(accountName(pair)); name != accountName(pair) || coins != 0 {
				l.fail("after erasure, %s logs in as %q with %d coins, want its own name and 0 coins", accountName(pair), name, coins)
			}
		}
		l.checkCoins(nil)
	})
	for phase := accounts.ClosingTopics; phase <= accounts.Erased; phase++ {
		if !seen[phase] {
			t.Errorf("no fault hit erasure phase %d, want all phases covered", phase)
		}
	}
}

func TestSimBan_SurvivesCrash(t *testing.T) {
	forEachCrash(t, func(l *lifeCycles) {
		l.linkAll()
		l.runAll(step, func(pair int) accounts.Command {
			return accounts.Command{Action: accounts.ActionBan, Player: accountName(pair), Ban: accounts.Ban{Reason: "spam"}}
		})
		for pair := range pairCount {
			if name, _ := l.readEstate(accountName(pair)); name != "" {
				l.fail("%s logs in despite its ban", name)
			}
		}
	})
}
