//go:build integration

package faults

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/archive"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// socketURL makes a database for nodes in networks of their own: the URL leads to the server's Unix socket.
func socketURL(t *testing.T, db *storetest.Postgres) string {
	return db.URL(t) + "&host=" + url.QueryEscape(db.SQL(t, "postgres", "SHOW unix_socket_directories"))
}

// importSleepers imports copies of one exported account into a new store. It returns the flag with which nodes use that store.
func importSleepers(t *testing.T, kind string, players int) (arg string) {
	dir := t.TempDir()
	into, arg := "--data-dir="+filepath.Join(dir, "a"), "--data-dir="+filepath.Join(dir, "{node}")
	if kind == "postgres" {
		tier.Require(t, tier.Full)
		into = "--store=" + socketURL(t, storetest.StartPostgres(t))
		arg = into
	}

	from := "--data-dir=" + t.TempDir()
	w := run(t, 1, cluster.NodesOptions{Args: []string{from}})
	ctx, stop := context.WithTimeout(t.Context(), 15*time.Minute)
	defer stop()

	_, err := w.depositOnce(ctx, "ann", "1")
	_, _, stopped := w.nodes.Terminate("a", time.Minute)
	binary := testkit.Gamed(t)
	out, exported := exec.CommandContext(ctx, binary, "store", "export", from).Output()
	var line archive.Line
	w.must(errors.Join(err, stopped, exported, json.Unmarshal(out, &line)))

	var lines bytes.Buffer
	for i := range players {
		line.Key = "player/" + sleeper(i)
		line.Parts = nil
		line.Partition = shard.PartitionOf(line.Key)
		w.must(json.NewEncoder(&lines).Encode(line))
	}

	imports := exec.CommandContext(ctx, binary, "store", "import", into)
	imports.Stdin = &lines
	w.must(imports.Run())
	return arg
}

// TestEagerRestore starts from a store with many accounts. All must be loaded before they receive a message.
func TestEagerRestore(t *testing.T) {
	timed(t)
	players := size(500, 100_000)
	for _, kind := range []string{"files", "postgres"} {
		t.Run(kind, func(t *testing.T) {
			s := &stored{balance: 1, world: alone(t, 3, 0,
				cluster.NodesOptions{AtOnce: true, Args: []string{importSleepers(t, kind, players), "--restore", "eager", "--expect", "3"}})}
			s.must(s.inMemory(players))
			s.note("%d players are in memory", players)
			s.must(s.wake())
		})
	}
}

// TestBackupNumbers takes a backup of three nodes, while 100 players make 500 deposits a second. It has a million accounts.
func TestBackupNumbers(t *testing.T) {
	tier.Require(t, tier.Full)
	const accounts = 1_000_000

	for _, kind := range []string{"files", "postgres"} {
		t.Run(kind, func(t *testing.T) {
			w := run(t, 1, cluster.NodesOptions{Args: []string{importSleepers(t, kind, accounts)}})
			w.must(errors.Join(w.nodes.StartAll(t.Context(), "b", "c"), w.nodes.AwaitHealthy(t.Context(), 10*time.Minute)))
			w.note("all nodes have caught up")
			players := w.logIn(100)
			p99 := func(ctx context.Context, d time.Duration) time.Duration {
				times := crowd(ctx, players, d, 200*time.Millisecond, "bank:", "deposit")
				return times[len(times)*99/100]
			}
			p99(t.Context(), 10*time.Second) // the stores settle, and the heaps grow to their size
			before := p99(t.Context(), 15*time.Second)

			var during time.Duration
			grown := make([]int, 3)
			ctx, stop := context.WithCancel(t.Context())
			var watchers sync.WaitGroup
			watchers.Go(func() { during = p99(ctx, time.Hour) })

			for i, name := range w.nodes.Alive() {
				watchers.Go(func() { grown[i] = growth(ctx, w.nodes.Process(name).Pid()) })
			}

			began := time.Now()
			out, err := w.nodes.Command("a", "backup", filepath.Join(t.TempDir(), "backup")).Output()
			took := time.Since(began)
			stop()
			watchers.Wait()
			w.must(err)
			w.note("%s%v; the nodes grew by %d MB; p99 of deposits %v, before %v", out, took, grown, during, before)
			tier.ReportTime(t, fmt.Sprintf("a backup of %d accounts", accounts), took, time.Minute)
			tier.ReportTime(t, "p99 of deposits during the backup", during, 2*before)

			if slices.Max(grown) > 100 {
				t.Errorf("memory growth during the backup = %v MB, want at most 100 MB per node", grown)
			}
		})
	}
}

// growth returns by how many MB the resident memory of a process grows at most, until ctx is done.
func growth(ctx context.Context, pid int) int {
	resident := func() (pages int) {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/statm", pid)) // on an error the result is 0
		_, _ = fmt.Sscan(string(text), new(int), &pages)
		return pages
	}

	first := resident()
	most := 0
	for wait.Sleep(ctx, 50*time.Millisecond) {
		most = max(most, resident()-first)
	}
	return most * os.Getpagesize() / 1e6
}

// TestDurableCalls_RecoverInTime measures how long 60 players need for a deposit after a fault, while 30 others keep the nodes writing.
func TestDurableCalls_RecoverInTime(t *testing.T) {
	tier.Require(t, tier.Full)
	primary := storetest.StartPostgres(t)
	url := primary.URL(t)
	testkit.Must(t, exec.CommandContext(t.Context(), testkit.Gamed(t), "store", "migrate", "--store", url).Run())
	standby := primary.Standby(t) // it has the tables, and misses all later writes
	s := &stored{world: run(t, 3,
		cluster.NodesOptions{Args: []string{"--store", strings.Replace(url, primary.Addr(), primary.Addr()+","+standby.Addr(), 1)}})}
	ctx, stop := context.WithCancel(t.Context())
	var busy sync.WaitGroup
	defer busy.Wait()
	defer stop()

	players := s.logIn(30)
	busy.Go(func() { crowd(ctx, players, time.Hour, 50*time.Millisecond, "bank:", "deposit") })
	measure := func(what string, fault func()) {
		s.must(s.wake())
		began := time.Now()
		fault()
		s.must(s.wake())
		tier.CheckTime(t, "all have deposited after "+what, time.Since(began), 10*time.Second)
	}

	measure("a demotion", func() {
		primary.SQL(t, url, "ALTER SYSTEM SET default_transaction_read_only = on")
		primary.SQL(t, url, "SELECT pg_reload_conf()")
		standby.SQL(t, url, "SELECT pg_promote()")
	})
	measure("a silent node", func() { s.must(s.nodes.Freeze("c")) })
}

// crowd lets players call with a mean pause. It returns the sorted times of the calls that succeeded.
func crowd(ctx context.Context, players []*client.Client, d, pause time.Duration, topic, event string) (times []time.Duration) {
	ctx, stop := context.WithTimeout(ctx, d)
	defer stop()

	var mu sync.Mutex
	var all sync.WaitGroup
	payload := part.NewMap().Int("amount", 1).Payload()
	for _, c := range players {
		all.Go(func() {
			// With equal pauses all would call at the same moment, and wait for each other.
			for call := 0; wait.Sleep(ctx, pause/2+tier.Draw(pause, c.Player(), call)); call++ {
				began := time.Now()
				if _, err := c.Call(ctx, topic, event, payload); err == nil {
					mu.Lock()
					times = append(times, time.Since(began))
					mu.Unlock()
				}
			}
		})
	}

	all.Wait()
	slices.Sort(times)
	return times
}

func (w *world) logIn(count int) (players []*client.Client) {
	for i := range count {
		c, err := client.Dial(w.t.Context(), w.nodes.Alive(), client.Options{Name: fmt.Sprint("p", i), Dialer: w.nodes.Dial})
		w.must(err)
		w.t.Cleanup(func() { _ = c.Close() })
		players = append(players, c)
	}
	return players
}

// BenchmarkStore measures durable deposits, and what a failing database costs other calls. Each case runs once, for a fixed time.
func BenchmarkStore(b *testing.B) {
	db := storetest.StartPostgres(b)
	for kind, arg := range map[string]string{"files": "--data-dir=" + filepath.Join(b.TempDir(), "{node}"),
		"postgres": "--store=" + db.URL(b)} {
		b.Run("deposits "+kind, func(b *testing.B) {
			w := run(b, 3, cluster.NodesOptions{Args: []string{arg}})
			times := crowd(b.Context(), w.logIn(500), 10*time.Second, 20*time.Millisecond, "bank:", "deposit")
			b.ReportMetric(float64(len(times))/10, "deposits/s")
			b.ReportMetric(times[len(times)*99/100].Seconds()*1e3, "p99-ms")
		})
	}

	var slowed atomic.Bool
	var brake sync.WaitGroup
	slowDown := func(b testing.TB) {
		slowed.Store(true)
		brake.Go(func() {
			for slowed.Load() {
				db.Pause(b)
				wait.Sleep(b.Context(), 500*time.Millisecond)
				db.Resume(b)
				wait.Sleep(b.Context(), 5*time.Millisecond)
			}
		})
	}

	for fault, do := range map[string][2]func(testing.TB){"dead": {db.Stop, db.Start}, "hung": {db.Pause, db.Resume},
		"slow": {slowDown, func(testing.TB) { slowed.Store(false); brake.Wait() }}} {
		b.Run("echo "+fault, func(b *testing.B) {
			w := run(b, 1, cluster.NodesOptions{Args: []string{"--store", db.URL(b)}})
			players := w.logIn(110)
			p99 := func() float64 {
				var saving sync.WaitGroup
				defer saving.Wait()
				saving.Go(func() { crowd(b.Context(), players[100:], 4*time.Second, 200*time.Millisecond, "bank:", "deposit") })
				times := crowd(b.Context(), players[:100], 4*time.Second, 20*time.Millisecond, "echo:", "echo")
				return times[len(times)*99/100].Seconds()
			}

			var ratios []float64
			for range 5 {
				well := p99()
				do[0](b)
				ill := p99()
				b.Logf("p99 %.2f ms, then %.2f ms", well*1e3, ill*1e3)
				ratios = append(ratios, ill/well)
				do[1](b)
				w.must(w.says("store", false))
			}

			slices.Sort(ratios)
			b.ReportMetric(ratios[2], "p99/healthy-p99")
		})
	}
}

// TestStore_DayOfPlayers lets waves of new players deposit, and kills a node after each wave. No player may stay in memory, and the
// heap of a node that runs all the time must not grow with the number of players that it has seen.
func TestStore_DayOfPlayers(t *testing.T) {
	tier.Require(t, tier.Full)
	s := &stored{dir: t.TempDir()}
	s.start(t, "files", 3, 0, nil) // not in parallel, because the waves saturate the machine
	ctx, stop := context.WithTimeout(t.Context(), 10*time.Minute)
	defer stop()

	// With the default sampling rate, liveHeap would miss some of Pebble's blocks.
	s.must(s.cutPower("a"))
	s.must(s.nodes.Start(ctx, "a", cluster.StartOptions{Env: []string{"GODEBUG=memprofilerate=1024"}}))
	s.must(s.nodes.AwaitHealthy(ctx, testkit.Timeout))

	const waves, each = 6, 5000
	var heaps []int
	for wave := range waves {
		var all sync.WaitGroup
		for n := range 100 {
			all.Go(func() {
				for i := range each / 100 {
					if _, err := s.depositOnce(ctx, fmt.Sprint("p", wave, "-", n, "-", i), "1"); err != nil {
						t.Error(err)
						return
					}
				}
			})
		}
		all.Wait()
		s.must(errors.Join(s.cutPower("c"), s.powerOn("c"), s.inMemory(0)))
		heaps = append(heaps, s.liveHeap("a"))
		s.note("node a after %d players: %d KiB of heap", (wave+1)*each, heaps[wave]>>10)
	}

	if grown := (heaps[waves-1] - heaps[1]) / ((waves - 2) * each); grown > 50 { // the first waves fill buffers
		t.Errorf("the heap grew by %d bytes for each player, want at most 50", grown)
	}
}

// liveHeap returns the bytes on a node's heap, without garbage and without Pebble's memtables and cache. Those have a fixed limit, and grow
// to it in steps of megabytes. Pebble keeps them on Go's heap only in a build without cgo.
func (s *stored) liveHeap(node string) (bytes int) {
	var profile string
	for range 2 { // the second collection empties the pools
		s.must(s.get(s.t.Context(), node, "/debug/pprof/heap?debug=1&gc=1", &profile))
	}
	_, profile, _ = strings.Cut(profile, "\n") // skip the totals
	_, rest, _ := strings.Cut(profile, "# HeapAlloc = ")
	_, err := fmt.Sscan(rest, &bytes)
	s.must(err)

	for record := range strings.SplitSeq(profile, "\n\n") { // each is a line "OBJECTS: BYTES …", and the stack that allocated them
		if strings.Contains(record, "/pebble/v2/internal/manual.New") {
			var objects, size int
			_, err := fmt.Sscanf(record, "%d: %d", &objects, &size)
			s.must(err)
			bytes -= size
		}
	}
	return bytes
}
