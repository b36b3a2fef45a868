package scenario

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"gamed/internal/wait"
	"gamed/loadtest/check"
	"gamed/loadtest/cluster"
	"gamed/loadtest/report"
	"gamed/loadtest/report/measure"
)

// leader coordinates generators. It has no players, so it is on time with the faults when the generators are overloaded.
type leader struct {
	*crowd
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
func Lead(ctx context.Context, site Site, conns []net.Conn, args []string, watch func(measure.Second)) (*report.Report, error) {
	l := &leader{watch: watch}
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
	if l.crowd, err = newCrowd(site); err != nil {
		return nil, err
	}
	if err := l.assign(site.Players, args); err != nil {
		return nil, err
	}

	running, stop := wait.UntilClosed(ctx, l.Load.Stop)
	defer stop()

	side.Go(func() { <-running.Done(); l.tellAll(order{Stop: true}) })
	l.disturb = sync.OnceFunc(func() {
		side.Go(func() {
			if err := l.leadFaults(running); err != nil && running.Err() == nil {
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
		f.send(order{Job: &Job{Version: report.Version, Args: args, Run: l.run, Seed: l.Seed, Addrs: l.Addrs, Ports: l.Nodes.Ports(),
			Index: i, Generators: n, First: first, Players: firstPlayer(i+1, n, players) - first, Total: players}})
		var s status
		for s.Clock.IsZero() {
			if err := f.receive(&s); err != nil {
				return fmt.Errorf("%w to generator %d of %d: %w", cluster.ErrConnect, i+1, n, err)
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
			return fmt.Errorf("%w any more: %w", cluster.ErrConnect, err)
		case s.Disturb:
			l.disturb()
		case s.Result != nil && s.Result.Unreachable:
			_, where, _ := strings.Cut(s.Result.Err, cluster.ErrConnect.Error())
			return fmt.Errorf("%w%s", cluster.ErrConnect, where)
		case s.Result != nil && s.Result.Err != "":
			return errors.New(s.Result.Err)
		}

		l.note(f, &s)
		if s.Result != nil {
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
		l.waiting++
		if l.waiting == len(l.followers) {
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

// leadFaults runs the faults and keeps the generators informed.
func (l *leader) leadFaults(ctx context.Context) error {
	l.Faults.Note = func(text string) { l.tellAll(order{Fault: &faultNews{Text: text}}) }
	l.Faults.Started = func() { l.tellAll(order{Ports: l.Nodes.Ports()}) }
	err := l.runFaults(ctx, func(node string, at time.Time) {
		for _, f := range l.followers {
			f.send(order{Fault: &faultNews{Killed: &check.Killed{Node: node, At: at.Add(f.ahead)}}})
		}
	})

	for _, f := range l.followers {
		news := &faultNews{Over: true}
		for _, s := range l.splits {
			news.Splits = append(news.Splits, check.Span{From: s.From.Add(f.ahead), To: s.To.Add(f.ahead)})
		}
		f.send(order{Fault: news})
	}
	return err
}

// merge makes one report of all results. Each generator has judged its own accounts and rooms. A show has one room for all players, so
// it is judged here.
func (l *leader) merge() *report.Report {
	r := l.report(l.followers[0].result.Report.Scenario)
	r.Generators = len(l.followers)
	var waits []measure.Bins
	for _, f := range l.followers {
		r.Add(f.result.Report)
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
			r.Show.Bots = append(r.Show.Bots, show.Bots...)
			r.Show.Ended = r.Show.Ended && show.Ended
		}
	}

	r.Measured(&l.timeline, waits)
	if r.Show != nil && !r.Interrupted {
		r.JudgeShow()
	}
	return r
}
