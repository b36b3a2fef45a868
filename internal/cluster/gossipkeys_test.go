package cluster

import (
	"bytes"
	"slices"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
)

func key(b byte) []byte { return bytes.Repeat([]byte{b}, 32) }

// The test changes from any one or two keys to any others. The ring must never have more than two keys on the way.
func TestReplaceKeys_HandlesAllTransitions(t *testing.T) {
	var states [][][]byte
	for a := range byte(4) {
		states = append(states, [][]byte{key(a)})
		for b := range byte(4) {
			if a != b {
				states = append(states, [][]byte{key(a), key(b)})
			}
		}
	}

	for _, from := range states {
		for _, to := range states {
			ring, err := newKeyring(from)
			if err != nil {
				t.Fatal(err)
			}
			if err := replaceKeys(ring, to); err != nil || !slices.EqualFunc(ring.GetKeys(), to, bytes.Equal) {
				t.Fatalf("replaceKeys from %x to %x: keys = %x, err = %v", from, to, ring.GetKeys(), err)
			}
		}
	}
}

func refused(t *testing.T, reg *prometheus.Registry, reason string) float64 {
	families, err := reg.Gather()
	if err != nil {
		t.Fatal(err)
	}

	for _, f := range families {
		if f.GetName() != "gamed_cluster_gossip_refused_total" {
			continue
		}
		for _, m := range f.GetMetric() {
			if strings.Contains(m.String(), `"`+reason+`"`) {
				return m.GetCounter().GetValue()
			}
		}
	}

	t.Fatalf("metric gamed_cluster_gossip_refused_total has no series for %q", reason)
	return 0
}
