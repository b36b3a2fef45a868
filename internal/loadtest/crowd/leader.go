package crowd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/report/measure"
)

// leader coordinates the load generator processes. It simulates no players itself, so it injects the faults on time even when the
// generators are overloaded.
type leader struct {
	*Crowd
	onSecond    func(measure.Second)
	generators  []*remoteGenerator
	startFaults func() // begins the faults; only the first call has an effect

	mu              sync.Mutex // guards the fields below, and seconds and result of the generators
	waiting         int        // generators at the barrier
	timeline        measure.Timeline
	reportedSeconds int // how many seconds of measurements were passed to onSecond
}

// remoteGenerator is a generator as the leader sees it.
type remoteGenerator struct {
	*controlConn
	clockOffset time.Duration // how far its clock is ahead of the leader's
	seconds     int           // how many seconds of measurements it has sent
	result      *generatorResult
}

// Lead lets generators play a scenario together, injects site.Faults, and merges the results. [Follow] runs at the other end of each
// connection, and finds args in its job. onSecond gets each second's measurements, summed over all generators. If one generator fails, all
// stop and Lead returns an error. Lead closes the connections.
func Lead(ctx context.Context, site Site, conns []net.Conn, args []string, onSecond func(measure.Second)) (*report.Report, error) {
	l := &leader{onSecond: onSecond}
	var background sync.WaitGroup
	defer background.Wait()

	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)

	for _, conn := range conns {
		g := &remoteGenerator{controlConn: newControlConn(conn)}
		context.AfterFunc(ctx, g.close)
		l.generators = append(l.generators, g)
	}

	var err error
	if l.Crowd, err = newCrowd(site); err != nil {
		return nil, err
	}
	if err := l.assignJobs(site.Players, args); err != nil {
		return nil, err
	}

	running, stop := wait.UntilClosed(ctx, l.Load.Stop)
	defer stop()

	background.Go(func() { <-running.Done(); l.broadcast(leaderMessage{Stop: true}) })
	l.startFaults = sync.OnceFunc(func() {
		background.Go(func() {
			if err := l.runAndBroadcastFaults(running); err != nil && running.Err() == nil {
				fail(err)
			}
		})
	})

	var all sync.WaitGroup
	for i, g := range l.generators {
		all.Go(func() {
			if err := l.receiveUntilResult(g); err != nil {
				fail(fmt.Errorf("generator %d of %d: %w", i+1, len(conns), err))
			}
		})
	}

	all.Wait()
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	return l.mergeResults(), nil
}

// assignJobs sends each generator its job, and compares the clocks.
func (l *leader) assignJobs(players int, args []string) error {
	n := len(l.generators)
	for i, g := range l.generators {
		first := firstPlayer(i, n, players)
		g.send(leaderMessage{Job: &Job{Version: jobVersion, Args: args, Run: l.RunID, Seed: l.Seed, Addrs: l.Addrs, Ports: l.Nodes.Ports(),
			Index: i, Generators: n, First: first, Players: firstPlayer(i+1, n, players) - first, Total: players,
			HasPowerCut: l.HasPowerCut()}})
		var s generatorMessage
		for s.Clock.IsZero() {
			if err := g.receive(&s); err != nil {
				return fmt.Errorf("%w to generator %d of %d: %w", cluster.ErrConnect, i+1, n, err)
			}
		}
		if g.conn.RemoteAddr().Network() != "unix" { // a process on this machine has the same clock
			g.clockOffset = time.Until(s.Clock) // off by the one-way latency, which is far below the checker's tolerance
		}
	}
	return nil
}

// firstPlayer returns the first player of generator i of n. Shares are round numbers where possible, so that rooms and pairs are full.
func firstPlayer(i, n, players int) int {
	for _, unit := range []int{100, 20, 2} {
		if i < n && players >= 2*n*unit {
			return players * i / n / unit * unit
		}
	}
	return players * i / n
}

func (l *leader) broadcast(message leaderMessage) {
	for _, g := range l.generators {
		g.send(message)
	}
}

// receiveUntilResult handles the messages of a generator up to its result.
func (l *leader) receiveUntilResult(g *remoteGenerator) error {
	defer g.close()
	for {
		var message generatorMessage
		switch err := g.receive(&message); {
		case err != nil:
			return fmt.Errorf("%w (connection lost): %w", cluster.ErrConnect, err)
		case message.Disturb:
			l.startFaults()
		case message.Result != nil && message.Result.Unreachable:
			_, where, _ := strings.Cut(message.Result.Err, cluster.ErrConnect.Error())
			return fmt.Errorf("%w%s", cluster.ErrConnect, where)
		case message.Result != nil && message.Result.Err != "":
			return errors.New(message.Result.Err)
		}

		l.handleGeneratorMessage(g, &message)
		if message.Result != nil {
			return nil
		}
	}
}

// handleGeneratorMessage counts the generators at the barrier and adds their per-second measurements to the timeline.
func (l *leader) handleGeneratorMessage(g *remoteGenerator, message *generatorMessage) {
	l.mu.Lock()
	defer l.mu.Unlock()

	switch {
	case message.Waiting:
		l.waiting++
		if l.waiting == len(l.generators) {
			l.waiting = 0
			l.broadcast(leaderMessage{Go: true})
		}
	case message.Second != nil:
		if g != l.generators[0] {
			message.Second.Faults = nil // two generators may see the same fault in different seconds
		}
		l.timeline.Add(*message.Second)
		g.seconds++
	case message.Result != nil:
		g.result = message.Result
	}

	isBehind := func(g *remoteGenerator) bool { return g.result == nil && g.seconds <= l.reportedSeconds }
	for ; l.reportedSeconds < len(l.timeline.Seconds) && !slices.ContainsFunc(l.generators, isBehind); l.reportedSeconds++ {
		l.onSecond(l.timeline.Seconds[l.reportedSeconds])
	}
}

// runAndBroadcastFaults runs the faults and keeps the generators informed.
func (l *leader) runAndBroadcastFaults(ctx context.Context) error {
	l.Faults.OnFault = func(text string) { l.broadcast(leaderMessage{Fault: &faultUpdate{Text: text}}) }
	l.Faults.OnNodeStarted = func() { l.broadcast(leaderMessage{Ports: l.Nodes.Ports()}) }
	err := l.RunFaults(ctx, func(node string, at time.Time) {
		for _, g := range l.generators {
			g.send(leaderMessage{Fault: &faultUpdate{Killed: &check.Killed{Node: node, At: at.Add(g.clockOffset)}}})
		}
	})

	for _, g := range l.generators {
		update := &faultUpdate{Over: true}
		for _, s := range l.splits {
			update.Splits = append(update.Splits, check.Span{From: s.From.Add(g.clockOffset), To: s.To.Add(g.clockOffset)})
		}
		g.send(leaderMessage{Fault: update})
	}
	return err
}

// mergeResults makes one report of all results. Each generator has checked its own accounts and rooms. A show has one room for all players,
// so it is checked here.
func (l *leader) mergeResults() *report.Report {
	r := l.BuildReport(l.generators[0].result.Report.Scenario)
	r.Generators = len(l.generators)
	var waits []measure.Bins
	var events []measure.Event
	for _, g := range l.generators {
		r.Add(g.result.Report)
		r.Expectations = append(r.Expectations, g.result.Expectations...)
		events = measure.MergeEvents(events, g.result.Events)
		for i, w := range g.result.Waits {
			if i == len(waits) {
				waits = append(waits, nil)
			}
			waits[i] = append(waits[i], w...)
		}

		if g.result.Show == nil {
			continue
		}

		if show := g.result.Show.unpackRecord(g.clockOffset); r.Show == nil {
			r.Show = show
		} else {
			r.Show.Bots = append(r.Show.Bots, show.Bots...)
			r.Show.Cheaters = append(r.Show.Cheaters, show.Cheaters...)
			r.Show.LagSamples = append(r.Show.LagSamples, show.LagSamples...)
			r.Show.Ended = r.Show.Ended && show.Ended
		}
	}

	r.AddMeasurements(&l.timeline, waits, l.Faults.Schedule())
	r.SetEvents(events)
	if r.Show != nil && !r.Interrupted {
		r.JudgeShow()
	}
	return r
}
