//go:build integration

package mesh

import (
	"strings"
	"testing"
	"time"
)

func TestOptions_ErrorNamesFieldValueAndLimit(t *testing.T) {
	good := start(t, id("z", 2), nil).opt
	if err := good.validate(); err != nil {
		t.Fatal(err)
	}

	for want, spoil := range map[string]func(*Options){
		`Self.Name is "a b": want 1 to 64`:               func(o *Options) { o.Self.Name = "a b" },
		`Self.Boot is 0: want 1 or more`:                 func(o *Options) { o.Self.Boot = 0 },
		`Cluster is "": want 1 to 256 bytes`:             func(o *Options) { o.Cluster = "" },
		`Listen is nil`:                                  func(o *Options) { o.Listen = nil },
		`Receive is nil`:                                 func(o *Options) { o.Receive = nil },
		`WireMin is 3: want at most WireMax, which is 1`: func(o *Options) { o.WireMin = 3 },
		`Heartbeat is -1s: want 0 or more`:               func(o *Options) { o.Heartbeat = -time.Second },
		`QueueBytes is -1: want 0 or more`:               func(o *Options) { o.QueueBytes = -1 },
	} {
		bad := good
		spoil(&bad)

		_, err := New(bad)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("New = %v, want an error containing %q", err, want)
		}
	}
}
