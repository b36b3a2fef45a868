package mesh

import (
	"slices"
	"sync"
	"testing"

	"gamed/internal/envelope"
)

// The envelopes of one read are received on several goroutines. Each strand keeps its order, and an envelope without one keeps its
// position.
func TestReader_PreservesOrderPerStrand(t *testing.T) {
	const count, barrier = 201, 100
	var mu sync.Mutex
	var got []uint64
	otherStrand := make(chan struct{})
	m := &Mesh{cores: 2, opt: Options{
		Strand: func(e *envelope.Envelope) (uint64, bool) { return e.Ref % 2, e.Ref != barrier },
		Receive: func(_ NodeID, _ Lane, e *envelope.Envelope) {
			switch e.Ref {
			case 0:
				<-otherStrand
			case 1:
				close(otherStrand)
			}
			mu.Lock()
			defer mu.Unlock()
			got = append(got, e.Ref)
		}}}

	r := &frameReader{lane: &lane{link: &link{mesh: m}}}
	for ref := range uint64(count) {
		r.message = envelope.Envelope{Ref: ref}
		r.deliverOrBatch(true)
	}

	r.deliverBatch()
	if len(got) != count || got[barrier] != barrier || slices.Max(got[:barrier]) > barrier {
		t.Fatalf("received refs = %v, want all %d, and none reordered across ref %d", got, count, barrier)
	}

	for strand := range uint64(2) {
		if own := slices.DeleteFunc(slices.Clone(got), func(ref uint64) bool { return ref%2 != strand }); !slices.IsSorted(own) {
			t.Errorf("strand %d: refs = %v, want ascending order", strand, own)
		}
	}
}
