package tier

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
)

// Fuzzer is a testing.F whose corpus can be extended by mutations that depend only on GAMED_SEED. The inputs of go test -fuzz depend on
// timing, so it could fail a change for an old bug, and pass on the next run.
type Fuzzer struct {
	*testing.F
	corpus [][]any
}

// NewFuzzer wraps the argument of a fuzz test.
func NewFuzzer(f *testing.F) *Fuzzer { return &Fuzzer{F: f} }

// Add is testing.F.Add.
func (f *Fuzzer) Add(args ...any) {
	f.corpus = append(f.corpus, args)
	f.F.Add(args...)
}

// Fuzz is testing.F.Fuzz. It first adds as many mutations as GAMED_MUTATIONS says. It mutates strings, byte slices, uint8 and uint64.
func (f *Fuzzer) Fuzz(target any) {
	f.Helper()
	count, err := strconv.Atoi(cmp.Or(os.Getenv("GAMED_MUTATIONS"), "0"))
	if err != nil || len(f.corpus) == 0 {
		f.Fatalf("GAMED_MUTATIONS must be a number, and the corpus must have an entry: %v", err)
	}

	random := rand.New(rand.NewPCG(FirstSeed(), 0))
	for i := range count {
		args := slices.Clone(f.corpus[i%len(f.corpus)])
		for range 1 + random.IntN(4) {
			at := random.IntN(len(args))
			args[at] = mutate(random, args[at])
		}
		f.F.Add(args...)
	}
	f.F.Fuzz(target)
}

func mutate(random *rand.Rand, value any) any {
	switch v := value.(type) {
	case []byte:
		return mutateBytes(random, v)
	case string:
		return string(mutateBytes(random, []byte(v)))
	case uint8:
		return v ^ 1<<random.IntN(8)
	case uint64:
		return random.Uint64()
	}
	return value
}

// mutateBytes returns a copy of b in which a short range is replaced.
func mutateBytes(random *rand.Rand, b []byte) []byte {
	from := random.IntN(len(b) + 1)
	to := min(from+random.IntN(4), len(b))
	var replacement []byte
	switch random.IntN(5) {
	case 0:
		to = len(b)
	case 1: // a length or a number at its limit
		replacement = bytes.Repeat([]byte{[]byte{0, 0x7f, 0x80, 0xff}[random.IntN(4)]}, to-from)
	case 2:
		source := b[random.IntN(len(b)+1):]
		replacement = source[:random.IntN(len(source)+1)]
	case 3:
		to = min(from+1, len(b))
		replacement = []byte{byte(random.Uint32())}
	}
	return slices.Concat(b[:from], replacement, b[to:])
}
