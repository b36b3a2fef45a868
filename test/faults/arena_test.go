//go:build integration

package faults

import (
	"context"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gamed/client"
	"gamed/game"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/internal/wire"
)

const (
	arenaTopic  = "arena:a"
	arenaPeriod = 50 * time.Millisecond
	arenaSize   = 1000
	arenaFood   = 600
	arenaSight  = 160 // in each direction: a player sees about a tenth of the arena
)

type arenaBody struct {
	X, Y float32
	Mass int
}

func (b arenaBody) isNear(other arenaBody, distance float32) bool {
	dx := b.X - other.X
	dy := b.Y - other.Y
	return dx*dx < distance*distance && dy*dy < distance*distance
}

// arena is a world in which players run around and eat.
type arena struct {
	Tick     int
	Owner    int // the process that ran the last tick
	Food     []arenaBody
	Cells    map[string]arenaBody
	Headings map[string]float32
}

type arenaView struct {
	Tick, Owner int
	Food        map[int]arenaBody
	Cells       map[string]arenaBody
}

func spawnBody(c *game.RoomContext) arenaBody {
	return arenaBody{X: arenaSize * c.Rand().Float32(), Y: arenaSize * c.Rand().Float32(), Mass: 1}
}

func (a *arena) advance(c *game.RoomContext) {
	a.Tick++
	a.Owner = os.Getpid()
	for name, cell := range a.Cells {
		sin, cos := math.Sincos(float64(a.Headings[name]))
		cell.X = min(max(cell.X+float32(2*cos), 0), arenaSize)
		cell.Y = min(max(cell.Y+float32(2*sin), 0), arenaSize)
		for i, food := range a.Food {
			if cell.isNear(food, 3) {
				cell.Mass++
				a.Food[i] = spawnBody(c)
			}
		}
		a.Cells[name] = cell
	}
}

func (a arena) viewForMember(c *game.RoomContext) arenaView {
	own := a.Cells[c.Player()]
	view := arenaView{Tick: a.Tick, Owner: a.Owner, Food: map[int]arenaBody{}, Cells: map[string]arenaBody{}}
	for id, food := range a.Food {
		if own.isNear(food, arenaSight) {
			view.Food[id] = food
		}
	}
	for name, cell := range a.Cells {
		if own.isNear(cell, arenaSight) {
			view.Cells[name] = cell
		}
	}
	return view
}

type arenaInput struct{ Heading float32 }

var arenaGame = game.Game{Name: "arena", Room: game.RoomOf(
	game.OnCreate(func(a *arena, c *game.RoomContext) {
		for range arenaFood {
			a.Food = append(a.Food, spawnBody(c))
		}
		c.SetTickInterval(arenaPeriod)
	}),
	game.OnJoin(func(a *arena, c *game.RoomContext, _ game.None) error {
		a.Cells[c.Player()] = spawnBody(c)
		return nil
	}),
	game.On("steer", func(a *arena, c *game.RoomContext, in arenaInput) (game.None, error) {
		a.Headings[c.Player()] = in.Heading
		return game.None{}, nil
	}),
	game.OnTick((*arena).advance),
	game.Sync(arena.viewForMember),
)}

// playArena lets a player join, and steer 20 times a second until the test ends.
func playArena(t testing.TB, nodes *cluster.Nodes, number int, o client.Options) {
	o.Name = fmt.Sprint("p", number)
	o.Dialer = nodes.Dial
	c, err := client.Dial(t.Context(), nodes.Names(), o)
	testkit.Must(t, err)
	t.Cleanup(c.Abort)
	_, err = c.Join(t.Context(), arenaTopic)
	testkit.Must(t, err)

	var steering sync.WaitGroup
	t.Cleanup(steering.Wait)
	steering.Go(func() {
		for heading := float32(number); wait.Sleep(t.Context(), arenaPeriod); heading += 0.02 {
			_ = c.Cast(arenaTopic, "steer", arenaInput{Heading: heading}) // it is lost while the client reconnects
		}
	})
}

// Each node is replaced in order, and then each is killed. No client sees an earlier tick after a later one, or two versions of one tick.
func TestTick_NeverRolledBack(t *testing.T) {
	timed(t)
	w := run(t, 3, cluster.NodesOptions{Binary: itself(t), Args: []string{"--data-dir", filepath.Join(t.TempDir(), "{node}")}})
	var ownerOfTick, owners sync.Map
	lastTicks := make([]atomic.Int64, size(6, 100))
	for i := range lastTicks {
		playArena(t, w.nodes, i, client.Options{OnSync: func(s client.Sync) {
			view := s.State.Fields()
			tick := view.Int("tick")
			owners.Store(view.Int("owner"), true)
			first, _ := ownerOfTick.LoadOrStore(tick, view.Int("owner"))
			if last := lastTicks[i].Swap(tick); tick < last || first != view.Int("owner") {
				t.Errorf("p%d sees tick %d of process %d after tick %d; process %d ran it first", i, tick, view.Int("owner"), last, first)
			}
		}})
	}

	awaitTicks := func() {
		goal := lastTicks[0].Load() + 10
		for i := range lastTicks {
			testkit.Await(t, "further ticks", func() bool { return lastTicks[i].Load() >= goal })
		}
	}

	for step, name := range append(w.nodes.Names(), w.nodes.Names()...) {
		awaitTicks()
		var err error
		if step < 3 {
			_, _, err = w.nodes.Terminate(name, time.Minute)
		} else {
			_, err = w.nodes.Kill(name)
		}
		testkit.Must(t, err)

		awaitTicks()
		testkit.Must(t, w.nodes.StartAll(t.Context(), name))
		testkit.Must(t, w.nodes.AwaitHealthy(t.Context(), 2*time.Minute))
	}

	awaitTicks()
	count := 0
	for range owners.Range {
		count++
	}
	if count < 3 {
		t.Errorf("owners of the room = %d, want at least 3", count)
	}
}

// BenchmarkArena measures the arena on real nodes. An operation is the period of one tick. It reports the cores that all nodes take, the
// ticks that a client sees in a second, and the bytes of a tick for one client.
func BenchmarkArena(b *testing.B) {
	for _, s := range []struct{ nodes, players int }{{1, 100}, {1, 200}, {3, 100}} {
		b.Run(fmt.Sprintf("nodes=%d/players=%d", s.nodes, s.players), func(b *testing.B) {
			binary, err := os.Executable()
			testkit.Must(b, err)
			nodes := testkit.StartNodes(b, cluster.NodesOptions{Binary: binary, Count: s.nodes})
			var pushes, bytes atomic.Int64
			for i := range s.players {
				playArena(b, nodes, i, client.Options{OnPush: func(p client.Push) {
					pushes.Add(1)
					bytes.Add(int64(len(wire.AppendPush(nil, p.Topic, p.Offset, p.Event, p.Payload))))
				}})
			}

			cpuBefore := readCPUSeconds(b, nodes)
			pushes.Store(0)
			bytes.Store(0)
			for b.Loop() {
				wait.Sleep(b.Context(), arenaPeriod)
			}

			seconds := b.Elapsed().Seconds()
			b.ReportMetric(float64(pushes.Load())/float64(s.players)/seconds, "ticks/s")
			b.ReportMetric(float64(bytes.Load())/float64(pushes.Load()), "bytes/tick")
			b.ReportMetric((readCPUSeconds(b, nodes)-cpuBefore)/seconds, "cores")
			b.ReportMetric(0, "ns/op")
		})
	}
}

func readCPUSeconds(b *testing.B, nodes *cluster.Nodes) (sum float64) {
	for _, name := range nodes.Names() {
		var page string
		testkit.Must(b, nodes.Admin(name).Do(context.Background(), http.MethodGet, "/metrics", &page))
		_, rest, _ := strings.Cut(page, "\nprocess_cpu_seconds_total ")
		text, _, _ := strings.Cut(rest, "\n")
		seconds, err := strconv.ParseFloat(text, 64)
		testkit.Must(b, err)
		sum += seconds
	}
	return sum
}
