package loadtest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"gamed/client"
	"gamed/games/trivia"
	"gamed/loadtest/measure"
)

// ShowOptions configure a show. The zero value of a field means its default.
type ShowOptions struct {
	Nodes   *Nodes   // the cluster to play on, or
	Addrs   []string // players' addresses of a cluster that is running already
	Players int      // default 1,000

	Set       string  // name of a built-in set of questions, default "general"
	Questions int     // number of questions to play; default all
	Seconds   float64 // how long each question is open, default 1.5
	Pause     float64 // pause after a result, default 0.1 s; below 0: none
	Prize     int64   // default 1,000,000

	KillAt      int     // the question during which a node is killed; 0: none is killed. Needs Nodes
	Kill        string  // the node to kill: "home" of the room (default), "copy" for its copy, an "other" node, or a node's name
	KillSeconds float64 // how long that question is open, default 6
	KillMoment  float64 // when to kill, as a part of that time, default 0.4; above 1: while the answers are counted, or later
	KillResult  bool    // kill instead when the first player gets the result

	// Stop pauses nodes with SIGSTOP for StopFor instead of killing one: "home", "copy" or a node's name.
	Stop    []string
	StopFor time.Duration // default 4 s

	// Trouble does something to the nodes, instead of KillAt. It begins with the first question, and calls killed after each kill.
	Trouble func(ctx context.Context, killed func(node string, at time.Time)) error

	Load   Load         // its stages do not matter: the questions decide when players answer
	Seed   uint64       // seed of the players' random choices; 0: random
	Logger *slog.Logger // nil: silent
}

func (o ShowOptions) withDefaults() (ShowOptions, trivia.Show, error) {
	defaults(&o.Players, 1000)
	defaults(&o.Set, "general")
	defaults(&o.Seconds, 1.5)
	defaults(&o.Pause, 0.1)
	defaults(&o.Prize, 1_000_000)
	defaults(&o.Kill, "home")
	defaults(&o.KillSeconds, 6)
	defaults(&o.KillMoment, 0.4)
	defaults(&o.StopFor, 4*time.Second)
	if o.Logger == nil {
		o.Logger = slog.New(slog.DiscardHandler)
	}
	show, err := trivia.Set(o.Set)
	if err != nil {
		return o, show, fmt.Errorf("questions: %w", err)
	}
	defaults(&o.Questions, len(show.Questions))
	switch {
	case o.Players < 1:
		return o, show, errors.New("players: want at least 1")
	case o.Questions < 1 || o.Questions > len(show.Questions):
		return o, show, fmt.Errorf("questions: the set has 1 to %d", len(show.Questions))
	case o.KillAt < 0 || o.KillAt > o.Questions:
		return o, show, fmt.Errorf("kill at: want one of %d questions", o.Questions)
	case o.KillMoment < 0 || o.KillMoment > 2:
		return o, show, errors.New("kill moment: want 0 to 2")
	case o.KillAt > 0 && (o.Nodes == nil || len(o.Nodes.Alive()) < 2):
		return o, show, errors.New("kill at: want at least two nodes that the harness started")
	}
	show.Questions = show.Questions[:o.Questions]
	show.Prize, show.Pause = o.Prize, max(o.Pause, 0)
	for i := range show.Questions {
		show.Questions[i].Seconds = o.Seconds
		if i+1 == o.KillAt {
			show.Questions[i].Seconds = o.KillSeconds
		}
	}
	return o, show, nil
}

// defaults replaces a zero value.
func defaults[T comparable](field *T, value T) {
	var zero T
	if *field == zero {
		*field = value
	}
}

// Show plays a quiz show and judges it. It returns an error when the show could not be played. Broken promises are in the report.
func Show(ctx context.Context, o ShowOptions) (*Report, error) {
	o, show, err := o.withDefaults()
	if err != nil {
		return nil, fmt.Errorf("show: %w", err)
	}
	s, err := newStage(stage{nodes: o.Nodes, addrs: o.Addrs, seed: o.Seed, load: o.Load})
	if err != nil {
		return nil, fmt.Errorf("show: %w", err)
	}
	if g := o.Load.generator; g != nil {
		s.run = g.Run
	}
	p := &play{stage: s, o: o, show: show, topic: "trivia:load-" + s.run, heard: map[moment]chan struct{}{}}
	for q := range show.Questions {
		p.heard[moment{"question", q + 1}], p.heard[moment{"result", q + 1}] = make(chan struct{}), make(chan struct{})
	}
	ctx, stop := context.WithTimeout(ctx, 90*time.Second+5*p.slack()+2*length(show)) // for logins, a fail-over and leaving
	defer stop()
	if err := p.play(ctx); err != nil && !closed(o.Load.Stop) {
		return nil, fmt.Errorf("show: %w", err)
	}
	return p.report(), nil
}

// length is how long a show takes when nothing goes wrong.
func length(show trivia.Show) (d time.Duration) {
	for _, q := range show.Questions {
		d += time.Duration((q.Seconds + show.Pause + 0.5) * float64(time.Second))
	}
	return d
}

// moment is a push of the room that the test waits for.
type moment struct {
	event string
	q     int
}

// play is a running show: the host, the players of this process, and what is done to the nodes.
type play struct {
	stage
	o     ShowOptions
	show  trivia.Show
	topic string
	heard map[moment]chan struct{} // closed when the first player gets the push; the map itself does not change
	once  sync.Mutex               // guards the closing of the channels in heard

	loggedIn time.Duration
	kill     *Killed
	stopped  []string
	bots     []*bot
	joined   []*bot // those that got into the room
	ended    bool
}

// slack is the time that a large show gets on top of the limits for a small one: a millisecond for each player.
func (p *play) slack() time.Duration { return time.Duration(p.total()) * time.Millisecond }

// total returns the number of players of all generators.
func (p *play) total() int {
	if g := p.load.generator; g != nil {
		return g.Total
	}
	return p.o.Players
}

func (p *play) play(ctx context.Context) error {
	ctx, stop := p.load.untilStopped(ctx)
	defer stop()
	if err := p.reach(ctx); err != nil {
		return err
	}
	if err := p.host(ctx, "open", p.show.Payload()); err != nil {
		return err
	}
	p.load.generator.barrier(ctx)
	defer p.leave(ctx)
	defer p.meter.Start()()
	began := time.Now()
	p.enter(ctx)
	p.load.generator.barrier(ctx)
	p.loggedIn = time.Since(began)
	p.o.Logger.Info("players are in", "players", p.o.Players, "per_second", int(rate(p.o.Players, p.loggedIn)), "topic", p.topic)
	if err := p.host(ctx, "start", nil); err != nil {
		return err
	}
	trouble := make(chan error, 1)
	go func() { trouble <- p.disturb(ctx) }()
	p.ended = p.awaitWinners(ctx)
	if err := <-trouble; err != nil {
		return err
	}
	p.readBalances(ctx)
	p.load.generator.barrier(ctx) // players who leave are load, which must not fall into the show of another generator
	return nil
}

// host makes a call as the show's host. Of several generators only the first does.
func (p *play) host(ctx context.Context, event string, payload any) error {
	if p.load.generator.first() > 0 {
		return nil
	}
	c, err := client.Dial(ctx, p.addrs, p.options(p.load.identify(p.o.Players, "host-"+p.run, "host"), p.newLine()))
	if err == nil {
		defer c.Close()
		_, err = c.Call(ctx, p.topic, event, payload)
	}
	if err != nil {
		return fmt.Errorf("host: %s: %w", event, err)
	}
	return nil
}

// hear is called by every player for every question and result.
func (p *play) hear(m moment) {
	p.once.Lock()
	defer p.once.Unlock()
	c, known := p.heard[m]
	if !known || closed(c) {
		return // a wrong number: the judge will report it
	}
	close(c)
	p.o.Logger.Info("heard", "event", m.event, "q", m.q)
}

// record collects everything that the judge may see.
func (p *play) record() *ShowRecord {
	r := &ShowRecord{Topic: p.topic, Show: p.show, Ended: p.ended, Kill: p.kill, Stopped: p.stopped, Died: p.died()}
	for _, b := range p.bots {
		b.mu.Lock()
		rec := b.rec
		b.mu.Unlock()
		if p.kill != nil {
			rec.struck(p.kill)
			rec.Unprobed = !p.probes(b)
		}
		r.Bots = append(r.Bots, &rec)
	}
	return r
}

// report returns the report. A generator has only a part of the record, so it leaves the verdict to the leader.
func (p *play) report() *Report {
	r := p.stage.report("show", p.o.Players)
	p.complete(r, nil)
	if r.Interrupted {
		return r // half a show has no winners, so there is nothing to judge
	}
	r.Show, r.LoginsPerSecond = p.record(), rate(p.o.Players, p.loggedIn)
	if p.load.generator == nil {
		r.judgeShow()
	}
	return r
}

// judgeShow judges the record of a show and computes the summary.
func (r *Report) judgeShow() {
	r.Show.Late = r.Late
	r.judged(JudgeShow(r.Show))
	r.sumShow()
	if kill := r.Show.Kill; kill != nil {
		reconnect, recovery := measure.NewHistogram(), measure.NewHistogram()
		for _, b := range r.Show.Bots {
			if b.Reconnected > 0 {
				reconnect.Add(b.Reconnected)
			}
			if b.Recovered > 0 {
				recovery.Add(b.Recovered)
			}
		}
		again, served := reconnect.Latency(), recovery.Latency()
		r.Killed, r.Reconnect, r.Recovery = []Killed{*kill}, &again, &served
	}
}

// sumShow adds what the players heard: the number of questions, the winners, and how far apart two players get the same push.
func (r *Report) sumShow() {
	type span struct{ first, last time.Time }
	spans := map[uint64]*span{}
	for _, b := range r.Show.Bots {
		for _, v := range b.Pushes {
			if v.Topic != r.Show.Topic {
				continue
			}
			s := spans[v.Offset]
			if s == nil {
				s = &span{v.At, v.At}
				spans[v.Offset] = s
				switch t := decode(v.Event, v.Payload); v.Event {
				case "result":
					r.Questions = max(r.Questions, int(t.q))
				case "winners":
					r.Winners, r.Share = t.count, t.share
				}
			}
			if v.At.Before(s.first) {
				s.first = v.At
			}
			if v.At.After(s.last) {
				s.last = v.At
			}
		}
	}
	spread := measure.NewHistogram()
	for _, s := range spans {
		spread.Add(s.last.Sub(s.first))
	}
	sum := spread.Latency()
	r.Spread = &sum
}
