package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"gamed/games/quizzes"
	"gamed/games/trivia"
	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/command"
	"gamed/internal/loadtest/crowd"
	"gamed/internal/loadtest/report"
	"gamed/internal/part/branch"
)

// Show is a quiz show. The checker recounts every answer.
func Show() command.Scenario {
	var o ShowOptions
	var history string
	return command.Scenario{
		Name: "show", Short: "A quiz show: counts, verdicts, winners and money must be exact, " +
			"and no player may be treated unfairly", Players: 1000,
		HasOwnSchedule: true, ToleratesErrors: true,
		Flags: func(f *pflag.FlagSet) {
			f.StringVar(&o.Set, "set", "general", "built-in `SET` of questions")
			f.StringVar(&o.Kind, "kind", trivia.Points, "`KIND` of show: points, where the best ten share the prize, or elimination")
			f.BoolVar(&o.IsBare, "bare", false, "play as gamed show run does: without pages, lobby, nicknames, approval and export")
			f.BoolVar(&o.ArrivesAtOnce, "at-once", false, "the audience arrives at once: 500 concurrent logins for each core, instead of 64")
			f.IntVar(&o.Questions, "questions", 10, "number of questions")
			f.Float64Var(&o.Seconds, "seconds", 1.5, "how long each question is open")
			f.Float64Var(&o.Pause, "pause", 0.1, "seconds between a result and the next question")
			f.Float64Var(&o.Grace, "grace", defaultGrace, "seconds for which answers are accepted after the countdown, 0.3 to 2")
			f.IntVar(&o.Cheaters, "cheaters", 0, "how many of the players attack the show and lie about their times")
			f.StringSliceVar(&o.Attacks, "attacks", nil, "`LIST` of the cheaters' attacks: "+attackNames()+" (default: all)")
			f.Int64Var(&o.Prize, "prize", 1_000_000, "total prize, which the winners share")
			f.IntVar(&o.Branches, "branches", 0, "spread the room over this many branches in each cluster, up to 64")
			f.IntVar(&o.Islands, "islands", 0, "start this many more clusters with bridges, and let the players play there; "+
				"--fault hits the hub")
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
	Kind      string  // trivia.Elimination, the default, or trivia.Points
	Questions int     // number of questions to play; default all
	Seconds   float64 // how long each question is open, default 1.5
	Pause     float64 // pause after a result, default 0.1 s; below 0: none
	Prize     int64   // default 1,000,000
	Branches  int     // number of branches; default none, or 1 with islands
	Islands   int     // number of islands, which must be started first; see command.Scenario.Prepare
	IsBare    bool    // omit the options that `gamed show start` adds; see addHostedRules

	ArrivesAtOnce bool // as many players log in at the same time as this machine can play

	Grace    float64  // the grace period, default 0.3 s
	Cheaters int      // how many of the players are hostile, at most half
	Attacks  []string // the names of their attacks; default all

	// injectFaults replaces Site.Faults by a function that can react to the show's progress. Either way, the faults begin with the first
	// question.
	injectFaults func(context.Context, *showScenario) error
}

// defaultGrace is the shortest grace period, in seconds. A longer one could hide that the servers have delayed an answer.
const defaultGrace = 0.3

// topic returns the show's topic. With islands the topic does not contain runID, because their bridges start before the run has an id.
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
		return errors.New("--branches must be at most 64, and --islands (additional clusters) needs nodes that the tool starts")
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

	return wait.Poll(ctx, time.Minute, func() error { // an island that comes after the start misses questions
		v, err := admin.GetVerdict.Call(ctx, hub.Admin(hub.Names()[0]), admin.None{})
		if err == nil && (len(v.Rooms) == 0 || len(v.Rooms[0].Islands) < o.Islands) {
			err = errors.New("not all islands (additional clusters) have connected to the show through their bridges")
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
		return show, fmt.Errorf("questions: the number is out of range: want 1 to %d, the size of the question set", len(show.Questions))
	}

	switch o.Kind {
	case "", trivia.Elimination:
	case trivia.Points:
		show.Kind = trivia.Points
		show.Places = 10
	default:
		return show, fmt.Errorf("kind %q: want %s or %s", o.Kind, trivia.Elimination, trivia.Points)
	}

	show.Questions = show.Questions[:cmp.Or(o.Questions, len(show.Questions))]
	show.Prize = cmp.Or(o.Prize, 1_000_000)
	show.Grace = cmp.Or(o.Grace, defaultGrace)
	show.Pause = max(cmp.Or(o.Pause, 0.1), 0)
	for i := range show.Questions {
		show.Questions[i].Seconds = cmp.Or(o.Seconds, 1.5)
	}
	if !o.IsBare {
		addHostedRules(&show)
	}
	return show, nil
}

// PlayShow plays a quiz show and checks it. The questions decide when players answer, so site.Load.Stages is ignored. PlayShow returns an
// error when the show could not be played. Violations are in the report.
func PlayShow(ctx context.Context, site Site, o ShowOptions) (*report.Report, error) {
	show, err := o.buildShow()
	if err != nil {
		return nil, fmt.Errorf("show: %w", err)
	}

	selected, err := selectAttacks(o.Attacks)
	if err != nil {
		return nil, fmt.Errorf("show: %w", err)
	}

	if site.InjectFaults != nil {
		o.injectFaults = func(ctx context.Context, _ *showScenario) error { return site.InjectFaults(ctx) }
	}

	c, err := crowd.New(ctx, site, "bot")
	if err != nil {
		return nil, fmt.Errorf("show: %w", err)
	}
	if o.Cheaters < 0 || o.Cheaters > c.TotalPlayers()/2 {
		return nil, fmt.Errorf("show: %d cheaters: want 0 to %d, which is half of the players", o.Cheaters, c.TotalPlayers()/2)
	}

	running := &showScenario{
		Crowd:         c,
		injectFaults:  o.injectFaults,
		show:          show,
		grace:         time.Duration(show.Grace * float64(time.Second)),
		arrivesAtOnce: o.ArrivesAtOnce,
		cheaterCount:  o.Cheaters,
		attacks:       selected,
		topic:         o.topic(c.SharedRunID()), // all generators play in one room
		firstPush:     map[showEvent]chan struct{}{},
		progress:      make(chan struct{}, 1),
		approvalDue:   make(chan struct{}, 1),
		hasPowerCut:   c.HasPowerCut(),
	}
	for i := 0; o.Islands > 0 && i < len(c.All); i++ {
		c.All[i].Island = cluster.IslandName(1 + (c.FirstPlayer()+i)%o.Islands)
	}
	for q := range show.Questions {
		running.firstPush[showEvent{"question", q + 1}], running.firstPush[showEvent{"result", q + 1}] = make(chan struct{}), make(chan struct{})
	}

	ctx, stop := context.WithCancel(ctx)
	defer stop()

	if running.lag, err = startLagProbe(ctx); err != nil {
		return nil, fmt.Errorf("show: %w", err)
	}
	if err := running.run(ctx); err != nil && !wait.IsClosed(c.Load.Stop) {
		return nil, fmt.Errorf("show: %w", err)
	}
	return running.buildShowReport(), nil
}

// showEvent is a push of the room that the test waits for.
type showEvent struct {
	event    string
	question int
}

// showScenario is a running show: the host, the players of this process, and the faults.
type showScenario struct {
	*crowd.Crowd
	injectFaults func(context.Context, *showScenario) error
	show         trivia.Show
	grace        time.Duration
	topic        string
	firstPush    map[showEvent]chan struct{} // closed when the first player gets the push; the map itself does not change
	firstPushMu  sync.Mutex                  // guards the closing of the channels in firstPush
	progress     chan struct{}               // gets a value when a channel in firstPush is closed
	hasPowerCut  bool                        // the faults kill all replicas of some partitions
	approvalDue  chan struct{}               // gets a value when the show waits for the host to approve the prize
	payloads     sharedPayloads
	export       *check.Export
	lag          *lagProbe
	host         *crowd.VirtualPlayer // nil in all generators but the first
	resumes      int                  // how often the host resumed the show

	arrivesAtOnce bool
	probing       sync.WaitGroup
	loginDuration time.Duration
	kill          *check.Killed
	stopped       []string
	bots          []*bot
	joined        []*bot // those that got into the room
	hasEnded      bool

	cheaterCount int // in all generators
	attacks      []attack
	cheaters     []*cheater
	faults       *check.Span // from the first fault until the cluster had recovered from the last; nil: there was none
	lagSamples   []check.Span
}

// stepTimeout is how long the logins, each question and the last calls may take once the faults are over. The show as a whole has no limit,
// because it waits during outages. A large show gets 5 ms more for each player.
func (s *showScenario) stepTimeout() time.Duration {
	question := questionTime(s.show.Questions[0]) + time.Duration(s.show.Pause*float64(time.Second))
	return 90*time.Second + question + time.Duration(s.TotalPlayers())*5*time.Millisecond
}

func (s *showScenario) run(ctx context.Context) error {
	ctx, stop := wait.UntilClosed(ctx, s.Load.Stop)
	defer stop()

	if err := s.openShow(ctx); err != nil {
		return err
	}
	if s.host != nil {
		defer s.host.Logout()
	}

	s.AwaitGenerators(ctx)
	defer s.logoutBots(ctx)
	defer s.Meter.Start()()

	answering, abandonAnswers := context.WithCancel(ctx)
	defer abandonAnswers()

	began := time.Now()
	s.joinBots(ctx, answering)
	s.AwaitGenerators(ctx)
	s.loginDuration = time.Since(began)
	s.Logger.Info("players are in", "players", s.Players, "per_second", int(s.loginRate()), "topic", s.topic)

	if err := s.playToEnd(ctx); err != nil {
		return err
	}

	s.finishAnswers(abandonAnswers)
	s.recordOutcomes(ctx)
	if s.host != nil && s.show.HasExport && s.hasEnded {
		s.export = s.downloadExport(ctx)
	}
	s.AwaitGenerators(ctx) // logging out causes load, so wait until all generators have finished the show
	return nil
}

// lobbyTime is long enough for the store to get the players' sessions and joins. A real show has a lobby of minutes.
const lobbyTime = 1500 * time.Millisecond

// playToEnd starts the show, runs the faults, and waits for the winners.
func (s *showScenario) playToEnd(ctx context.Context) error {
	var background sync.WaitGroup
	defer background.Wait()

	ctx, stop := context.WithCancel(ctx)
	defer stop()

	if s.hasPowerCut {
		wait.Sleep(ctx, lobbyTime)
	}
	if s.cheaterCount > 0 {
		background.Go(func() { s.sampleLag(ctx) })
	}
	for _, c := range s.cheaters {
		if c.rec.Problem == "" {
			background.Go(func() { c.play(ctx) })
		}
	}

	if s.host != nil {
		if _, err := s.host.Call(ctx, s.topic, "start", nil); err != nil {
			return fmt.Errorf("host: start: %w", err)
		}
		background.Go(func() { s.keepShowGoing(ctx) })
	}

	if err := s.runFaultsFromFirstQuestion(ctx); err != nil {
		return err
	}
	s.hasEnded = s.awaitWinners(ctx)
	return nil
}

// lagSampleInterval is the time between two calls that measure the servers' lag.
const lagSampleInterval = 50 * time.Millisecond

// sampleLag lets the honest players call their room in turn, until ctx ends. Such a call passes a gateway, a player and the room, so the
// slowest one bounds the lag that the room may report.
func (s *showScenario) sampleLag(ctx context.Context) {
	var mu sync.Mutex
	var calls sync.WaitGroup
	defer calls.Wait()

	for i := 0; len(s.joined) > 0; i++ {
		due := time.Now().Add(lagSampleInterval)
		if !wait.Sleep(ctx, lagSampleInterval) {
			return
		}

		b := s.joined[i%len(s.joined)]
		calls.Go(func() {
			_, _ = b.Call(ctx, b.branchTopic, "stage", nil) // only the time matters
			mu.Lock()
			defer mu.Unlock()
			s.lagSamples = append(s.lagSamples, check.Span{From: due, To: time.Now()})
		})
	}
}

func (s *showScenario) loginRate() float64 {
	return float64(s.Players) / max(s.loginDuration.Seconds(), 1e-9)
}

// runFaultsFromFirstQuestion injects the faults, from the first question on.
func (s *showScenario) runFaultsFromFirstQuestion(ctx context.Context) error {
	if s.injectFaults == nil && s.Faults == nil {
		return nil
	}

	starting, stop := context.WithTimeout(ctx, s.stepTimeout())
	defer stop()

	if err := s.awaitFirstPush(starting, showEvent{"question", 1}); err != nil {
		return err
	}
	defer s.probing.Wait()

	if first, ok := s.Faults.FirstAt(); ok || s.injectFaults != nil {
		s.faults = &check.Span{From: time.Now().Add(first)}
		defer func() { s.faults.To = time.Now() }()
	}

	if s.injectFaults != nil {
		return s.injectFaults(ctx, s)
	}
	return s.RunFaults(ctx, func(node string, at time.Time) {
		if !s.hasPowerCut { // after a power cut, the recovery depends on when the nodes are restarted
			s.startRecoveryProbes(ctx, check.Killed{Node: node, At: at})
		}
	})
}

// awaitFirstPush waits until the first player has got a push.
func (s *showScenario) awaitFirstPush(ctx context.Context, event showEvent) error {
	select {
	case <-s.firstPush[event]:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("%s %d never arrived", event.event, event.question)
	}
}

// openShow logs the host in and opens the show. With several generator processes, only the first one does this.
func (s *showScenario) openShow(ctx context.Context) error {
	if s.FirstPlayer() > 0 {
		return nil
	}

	host := s.NewPlayer(s.Players, "host-"+s.SharedRunID(), "host")
	o := host.ClientOptions()
	o.OnConnect = nil // this login is not measured
	err := host.Login(ctx, o)
	if err == nil {
		_, err = host.Call(ctx, s.topic, "open", s.show.Payload())
	}
	if err != nil {
		host.Logout()
		return fmt.Errorf("host: open: %w", err)
	}

	s.host = host
	return nil
}

// keepShowGoing acts as an attentive host, until ctx ends. It resumes the show after a long outage has paused it, approves the prize, and
// starts again if a power cut has undone the start. After a failed call it retries a second later.
func (s *showScenario) keepShowGoing(ctx context.Context) {
	approvalDue := s.approvalDue
	for {
		select {
		case <-time.After(time.Second):
		case <-approvalDue:
			approvalDue = nil // react only once, because every player signals it
		case <-ctx.Done():
			return
		}

		stage, err := s.host.Call(ctx, s.topic, "stage", nil)
		f := stage.Fields()
		switch {
		case err != nil:
		case f.Has("paused_by_stoppage") && f.Bool("paused_by_stoppage"):
			if _, err := s.host.Call(ctx, s.topic, "resume", nil); err == nil {
				s.resumes++
			}
		case f.Text("phase") == "approval":
			_, _ = s.host.Call(ctx, s.topic, "approve", nil)
		case s.hasPowerCut && f.Text("phase") == "lobby":
			_, _ = s.host.Call(ctx, s.topic, "start", nil)
		}
	}
}

// signalFirstPush wakes the callers of awaitFirstPush. Every player calls it for every push of the room.
func (s *showScenario) signalFirstPush(event showEvent) {
	c, known := s.firstPush[event]
	if !known || wait.IsClosed(c) {
		return // nobody waits for it. If its number is wrong, the checker will report that
	}

	s.firstPushMu.Lock() // only now, or all bots would queue for it at each broadcast
	defer s.firstPushMu.Unlock()
	if !wait.IsClosed(c) {
		close(c)
		wait.TrySignal(s.progress)
		s.Logger.Info("heard", "event", event.event, "q", event.question)
	}
}

// buildRecord collects everything that the checker may see.
func (s *showScenario) buildRecord() *check.ShowRecord {
	r := &check.ShowRecord{Topic: s.topic, Show: describeShow(s.show), Ended: s.hasEnded, Kill: s.kill, Stopped: s.stopped,
		HasPowerCut: s.hasPowerCut, Resumes: s.resumes, Faults: s.faults, LagSamples: s.lagSamples, Export: s.export}
	r.Show.Grace = s.grace
	for _, c := range s.cheaters {
		c.rec.Branch = c.Island + c.topic
		r.Cheaters = append(r.Cheaters, &c.rec)
	}
	for _, b := range s.bots {
		b.mu.Lock()
		b.completeTurns()
		rec := b.rec
		rec.Name = b.Name
		rec.Branch = b.Island + b.branchTopic
		rec.Connections = b.Connections()
		b.mu.Unlock()
		if s.kill != nil {
			rec.RecordKillImpact(s.kill)
			rec.Unprobed = !s.isRecoveryProber(b)
		}
		r.Bots = append(r.Bots, &rec)
	}
	return r
}

// describeShow returns what the checker needs to know of a show.
func describeShow(show trivia.Show) check.Show {
	described := check.Show{Prize: show.Prize, IsForPoints: show.Kind == trivia.Points, Places: show.Places, HasPages: show.HasPages}
	for _, q := range show.Questions {
		described.Questions = append(described.Questions, check.Question{Text: q.Text, Choices: q.Choices, Answer: q.Answer, Seconds: q.Seconds})
	}
	return described
}

// buildShowReport returns the report. In a test with several processes, each generator has seen only its own players, so it leaves the
// verdict to the leader process.
func (s *showScenario) buildShowReport() *report.Report {
	r := s.BuildReport("show")
	if r.Interrupted {
		return r // half a show has no winners, so there is nothing to check
	}
	r.Show = s.buildRecord()
	r.LoginsPerSecond = s.loginRate()
	if !s.IsGenerator() {
		r.JudgeShow()
	}
	return r
}

// joinBots lets this process's players log in and join the show. The context answering applies to the answers that they send later.
func (s *showScenario) joinBots(ctx, answering context.Context) {
	ctx, stop := context.WithTimeout(ctx, s.stepTimeout())
	defer stop()

	onPush := func(event string, q int) { s.signalFirstPush(showEvent{event, q}) }
	for _, v := range s.All {
		if index, isCheater := cheaterIndex(s.FirstPlayer()+v.Number, s.TotalPlayers(), s.cheaterCount); isCheater {
			s.cheaters = append(s.cheaters, &cheater{VirtualPlayer: v, scenario: s, index: index, random: s.NewRandom(1<<43 | uint64(index)),
				rec: check.CheaterRecord{Name: v.Name}})
			continue
		}

		b := &bot{VirtualPlayer: v, show: s.show, grace: s.grace, topic: s.topic, onPush: onPush, done: make(chan struct{}),
			meter: s.Meter, schedule: s.Meter.NewPlayer(), stop: s.Load.Stop, approvalDue: s.approvalDue, payloads: &s.payloads,
			plan: botPlan{seed: s.Seed, bot: uint64(s.FirstPlayer() + v.Number), hasOneChoice: s.hasPowerCut},
			lag:  s.lag, socketLag: &v.Lag,
			screens: make([]questionScreen, len(s.show.Questions))}
		for i, question := range s.show.Questions {
			b.rec.Turns = append(b.rec.Turns, b.plan.planTurn(i+1, question))
		}
		s.bots = append(s.bots, b)
	}

	width := crowd.MaxConcurrentLogins
	if s.arrivesAtOnce {
		// One process computes the handshakes of all its phones. With more of them open, it would miss the nodes' timeout for HELLO.
		width = 500 * runtime.GOMAXPROCS(0)
	}
	crowd.ForEachWithLimit(s.bots, width, func(b *bot) { b.loginAndJoin(ctx, answering) })
	crowd.ForEachParallel(s.cheaters, func(c *cheater) {
		if err := c.join(ctx); err != nil {
			c.rec.Problem = "join: " + err.Error()
		}
	})
	s.joined = slices.DeleteFunc(slices.Clone(s.bots), func(b *bot) bool { return b.rec.Problem != "" })
}

// maxProbes is about how many players make an extra call after a kill. If 100,000 did so at once, they would mostly measure each other.
const maxProbes = 2000

// isRecoveryProber reports whether a player is one of the about maxProbes that make an extra call.
func (s *showScenario) isRecoveryProber(b *bot) bool {
	return s.NewRandom(1<<42|b.plan.bot).IntN(s.TotalPlayers()) < maxProbes
}

// startRecoveryProbes lets players measure how soon they are served after a kill. Of several kills the checker looks at the last one.
func (s *showScenario) startRecoveryProbes(ctx context.Context, k check.Killed) {
	s.kill = &k
	for _, b := range s.joined {
		if s.isRecoveryProber(b) {
			s.probing.Go(func() { b.measureRecovery(ctx, k.At, s.stepTimeout()) })
		}
	}
}

// awaitWinners waits until all players have got the winners. It returns false when the show has made no progress for too long.
func (s *showScenario) awaitWinners(ctx context.Context) (allReceived bool) {
	stalled := time.NewTimer(s.stepTimeout())
	defer stalled.Stop()

	for waiting := s.bots; len(waiting) > 0; {
		select {
		case <-waiting[0].done:
			waiting = waiting[1:]
		case <-s.progress:
			stalled.Reset(s.stepTimeout())
		case <-stalled.C:
			return false
		case <-ctx.Done():
			return false
		}
	}
	return true
}

// finishAnswers waits for the answers that are still open, and abandons them if that takes too long.
func (s *showScenario) finishAnswers(abandon func()) {
	defer time.AfterFunc(crowd.FinishTimeout, abandon).Stop()
	for _, b := range s.bots {
		b.mu.Lock()
		b.stopAnswering() // no more attempts
		b.mu.Unlock()
		b.calls.Wait()
	}
}

// recordOutcomes waits a while for the last verdicts, and reads all players' points and accounts.
func (s *showScenario) recordOutcomes(ctx context.Context) {
	ctx, stop := context.WithTimeout(ctx, s.stepTimeout())
	defer stop()

	end := time.Now().Add(5 * time.Second)
	crowd.ForEachParallel(s.joined, func(b *bot) {
		wait.Within(ctx, time.Until(end), b.hasAllVerdicts) // the checker reports what is missing
		b.recordFinalStatus(ctx)
		b.recordFinalBalance(ctx)
	})
	crowd.ForEachParallel(s.cheaters, func(c *cheater) {
		if err := c.recordOutcome(ctx); err != nil {
			c.rec.Problem = cmp.Or(c.rec.Problem, "read the outcome: "+err.Error())
		}
	})
}

// logoutBots ends all sessions. After some seconds the rest just hang up: an overloaded cluster takes a second for each goodbye, and the
// report must not wait for that.
func (s *showScenario) logoutBots(ctx context.Context) {
	ctx, stop := context.WithTimeout(ctx, 3*time.Second)
	defer stop()

	crowd.ForEachParallel(s.joined, (*bot).recordClientStats)
	crowd.ForEachParallel(s.All, func(v *crowd.VirtualPlayer) {
		switch {
		case v.Client == nil:
		case ctx.Err() == nil:
			v.Logout()
		default:
			v.Abort()
		}
	})
}
