package loadtest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"gamed/loadtest/measure"
)

// leader coordinates generators. It has no players, so it is on time with the faults when the generators are overloaded.
type leader struct {
	stage
	faults    *Faults
	watch     func(measure.Second)
	followers []*follower
	disturb   func() // begins the faults; only the first call has an effect

	mu       sync.Mutex // guards the fields below, and seconds and result of the followers
	waiting  int        // generators at the barrier
	timeline measure.Timeline
	watched  int // seconds that watch has got
}

// follower is a generator as the leader sees it.
type follower struct {
	*wire
	ahead   time.Duration // how far its clock is ahead of the leader's
	seconds int           // how many it has sent
	result  *result
}

// Lead lets generators play a scenario together, runs the site's faults, and merges the results. [Follow] runs at the other end of each
// connection, and finds args in its job. watch gets the sum of each second. If one generator fails, all end and Lead returns an error.
// Lead closes the connections.
func Lead(ctx context.Context, site Site, conns []net.Conn, args []string, watch func(measure.Second)) (*Report, error) {
	l := &leader{faults: site.Faults, watch: watch}
	var side sync.WaitGroup
	defer side.Wait()
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	for _, conn := range conns {
		f := &follower{wire: newWire(conn)}
		context.AfterFunc(ctx, f.close)
		l.followers = append(l.followers, f)
	}
	var err error
	if l.stage, err = newStage(stage{nodes: site.Nodes, addrs: site.Addrs, seed: site.Seed, load: site.Load}); err != nil {
		return nil, err
	}
	if err := l.assign(site.Players, args); err != nil {
		return nil, err
	}
	running, stop := l.load.untilStopped(ctx)
	defer stop()
	side.Go(func() { <-running.Done(); l.tellAll(order{Stop: true}) })
	l.disturb = sync.OnceFunc(func() {
		side.Go(func() {
			if err := l.runFaults(running); err != nil && running.Err() == nil {
				fail(err)
			}
		})
	})
	var all sync.WaitGroup
	for i, f := range l.followers {
		all.Go(func() {
			if err := l.listen(f); err != nil {
				fail(fmt.Errorf("generator %d of %d: %w", i+1, len(conns), err))
			}
		})
	}
	all.Wait()
	if err := context.Cause(ctx); err != nil {
		return nil, err
	}
	return l.merge(), nil
}

// assign sends each generator its job, and compares the clocks.
func (l *leader) assign(players int, args []string) error {
	n := len(l.followers)
	for i, f := range l.followers {
		first := firstPlayer(i, n, players)
		f.send(order{Job: &Job{Version: ReportVersion, Args: args, Run: l.run, Seed: l.seed, Addrs: l.addrs, Ports: l.nodes.ports(),
			Index: i, Generators: n, First: first, Players: firstPlayer(i+1, n, players) - first, Total: players}})
		var s status
		for s.Clock.IsZero() {
			if err := f.receive(&s); err != nil {
				return fmt.Errorf("%w to generator %d of %d: %w", ErrConnect, i+1, n, err)
			}
		}
		if f.conn.RemoteAddr().Network() != "unix" { // a process on this machine has the same clock
			f.ahead = time.Until(s.Clock) // too small by the time of one way, which is far below the judge's tolerance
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

func (l *leader) tellAll(o order) {
	for _, f := range l.followers {
		f.send(o)
	}
}

// listen handles the messages of a generator up to its result.
func (l *leader) listen(f *follower) error {
	defer f.close()
	for {
		var s status
		switch err := f.receive(&s); {
		case err != nil:
			return fmt.Errorf("%w any more: %w", ErrConnect, err)
		case s.Disturb:
			l.disturb()
		case s.Result != nil && s.Result.Unreachable:
			_, where, _ := strings.Cut(s.Result.Err, ErrConnect.Error())
			return fmt.Errorf("%w%s", ErrConnect, where)
		case s.Result != nil && s.Result.Err != "":
			return errors.New(s.Result.Err)
		}
		if l.note(f, &s); s.Result != nil {
			return nil
		}
	}
}

// note counts the generators at the barrier and adds their seconds.
func (l *leader) note(f *follower, s *status) {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case s.Waiting:
		if l.waiting++; l.waiting == len(l.followers) {
			l.waiting = 0
			l.tellAll(order{Go: true})
		}
	case s.Second != nil:
		if f != l.followers[0] {
			s.Second.Faults = nil // two generators may see the same fault in different seconds
		}
		l.timeline.Add(*s.Second)
		f.seconds++
	case s.Result != nil:
		f.result = s.Result
	}
	isBehind := func(f *follower) bool { return f.result == nil && f.seconds <= l.watched }
	for ; l.watched < len(l.timeline.Seconds) && !slices.ContainsFunc(l.followers, isBehind); l.watched++ {
		l.watch(l.timeline.Seconds[l.watched])
	}
}

// runFaults runs the faults and keeps the generators informed.
func (l *leader) runFaults(ctx context.Context) error {
	l.faults.Note = func(text string) { l.tellAll(order{Fault: &faultNews{Text: text}}) }
	l.faults.started = func() { l.tellAll(order{Ports: l.nodes.ports()}) }
	err := l.faults.Run(ctx, func(node string, at time.Time) {
		for _, f := range l.followers {
			f.send(order{Fault: &faultNews{Killed: &Killed{Node: node, At: at.Add(f.ahead)}}})
		}
	})
	for _, f := range l.followers {
		news := &faultNews{Over: true}
		for _, s := range l.faults.Spans() {
			news.Splits = append(news.Splits, Span{From: s.From.Add(f.ahead), To: s.To.Add(f.ahead)})
		}
		f.send(order{Fault: news})
	}
	return err
}

// merge makes one report of all results. Each generator has judged its own accounts and rooms. A show has one room for all players, so
// it is judged here.
func (l *leader) merge() *Report {
	r := l.report(l.followers[0].result.Report.Scenario, 0)
	r.Generators, r.Interrupted, r.Seconds = len(l.followers), closed(l.load.Stop), time.Since(l.began).Seconds()
	var found findings
	var waits []measure.Bins
	for _, f := range l.followers {
		r.add(f.result.Report)
		for _, v := range f.result.Report.Violations {
			found.take(v)
		}
		for i, w := range f.result.Waits {
			if i == len(waits) {
				waits = append(waits, nil)
			}
			waits[i] = append(waits[i], w...)
		}
		if f.result.Show == nil {
			continue
		}
		if show := f.result.Show.unpack(f.ahead); r.Show == nil {
			r.Show = show
		} else {
			r.Show.Bots, r.Show.Ended = append(r.Show.Bots, show.Bots...), r.Show.Ended && show.Ended
		}
	}
	for _, died := range l.died() {
		found.add(NodeDied, "%s", died)
	}
	r.judged(found.list())
	r.Measured(&l.timeline, waits)
	if r.Show != nil && !r.Interrupted {
		r.Show.Died = l.died()
		r.judgeShow()
	}
	return r
}

// add adds the counters of one generator's report.
func (r *Report) add(o *Report) {
	r.Players += o.Players
	r.LoginsPerSecond += o.LoginsPerSecond
	if a, b := cmp.Or(r.Deposits, &Deposits{}), o.Deposits; b != nil {
		r.Deposits = &Deposits{a.Acknowledged + b.Acknowledged, a.Repeated + b.Repeated, a.Broken + b.Broken, a.Left + b.Left, a.Connects + b.Connects, a.Sessions + b.Sessions}
	}
	if r.Ticks == nil || o.Ticks != nil && o.Ticks.P99 > r.Ticks.P99 {
		r.Ticks = o.Ticks
	}
	if a, b := cmp.Or(r.Words, &Words{}), o.Words; b != nil {
		r.Words = &Words{a.Slow + b.Slow, a.Said + b.Said, a.Heard + b.Heard}
	}
	if a, b := cmp.Or(r.Roamed, &Roamed{}), o.Roamed; b != nil {
		r.Roamed = &Roamed{a.Closed + b.Closed, a.Reset + b.Reset, a.InCall + b.InCall, a.InAnswer + b.InAnswer, a.Elsewhere + b.Elsewhere, a.Resent + b.Resent, a.Replayed + b.Replayed}
	}
}
