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
			betting := &oddsScenario{bettors: make([]bettor, max(s.Players, 0)), feed: newMatchFeed()}
			defer betting.feed.running.Wait()
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			return Crowd(ctx, "odds", s, Moves{
				Enter: betting.joinMatch,
				Turn:  betting.placeRandomBet,
				Push:  betting.handlePush,
				After: betting.endMatchesAndCheckSlips,
			})
		},
	}
}

const stake = 5

type oddsScenario struct {
	bettors []bettor
	feed    *matchFeed
}

type bettor struct {
	mu               sync.Mutex // guards what follows
	quote            odds.Quote
	gains            map[int]int64 // by bet: what it changes if it stands. Home always wins
	stands           map[int]bool  // by bet: the verdict
	hasUnansweredBet bool          // a bet got no answer
}

func (s *oddsScenario) joinMatch(ctx context.Context, v *VirtualPlayer) error {
	s.feed.startIfNeeded(ctx, v)
	b := &s.bettors[v.Number]
	b.gains = map[int]int64{}
	b.stands = map[int]bool{}
	view, err := v.Join(ctx, "odds:"+s.feed.matchID(v.Number))
	if err == nil {
		s.handlePush(v, client.Push{Event: "state", Payload: view})
	}
	return err
}

func (s *oddsScenario) handlePush(v *VirtualPlayer, push client.Push) {
	b := &s.bettors[v.Number]
	b.mu.Lock()
	defer b.mu.Unlock()

	var err error
	switch push.Event {
	case "state", "odds":
		err = push.Payload.Decode(&b.quote)
	case "verdict":
		var verdict odds.Verdict
		err = push.Payload.Decode(&verdict)
		if _, twice := b.stands[verdict.Bet]; twice {
			v.ReportViolation(check.VerdictDoubled, "bet %d", verdict.Bet)
		}
		b.stands[verdict.Bet] = verdict.Refused == ""
	}

	if err != nil {
		v.ReportViolation(check.EventWrong, "%s: %v", push.Event, err)
	}
}

func (s *oddsScenario) placeRandomBet(ctx context.Context, v *VirtualPlayer) error {
	b := &s.bettors[v.Number]
	b.mu.Lock()
	q := b.quote
	b.mu.Unlock()

	var receipt struct{ Bet int }
	bet := odds.Bet{Outcome: v.Random.IntN(3), Stake: stake, Version: q.Version}
	err := callAndDecode(ctx, v, "odds:"+s.feed.matchID(v.Number), "bet", bet, &receipt)
	b.mu.Lock()
	defer b.mu.Unlock()

	if err == nil {
		b.gains[receipt.Bet] = -stake
		if bet.Outcome == 0 {
			b.gains[receipt.Bet] += stake * q.Odds[0] / 100
		}
	} else if code, ok := client.CodeOf(err); !ok || report.IsError(string(code)) {
		b.hasUnansweredBet = true
	}
	return err
}

func (s *oddsScenario) endMatchesAndCheckSlips(ctx context.Context, all []*VirtualPlayer) {
	close(s.feed.endMatches)
	end := time.Now().Add(finalCheckTimeout)
	for _, v := range all {
		var kind check.Kind
		var problem string
		isSlipCorrect := func() bool {
			kind, problem = s.checkBettingSlip(ctx, v)
			return problem == ""
		}
		if v.Client != nil && !wait.Within(ctx, time.Until(end), isSlipCorrect) {
			v.ReportViolation(kind, "%s", problem)
		}
	}
}

// checkBettingSlip says what is wrong with a player's slip; "": nothing.
func (s *oddsScenario) checkBettingSlip(ctx context.Context, v *VirtualPlayer) (kind check.Kind, problem string) {
	var slip struct{ Chips int64 }
	if err := callAndDecode(ctx, v, "odds:"+s.feed.matchID(v.Number), "slip", nil, &slip); err != nil {
		return check.CallUnanswered, err.Error()
	}

	b := &s.bettors[v.Number]
	b.mu.Lock()
	defer b.mu.Unlock()

	want := int64(odds.Chips)
	for bet, gain := range b.gains {
		if stands, ok := b.stands[bet]; !ok {
			return check.VerdictLost, fmt.Sprintf("bet %d has no verdict", bet)
		} else if stands {
			want += gain
		}
	}

	switch chips := fmt.Sprintf("has %d chips, want %d", slip.Chips, want); {
	case !b.quote.IsOver || b.quote.Goals != [2]int{1, 0}:
		return check.EventWrong, fmt.Sprintf("the match ended 1:0, but the last odds are %+v", b.quote)
	case b.hasUnansweredBet || slip.Chips == want:
		return "", ""
	case slip.Chips < want:
		return check.MoneyLost, chips
	default:
		return check.MoneyExtra, chips
	}
}
