package crowd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/report/measure"
)

// Generator is one of several processes that play a scenario together. Each has a share of the players. See [Lead].
type Generator struct {
	Job
	control       *controlConn
	meter         *measure.Meter
	ports         atomic.Pointer[map[string]string]
	barrierOpened chan struct{} // gets a value for each barrier that is open
	faults        chan *faultUpdate
	stop          chan struct{}
}

// Follow takes one job from the leader at the other end of conn, and sends it what play returns. play calls [Generator.Share] and plays
// the scenario. Follow returns as soon as the leader is gone, without waiting for play: end the process then, so that no load goes on
// unattended. Follow closes conn. It returns an error only when no job came.
func Follow(ctx context.Context, conn net.Conn, play func(context.Context, *Generator) (*report.Report, error)) error {
	control := newControlConn(conn)
	defer control.close()

	var first leaderMessage
	for first.Job == nil {
		if err := control.receive(&first); err != nil {
			return fmt.Errorf("wait for a job: %w", err)
		}
	}

	control.send(generatorMessage{Clock: time.Now()})
	g := &Generator{
		Job:           *first.Job,
		control:       control,
		barrierOpened: make(chan struct{}, 1),
		faults:        make(chan *faultUpdate, cluster.MaxFaults+1),
		stop:          make(chan struct{}),
	}
	g.ports.Store(&g.Ports)
	g.meter = measure.NewMeter(func(s measure.Second) { control.send(generatorMessage{Second: &s}) })
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	go g.playAndSendResult(ctx, play)
	g.handleLeaderMessages() // the leader hangs up first; otherwise an unread heartbeat could reset the connection and destroy the result
	return nil
}

// playAndSendResult plays the job and sends the result.
func (g *Generator) playAndSendResult(ctx context.Context, play func(context.Context, *Generator) (*report.Report, error)) {
	var res generatorResult
	var err error
	if g.Version == jobVersion {
		res.Report, err = play(ctx, g)
	} else {
		err = fmt.Errorf("the generator has version %d, the leader has %d: use the same program on all machines", jobVersion, g.Version)
	}

	if err != nil {
		res = generatorResult{Err: err.Error(), Unreachable: errors.Is(err, cluster.ErrConnect)}
	} else {
		res.Waits = g.meter.FaultWaits()
		res.Events = g.meter.Events()
		res.Expectations = res.Report.Expectations
		if res.Report.Show != nil {
			res.Show = packShow(res.Report.Show)
		}
	}
	g.control.send(generatorMessage{Result: &res})
}

// handleLeaderMessages handles the leader's messages until the connection ends.
func (g *Generator) handleLeaderMessages() {
	stop := sync.OnceFunc(func() { close(g.stop) })
	for {
		var o leaderMessage
		switch err := g.control.receive(&o); {
		case err != nil:
			return
		case o.Go:
			wait.TrySignal(g.barrierOpened) // must not block: after an interrupt, the last signal may be unread
		case o.Ports != nil:
			g.ports.Store(&o.Ports)
		case o.Fault != nil && o.Fault.Text != "":
			g.meter.RecordFault(o.Fault.Text)
		case o.Fault != nil:
			g.faults <- o.Fault
		case o.Stop:
			stop()
		}
	}
}

// Share reduces the load that s describes to this generator's share of the players, the rate and the tokens.
func (g *Generator) Share(s *Site) {
	s.Addrs = g.Addrs
	s.Players = g.Players
	s.Seed = g.Seed
	l := &s.Load
	l.generator = g
	l.Meter = g.meter
	l.Stop = g.stop
	l.Stages = l.Stages.Scale(float64(g.Players) / float64(g.Total))

	if identify := l.Identify; identify != nil {
		l.Identify = func(number int, name, role string) (string, string) {
			if extra := number - g.Players; extra >= 0 { // such as a show's host, whose token follows those of all players
				return identify(g.Total+extra*g.Generators+g.Index, name, role)
			}
			return identify(g.First+number, name, role)
		}
	}
}

// waitAtBarrier waits until all generators have come to the same point. A process that plays alone has no generator and does not wait.
func (g *Generator) waitAtBarrier(ctx context.Context) {
	if g == nil {
		return
	}
	g.control.send(generatorMessage{Waiting: true})
	select {
	case <-g.barrierOpened:
	case <-ctx.Done():
	}
}

func (g *Generator) dial(ctx context.Context, addr string) (net.Conn, error) {
	d := &net.Dialer{KeepAlive: -1}
	addr = cmp.Or((*g.ports.Load())[addr], addr)
	if strings.HasPrefix(addr, "127.0.0.1:") {
		d.Control = connectOnLoopback
	}
	return d.DialContext(ctx, "tcp", addr)
}

// awaitFaults lets the leader process inject the faults. It returns when they are over, with the periods of the network partitions.
func (g *Generator) awaitFaults(ctx context.Context, onKill func(node string, at time.Time)) ([]check.Span, error) {
	g.control.send(generatorMessage{Disturb: true})
	for {
		select {
		case <-ctx.Done():
			return nil, ctx.Err()
		case update := <-g.faults:
			if update.Over {
				return update.Splits, nil
			}
			onKill(update.Killed.Node, update.Killed.At)
		}
	}
}
