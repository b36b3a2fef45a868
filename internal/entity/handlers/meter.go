package handlers

import (
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/protocol"
)

// Results of a handler that has not replied.
const (
	Forwarded protocol.Code = "forwarded"
	Deferred  protocol.Code = "deferred"
)

// Reading the clock twice costs as much as a small handler. So a handler whose last measured run was below fastRun is measured once in
// samplePeriod runs. The period is prime, so that it does not fall in step with a game's rhythm.
const (
	fastRun      = 20 * time.Microsecond
	samplePeriod = 17
)

// meter has the metrics of one handler.
type meter struct {
	byCode  *prometheus.CounterVec
	recent  atomic.Pointer[codeCounter] // the head of a list of the codes so far; a look-up in byCode would take a lock
	seconds prometheus.Counter
	isFast  atomic.Bool
}

type codeCounter struct {
	prometheus.Counter
	code protocol.Code
	next *codeCounter
}

func (m *meter) counterOf(code protocol.Code) prometheus.Counter {
	head := m.recent.Load()
	for c := head; c != nil; c = c.next {
		if c.code == code {
			return c.Counter
		}
	}

	switch code {
	case protocol.CodeOK, Forwarded, Deferred, Undeclared:
	default:
		if code.Advice() == "" { // a game may invent any number of codes
			return m.counterOf(Undeclared)
		}
	}
	added := &codeCounter{Counter: m.byCode.WithLabelValues(string(code)), code: code, next: head}
	m.recent.CompareAndSwap(head, added) // if this fails, the next run adds the counter
	return added.Counter
}

// Stopwatch measures the runs of one goroutine, one at a time. The zero value is ready.
type Stopwatch struct {
	began    time.Time
	weight   float64 // the number of runs that this sample represents; 0: the run is not timed
	fastRuns uint
}

// Start begins a run. With isExact it is always timed, not sampled.
func (s *Stopwatch) Start(handler *Info, isExact bool) {
	s.weight = 1
	if !isExact && handler.isFast.Load() {
		s.fastRuns++
		if s.fastRuns%samplePeriod != 0 {
			s.weight = 0
			return
		}
		s.weight = samplePeriod
	}
	s.began = time.Now()
}

// Stop counts the run. It returns its duration, or 0 if it was not timed.
func (s *Stopwatch) Stop(handler *Info, code protocol.Code) time.Duration {
	handler.counterOf(code).Inc()
	if s.weight == 0 {
		return 0
	}

	took := time.Since(s.began)
	handler.seconds.Add(s.weight * took.Seconds())
	if isFast := took < fastRun; isFast != handler.isFast.Load() {
		handler.isFast.Store(isFast)
	}
	return took
}
