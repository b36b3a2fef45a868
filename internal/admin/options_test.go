package admin

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

func TestOptions_ErrorNamesFieldValueAndLimit(t *testing.T) {
	reg := prometheus.NewRegistry()
	good := Options{Addr: "127.0.0.1:0", Source: struct{ Source }{}, Gatherer: reg, Registerer: reg, Log: slog.New(slog.DiscardHandler)}
	if err := good.validate(); err != nil {
		t.Fatal(err)
	}

	for want, spoil := range map[string]func(*Options){
		`Addr is empty and Listener is nil`: func(o *Options) { o.Addr = "" },
		`Source is nil`:                     func(o *Options) { o.Source = nil },
		`Gatherer is nil`:                   func(o *Options) { o.Gatherer = nil },
		`Registerer is nil`:                 func(o *Options) { o.Registerer = nil },
		`Log is nil`:                        func(o *Options) { o.Log = nil },
		`EventPoll is -1s: want 0 or more`:  func(o *Options) { o.EventPoll = -time.Second },
		`StatsEvery is -1s: want 0 or more`: func(o *Options) { o.StatsEvery = -time.Second },
	} {
		bad := good
		spoil(&bad)

		_, err := New(bad)
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %s", err, want)
		}
	}
}
