package cluster

import (
	"strings"
	"testing"

	"gamed/internal/shard"
	"gamed/internal/wire"
)

func TestMetaWire(t *testing.T) {
	want := nodeMeta{Node: shard.NodeID{Name: "gamed-1", Boot: 77}, Mesh: "127.0.0.1:7301", Players: "127.0.0.1:7300", Admin: "127.0.0.1:7303",
		Version: "v1",
		WireMin: 1, WireMax: 2, Config: 1 << 63, HasServed: true, Draining: true, Started: 1 << 40}
	b := want.encode()
	if got, err := parseMeta(b); err != nil || got != want {
		t.Fatalf("parseMeta = %+v, %v; want %+v", got, err, want)
	}

	for i := range b {
		if _, err := parseMeta(b[:i]); err == nil {
			t.Errorf("parseMeta accepted the first %d of %d bytes, want an error", i, len(b))
		}
	}

	if _, err := parseMeta(wire.AppendStr(nil, strings.Repeat("x", 300))); err == nil {
		t.Error("parseMeta accepted a string, want an error")
	}
	if err := want.validateSize(); err != nil {
		t.Error(err)
	}

	want.Mesh = strings.Repeat("h", 500)
	if want.validateSize() == nil {
		t.Error("validateSize = nil for more than 512 bytes, want an error: memberlist would panic")
	}
}

func TestMeta_DetectsIncompatibleNodes(t *testing.T) {
	self := nodeMeta{WireMin: 2, WireMax: 3, Config: ConfigHash("a", Available, "")}
	for _, c := range []struct {
		m   nodeMeta
		fit bool
	}{
		{self, true},
		{nodeMeta{WireMin: 3, WireMax: 9, Config: self.Config}, true},
		{nodeMeta{WireMin: 1, WireMax: 1, Config: self.Config}, false},
		{nodeMeta{WireMin: 4, WireMax: 5, Config: self.Config}, false},
		{nodeMeta{WireMin: 2, WireMax: 3, Config: ConfigHash("a", Quorum, "")}, false},
		{nodeMeta{WireMin: 2, WireMax: 3, Config: ConfigHash("b", Available, "")}, false},
	} {
		if why := c.m.whyIncompatible(&self); (why == "") != c.fit {
			t.Errorf("whyIncompatible(%+v) = %q, want compatible = %v", c.m, why, c.fit)
		}
	}
}
