package listener

import (
	"strings"
	"testing"
	"time"
)

func TestOptions_ErrorNamesFieldValueAndLimit(t *testing.T) {
	good := DefaultOptions()
	good.Addr = "127.0.0.1:0"
	if err := good.validate(); err != nil {
		t.Fatal(err)
	}

	for want, spoil := range map[string]func(*Options){
		`Addr is empty and Listener is nil`: func(o *Options) { o.Addr = "" },
		`Heartbeat is -1s: want 0 or more`:  func(o *Options) { o.Heartbeat = -time.Second },
		`MaxConns is -1: want 0 or more`:    func(o *Options) { o.MaxConns = -1 },
		`Burst is -2: want 0 or more`:       func(o *Options) { o.Burst = -2 },
	} {
		bad := good
		spoil(&bad)

		_, err := New(bad, newEcho())
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("New error = %v, want %s", err, want)
		}
	}
}
