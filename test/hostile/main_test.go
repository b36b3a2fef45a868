package hostile

import (
	"flag"
	"math/rand/v2"
	"testing"
	"time"

	"gamed/test/testkit"
)

// full adds the tests that only the long run has.
var full = flag.Bool("hostile.all", false, "run all tests, also those that take long for what they rarely find")

// inFull skips a test that only the long run has; see make faults.
func inFull(t testing.TB) {
	t.Helper()
	if !*full {
		t.Skip("only with -hostile.all")
	}
}

// atMost returns the limit for a promised time. Only the long run enforces the promise itself.
func atMost(promised time.Duration) time.Duration { return testkit.Limit(*full, promised) }

var seed = flag.Uint64("hostile.seed", 1, "seed of the generators; make faults draws a new one")

func TestMain(m *testing.M) {
	serveFaulty()
	serveStorm()
	testkit.TakeTurn()
	testkit.Main(m, 12) // tests that run in parallel mostly wait for the server's timeouts
}

// random returns a separate random generator for each stream. A failed test prints the seed.
func random(t *testing.T, stream uint64) *rand.Rand {
	if stream == 0 {
		t.Cleanup(func() {
			if t.Failed() {
				t.Logf("seed: -hostile.seed=%d", *seed)
			}
		})
	}
	return rand.New(rand.NewPCG(*seed, stream))
}

// patience limits every wait that has no limit of its own.
const patience = testkit.Patience
