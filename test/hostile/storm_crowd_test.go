//go:build integration

package hostile

import (
	"bufio"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gamed/internal/cli/subprocess"
)

// stormVariable is an environment variable with the address of a server. With it this test binary attacks that address until its standard
// input ends. The attack has a process of its own, so that it does not delay the measurement.
const stormVariable = "HOSTILE_STORM"

const (
	stormDrips = 5000 // connections that send a byte per second, at any time
	stormCrowd = 6000 // the same, including those that were just closed
	stormRate  = 2000 // additional connections per second
	dripEvery  = time.Second
	dripTurns  = 50 // a second is divided into this many turns, and each connection sends in one of them
	dripLanes  = 10
	rateLanes  = 4
	rateTick   = 5 * time.Millisecond
)

// weather is one line of the attacking process's output.
type weather struct{ Dripping, Dripped, Connected int64 }

// storm is an attack. Some connections send a byte per second and never a whole HELLO. Others come and go. A lane is a goroutine with its
// own source address, because one address does not have enough ports.
type storm struct {
	target                       string
	over                         chan struct{}
	dripping, dripped, connected atomic.Int64
}

// serveStorm runs the attack if the variable is set.
func serveStorm() {
	target := os.Getenv(stormVariable)
	if target == "" {
		return
	}

	s := &storm{target: target, over: make(chan struct{})}
	var lanes sync.WaitGroup
	for i := range dripLanes {
		lanes.Go(func() { s.drip(i, stormCrowd/dripLanes) })
	}
	for i := range rateLanes {
		lanes.Go(func() { s.knock(dripLanes + i) })
	}

	lanes.Go(func() {
		out := json.NewEncoder(os.Stdout)
		s.each(100*time.Millisecond, 0, func() { _ = out.Encode(weather{s.dripping.Load(), s.dripped.Load(), s.connected.Load()}) })
	})
	_, _ = io.Copy(io.Discard, os.Stdin)
	close(s.over)
	lanes.Wait()
	os.Exit(0)
}

// each calls f once per period, beginning after phase, until the storm is over. If it is late, it makes up for the missed calls.
func (s *storm) each(period, phase time.Duration, f func()) {
	for due := time.Now().Add(phase); ; due = due.Add(period) {
		select {
		case <-s.over:
			return
		case <-time.After(time.Until(due)):
			f()
		}
	}
}

func (s *storm) dialer(lane int) *net.Dialer {
	return &net.Dialer{Timeout: patience, KeepAlive: -1, LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(lane+1))}}
}

// drip keeps count connections that send a byte per second. When the server closes one, drip opens a new one within a second.
func (s *storm) drip(lane, count int) {
	beginnings := []string{"\x00\x00\x04\x00", "[", "h"}
	d := s.dialer(lane)
	conns := make([]net.Conn, count)
	opened := make([]time.Time, count)
	turn := 0
	s.each(dripEvery/dripTurns, dripEvery/dripTurns*time.Duration(lane)/dripLanes, func() {
		for i := turn % dripTurns; i < count; i += dripTurns {
			if conns[i] != nil {
				if time.Since(opened[i]) < helloLimit {
					if _, err := conns[i].Write([]byte{'a'}); err == nil {
						s.dripped.Add(1)
						continue
					}
				}
				_ = conns[i].Close()
				conns[i] = nil
				s.dripping.Add(-1)
			}

			c, err := d.Dial("tcp", s.target)
			if err != nil {
				continue // the next turn retries
			}

			_, _ = c.Write([]byte(beginnings[i%3])) // the next turn notices a failed write
			conns[i] = c
			opened[i] = time.Now()
			s.dripping.Add(1)
		}
		turn++
	})
}

// knock opens connections that close at once, in four ways.
func (s *storm) knock(lane int) {
	const each = stormRate / rateLanes * int(rateTick) / int(time.Second)
	d := s.dialer(lane)
	k := 0
	s.each(rateTick, rateTick*time.Duration(lane%rateLanes)/rateLanes, func() {
		for range max(each, 1) {
			c, err := d.Dial("tcp", s.target)
			if err != nil {
				continue // the server's backlog may be full
			}
			s.connected.Add(1)
			k++
			switch k % 4 {
			case 1:
				_, _ = c.Write([]byte{0})
			case 2:
				_ = c.(*net.TCPConn).SetLinger(0) // closes with a reset
			case 3:
				_, _ = c.Write(hello("knocker-"+strconv.Itoa(lane), ""))
			}
			_ = c.Close()
		}
	})
}

// raging is a storm that runs in a process of its own.
type raging struct {
	mu   sync.Mutex // guards last
	last weather
	stop func() // ends the storm
}

func (r *raging) now() weather {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.last
}

// newStorm starts a storm against a node.
func newStorm(t *testing.T, n *node) *raging {
	t.Helper()
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), stormVariable+"="+n.Players)
	cmd.Stderr = os.Stderr
	subprocess.KillWithParent(cmd)

	in, err := cmd.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}

	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(fmt.Errorf("begin a storm: %w", err))
	}

	r := &raging{}
	done := make(chan struct{})
	go func() {
		defer close(done)
		for lines := bufio.NewScanner(out); lines.Scan(); {
			var w weather
			if json.Unmarshal(lines.Bytes(), &w) == nil {
				r.mu.Lock()
				r.last = w
				r.mu.Unlock()
			}
		}
	}()

	r.stop = sync.OnceFunc(func() {
		_ = in.Close()
		<-done
		_ = cmd.Wait()
	})

	t.Cleanup(r.stop)
	return r
}
