//go:build integration

package node

import (
	"runtime"
	"slices"
	"strconv"
	"testing"
	"time"

	"gamed/internal/config"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// monitorGame is a game whose players and rooms monitor others, and push each Down notification.
func monitorGame() part.Game {
	return part.Game{Name: "watcher",
		PlayerParts: part.OutliveRoom,
		Player:      part.SingleKind(part.Capabilities{Tasks: monitorGameTasks}, func() part.Player { return &lookout{} }),
		Room:        part.SingleKind(part.Capabilities{Tasks: monitorGameTasks}, func() part.Room { return &lookout{} })}
}

type lookout struct {
	part.NoHooks
	heard int64
}

func (l *lookout) Call(c *part.Context, m *part.Message) {
	f := m.Payload.Fields()
	var err error
	switch m.Event {
	case "watch":
		_, err = c.Monitor(part.Address{Player: f.Text("player"), Topic: f.Text("topic")})
	case "worker":
		_, err = c.MonitorWorker(f.Text("node"), int(f.Int("worker")))
	case "join", "leave":
		if c.Me.Player != "" {
			c.Forward()
		} else if m.Event == "join" {
			c.Join()
		} else {
			c.Leave(m.From.Player)
		}
	case "boom":
		panic("boom")
	case "where":
		node, here := c.Cluster.Where(part.Address{Player: f.Text("player")})
		c.Reply(part.NewMap().Text("node", node).Bool("here", here))
	case "find":
		c.Find(f.Text("player"), f.Text("player"))
	case "quick", "once", "surely":
		err = c.Go(m.Event, nil, m.Event)
	}

	if err != nil {
		c.Fail(protocol.CodeBusy, "%v", err)
	}
}

func (l *lookout) Down(c *part.Context, d part.Down) {
	l.heard++
	c.Changed()
	if d.Worker != 0 {
		d.Node += "/" + strconv.Itoa(d.Worker)
	}
	c.Push("down", part.NewMap().Text("of", d.Of.Player+d.Of.Topic+d.Node).Text("reason", string(d.Reason)).Int("n", l.heard))
}

func (l *lookout) Snapshot(dst []byte) []byte { return wire.AppendInt(dst, l.heard) }

func (l *lookout) Restore(b []byte) error {
	return part.Payload(b).Decode(&l.heard)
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
		if f.Text("node") != n.name || f.Bool("here") != (n == nodes[0]) {
			t.Errorf("Where for a player on %s = %s, %v, want that node and %v", n.name, f.Text("node"), f.Bool("here"), n == nodes[0])
		}
	}
}
