//go:build integration

package hostile

import (
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// echoes lets connected players call echo at regular times, and returns all response times.
func echoes(t *testing.T, players []*probe, length, period time.Duration) []time.Duration {
	t.Helper()
	var mu sync.Mutex
	var took []time.Duration
	var all sync.WaitGroup
	for _, p := range players {
		all.Go(func() {
			tick := time.NewTicker(period)
			defer tick.Stop()
			for until, isOver := time.Now().Add(length), false; !isOver; isOver = (<-tick.C).After(until) {
				d, err := p.echo()
				if err != nil {
					t.Errorf("connected player's echo: %v", err)
					return
				}
				mu.Lock()
				took = append(took, d)
				mu.Unlock()
			}
		})
	}

	all.Wait()
	if len(took) == 0 || tier.IsFull() && len(took) < 100 {
		t.Fatalf("echo replies = %d, want at least 1 (100 in the full tier)", len(took))
	}
	return took
}

// TestStorm attacks a server with 5,000 connections that send a byte per second, and 2,000 new connections per second. Of the honest
// logins 99 of 100 must work within two seconds. Connected players must keep playing as before.
//
// Real attackers have processors of their own. Here they share the server's. So the server gets priority where that is permitted. Its
// players then wait mostly for the server itself, whatever else runs on the machine.
func TestStorm(t *testing.T) {
	const length = 5 * time.Second
	if got := openFiles(); got < stormDrips+1000 {
		t.Fatalf("open file limit = %d, want at least %d", got, stormDrips+1000)
	}

	var n *node
	slack := 5 * time.Millisecond
	if err := first(func() { n = start(t) }); err != nil {
		t.Logf("the server has no real-time priority: %v", err)
		slack = moved
	}

	var players []*probe
	for i := range 20 {
		players = append(players, newProbe(t, n, fmt.Sprintf("inside-%d", i)))
	}

	const period = 30 * time.Millisecond
	var all *logins
	defer func() {
		if all != nil {
			all.stop()
		}
	}()

	unmovedBy(t, slack, 1, func() (quiet, attacked time.Duration) {
		quiet = percentile(echoes(t, players, length, period), 99)
		s := newStorm(t, n)
		defer s.stop()

		if !testkit.Within(2*patience, func() bool { return s.now().Dripping >= stormDrips }) {
			t.Errorf("slow attacker connections = %d, want at least %d", s.now().Dripping, stormDrips)
			return
		}

		all = newLogins(t, n, visit)
		began := time.Now()
		before := s.now()
		var crowd []float64
		look := every(t, length/10, func() bool {
			crowd = append(crowd, n.metrics()["gamed_listener_connections_before_hello"])
			return true
		})
		took := echoes(t, players, length, period)
		attacked = percentile(took, 99)
		seconds := time.Since(began).Seconds()
		w := s.now()
		rate := float64(w.Connected-before.Connected) / seconds
		drips := float64(w.Dripped-before.Dripped) / seconds
		all.judge(int(length/time.Second) * 10)
		look()
		slices.Sort(crowd)
		early := crowd[len(crowd)/2]
		t.Logf("%.0f connections and %.0f drips a second, %.0f sockets before HELLO; echo p50 %v, p99 %v, p999 %v; without p99 %v",
			rate, drips, early, percentile(took, 50), attacked, took[len(took)*999/1000], quiet)

		if rate < stormRate/10 || early < stormDrips*3/4 {
			t.Errorf("the attack is too weak: %.0f connections per second, %.0f sockets before HELLO", rate, early)
		} else if rate < stormRate/2 && tier.IsFull() {
			t.Errorf("this machine is too busy to make a storm: %.0f connections a second", rate)
		}
		return quiet, attacked
	})

	testkit.Await(t, "only honest players remain", func() bool { return n.metric("gamed_listener_connections") == float64(len(players)) })
	n.calm(t)
}
