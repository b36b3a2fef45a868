package scenario

import (
	"context"
	"fmt"
	"sync"
	"time"

	"gamed/client"
	"gamed/games/odds"
	"gamed/internal/wait"
	"gamed/loadtest/check"
	"gamed/loadtest/report"
)

// Odds feeds matches through an ingest port while players bet. Each bet must get one verdict, and each player must end with exactly the
// chips that the odds on the player's screen promised. The first player also carries the feed, so with tokens it needs the role "feed".
func Odds() Scenario {
	return Scenario{
		Name: "odds", Short: "Live betting on a feed: every verdict and every payment must be exact", Players: 200, Stages: "15s:400",
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			b := &betting{punters: make([]punter, max(s.Players, 0)), feed: newFeed()}
			defer b.feed.running.Wait()
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			return Crowd(ctx, "odds", s, Moves{Enter: b.enter, Turn: b.bet, Push: b.push, After: b.after})
		},
	}
}

const stake = 5

type betting struct {
	punters []punter
	feed    *feed
}

type punter struct {
	mu       sync.Mutex // guards what follows
	quote    odds.Quote
	gains    map[int]int64 // by bet: what it changes if it stands. Home always wins
	stands   map[int]bool  // by bet: the verdict
	isUnsure bool          // a bet got no answer
}

func (b *betting) enter(ctx context.Context, v *Visitor) error {
	b.feed.start(ctx, v)
	p := &b.punters[v.Number]
	p.gains = map[int]int64{}
	p.stands = map[int]bool{}
	view, err := v.Join(ctx, "odds:"+b.feed.match(v.Number))
	if err == nil {
		b.push(v, client.Push{Event: "state", Payload: view})
	}
	return err
}

func (b *betting) push(v *Visitor, push client.Push) {
	p := &b.punters[v.Number]
	p.mu.Lock()
	defer p.mu.Unlock()

	var err error
	switch push.Event {
	case "state", "odds":
		err = push.Payload.Decode(&p.quote)
	case "verdict":
		var verdict odds.Verdict
		err = push.Payload.Decode(&verdict)
		if _, twice := p.stands[verdict.Bet]; twice {
			v.Wrong(check.VerdictDoubled, "bet %d", verdict.Bet)
		}
		p.stands[verdict.Bet] = verdict.Refused == ""
	}

	if err != nil {
		v.Wrong(check.EventWrong, "%s: %v", push.Event, err)
	}
}

func (b *betting) bet(ctx context.Context, v *Visitor) error {
	p := &b.punters[v.Number]
	p.mu.Lock()
	q := p.quote
	p.mu.Unlock()

	var receipt struct{ Bet int }
	bet := odds.Bet{Outcome: v.Random.IntN(3), Stake: stake, Version: q.Version}
	err := callInto(ctx, v, "odds:"+b.feed.match(v.Number), "bet", bet, &receipt)
	p.mu.Lock()
	defer p.mu.Unlock()

	if err == nil {
		p.gains[receipt.Bet] = -stake
		if bet.Outcome == 0 {
			p.gains[receipt.Bet] += stake * q.Odds[0] / 100
		}
	} else if code, ok := client.CodeOf(err); !ok || report.IsError(string(code)) {
		p.isUnsure = true
	}
	return err
}

func (b *betting) after(ctx context.Context, all []*Visitor) {
	close(b.feed.whistle)
	end := time.Now().Add(settleFor)
	for _, v := range all {
		var kind check.Kind
		var fault string
		if v.Client != nil && !wait.Within(ctx, time.Until(end), func() bool { kind, fault = b.audit(ctx, v); return fault == "" }) {
			v.Wrong(kind, "%s", fault)
		}
	}
}

// audit says what is wrong with a player's slip; "": nothing.
func (b *betting) audit(ctx context.Context, v *Visitor) (check.Kind, string) {
	var slip struct{ Chips int64 }
	if err := callInto(ctx, v, "odds:"+b.feed.match(v.Number), "slip", nil, &slip); err != nil {
		return check.CallUnanswered, err.Error()
	}

	p := &b.punters[v.Number]
	p.mu.Lock()
	defer p.mu.Unlock()

	want := int64(odds.Chips)
	for bet, gain := range p.gains {
		if stands, ok := p.stands[bet]; !ok {
			return check.VerdictLost, fmt.Sprintf("bet %d has no verdict", bet)
		} else if stands {
			want += gain
		}
	}

	switch chips := fmt.Sprintf("has %d chips, want %d", slip.Chips, want); {
	case !p.quote.IsOver || p.quote.Goals != [2]int{1, 0}:
		return check.EventWrong, fmt.Sprintf("the match ended 1:0, but the last odds are %+v", p.quote)
	case p.isUnsure || slip.Chips == want:
		return "", ""
	case slip.Chips < want:
		return check.MoneyLost, chips
	default:
		return check.MoneyExtra, chips
	}
}
