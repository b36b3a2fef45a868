//go:build integration

package node

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/config"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// gifts is a game in which every player and every room has coins and gives them to others.
func gifts() game.Game {
	return game.Game{Name: "gifts", PlayerParts: game.OutliveRoom,
		Player: game.PlayerOf(purseHandlers[*game.PlayerContext]("")...),
		Room:   game.RoomOf(purseHandlers[*game.RoomContext]("room ")...)}
}

type purse struct{ Coins int64 }

type gift struct {
	To game.Address
	N  int64
}

type deliverer interface {
	game.AnyContext
	Deliver(to game.Address, event game.AnyName, v any)
}

// purseHandlers returns the handlers of either part. The events of clients begin with the prefix.
func purseHandlers[C deliverer](prefix string) []game.Handler[purse, C] {
	return []game.Handler[purse, C]{
		game.Read(prefix+"coins", func(p purse, _ C, _ game.None) (purse, error) { return p, nil }, game.Anyone),
		game.On(prefix+"give", func(p *purse, c C, g gift) (purse, error) {
			p.Coins -= g.N
			c.Deliver(g.To, "take", g)
			return *p, nil
		}, game.Anyone),
		game.OnDeliver("take", func(p *purse, _ C, g gift) error {
			p.Coins += g.N
			if g.N%5 == 0 {
				return game.Refuse(protocol.CodeForbidden, "no fives")
			}
			return nil
		}),
		game.OnDelivered("take", func(p *purse, _ C, g gift, refused error) {
			if refused != nil {
				p.Coins += g.N
			}
		}),
	}
}

// fair lets players and rooms give each other coins, and knows how many each must have.
type fair struct {
	t       *testing.T
	players []*gambler
	stop    chan struct{}
	wg      sync.WaitGroup

	mu    sync.Mutex // guards the fields below
	want  map[game.Address]int64
	gifts int
	errs  []error
}

func openFair(t *testing.T, players int, at ...*running) *fair {
	f := &fair{t: t, stop: make(chan struct{}), want: map[game.Address]int64{}}
	for i := range players {
		f.players = append(f.players, dial(t, fmt.Sprint("fair", i), at...))
	}
	f.open()
	return f
}

// open makes the players give coins until the fair is closed.
func (f *fair) open() {
	for i, p := range f.players {
		r := rand.New(rand.NewPCG(uint64(i), tier.Seed(f.t)))
		f.wg.Go(func() {
			for {
				select {
				case <-f.stop:
					return
				default:
					f.give(p, r)
				}
			}
		})
	}
}

// give makes a player, or a room, give coins to another one.
func (f *fair) give(p *gambler, r *rand.Rand) {
	topic := func() string { return fmt.Sprint("gifts:", r.IntN(3)) }
	from := game.Address{Player: p.Player(), Topic: topic()}
	to := game.Address{Player: f.players[r.IntN(len(f.players))].Player(),
		Topic: topic()}
	event := "give"
	if r.IntN(2) == 1 {
		event = "room give"
		from.Player = ""
	}
	if r.IntN(2) == 0 {
		to.Player = ""
	}

	n := 1 + r.Int64N(9)
	_, err := p.try(from.Topic, event, gift{To: to, N: n})
	f.mu.Lock()
	defer f.mu.Unlock()

	f.gifts++
	if err != nil {
		f.errs = append(f.errs, fmt.Errorf("%v gives %v: %w", from, to, err))
	} else if n%5 != 0 {
		f.want[from] -= n
		f.want[to] += n
	}
}

// more waits until n more gifts have been made.
func (f *fair) more(n int) {
	f.t.Helper()
	given := func() int { f.mu.Lock(); defer f.mu.Unlock(); return f.gifts }
	start := given()
	testkit.Await(f.t, fmt.Sprint(n, " more gifts"), func() bool { return given() >= start+n })
}

// close ends the fair and checks that everybody has exactly the coins that they were given.
func (f *fair) close(nodes []*running) {
	f.t.Helper()
	close(f.stop)
	f.wg.Wait()
	for _, err := range f.errs {
		f.t.Error(err)
	}

	got := map[game.Address]int64{}
	deadline := time.Now().Add(20 * time.Second)
	for who, want := range f.want {
		for {
			p, event := f.players[0], "coins"
			if who.Player == "" {
				event = "room coins"
			} else {
				p = f.players[slices.IndexFunc(f.players, func(p *gambler) bool { return p.Player() == who.Player })]
			}
			fields := p.call(who.Topic, event, nil)
			got[who] = fields.Int("coins")
			if got[who] == want || time.Now().After(deadline) {
				break
			}
			<-time.After(10 * time.Millisecond)
		}
	}

	if !maps.Equal(got, f.want) {
		for who, want := range f.want {
			if got[who] != want {
				f.t.Errorf("%v has %d coins, want %d", who, got[who], want)
			}
		}
		for _, n := range nodes {
			f.t.Log(n.dump())
		}
	}
	f.t.Logf("%d gifts", f.gifts)
}

// Players and rooms give each other coins while nodes are killed, drained and started. In the end everybody has exactly the coins that
// they were given.
func TestDeliver_ExactlyOnceDuringChurn(t *testing.T) {
	nodes := startCluster(t, 4, nil)
	steady := nodes[0]
	f := openFair(t, 12, steady)
	join := func(name string) {
		nodes = append(nodes, start(t, name, func(c *config.Config) { c.Join = []string{steady.Addrs().Gossip} }))
	}

	leave := func(i int, how func(n *running)) {
		how(nodes[i])
		nodes = slices.Delete(nodes, i, i+1)
		leftWith(t, nodes)
	}

	f.more(300)
	leave(1, func(n *running) { n.Kill() })
	f.more(300)
	join("n5")
	f.more(300)
	leave(1, func(n *running) { n.stop() })
	f.more(300)

	random := rand.New(rand.NewPCG(tier.Seed(t), 0))
	for i, end := 6, time.Now().Add(tier.SoakTime()); time.Now().Before(end) && !t.Failed(); i++ {
		leftWith(t, nodes)
		filled(t, nodes)
		if len(nodes) < 3 || len(nodes) < 5 && random.IntN(2) == 0 {
			join(fmt.Sprint("n", i))
		} else if one := 1 + random.IntN(len(nodes)-1); random.IntN(2) == 0 {
			leave(one, func(n *running) { n.Kill() })
		} else {
			leave(one, func(n *running) { n.stop() })
		}
		f.more(random.IntN(300))
	}
	f.close(nodes)
}

// All nodes restart while transfers are in flight. The store must have the last change of an entity that was moving
// between two nodes when both stopped.
func TestDeliver_SurvivesClusterRestart(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	onDisk := func(c *config.Config) { c.Store, c.DataDir = "bolt", filepath.Join(dir, c.Node) }
	nodes := startCluster(t, 3, onDisk)
	f := openFair(t, 8, nodes...)
	f.more(300)
	close(f.stop)
	f.wg.Wait()

	for _, n := range nodes {
		n.stop()
	}
	for _, n := range nodes {
		n.end(t)
	}

	nodes = startCluster(t, 3, onDisk)
	for i, p := range f.players {
		_ = p.Close()
		f.players[i] = dial(t, p.Player(), nodes...)
	}

	f.stop = make(chan struct{})
	f.open()
	f.more(100)
	f.close(nodes)
}

// A backup relies on this: while a node holds messages back, none is executed, and none is lost.
func TestDeliver_WaitsWhileHeld(t *testing.T) {
	n := startCluster(t, 1, nil)[0]
	ann := dial(t, "ann", n)
	bob := dial(t, "bob", n)
	balance := func() int64 {
		fields := bob.call("bank:", "balance", nil)
		return fields.Int("balance")
	}
	ann.deposit(5)
	release := n.core.HoldDelivers()
	ann.call("bank:", "transfer", part.NewMap().Text("to", "bob").Int("amount", 5))
	ann.deposit(1)

	if balance() != 0 { // after Ann's next call, the transfer has been sent
		t.Error("a transfer was delivered during HoldDelivers")
	}

	release()
	testkit.Await(t, "the transfer", func() bool { return balance() == 5 })
}
