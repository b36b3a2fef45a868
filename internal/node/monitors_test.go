//go:build integration

package node

import (
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/monitor"
	"gamed/internal/config"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/testkit"
)

// monitorGame is a game whose players monitor others and run tasks. It pushes each Down notification, and each result.
func monitorGame() game.Game {
	type ctx = *game.PlayerContext
	handlers := append(taskHandlers(),
		onCommand("watch", func(c ctx, in command) error {
			_, err := monitor.Watch(c, game.Address{Player: in.Player})
			return err
		}),
		onCommand("worker", func(c ctx, in command) error {
			_, err := monitor.WatchWorker(c, in.Node, in.Worker)
			return err
		}),
		onCommand("find", func(c ctx, in command) error {
			monitor.Find(c, in.Player)
			return nil
		}),
		onCommand("boom", func(ctx, command) error { panic("boom") }),
		game.OnAsk("boom", func(lookout, ctx, game.None) (game.None, error) { panic("boom") }),
		game.Read("where", func(_ lookout, c ctx, in command) (command, error) {
			return command{Node: monitor.Locate(c, game.Address{Player: in.Player})}, nil
		}),
		monitor.OnFound(func(_ *lookout, c ctx, player string, _ bool, err error) { pushDone(c, player, err) }),
		monitor.OnDown((*lookout).pushDown),
	)
	return game.Game{Name: "watcher", Player: game.PlayerOf(handlers...)}
}

// lookout counts the Down notifications.
type lookout struct{ Heard int }

// command is the payload of the events of monitorGame.
type command struct {
	Player, Node string `msgpack:",optional"`
	Worker       int    `msgpack:",optional"`
}

func onCommand(event string, f func(*game.PlayerContext, command) error) game.Handler[lookout, *game.PlayerContext] {
	return game.On(event, func(_ *lookout, c *game.PlayerContext, in command) (game.None, error) { return game.None{}, f(c, in) })
}

func (l *lookout) pushDown(c *game.PlayerContext, d monitor.Down) {
	l.Heard++
	if d.Worker != 0 {
		d.Node += "/" + strconv.Itoa(d.Worker)
	}
	c.Push("down", map[string]string{"of": d.Of.Player + d.Node, "reason": d.Reason})
}

// downs returns the Down notifications that the player has received so far, sorted.
func (p *gambler) downs() (out []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, x := range p.pushes {
		if x.Event == "down" {
			f := x.Payload.Fields()
			out = append(out, f.Text("of")+" "+f.Text("reason"))
		}
	}
	slices.Sort(out)
	return out
}

// told waits for len(want) Down notifications, and checks that they match want.
func (p *gambler) told(want ...string) {
	p.t.Helper()
	slices.Sort(want)
	testkit.Await(p.t, p.Player()+" to receive Down notifications", func() bool { return len(p.downs()) >= len(want) })
	if got := p.downs(); !slices.Equal(got, want) {
		p.t.Fatalf("Down notifications of %s = %q, want %q", p.Player(), got, want)
	}
}

func (p *gambler) watch(what, name string) {
	p.t.Helper()
	p.call("watcher:", "watch", part.NewMap().Text(what, name))
}

// A worker's crash is reported once, whichever node it is on. A monitor that was unreachable at that
// moment is notified later.
func TestMonitor_ReportsWorkerCrashOnce(t *testing.T) {
	nodes := startCluster(t, 4, func(c *config.Config) { c.Workers = 2 })
	filled(t, nodes)
	zoe := dial(t, named(t, playerKey, nodes[0], nodes[2]), nodes[2])
	watch := func(node string, worker int64) {
		zoe.call("watcher:", "worker", part.NewMap().Text("node", node).Int("worker", worker))
	}

	crash := func(n *running) { // crashes worker 1
		key := playerKey("a")
		for i := 0; shard.PartitionOf(key)%2 != 1; i++ {
			key = playerKey(strconv.Itoa(i))
		}
		if err := n.core.Workers.WithEntity(key, func(*shard.Worker, shard.Entity) { runtime.Goexit() }); err != nil {
			t.Fatal(err)
		}
	}

	here := nodes[0].name
	there := nodes[1].name
	var want []string
	soon := func(ends ...string) { // expects the notifications before the monitor's periodic renewal
		t.Helper()
		want = append(want, ends...)
		if !testkit.Within(renewed, func() bool { return len(zoe.downs()) >= len(want) }) {
			t.Fatalf("Down notifications after %v = %q, want %q", renewed, zoe.downs(), want)
		}
		zoe.told(want...)
	}

	watch(there, 0)
	watch(here, 1)
	watch(there, 1)
	watch(here, 99)
	watch(there, 99) // once this reply arrives, the earlier monitors are registered
	watch(there, -1)
	watch("n9", 1)
	soon(here+"/99 noproc", there+"/99 noproc", there+"/-1 noproc", "n9/1 noproc")

	crash(nodes[0])
	crash(nodes[1])
	soon(here+"/1 crashed", there+"/1 crashed")

	watch(there, 1)
	watch(there, 99)
	soon(there + "/99 noproc")
	crash(nodes[1]) // this monitor was created after the first crash
	soon(there + "/1 crashed")

	watch(there, 1)
	watch(there, 99)
	soon(there + "/99 noproc")
	nodes[0].Kill()
	crash(nodes[1]) // the report goes to a node that is dead
	leftWith(t, nodes[1:])
	soon(there + "/1 crashed")

	watch(there, 1)
	nodes[1].Kill()
	soon(there+" noconnection", there+"/1 noconnection")
}

// renewed is slightly less than a monitor's renewal interval.
const renewed = 25 * time.Second

func TestMonitor_DownWhenCopyDiesToo(t *testing.T) {
	nodes := startCluster(t, 5, nil) // all five vote, so any three are a majority
	filled(t, nodes)
	ann := dial(t, named(t, playerKey, nodes[2], nodes[3]), nodes[0])
	zoe := dial(t, named(t, playerKey, nodes[0], nodes[1]), nodes[0])
	zoe.watch("player", ann.Player())
	nodes[2].Kill()
	nodes[3].Kill()
	zoe.told(ann.Player() + " noconnection")
}

func TestMonitor_RemoteQuarantineIsDown(t *testing.T) {
	nodes := startCluster(t, 2, nil)
	ann := dial(t, named(t, playerKey, nodes[0], nil), nodes[0])
	zoe := dial(t, named(t, playerKey, nodes[1], nil), nodes[1])
	zoe.watch("player", ann.Player())
	zoe.watch("player", "nobody")
	zoe.told("nobody noproc") // once this arrives, the monitor of ann is registered too

	for range actor.MaxPanics {
		if err := ann.Cast("watcher:", "boom", nil); err != nil {
			t.Fatal(err)
		}
	}
	zoe.told("nobody noproc", ann.Player()+" quarantined")
}

// Find reports whether another player exists, on any node.
func TestFind(t *testing.T) {
	nodes := startCluster(t, 2, nil)
	ann := dial(t, named(t, playerKey, nodes[0], nil), nodes[0])
	bob := dial(t, named(t, playerKey, nodes[1], nil), nodes[1])
	ann.call("watcher:", "find", part.NewMap().Text("player", bob.Player()))
	ann.call("watcher:", "find", part.NewMap().Text("player", "nobody"))
	testkit.Await(t, "both results of Find", func() bool { return len(ann.done()) == 2 })
	if got := ann.done(); !slices.Equal(got, []string{"nobody not_found", bob.Player() + " ok"}) {
		t.Errorf("Find results = %q, want not_found for nobody and ok for %s", got, bob.Player())
	}
}

func TestEntity_Location(t *testing.T) {
	nodes := startCluster(t, 2, nil)
	ann := dial(t, named(t, playerKey, nodes[0], nil), nodes[1])
	for _, n := range nodes {
		f := ann.call("watcher:", "where", part.NewMap().Text("player", named(t, playerKey, n, nil)))
		if f.Text("node") != n.name {
			t.Errorf("Locate for a player on %s = %s, want that node", n.name, f.Text("node"))
		}
	}
}
