//go:build integration

package faults

import (
	"bytes"
	"encoding/json"
	"log/slog"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/client"
	"gamed/game"
	"gamed/game/monitor"
	"gamed/games"
	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/cli"
	"gamed/internal/cli/catalog"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// serveMonitorGame makes this test binary a gamed with the games till and watcher. Players of watcher monitor others and report the
// notifications that they receive.
func serveMonitorGame() {
	if len(os.Args) > 1 && !strings.HasPrefix(os.Args[1], "-") {
		all := catalog.Of(games.With(tillGame, arenaGame, seasonGame, mineGame, watcherGame)...)
		os.Exit(cli.Program{Games: all}.Main(os.Args[1:]))
	}
}

var watcherGame = game.Game{Name: "watcher", PlayerParts: game.OutliveRoom, Room: game.RoomOf[game.None](), Player: game.PlayerOf(
	game.On("watch", func(_ *lookout, c *game.PlayerContext, in watchTarget) (uint64, error) {
		return monitor.Watch(c, game.Address{Player: in.Player, Topic: in.Topic})
	}),
	game.On("node", func(_ *lookout, c *game.PlayerContext, in watchTarget) (uint64, error) {
		return monitor.WatchNode(c, in.Node)
	}),
	game.On("panic", func(*lookout, *game.PlayerContext, game.None) (game.None, error) { panic("meant") }),
	game.On("block", (*lookout).block),
	monitor.OnDown((*lookout).pushDown),
)}

// lookout counts the Downs that it gets.
type lookout struct{ Heard int }

type watchTarget struct {
	Player, Topic, Node string `msgpack:",optional"`
}

// blockage says how long a handler blocks: for a time, and then while a file exists.
type blockage struct {
	MS    int    `msgpack:",optional"`
	While string `msgpack:",optional"`
}

func (*lookout) block(_ *game.PlayerContext, in blockage) (game.None, error) {
	time.Sleep(time.Duration(in.MS) * time.Millisecond)
	for _, err := os.Stat(in.While); err == nil; _, err = os.Stat(in.While) {
		slog.Info("blocked by a file")
		time.Sleep(100 * time.Millisecond)
	}
	return game.None{}, nil
}

func (l *lookout) pushDown(c *game.PlayerContext, d monitor.Down) {
	l.Heard++
	c.Push("down", map[string]any{"of": d.Of.Player + d.Of.Topic + d.Node, "reason": d.Reason, "n": l.Heard})
}

// startMonitorGame starts a cluster that has the game watcher.
func startMonitorGame(t *testing.T, count int, o cluster.NodesOptions) *world {
	t.Helper()
	o.Binary = itself(t)
	w := build(t, count, 0, o)
	return w
}

// itself returns the path of this test's binary, which the nodes run.
func itself(t *testing.T) string {
	t.Helper()
	file, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	return file
}

// named returns a name whose key has this owner and this copy; "" means any. It skips names for which key returns "".
func (w *world) named(prefix, owner, copyNode string, key func(name string) string) string {
	w.t.Helper()
	s := w.nodes.FetchViews(w.t.Context(), owner)[0]
	if s.Err != nil {
		w.t.Fatal(s.Err)
	}

	for i := range 10_000 {
		name := prefix + strconv.Itoa(i)
		k := key(name)
		if p := shard.PartitionOf(k); k != "" && s.Owner[p] == owner && (copyNode == "" || s.Copy[p] == copyNode) {
			return name
		}
	}

	w.t.Fatalf("found no name with owner %q and copy %q", owner, copyNode)
	return ""
}

func playerKey(name string) string { return "player/" + name }

// watcher is a client that plays watcher or chats.
type watcher struct {
	*client.Client
	t testing.TB

	mu    sync.Mutex // guards heard
	heard []string
}

// watcher logs in. The client prefers the first node while that is running.
func (w *world) watcher(name string, at ...string) *watcher {
	w.t.Helper()
	p := &watcher{t: w.t}
	c, err := client.Dial(w.t.Context(), at, client.Options{Name: name, Dialer: w.nodes.Dial,
		CallTimeout: 15 * time.Second, BackoffMax: time.Second,
		OnPush: func(x client.Push) {
			f := x.Payload.Fields()
			p.mu.Lock()
			defer p.mu.Unlock()
			switch x.Event {
			case "down":
				p.heard = append(p.heard, f.Text("of")+" "+f.Text("reason"))
			case "said":
				p.heard = append(p.heard, f.Text("text"))
			}
		}})
	if err != nil {
		w.t.Fatalf("%s: %v", name, err)
	}

	p.Client = c
	w.t.Cleanup(func() { _ = c.Close() }) // an error does not matter: the nodes may be gone
	return p
}

func (p *watcher) call(topic, event string, payload any) {
	p.t.Helper()
	if payload == nil {
		payload = part.EmptyMap
	}
	if _, err := p.Call(p.t.Context(), topic, event, payload); err != nil {
		p.t.Fatalf("%s: %s %s: %v", p.Player(), topic, event, err)
	}
}

// watch monitors a player, a topic or a node.
func (p *watcher) watch(what, name string) {
	p.t.Helper()
	event := "watch"
	if what == "node" {
		event = what
	}
	p.call("watcher:", event, part.NewMap().Text(what, name))
}

// all returns the notifications and chat messages that the player has received, sorted.
func (p *watcher) all() []string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Sorted(slices.Values(p.heard))
}

// told waits until the player has len(want) notifications. It fails the test if they differ from want.
func (p *watcher) told(want ...string) {
	p.t.Helper()
	slices.Sort(want)
	wait.Within(p.t.Context(), 45*time.Second, func() bool { return len(p.all()) >= len(want) })
	if got := p.all(); !slices.Equal(got, want) {
		p.t.Fatalf("notifications of %s = %q, want %q", p.Player(), got, want)
	}
}

// TestMonitors checks that a part is notified once that a monitored entity has ended, even if a node is paused or killed: the node of the
// part, or that of the monitored entity.
func TestMonitors(t *testing.T) {
	w := startMonitorGame(t, 3, cluster.NodesOptions{})
	roomKey := func(name string) string { return "watcher/" + name }
	ann := w.watcher(w.named("ann", "b", "c", playerKey), "c")
	bob := w.watcher(w.named("bob", "a", "c", playerKey), "c")
	zoe := w.watcher(w.named("zoe", "a", "c", playerKey), "c")
	eve := w.watcher(w.named("eve", "b", "c", playerKey), "c") // her entity must die with b
	room := "watcher:" + w.named("hall", "b", "c", roomKey)
	ann.call(room, "join", nil)
	eve.watch("player", bob.Player())
	zoe.watch("player", ann.Player())
	zoe.watch("topic", room)
	zoe.watch("node", "b")
	zoe.watch("node", "x")
	want := []string{"x noproc"}
	zoe.told(want...)

	stops := []time.Duration{8 * time.Second}
	if tier.IsFull() { // on a busy machine a pause of one second may become three
		stops = append([]time.Duration{time.Second}, stops...)
	}

	for _, stop := range stops {
		if err := w.nodes.Freeze("b"); err != nil {
			t.Fatal(err)
		}
		wait.Sleep(t.Context(), stop)
		if err := w.nodes.Thaw("b"); err != nil {
			t.Fatal(err)
		}
		w.must(w.whole(t.Context(), time.Now()))
		if stop > 2*time.Second { // the node was replaced meanwhile, so the test monitors it again
			want = append(want, "b noconnection")
		}
		zoe.told(want...)
		w.note("b was stopped for %v", stop)
	}

	zoe.watch("node", "b")
	for _, key := range []string{playerKey(ann.Player()), playerKey(eve.Player()), roomKey(room[len("watcher:"):])} {
		if owner, copyNode, err := w.nodes.Locate(t.Context(), key); err != nil || owner != "b" || copyNode == "" {
			t.Fatalf("Locate(%s) = %q, %q, %v, want owner b and a copy", key, owner, copyNode, err)
		}
	}

	if _, err := w.nodes.Kill("b"); err != nil {
		t.Fatal(err)
	}

	w.note("b is killed")
	want = append(want, "b noconnection")
	zoe.told(want...)
	zoe.watch("node", "b")
	want = append(want, "b noproc")
	zoe.told(want...)
	_ = bob.Close()
	eve.told(bob.Player() + " ended")
	ann.call(room, "leave", nil)
	want = append(want, room+" ended")
	zoe.told(want...)
	_ = ann.Close()
	want = append(want, ann.Player()+" ended")
	zoe.told(want...)
	zoe.watch("node", "y")
	zoe.told(append(want, "y noproc")...)
	w.note("zoe received %q", want)
}

// TestMonitors_NetworkPartition checks monitors in a network partition. The part on the side of the player's client is notified once, and
// nothing more comes after the heal.
func TestMonitors_NetworkPartition(t *testing.T) {
	t.Parallel()
	for _, policy := range []string{"available", "quorum"} {
		t.Run(policy, func(t *testing.T) {
			w := startMonitorGame(t, 3, cluster.NodesOptions{Args: []string{"--policy", policy, "--expect", "3"}})
			ann := w.watcher(w.named("ann", "b", "a", playerKey), "b", "c")
			zoe := w.watcher(w.named("zoe", "a", "b", playerKey), "b", "c")
			zoe.watch("player", ann.Player())
			zoe.watch("node", "a")
			zoe.watch("node", "c")

			if err := w.split("silence", []string{"a"}, []string{"b", "c"}); err != nil {
				t.Fatal(err)
			}

			want := []string{"a noconnection"}
			zoe.told(want...)
			if err := w.heal(t.Context()); err != nil {
				t.Fatal(err)
			}

			_ = ann.Close()
			want = append(want, ann.Player()+" ended")
			zoe.told(want...)
			if _, err := w.nodes.Kill("c"); err != nil {
				t.Fatal(err)
			}

			want = append(want, "c noconnection")
			zoe.told(want...)
			zoe.watch("node", "c")
			zoe.told(append(want, "c noproc")...)
		})
	}
}

// ask runs a gamed command on a node's host and decodes its JSON output.
func (w *world) ask(node string, into any, args ...string) (code int) {
	w.t.Helper()
	cmd := w.nodes.Command(node, append(args, "-o", "json")...)
	var problem bytes.Buffer
	cmd.Stderr = &problem
	out, err := cmd.Output()
	if _, exited := err.(*exec.ExitError); err != nil && !exited || json.Unmarshal(out, into) != nil {
		w.t.Fatalf("gamed %v: error = %v, stdout = %q, stderr = %q, want JSON output", args, err, out, problem.Bytes())
	}
	return cmd.ProcessState.ExitCode()
}

// TestSupervision_CoversAllNodes checks that every node shows the panics of all nodes, and the players in quarantine.
func TestSupervision_CoversAllNodes(t *testing.T) {
	w := startMonitorGame(t, 3, cluster.NodesOptions{})
	var tree admin.Supervision
	if code := w.ask("c", &tree, "supervision"); code != 0 || len(tree.Nodes) != 3 {
		t.Fatalf("gamed node supervision = exit code %d, %+v, want 0 and 3 nodes", code, tree)
	}

	bad := w.watcher(w.named("bad", "a", "b", playerKey), "c")
	for quarantine := range 3 { // quarantines of 1, 2 and 4 s
		for panics := 0; panics < 5; {
			_, err := bad.Call(t.Context(), "watcher:", "panic", part.EmptyMap)
			switch code, known := client.CodeOf(err); {
			case known && code == protocol.CodeInternal:
				panics++
			case err == nil || t.Context().Err() != nil:
				t.Fatalf("quarantine %d: Call(panic) = %v, want code internal", quarantine, err)
			}
		}
	}

	if code := w.ask("b", &tree, "supervision"); code != 1 || len(tree.Nodes[0].Quarantined) != 1 ||
		tree.Nodes[0].Quarantined[0].Key != playerKey(bad.Player()) ||
		tree.Nodes[0].Quarantines != 3 || tree.Nodes[0].DeadLetters != 15 ||
		len(tree.Nodes[1].Quarantined)+len(tree.Nodes[2].Quarantined) > 0 {
		t.Fatalf("gamed node supervision = exit code %d, %+v, want 1, and only on a: 1 player, 3 quarantines, 15 dead letters", code, tree)
	}

	var letters admin.DeadLettersPage
	w.ask("b", &letters, "deadletters")
	if letters.Total != 15 || letters.DeadLetters[0].Node != "a" ||
		letters.DeadLetters[0].Cause != "meant" || letters.DeadLetters[0].Quarantined == nil {
		t.Fatalf("gamed cluster deadletters = %+v, want 15, the first from node a with its cause and quarantine", letters)
	}
}
