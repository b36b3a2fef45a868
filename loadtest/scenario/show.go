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

	// injectFaults replaces the site's faults by a function that follows the show. Both begin with the first question.
	injectFaults func(context.Context, *showScenario) error
}

// topic returns the show's topic. Bridges must know it before the run has a name.
func (o ShowOptions) topic(runID string) string {
	switch {
	case o.Islands > 0:
		return fmt.Sprint("trivia:load..", max(o.Branches, 1))
	case o.Branches > 0:
		return fmt.Sprint("trivia:load-", runID, "..", o.Branches)
	}
	return "trivia:load-" + runID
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

// buildShow returns the show that the host opens.
func (o ShowOptions) buildShow() (trivia.Show, error) {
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
	show, err := o.buildShow()
	if err != nil {
		return nil, fmt.Errorf("show: %w", err)
	}

	c, err := newCrowdWithPlayers(ctx, site, "bot")
	if err != nil {
		return nil, fmt.Errorf("show: %w", err)
	}
	if g := c.Load.generator; g != nil {
		c.runID = g.Run // all generators play in one room
	}

	running := &showScenario{
		crowd:        c,
		injectFaults: o.injectFaults,
		show:         show,
		topic:        o.topic(c.runID),
		firstPush:    map[showEvent]chan struct{}{},
	}
	for i := 0; o.Islands > 0 && i < len(c.all); i++ {
		c.all[i].island = cluster.IslandName(1 + (c.FirstPlayer()+i)%o.Islands)
	}
	for q := range show.Questions {
		running.firstPush[showEvent{"question", q + 1}], running.firstPush[showEvent{"result", q + 1}] = make(chan struct{}), make(chan struct{})
	}

	// The extra time is for logins, a failover and leaving.
	ctx, stop := context.WithTimeout(ctx, 90*time.Second+5*running.extraTimeout()+2*showDuration(show))
	defer stop()

	if err := running.run(ctx); err != nil && !wait.IsClosed(c.Load.Stop) {
		return nil, fmt.Errorf("show: %w", err)
	}
	return running.buildShowReport(), nil
}

// showDuration is how long a show takes when nothing goes wrong.
func showDuration(show trivia.Show) (d time.Duration) {
	for _, q := range show.Questions {
		d += time.Duration((q.Seconds + show.Pause + 0.5) * float64(time.Second))
	}
	return d
}

// showEvent is a push of the room that the test waits for.
type showEvent struct {
	event    string
	question int
}

// showScenario is a running show: the host, the players of this process, and what is done to the nodes.
type showScenario struct {
	*crowd
	injectFaults func(context.Context, *showScenario) error
	show         trivia.Show
	topic        string
	firstPush    map[showEvent]chan struct{} // closed when the first player gets the push; the map itself does not change
	firstPushMu  sync.Mutex                  // guards the closing of the channels in firstPush

	probing       sync.WaitGroup
	loginDuration time.Duration
	kill          *check.Killed
	stopped       []string
	bots          []*bot
	joined        []*bot // those that got into the room
	hasEnded      bool
}

// extraTimeout is the time that a large show gets on top of the limits for a small one: a millisecond for each player.
func (s *showScenario) extraTimeout() time.Duration {
	return time.Duration(s.totalPlayers()) * time.Millisecond
}

// totalPlayers returns the number of players of all generators.
func (s *showScenario) totalPlayers() int {
	if g := s.Load.generator; g != nil {
		return g.Total
	}
	return s.Players
}

func (s *showScenario) run(ctx context.Context) error {
	ctx, stop := wait.UntilClosed(ctx, s.Load.Stop)
	defer stop()

	if err := s.callAsHost(ctx, "open", s.show.Payload()); err != nil {
		return err
	}

	s.Load.generator.waitAtBarrier(ctx)
	defer s.logoutBots(ctx)
	defer s.meter.Start()()

	began := time.Now()
	s.joinBots(ctx)
	s.Load.generator.waitAtBarrier(ctx)
	s.loginDuration = time.Since(began)
	s.Logger.Info("players are in", "players", s.Players, "per_second", int(s.loginRate()), "topic", s.topic)

	if err := s.callAsHost(ctx, "start", nil); err != nil {
		return err
	}

	faultsDone := make(chan error, 1)
	go func() { faultsDone <- s.runFaultsFromFirstQuestion(ctx) }()
	s.hasEnded = s.awaitWinners(ctx)
	if err := <-faultsDone; err != nil {
		return err
	}

	s.recordFinalBalances(ctx)
	s.Load.generator.waitAtBarrier(ctx) // players who leave are load, which must not fall into the show of another generator
	return nil
}

func (s *showScenario) loginRate() float64 {
	return float64(s.Players) / max(s.loginDuration.Seconds(), 1e-9)
}

// runFaultsFromFirstQuestion injects the faults, from the first question on.
func (s *showScenario) runFaultsFromFirstQuestion(ctx context.Context) error {
	if s.injectFaults == nil && s.Faults == nil {
		return nil
	}
	if err := s.awaitFirstPush(ctx, showEvent{"question", 1}); err != nil {
		return err
	}
	defer s.probing.Wait()

	if s.injectFaults != nil {
		return s.injectFaults(ctx, s)
	}
	return s.runFaults(ctx, func(node string, at time.Time) { s.startRecoveryProbes(ctx, check.Killed{Node: node, At: at}) })
}

// awaitFirstPush waits until the first player has got a push.
func (s *showScenario) awaitFirstPush(ctx context.Context, event showEvent) error {
	select {
	case <-s.firstPush[event]:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%s %d never came", event.event, event.question)
	}
}

// callAsHost makes a call as the show's host. Of several generators only the first does.
func (s *showScenario) callAsHost(ctx context.Context, event string, payload any) error {
	if s.FirstPlayer() > 0 {
		return nil
	}

	host := s.newPlayer(s.Players, "host-"+s.runID, "host")
	o := host.clientOptions()
	o.OnConnect = nil // this login is not measured
	err := host.login(ctx, o)
	if err == nil {
		defer host.logout()
		_, err = host.Call(ctx, s.topic, event, payload)
	}
	if err != nil {
		return fmt.Errorf("host: %s: %w", event, err)
	}
	return nil
}

// signalFirstPush wakes the callers of awaitFirstPush. Every player calls it for every push of the room.
func (s *showScenario) signalFirstPush(event showEvent) {
	s.firstPushMu.Lock()
	defer s.firstPushMu.Unlock()
	c, known := s.firstPush[event]
	if !known || wait.IsClosed(c) {
		return // nobody waits for it. If its number is wrong, the judge will report that
	}
	close(c)
	s.Logger.Info("heard", "event", event.event, "q", event.question)
}

// buildRecord collects everything that the judge may see.
func (s *showScenario) buildRecord() *check.ShowRecord {
	r := &check.ShowRecord{Topic: s.topic, Show: s.show, Ended: s.hasEnded, Kill: s.kill, Stopped: s.stopped}
	for _, b := range s.bots {
		b.mu.Lock()
		rec := b.rec
		rec.Name = b.Name
		rec.Connections = b.connections
		b.mu.Unlock()
		if s.kill != nil {
			rec.RecordKillImpact(s.kill)
			rec.Unprobed = !s.isRecoveryProber(b)
		}
		r.Bots = append(r.Bots, &rec)
	}
	return r
}

// buildShowReport returns the report. A generator has only a part of the record, so it leaves the verdict to the leader.
func (s *showScenario) buildShowReport() *report.Report {
	r := s.crowd.buildReport("show")
	if r.Interrupted {
		return r // half a show has no winners, so there is nothing to judge
	}
	r.Show = s.buildRecord()
	r.LoginsPerSecond = s.loginRate()
	if s.Load.generator == nil {
		r.JudgeShow()
	}
	return r
}

// joinBots lets this process's players log in and join the show.
func (s *showScenario) joinBots(ctx context.Context) {
	onPush := func(event string, q int) { s.signalFirstPush(showEvent{event, q}) }
	for _, v := range s.all {
		v.schedule = s.meter.NewPlayer(nil)
		s.bots = append(s.bots, &bot{VirtualPlayer: v, show: s.show, topic: s.topic, plan: botPlan{s.Seed, uint64(s.FirstPlayer() + v.Number)},
			onPush: onPush, done: make(chan struct{})})
	}
	forEachParallel(s.bots, func(b *bot) { b.loginAndJoin(ctx) })
	s.joined = slices.DeleteFunc(slices.Clone(s.bots), func(b *bot) bool { return b.rec.Problem != "" })
}

// maxProbes is about how many players make an extra call after a kill. If 100,000 did so at once, they would mostly measure each other.
const maxProbes = 2000

// isRecoveryProber reports whether a player is one of the about maxProbes that make an extra call.
func (s *showScenario) isRecoveryProber(b *bot) bool {
	return s.newRandom(1<<42|b.plan.bot).IntN(s.totalPlayers()) < maxProbes
}

// startRecoveryProbes lets players measure how soon they are served after a kill. Of several kills the judge looks at the last one.
func (s *showScenario) startRecoveryProbes(ctx context.Context, k check.Killed) {
	s.kill = &k
	for _, b := range s.joined {
		if s.isRecoveryProber(b) {
			s.probing.Go(func() { b.measureRecovery(ctx, k.At) })
		}
	}
}

// awaitWinners waits until all players have got the winners. It returns false when some did not.
func (s *showScenario) awaitWinners(ctx context.Context) (allReceived bool) {
	limit, stop := context.WithTimeout(ctx, 30*time.Second+s.extraTimeout()+showDuration(s.show)) // a failover takes some of the 30 s
	defer stop()

	ended := true
	for _, b := range s.bots {
		select {
		case <-b.done:
		case <-limit.Done():
			ended = false
		}
		b.mu.Lock()
		b.stopAnswering() // no more attempts
		b.mu.Unlock()
		b.calls.Wait()
	}
	return ended
}

// recordFinalBalances waits a while for the last verdicts, and reads all accounts.
func (s *showScenario) recordFinalBalances(ctx context.Context) {
	end := time.Now().Add(5 * time.Second)
	forEachParallel(s.joined, func(b *bot) {
		wait.Within(ctx, time.Until(end), b.hasAllVerdicts) // the judge reports what is missing
		b.recordFinalBalance(ctx)
	})
}

// logoutBots ends all sessions. After some seconds the rest just hang up: an overloaded cluster takes a second for each goodbye, and the
// report must not wait for that.
func (s *showScenario) logoutBots(ctx context.Context) {
	ctx, stop := context.WithTimeout(ctx, 3*time.Second)
	defer stop()

	forEachParallel(s.joined, (*bot).recordClientStats)
	forEachParallel(s.bots, func(b *bot) {
		switch {
		case b.Client == nil:
		case ctx.Err() == nil:
			b.logout()
		default:
			b.Abort()
		}
	})
}
