package shard

import (
	"strings"
	"testing"
	"time"
)

func TestOptions_ErrorNamesFieldValueAndLimit(t *testing.T) {
	good := DefaultOptions()
	good.New = func(*Worker, string) Entity { return nil }
	if err := good.validate(); err != nil {
		t.Fatal(err)
	}

	for want, spoil := range map[string]func(*Options){
		`Dispatch is "many": want sharded, single or per-player`: func(o *Options) { o.Dispatch = "many" },
		`Workers is -1: want 0 or more`:                          func(o *Options) { o.Workers = -1 },
		`IdleTimeout is -1s: want 0 or more`:                     func(o *Options) { o.IdleTimeout = -time.Second },
		`New is nil`:                                             func(o *Options) { o.New = nil },
	} {
		bad := good
		spoil(&bad)

		err := bad.validate()
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("validate = %v, want an error containing %q", err, want)
		}
	}
}
