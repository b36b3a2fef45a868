//go:build integration

package cluster

import (
	"strings"
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/shard"
)

func TestOptions_ErrorNamesFieldValueAndLimit(t *testing.T) {
	good := Options{Name: "a", Cluster: "c", Receive: func(shard.NodeID, *envelope.Envelope) {}}
	good.applyDefaults()
	if err := good.validate(); err != nil {
		t.Fatal(err)
	}

	for want, spoil := range map[string]func(*Options){
		`Name is "a b": want 1 to 64`:                func(o *Options) { o.Name = "a b" },
		`Cluster is "": want 1 to 64 bytes`:          func(o *Options) { o.Cluster = "" },
		`zz": want at most 64 bytes`:                 func(o *Options) { o.Zone = strings.Repeat("z", 65) },
		`Version is "vv`:                             func(o *Options) { o.Version = strings.Repeat("v", 65) },
		`Copies is 4: want 1 to 3`:                   func(o *Options) { o.Copies = 4 },
		`Expect is -1: want 0 or more`:               func(o *Options) { o.Expect = -1 },
		`Policy is "most": want available or quorum`: func(o *Options) { o.Policy = "most" },
		`Receive is nil`:                             func(o *Options) { o.Receive = nil },
		`Join has "host": want HOST:PORT`:            func(o *Options) { o.Join = []string{"host"} },
		`GossipKeys has a key of 5 bytes: want 16`:   func(o *Options) { o.GossipKeys = [][]byte{[]byte("short")} },
		`GossipKeys has 3 keys: want at most 2`:      func(o *Options) { o.GossipKeys = make([][]byte, 3) },
	} {
		bad := good
		spoil(&bad)

		_, err := New(bad)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("New = %v, want an error containing %q", err, want)
		}
	}
}
