package scenario

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/spf13/pflag"

	"gamed/games/bank"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/command"
	"gamed/internal/loadtest/report"
	"gamed/loadtest"
)

// Churn breaks every connection after a while, whatever happens on it. The player resumes on another node, and nothing may be lost.
func Churn() command.Scenario {
	var every time.Duration
	var inAnswer bool
	return command.Scenario{
		Name: "churn", Short: "Connections that last a second: players deposit and talk from node to node", Players: 50, Stages: "15s:500",
		ToleratesErrors: true,
		Flags: func(f *pflag.FlagSet) {
			f.DurationVar(&every, "every", time.Second, "how long each connection lasts")
			f.BoolVar(&inAnswer, "in-answer", false,
				"end connections in the middle of a reply; otherwise half are closed, half are reset or cut in a frame")
		},
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			return PlayRoam(ctx, s, cmp.Or(every, time.Second), inAnswer)
		},
	}
}

// maxReconnectPause is the longest pause of a player between two connections. Each player has its own pause.
const maxReconnectPause = 200 * time.Millisecond

// PlayRoam lets players move from node to node while they deposit and talk in rooms of ten. It breaks each connection after the time every,
// and the next one goes to another node. With inAnswer it breaks them in the middle of a reply; otherwise half are closed normally, and
// half are cut. The deposits have no id, so only the calls' refs prevent a second execution. PlayRoam returns an error when the scenario
// could not be played. Violations are in the report.
func PlayRoam(ctx context.Context, site Site, every time.Duration, inAnswer bool) (*report.Report, error) {
	if every <= 0 || site.Nodes == nil && max(len(site.Addrs), site.NodeCount) < 2 {
		return nil, errors.New("roam: want a positive connection lifetime, and at least two nodes")
	}

	site.Pause = cmp.Or(site.Pause, 100*time.Millisecond)
	chat := newChatScenario(site.Players, max(site.Players/10, 1), site.Load.Payload)
	site.Role = bank.Role
	depositors := make([]depositor, max(site.Players, 0))
	var resent atomic.Int64
	play := func(ctx context.Context, p *loadtest.Player) error {
		t := chat.talkers[p.Number-site.FirstPlayer()]
		d := &depositors[p.Number-site.FirstPlayer()]
		d.Player = p
		d.dialer.connect = p.Dial
		d.withoutID = true
		t.minBackoff = time.Millisecond + randomDuration(p.Random, maxReconnectPause)
		t.enter(ctx, p, &d.dialer)
		d.session = p.Client() // the depositor uses the talker's session

		roam(ctx, t, d, every, inAnswer)
		chat.finish(ctx, t)
		if d.session != nil {
			resent.Add(int64(d.session.Stats().Resent))
		}
		d.recordClientStats()
		d.recordFinalBalance(ctx)
		return nil
	}

	r, err := loadtest.Scenario{Name: "roam", Play: play, MayLoseSessions: true}.Run(ctx, site)
	if err != nil {
		return nil, err
	}

	r.Roamed = &report.Roamed{Resent: resent.Load()}
	for i := range depositors {
		disconnects := &depositors[i].dialer.disconnects
		r.Roamed.Closed += disconnects[disconnectClose].Load()
		r.Roamed.Reset += disconnects[disconnectReset].Load()
		r.Roamed.InCall += disconnects[disconnectInCall].Load()
		r.Roamed.InAnswer += disconnects[disconnectInAnswer].Load()
	}

	rec := &check.RoamRecord{Bank: summarizeDeposits(r, depositors), Chat: chat.summarizeWords(r),
		Troubled: site.InjectFaults != nil || site.Faults != nil}
	rec.Bank.Calm = len(r.Lossy) == 0
	r.Roamed.Elsewhere, r.Roamed.Replayed = rec.Summary()
	r.AddViolations(check.JudgeRoam(rec)...)
	return r, nil
}

// roam makes one deposit in each of a player's scheduled turns. Meanwhile the player sends chat messages, and its connections are broken
// periodically.
func roam(ctx context.Context, t *talker, d *depositor, every time.Duration, inAnswer bool) {
	roaming, stop := context.WithCancel(ctx)
	var background sync.WaitGroup
	defer background.Wait()
	defer stop()

	pauses := forkRandom(d.Random)
	background.Go(func() {
		for wait.Sleep(roaming, randomDuration(pauses, time.Second)) {
			t.sendUntilAcknowledged(ctx)
		}
	})

	breaks := forkRandom(d.Random)
	background.Go(func() { d.dialer.breakConnectionsPeriodically(roaming, breaks, every, inAnswer) })
	d.depositInTurns(ctx)
}

// breakConnectionsPeriodically breaks one connection after the other, until ctx ends.
func (d *playerDialer) breakConnectionsPeriodically(ctx context.Context, random *rand.Rand, every time.Duration, breakMidAnswer bool) {
	for pause := randomDuration(random, every); wait.Sleep(ctx, pause); pause = every {
		mode := disconnectInAnswer
		if !breakMidAnswer {
			mode = []disconnectMode{disconnectClose, disconnectClose, disconnectReset, disconnectInCall}[random.IntN(4)]
		}
		d.breakConnection(mode)
	}
}
