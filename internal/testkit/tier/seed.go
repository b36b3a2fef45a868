package tier

import (
	"cmp"
	"flag"
	"fmt"
	"hash/fnv"
	"iter"
	"math/rand/v2"
	"os"
	"runtime/debug"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"
)

// ParseSeed returns the seed for a value of GAMED_SEED. The empty value is 1.
func ParseSeed(text string) (uint64, error) {
	seed, err := strconv.ParseUint(cmp.Or(text, "1"), 10, 63)
	if err != nil || seed == 0 {
		return 0, fmt.Errorf("GAMED_SEED is %q: use a whole number from 1 on", text)
	}
	return seed, nil
}

// FirstSeed returns the seed of this run, for a test that prints Replay itself.
func FirstSeed() uint64 {
	Current() // a wrong GAMED_TIER must not pass unnoticed in a package that only takes seeds
	seed, err := ParseSeed(os.Getenv("GAMED_SEED"))
	exitOn(err)
	return seed
}

// seeded has the running tests that have called Seed, so that each prints its command only once.
var seeded sync.Map

// Seed returns the seed of this run. If the test fails, it prints how to replay it.
func Seed(t testing.TB) uint64 {
	seed := FirstSeed()
	if _, isKnown := seeded.LoadOrStore(t, true); isKnown {
		return seed
	}

	t.Cleanup(func() {
		seeded.Delete(t)
		if t.Failed() {
			t.Log(Replay(t, seed))
		}
	})
	return seed
}

// Draw returns a number from 0 to n-1 that depends only on the seed of this run and on the labels. It is for goroutines and subprocesses,
// which would call a shared generator in a different order each time.
func Draw[N ~int | ~int64](n N, labels ...any) N {
	stream := fnv.New64a()
	fmt.Fprintln(stream, labels...)
	return N(rand.New(rand.NewPCG(FirstSeed(), stream.Sum64())).Int64N(int64(n)))
}

// Seeds yields count seeds, beginning with that of this run. It yields more until the time atLeast has passed. It stops at the first
// seed that fails the test, and prints how to replay that one. Do not call it in fake time.
func Seeds(t testing.TB, count int, atLeast time.Duration) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		seed, end := FirstSeed(), time.Now().Add(atLeast)
		defer func() { // also after t.Fatal
			if t.Failed() {
				t.Log(Replay(t, seed))
			}
		}()

		for done := 0; done < count || time.Now().Before(end); done++ {
			if !yield(seed) || t.Failed() {
				return
			}
			seed++
		}
	}
}

// Replay returns a sentence with the command that runs a test again with a seed, from any folder of the module.
func Replay(t testing.TB, seed uint64) string {
	name, _, _ := strings.Cut(t.Name(), "/")
	importPath, tags := ".", "integration"
	if build, ok := debug.ReadBuildInfo(); ok {
		importPath = strings.TrimSuffix(build.Path, ".test")
		for _, setting := range build.Settings {
			if setting.Key == "-tags" { // a seed of the simulator has another history with fewpartitions
				tags = setting.Value
			}
		}
	}
	return fmt.Sprintf("to replay, run: GAMED_TIER=%s GAMED_SEED=%d go test -tags %s -count=1 %s -run '^%s$'",
		Current(), seed, tags, importPath, name)
}

var rapidOnce sync.Once

// SeedRapid gives the seed of this run to the library rapid. Call it before rapid.Check. The flag -rapid.seed still wins.
func SeedRapid(t testing.TB) {
	seed := Seed(t)
	rapidOnce.Do(func() {
		if setting := flag.Lookup("rapid.seed").Value; setting.String() == "0" {
			exitOn(setting.Set(strconv.FormatUint(seed, 10)))
		}
	})
}

// SoakTime returns how long the soak test and the simulations should run, according to GAMED_MINUTES. It is 0 if that is not set.
func SoakTime() time.Duration {
	text := os.Getenv("GAMED_MINUTES")
	length, err := time.ParseDuration(cmp.Or(text, "0") + "m")
	if err != nil || length < 0 {
		exitOn(fmt.Errorf("GAMED_MINUTES is %q: use a number of minutes, such as 30", text))
	}
	return length
}
