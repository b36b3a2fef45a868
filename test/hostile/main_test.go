//go:build integration

package hostile

import (
	"math/rand/v2"
	"testing"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

func TestMain(m *testing.M) {
	serveFaulty()
	serveStorm()
	serveHoard()
	testkit.TakeTurn()
	testkit.Main(m, 12) // tests that run in parallel mostly wait for the server's timeouts
}

// random returns a separate random generator for each stream. A failed test prints the seed.
func random(t *testing.T, stream uint64) *rand.Rand {
	return rand.New(rand.NewPCG(tier.Seed(t), stream))
}

// patience is the default timeout for waits.
const patience = testkit.Timeout
