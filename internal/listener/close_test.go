package listener

import (
	"fmt"
	"slices"
	"testing"
)

func TestAddrs_SampledInLargeCluster(t *testing.T) {
	var all []string
	for i := range 20 {
		all = append(all, fmt.Sprintf("node-%02d:7300", i))
	}

	c := &Conn{srv: &Server{opt: Options{Addrs: func() []string { return all }}}}
	named := map[string]bool{}
	for range 1000 {
		addrs := c.sampleOtherNodeAddrs()
		if len(addrs) != maxAddrs || !slices.IsSorted(addrs) {
			t.Fatalf("sampleOtherNodeAddrs = %q, want maxAddrs sorted addresses", addrs)
		}
		for _, addr := range addrs {
			named[addr] = true
		}
	}

	if len(named) != len(all) {
		t.Errorf("distinct sampled nodes = %d, want %d", len(named), len(all))
	}
}
