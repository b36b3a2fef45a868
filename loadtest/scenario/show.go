package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"gamed/games/quizzes"
	"gamed/games/trivia"
	"gamed/internal/branch"
	"gamed/internal/wait"
	"gamed/loadtest/check"
	"gamed/loadtest/cluster"
	"gamed/loadtest/report"
)

// Show is a quiz show. The judge counts every answer again.
func Show() Scenario {
	var o ShowOptions
	var history string
	return Scenario{
		Name: "show", Short: "A quiz show: counts, verdicts, winners and money must be exact", Players: 1000,
		Flags: func(f *pflag.FlagSet) {
			f.StringVar(&o.Set, "set", "general", "built-in `SET` of questions")
			f.IntVar(&o.Questions, "questions", 10, "how many of them")
			f.Float64Var(&o.Seconds, "seconds", 1.5, "how long each question is open")
			f.Float64Var(&o.Pause, "pause", 0.1, "seconds between a result and the next question")
			f.Int64Var(&o.Prize, "prize", 1_000_000, "what the winners share")
			f.IntVar(&o.Branches, "branches", 0, "spread the room over so many branches in each cluster, up to 64")
			f.IntVar(&o.Islands, "islands", 0, "start so many more clusters with bridges, and let the players play there; --fault hits the hub")
			f.StringVar(&history, "history", "", "write what happened to each player to this `FILE`")
		},
		Prepare: func(ctx context.Context, s *Site) error { return o.startIslands(ctx, s.Nodes) },
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			return PlayShow(ctx, s, o)
		},
		Done: func(r *report.Report) error {
			if history == "" || r.Show == nil {
				return nil
			}
			f, err := os.Create(history)
			if err != nil {
				return fmt.Errorf("--history: %w", err)
			}
			return errors.Join(r.Show.WriteHistory(f), f.Close())
		},
	}
}

// ShowOptions configure a show. The zero value of a field means its default.
type ShowOptions struct {
	Set       string  // name of a built-in set of questions, default "general"
	Questions int     // number of questions to play; default all
	Seconds   float64 // how long each question is open, default 1.5
	Pause     float64 // pause after a result, default 0.1 s; below 0: none
	Prize     int64   // default 1,000,000
	Branches  int     // default none, or 1 with islands
	Islands   int     // the site must have them, see Scenario.Prepare

	// trouble replaces the site's faults by a function that follows the show. Both begin with the first question.
	trouble func(context.Context, *play) error
}

// topic returns the show's topic. Bridges must know it before the run has a name.
func (o ShowOptions) topic(run string) string {
	switch {
	case o.Islands > 0:
		return fmt.Sprint("trivia:load..", max(o.Branches, 1))
	case o.Branches > 0:
		return fmt.Sprint("trivia:load-", run, "..", o.Branches)
	}
	return "trivia:load-" + run
}

func (o ShowOptions) startIslands(ctx context.Context, hub *cluster.Nodes) error {
	if o.Branches > branch.Max || o.Islands > 0 && hub == nil {
		return errors.New("want at most 64 --branches, and --islands only with nodes that the tool starts")
	}

	for range o.Islands {
		island, err := hub.AddIsland(ctx)
		if err == nil {
			_, err = hub.Bridge(ctx, island, o.topic(""))
		}
		if err != nil {
			return err
		}
	}

	if o.Islands == 0 {
		return nil
	}

	return wait.Poll(ctx, time.Minute, func() error { // an island that comes after the start only watches
		v, err := hub.Admin(hub.Names()[0]).Verdict(ctx)
		if err == nil && (len(v.Rooms) == 0 || len(v.Rooms[0].Islands) < o.Islands) {
			err = errors.New("not all bridges have connected")
		}
		return err
	})
}

// questions returns the show that the host opens.
func (o ShowOptions) questions() (trivia.Show, error) {
	show, err := quizzes.Named(cmp.Or(o.Set, "general"))
	if err != nil {
		return show, fmt.Errorf("questions: %w", err)
	}
	if o.Questions < 0 || o.Questions > len(show.Questions) {
		return show, fmt.Errorf("questions: the set has 1 to %d", len(show.Questions))
	}

	show.Questions = show.Questions[:cmp.Or(o.Questions, len(show.Questions))]
	show.Prize = cmp.Or(o.Prize, 1_000_000)
	show.Pause = max(cmp.Or(o.Pause, 0.1), 0)
	for i := range show.Questions {
		show.Questions[i].Seconds = cmp.Or(o.Seconds, 1.5)
	}
	return show, nil
}

// PlayShow plays a quiz show and judges it. The questions decide when players answer, so the site's stages do not matter. PlayShow returns
// an error when the show could not be played. Broken promises are in the report.
func PlayShow(ctx context.Context, site Site, o ShowOptions) (*report.Report, error) {
	show, err := o.questions()
	if err != nil {
		return nil, fmt.Errorf("show: %w", err)
	}

	c, err := gather(ctx, site, "bot")
	if err != nil {
		return nil, fmt.Errorf("show: %w", err)
	}
	if g := c.Load.generator; g != nil {
		c.run = g.Run // all generators play in one room
	}

	p := &play{crowd: c, trouble: o.trouble, show: show, topic: o.topic(c.run), heard: map[moment]chan struct{}{}}
	for i := 0; o.Islands > 0 && i < len(c.all); i++ {
		c.all[i].island = cluster.IslandName(1 + (c.First()+i)%o.Islands)
	}
	for q := range show.Questions {
		p.heard[moment{"question", q + 1}], p.heard[moment{"result", q + 1}] = make(chan struct{}), make(chan struct{})
	}

	ctx, stop := context.WithTimeout(ctx, 90*time.Second+5*p.slack()+2*length(show)) // for logins, a fail-over and leaving
	defer stop()

	if err := p.play(ctx); err != nil && !wait.IsClosed(c.Load.Stop) {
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
	event    string
	question int
}

// play is a running show: the host, the players of this process, and what is done to the nodes.
type play struct {
	*crowd
	trouble func(context.Context, *play) error
	show    trivia.Show
	topic   string
	heard   map[moment]chan struct{} // closed when the first player gets the push; the map itself does not change
	once    sync.Mutex               // guards the closing of the channels in heard

	probing  sync.WaitGroup
	loggedIn time.Duration
	kill     *check.Killed
	stopped  []string
	bots     []*bot
	joined   []*bot // those that got into the room
	ended    bool
}

// slack is the time that a large show gets on top of the limits for a small one: a millisecond for each player.
func (p *play) slack() time.Duration { return time.Duration(p.total()) * time.Millisecond }

// total returns the number of players of all generators.
func (p *play) total() int {
	if g := p.Load.generator; g != nil {
		return g.Total
	}
	return p.Players
}

func (p *play) play(ctx context.Context) error {
	ctx, stop := wait.UntilClosed(ctx, p.Load.Stop)
	defer stop()

	if err := p.host(ctx, "open", p.show.Payload()); err != nil {
		return err
	}

	p.Load.generator.barrier(ctx)
	defer p.leave(ctx)
	defer p.meter.Start()()

	began := time.Now()
	p.enter(ctx)
	p.Load.generator.barrier(ctx)
	p.loggedIn = time.Since(began)
	p.Logger.Info("players are in", "players", p.Players, "per_second", int(p.loginRate()), "topic", p.topic)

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
	p.Load.generator.barrier(ctx) // players who leave are load, which must not fall into the show of another generator
	return nil
}

func (p *play) loginRate() float64 { return float64(p.Players) / max(p.loggedIn.Seconds(), 1e-9) }

// disturb does something to the nodes, from the first question on.
func (p *play) disturb(ctx context.Context) error {
	if p.trouble == nil && p.Faults == nil {
		return nil
	}
	if err := p.await(ctx, moment{"question", 1}); err != nil {
		return err
	}
	defer p.probing.Wait()

	if p.trouble != nil {
		return p.trouble(ctx, p)
	}
	return p.runFaults(ctx, func(node string, at time.Time) { p.killed(ctx, check.Killed{Node: node, At: at}) })
}

// await waits until the first player has got a push.
func (p *play) await(ctx context.Context, m moment) error {
	select {
	case <-p.heard[m]:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%s %d never came", m.event, m.question)
	}
}

// host makes a call as the show's host. Of several generators only the first does.
func (p *play) host(ctx context.Context, event string, payload any) error {
	if p.First() > 0 {
		return nil
	}

	host := p.newVisitor(p.Players, "host-"+p.run, "host")
	o := host.options()
	o.OnConnect = nil // this login is not measured
	err := host.login(ctx, o)
	if err == nil {
		defer host.leave()
		_, err = host.Call(ctx, p.topic, event, payload)
	}
	if err != nil {
		return fmt.Errorf("host: %s: %w", event, err)
	}
	return nil
}

// hear is called by every player for every push of the room.
func (p *play) hear(m moment) {
	p.once.Lock()
	defer p.once.Unlock()
	c, known := p.heard[m]
	if !known || wait.IsClosed(c) {
		return // nobody waits for it. If its number is wrong, the judge will report that
	}
	close(c)
	p.Logger.Info("heard", "event", m.event, "q", m.question)
}

// record collects everything that the judge may see.
func (p *play) record() *check.ShowRecord {
	r := &check.ShowRecord{Topic: p.topic, Show: p.show, Ended: p.ended, Kill: p.kill, Stopped: p.stopped}
	for _, b := range p.bots {
		b.mu.Lock()
		rec := b.rec
		rec.Name = b.Name
		rec.Connections = b.connections
		b.mu.Unlock()
		if p.kill != nil {
			rec.Struck(p.kill)
			rec.Unprobed = !p.probes(b)
		}
		r.Bots = append(r.Bots, &rec)
	}
	return r
}

// report returns the report. A generator has only a part of the record, so it leaves the verdict to the leader.
func (p *play) report() *report.Report {
	r := p.crowd.report("show")
	if r.Interrupted {
		return r // half a show has no winners, so there is nothing to judge
	}
	r.Show, r.LoginsPerSecond = p.record(), p.loginRate()
	if p.Load.generator == nil {
		r.JudgeShow()
	}
	return r
}

// enter lets this process's players log in and join the show.
func (p *play) enter(ctx context.Context) {
	heard := func(event string, q int) { p.hear(moment{event, q}) }
	for _, v := range p.all {
		v.turns = p.meter.Player(nil)
		p.bots = append(p.bots, &bot{Visitor: v, show: p.show, topic: p.topic, plan: plan{p.Seed, uint64(p.First() + v.Number)},
			heard: heard, over: make(chan struct{})})
	}
	each(p.bots, func(b *bot) { b.join(ctx) })
	p.joined = slices.DeleteFunc(slices.Clone(p.bots), func(b *bot) bool { return b.rec.Problem != "" })
}

// maxProbes is about how many players make an extra call after a kill. If 100,000 did so at once, they would mostly measure each other.
const maxProbes = 2000

// probes reports whether a player is one of them.
func (p *play) probes(b *bot) bool { return p.random(1<<42|b.plan.bot).IntN(p.total()) < maxProbes }

// killed lets players measure how soon they are served after a kill. Of several kills the judge looks at the last one.
func (p *play) killed(ctx context.Context, k check.Killed) {
	p.kill = &k
	for _, b := range p.joined {
		if p.probes(b) {
			p.probing.Go(func() { b.probe(ctx, k.At) })
		}
	}
}

// awaitWinners waits until all players have got the winners. It returns false when some did not.
func (p *play) awaitWinners(ctx context.Context) bool {
	limit, stop := context.WithTimeout(ctx, 30*time.Second+p.slack()+length(p.show)) // a fail-over takes some of the 30 s
	defer stop()

	ended := true
	for _, b := range p.bots {
		select {
		case <-b.over:
		case <-limit.Done():
			ended = false
		}
		b.mu.Lock()
		b.finish() // no more attempts
		b.mu.Unlock()
		b.calls.Wait()
	}
	return ended
}

// readBalances waits a while for the last verdicts, and reads all accounts.
func (p *play) readBalances(ctx context.Context) {
	end := time.Now().Add(5 * time.Second)
	each(p.joined, func(b *bot) {
		wait.Within(ctx, time.Until(end), b.hasVerdicts) // the judge reports what is missing
		b.readBalance(ctx)
	})
}

// leave ends all sessions. After some seconds the rest just hang up: an overloaded cluster takes a second for each goodbye, and the report
// must not wait for that.
func (p *play) leave(ctx context.Context) {
	ctx, stop := context.WithTimeout(ctx, 3*time.Second)
	defer stop()

	each(p.joined, (*bot).count)
	each(p.bots, func(b *bot) {
		switch {
		case b.Client == nil:
		case ctx.Err() == nil:
			b.leave()
		default:
			b.Abort()
		}
	})
}
