package admin

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/prometheus/client_golang/prometheus"
)

// Options are the settings of a Server. Source, Gatherer, Registerer, Log, and one of Addr and Listener must be set.
type Options struct {
	Addr     string       // HOST:PORT to listen on; port 0 picks a free one
	Listener net.Listener // used instead of Addr if set
	// Who returns the holder of a token; nil: there are no tokens. It must run in constant time. Otherwise an attacker could guess a token
	// letter by letter.
	Who        func(token string) (Bearer, bool)
	Insecure   bool // allow an address beyond loopback although there are no tokens
	Source     Source
	Handlers   []Handler             // an operation without a handler responds with 404
	Gatherer   prometheus.Gatherer   // for /metrics
	Registerer prometheus.Registerer // for the admin port's own metrics
	Log        *slog.Logger
	AuditLog   *slog.Logger // for changes, and reads of players' data; nil: Log
	// EventPoll is how often event streams look for new events; 0: 250 ms. StatsEvery is the period of stats/stream; 0: 1 s.
	EventPoll, StatsEvery time.Duration
}

func (o *Options) applyDefaults() {
	o.EventPoll = cmp.Or(o.EventPoll, 250*time.Millisecond)
	o.StatsEvery = cmp.Or(o.StatsEvery, time.Second)
}

// validate returns an error that names the first invalid field.
func (o *Options) validate() error {
	switch {
	case o.Addr == "" && o.Listener == nil:
		return errors.New("admin: Addr is empty and Listener is nil: set one of them")
	case o.Source == nil:
		return errors.New("admin: Source is nil: it is required")
	case o.Gatherer == nil:
		return errors.New("admin: Gatherer is nil: it is required")
	case o.Registerer == nil:
		return errors.New("admin: Registerer is nil: it is required")
	case o.Log == nil:
		return errors.New("admin: Log is nil: it is required")
	case o.EventPoll < 0:
		return fmt.Errorf("admin: EventPoll is %v: want 0 or more", o.EventPoll)
	case o.StatsEvery < 0:
		return fmt.Errorf("admin: StatsEvery is %v: want 0 or more", o.StatsEvery)
	}
	return nil
}
