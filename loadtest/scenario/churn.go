package scenario

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/pflag"

	"gamed/loadtest/check"
	"gamed/loadtest/report"
	"gamed/loadtest/report/measure"
)

// Churn breaks every connection after a while, whatever happens on it. The player goes on at another node, and nothing may be lost.
func Churn() Scenario {
	var every time.Duration
	var inAnswer bool
	return Scenario{
		Name: "churn", Short: "Connections that last a second: players deposit and talk from node to node", Players: 50, Stages: "15s:500",
		Flags: func(f *pflag.FlagSet) {
			f.DurationVar(&every, "every", time.Second, "how long each connection lasts")
			f.BoolVar(&inAnswer, "in-answer", false,
				"end connections in the middle of an answer; else half are closed, half are reset or cut in a frame")
		},
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			return PlayRoam(ctx, s, cmp.Or(every, time.Second), inAnswer)
		},
	}
}

// maxReconnectPause is the longest pause of a player between two connections. Each player has its own pause.
const maxReconnectPause = 200 * time.Millisecond

// PlayRoam lets players move from node to node while they deposit and talk in rooms of ten. It breaks each connection after the time every,
// and the next one goes to another node. With inAnswer it breaks them in the middle of an answer; otherwise half are closed normally, and
// half are cut. The deposits have no id, so only the calls' refs prevent a second execution. PlayRoam returns an error when the scenario
// could not be played. Broken promises are in the report.
func PlayRoam(ctx context.Context, site Site, every time.Duration, inAnswer bool) (*report.Report, error) {
	if every <= 0 || site.Nodes == nil && len(site.Addrs) < 2 {
		return nil, errors.New("roam: want a time for connections, and at least two nodes")
	}

	site.Pause = cmp.Or(site.Pause, 100*time.Millisecond)
	c, err := newCrowdWithPlayers(ctx, site, "talker")
	if err != nil {
		return nil, fmt.Errorf("roam: %w", err)
	}

	chatting := newChatScenario(c, max(c.Players/10, 1))
	var depositors []*depositor
	var tasks []playerTask
	for _, t := range chatting.talkers {
		t.minBackoff = time.Millisecond + randomDuration(t.Random, maxReconnectPause)
		// The stages are for the deposits.
		t.schedule = c.meter.NewPlayer(measure.PauseSchedule(500*time.Millisecond, c.newRandom(1<<35|uint64(t.Number))))
		d := &depositor{VirtualPlayer: c.newPlayer(t.Number, t.Name, ""), withoutID: true}
		d.dialer = t.dialer
		deposit := func(ctx context.Context, stop <-chan struct{}) {
			d.Client = t.Client
			if d.Client != nil { // the depositor uses the talker's session
				d.depositUntilStopped(ctx, stop)
			}
		}
		roam := func(_ context.Context, stop <-chan struct{}) { t.breakConnectionsPeriodically(stop, every, inAnswer) }
		depositors = append(depositors, d)
		tasks = append(tasks, deposit, t.sendMessagesUntilStopped, roam)
	}

	if err := chatting.joinAndRunTasks(ctx, tasks); err != nil {
		return nil, fmt.Errorf("roam: %w", err)
	}

	roamed := &report.Roamed{}
	for _, d := range depositors {
		d.recordClientStats()
		roamed.Closed += d.dialer.disconnects[disconnectClose].Load()
		roamed.Reset += d.dialer.disconnects[disconnectReset].Load()
		roamed.InCall += d.dialer.disconnects[disconnectInCall].Load()
		roamed.InAnswer += d.dialer.disconnects[disconnectInAnswer].Load()
		if d.Client != nil {
			roamed.Resent += int64(d.Stats().Resent)
		}
	}

	bank, deposits := c.readBalancesAndSummarize(ctx, depositors)
	chat, words := chatting.buildRecord()
	bank.Calm = len(c.Lossy()) == 0
	rec := &check.RoamRecord{Bank: bank, Chat: chat, Troubled: c.InjectFaults != nil}
	roamed.Elsewhere, roamed.Replayed = rec.Summary()
	r := c.buildReport("roam", check.JudgeRoam(rec)...)
	r.Deposits = deposits
	r.Savers = bank.Savers
	r.Words = words
	r.Roamed = roamed
	return r, nil
}

// breakConnectionsPeriodically breaks one connection after the other.
func (v *VirtualPlayer) breakConnectionsPeriodically(stop <-chan struct{}, every time.Duration, breakMidAnswer bool) {
	random := v.crowd.newRandom(1<<33 | uint64(v.Number))
	for pause := randomDuration(random, every); ; pause = every {
		select {
		case <-time.After(pause):
		case <-stop:
			return
		}
		mode := disconnectInAnswer
		if !breakMidAnswer {
			mode = []disconnectMode{disconnectClose, disconnectClose, disconnectReset, disconnectInCall}[random.IntN(4)]
		}
		v.dialer.breakConnection(mode)
	}
}
