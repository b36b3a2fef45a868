// Command hunt runs fresh seeds of the simulator's random scenarios on all cores. Run it in the module's root, as make hunt does:
//
//	go run ./test/hunt [-minutes 10] [-only REGEXP] [-seed N]
//
// It goes on after a failure, and ends with a command that replays each kind of failure. The exit code is 1 if a seed has failed, or if
// a kind of fault was asked for often and never happened.
package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"sync"
	"time"
)

// profile is a test of test/sim that draws its scenario from the seed.
type profile struct {
	test string
	tags string // the build tags
}

// The build tags. With 17 partitions instead of 1,021 a seed costs half as much.
const (
	all = "integration"
	few = "integration,fewpartitions"
)

// profiles get equal shares of the time, so one that is listed twice gets more.
var profiles = []profile{
	{test: "TestSimAimed", tags: few},
	{test: "TestSimAimed_Disks", tags: few},
	{test: "TestSimAimed_Life", tags: few},
	{test: "TestSimAimed_BadDisk", tags: few},
	{test: "TestSimAimed_Members", tags: few},
	{test: "TestSimSwarm", tags: few},
	{test: "TestSim", tags: few},
	{test: "TestSimAimed_Database", tags: few},
	{test: "TestSimAimed_Swarm", tags: few},
	{test: "TestSimAimed_Calls", tags: few},
	{test: "TestSimAimed_Streams", tags: few},
	{test: "TestSimAimed_Alarms", tags: few},
	{test: "TestSimAimed_Pushes", tags: few},
	{test: "TestSimShow_CheatersAndFaults", tags: few},
	{test: "TestSimConnections", tags: few},
	{test: "TestSimAimed", tags: few},
	{test: "TestSimAimed_Stall", tags: few},
	{test: "TestSimAimed_Bridges", tags: few},
	{test: "TestSimSessions", tags: few},
	{test: "TestSimOneBadDisk", tags: few},
	{test: "TestSimAlarms_FireOnceThroughFaults", tags: few},
	{test: "TestSimGray_RandomFaults", tags: few},
	{test: "TestSimAimed_Life", tags: all},
	{test: "TestSimViews", tags: few},
	{test: "TestSim", tags: all},
}

const (
	turn         = 4 * time.Second // for which one process tries seeds of one profile
	seedsPerTurn = 10_000          // more than a turn can use
	hangTime     = 5 * time.Minute // after its turn, until a process counts as hung
)

type options struct {
	length       time.Duration
	only         *regexp.Regexp
	firstSeed    uint64
	processes    int
	stopsAtFirst bool
}

func main() {
	minutes := flag.Float64("minutes", 10, "how long to hunt, after the build")
	only := flag.String("only", "", "a regular expression that selects profiles, such as 'Disks|Life'")
	seed := flag.Uint64("seed", 1+rand.Uint64N(1e9)*seedsPerTurn, "the first seed; the default is random") //nolint:gosec // no secret
	processes := flag.Int("p", runtime.NumCPU(), "how many seeds run at a time")
	stopsAtFirst := flag.Bool("failfast", false, "stop after the first failure")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	selection, err := regexp.Compile(*only)
	if err == nil {
		err = run(ctx, options{length: time.Duration(*minutes * float64(time.Minute)), only: selection, firstSeed: *seed,
			processes: *processes, stopsAtFirst: *stopsAtFirst})
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "hunt:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, opt options) error {
	chosen := slices.DeleteFunc(slices.Clone(profiles), func(p profile) bool { return !opt.only.MatchString(p.String()) })
	if len(chosen) == 0 {
		return fmt.Errorf("no profile matches %q; test/hunt/main.go has their names", opt.only)
	}

	dir, err := os.MkdirTemp("", "hunt")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := build(ctx, dir, chosen); err != nil {
		return err
	}

	fmt.Printf("hunting for %v in %d processes, from seed %d; Ctrl-C ends it sooner\n", opt.length, opt.processes, opt.firstSeed)
	h := &hunter{opt: opt, dir: dir, profiles: chosen, results: newResults(os.Stdout)}
	var wg sync.WaitGroup
	for range opt.processes {
		wg.Go(func() { h.takeTurns(ctx) })
	}
	wg.Wait()
	return h.results.summarize()
}

func (p profile) String() string {
	return p.test + map[bool]string{true: ", 1,021 partitions"}[p.tags == all]
}

func (p profile) binary(dir string) string { return filepath.Join(dir, "sim-"+p.tags+".test") }

// replay returns the command that runs one seed, and prints its trace.
func (p profile) replay(seed uint64) string {
	return fmt.Sprintf("GAMED_TIER=full GAMED_SEED=%d go test -tags %s ./test/sim -v -run '%s$' -follow player/p0", seed, p.tags, p.test)
}

func build(ctx context.Context, dir string, chosen []profile) error {
	for _, p := range chosen {
		if _, err := os.Stat(p.binary(dir)); err == nil {
			continue
		}
		fmt.Printf("building the simulator with the tags %q\n", p.tags)
		out, err := exec.CommandContext(ctx, "go", "test", "-c", "-vet=off", "-tags", p.tags, "-o", p.binary(dir), "./test/sim").CombinedOutput()
		if err != nil {
			return fmt.Errorf("building the simulator: %w\n%s", err, out)
		}
	}
	return nil
}

// hunter hands out turns. Any goroutine may call its methods.
type hunter struct {
	opt      options
	dir      string
	profiles []profile

	mu      sync.Mutex // guards what follows
	turns   int
	results *results
}

func (h *hunter) takeTurns(ctx context.Context) {
	for {
		p, firstSeed, ok := h.nextTurn()
		if !ok || ctx.Err() != nil {
			return
		}

		seeds, cpu := h.runTurn(ctx, p, firstSeed)
		h.mu.Lock()
		h.results.add(p, seeds, cpu)
		h.mu.Unlock()
	}
}

func (h *hunter) nextTurn() (p profile, firstSeed uint64, ok bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.results.began) >= h.opt.length || h.opt.stopsAtFirst && len(h.results.failures) > 0 {
		return profile{}, 0, false
	}

	number := h.turns
	h.turns++
	return h.profiles[number%len(h.profiles)], h.opt.firstSeed + uint64(number)*seedsPerTurn, true
}

// runTurn runs one process. Each simulation needs a process to itself, because the scheduler and the bounds are global.
func (h *hunter) runTurn(ctx context.Context, p profile, firstSeed uint64) (seeds []seedResult, cpu time.Duration) {
	cmd := exec.CommandContext(ctx, p.binary(h.dir), "-test.run=^"+p.test+"$", fmt.Sprint("-test.timeout=", turn+hangTime),
		fmt.Sprint("-hunt=", turn))
	cmd.Dir = "test/sim"
	cmd.Env = append(cmd.Environ(), "GAMED_TIER=full", fmt.Sprint("GAMED_SEED=", firstSeed))
	out, err := cmd.CombinedOutput()
	if cmd.ProcessState != nil {
		cpu = cmd.ProcessState.UserTime() + cmd.ProcessState.SystemTime()
	}

	seeds, crash := parseTurn(out, firstSeed)
	if len(seeds) == 0 {
		err = cmp.Or(err, errors.New("the test has run no seed"))
	}
	if err != nil && ctx.Err() == nil {
		crash.Failure = cmp.Or(crash.Failure, err.Error())
		seeds = append(seeds, crash)
	}
	return seeds, cpu
}

// parseTurn returns the seeds that a process has finished. In case it has crashed, it also returns its last seed with the first line that
// is no result.
func parseTurn(out []byte, firstSeed uint64) (seeds []seedResult, crash seedResult) {
	crash.Seed = firstSeed
	lines := bufio.NewScanner(bytes.NewReader(out))
	lines.Buffer(nil, len(out)+1)
	for lines.Scan() {
		var r seedResult
		switch err := json.Unmarshal(lines.Bytes(), &r); {
		case err != nil && !bytes.HasPrefix(lines.Bytes(), []byte("--- FAIL")):
			crash.Failure = cmp.Or(crash.Failure, lines.Text())
		case r.IsDone:
			seeds = append(seeds, r)
		case r.Seed != 0:
			crash.Seed = r.Seed
		}
	}
	return seeds, crash
}
