package player

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"

	"gamed/internal/testkit/tier"
)

// TestReplyCache_MatchesModel compares the cached replies with a list that drops from its front.
func TestReplyCache_MatchesModel(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		r := rand.New(rand.NewPCG(rapid.Uint64().Draw(t, "seed"), 0))
		frame := func() []byte {
			n := 10 + r.IntN(100)
			switch r.IntN(50) {
			case 0:
				n = r.IntN(20_000)
			case 1:
				n = r.IntN(2)
			}
			return bytes.Repeat([]byte{byte(r.Uint32())}, n)
		}

		var a replyCache
		var model []cachedReply
		var dropped []uint64
		for ref := range uint64(rapid.IntRange(1, 600).Draw(t, "calls")) {
			k := cachedReply{ref: ref + 1, seq: ref + 1, fingerprint: r.Uint64(), frame: frame()}
			a.add(k.ref, k.fingerprint, k.frame)
			model = append(model, k)
			if len(model) > maxCachedReplies {
				dropped = append(dropped, model[0].ref)
				model = model[1:]
			}

			if r.IntN(100) == 0 {
				var list []cachedReply
				for _, k := range a.all() {
					k.frame = bytes.Clone(k.frame)
					list = append(list, k)
				}
				r.Shuffle(len(list), func(i, j int) { list[i], list[j] = list[j], list[i] })
				a.replaceAll(list)
			}
		}

		i := 0
		used := 0
		for at, k := range a.all() {
			if m := model[i]; k.ref != m.ref || k.seq != m.seq || k.fingerprint != m.fingerprint || !bytes.Equal(k.frame, m.frame) {
				t.Fatalf("reply %d of %d at %d = ref %d, seq %d, %d bytes, want ref %d, seq %d, %d bytes",
					i, len(model), at, k.ref, k.seq, len(k.frame), m.ref, m.seq, len(m.frame))
			}
			used += recordHeaderSize + len(k.frame)
			i++
		}

		if i != len(model) || len(a.pendingDeletes) != len(dropped) || len(dropped) > 0 && a.highestEvicted != dropped[len(dropped)-1] {
			t.Fatalf("cached, pendingDeletes, highestEvicted = %d, %d, %d, want %d, %d, the last of %v",
				i, len(a.pendingDeletes), a.highestEvicted, len(model), len(dropped), dropped)
		}
		if limit := max(minShrinkBytes, 4*used); len(a.ring) > limit+limit/2 {
			t.Fatalf("ring = %d bytes for %d replies that use %d bytes, want it to shrink", len(a.ring), i, used)
		}
	})
}

// TestReplyCache_DoesNotAllocate: replies of similar length fit into the memory that the first ones allocated.
func TestReplyCache_DoesNotAllocate(t *testing.T) {
	var a replyCache
	frame := make([]byte, 85)
	ref := uint64(0)
	keep := func() { ref++; a.add(ref, 1, frame) }
	for range 4 * maxCachedReplies {
		keep()
	}
	if n := testing.AllocsPerRun(1000, keep); n > 0 {
		t.Errorf("allocations per reply = %v, want 0", n)
	}
	if len(a.ring) > 2*maxCachedReplies*(recordHeaderSize+len(frame)) {
		t.Errorf("ring = %d bytes for %d replies of %d bytes, want at most twice the size of the records", len(a.ring), a.count, len(frame))
	}
}
