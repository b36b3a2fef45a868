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

// awayMost is the longest pause of a player between two connections. Each player has its own pause.
const awayMost = 200 * time.Millisecond

// PlayRoam lets players move from node to node while they deposit and talk in rooms of ten. It breaks each connection after the time every,
// and the next one goes to another node. With inAnswer it breaks them in the middle of an answer; otherwise half are closed normally, and
// half are cut. The deposits have no id, so only the calls' refs prevent a second execution. PlayRoam returns an error when the scenario
// could not be played. Broken promises are in the report.
func PlayRoam(ctx context.Context, site Site, every time.Duration, inAnswer bool) (*report.Report, error) {
	if every <= 0 || site.Nodes == nil && len(site.Addrs) < 2 {
		return nil, errors.New("roam: want a time for connections, and at least two nodes")
	}

	site.Pause = cmp.Or(site.Pause, 100*time.Millisecond)
	c, err := gather(ctx, site, "talker")
	if err != nil {
		return nil, fmt.Errorf("roam: %w", err)
	}

	p := newParty(c, max(c.Players/10, 1))
	var savers []*saver
	var works []work
	for _, t := range p.talkers {
		t.back = time.Millisecond + rand64(t.Random, awayMost)
		t.turns = c.meter.Player(measure.Pauses(500*time.Millisecond, c.random(1<<35|uint64(t.Number)))) // the stages are for the deposits
		s := &saver{Visitor: c.newVisitor(t.Number, t.Name, ""), withoutID: true}
		s.line = t.line
		deposit := func(ctx context.Context, stop <-chan struct{}) {
			s.Client = t.Client
			if s.Client != nil { // the saver uses the talker's session
				s.deposits(ctx, stop)
			}
		}
		roam := func(_ context.Context, stop <-chan struct{}) { t.roam(stop, every, inAnswer) }
		savers = append(savers, s)
		works = append(works, deposit, t.talk, roam)
	}

	if err := p.talk(ctx, works); err != nil {
		return nil, fmt.Errorf("roam: %w", err)
	}

	roamed := &report.Roamed{}
	for _, s := range savers {
		s.count()
		roamed.Closed += s.line.ended[endClosed].Load()
		roamed.Reset += s.line.ended[endReset].Load()
		roamed.InCall += s.line.ended[endInCall].Load()
		roamed.InAnswer += s.line.ended[endInAnswer].Load()
		if s.Client != nil {
			roamed.Resent += int64(s.Stats().Resent)
		}
	}

	bank, deposits := c.audit(ctx, savers)
	chat, words := p.record()
	bank.Calm = len(c.Lossy()) == 0
	rec := &check.RoamRecord{Bank: bank, Chat: chat, Troubled: c.Trouble != nil}
	roamed.Elsewhere, roamed.Replayed = rec.Summary()
	r := c.report("roam", check.JudgeRoam(rec)...)
	r.Deposits = deposits
	r.Savers = bank.Savers
	r.Words = words
	r.Roamed = roamed
	return r, nil
}

// roam breaks one connection after the other.
func (v *Visitor) roam(stop <-chan struct{}, every time.Duration, inAnswer bool) {
	random := v.crowd.random(1<<33 | uint64(v.Number))
	for pause := rand64(random, every); ; pause = every {
		select {
		case <-time.After(pause):
		case <-stop:
			return
		}
		how := endInAnswer
		if !inAnswer {
			how = []ending{endClosed, endClosed, endReset, endInCall}[random.IntN(4)]
		}
		v.line.end(how)
	}
}
