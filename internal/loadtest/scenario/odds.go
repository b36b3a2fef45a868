package scenario

import (
	"context"
	"fmt"
	"sync"

	"gamed/client"
	"gamed/games/odds"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/command"
	"gamed/internal/loadtest/report"
	"gamed/loadtest"
	"gamed/protocol"
)

// Odds feeds matches through an ingest port while players bet. Each bet must get one verdict, and each player must end with exactly the
// chips that the odds on the player's screen promised. The first player to log in also carries the feed, so all have the role "feed".
func Odds() command.Scenario {
	return command.Scenario{
		Name: "odds", Short: "Live betting on a feed: every verdict and every payment must be exact", Players: 200, Stages: "15s:400",
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			feed := newMatchFeed()
			defer feed.running.Wait()
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()

			play := func(ctx context.Context, p *loadtest.Player) error { return playOdds(ctx, p, feed) }
			return loadtest.Scenario{Name: "odds", Play: play}.Run(ctx, s)
		},
	}
}

const stake = 5

type bettor struct {
	*loadtest.Player
	topic string

	mu               sync.Mutex // guards what follows
	quote            odds.Quote
	gains            map[int]int64 // by bet: the change in chips if the bet is valid. The home team always wins
	stands           map[int]bool  // by bet: whether the server declared it valid
	hasUnansweredBet bool          // a bet got no reply
}

func playOdds(ctx context.Context, p *loadtest.Player, feed *matchFeed) error {
	b := &bettor{Player: p, topic: "odds:" + feed.matchID(p.Number), gains: map[int]int64{}, stands: map[int]bool{}}
	p.Role = "feed"
	if err := p.Login(ctx, client.Options{OnPush: b.handlePush}); err != nil {
		return err
	}

	feed.startIfNeeded(ctx, p)
	view, err := p.Join(ctx, b.topic)
	if err != nil {
		return err
	}

	b.handlePush(client.Push{Event: "state", Payload: view})
	for turn := range p.Turns(ctx) {
		b.placeRandomBet(turn)
	}

	feed.endOnce.Do(func() { close(feed.endMatches) })
	var kind check.Kind
	var problem string
	isSlipCorrect := func() bool {
		kind, problem = b.checkBettingSlip(ctx)
		return problem == ""
	}
	if !wait.Within(ctx, finalCheckTimeout, isSlipCorrect) {
		reportViolation(p, kind, "%s", problem)
		return nil
	}

	const name = "chips add up"
	if b.hasUnansweredBet {
		p.Skip(name)
	} else {
		p.Check(name, true, "")
	}
	return nil
}

func (b *bettor) handlePush(push client.Push) {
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
			reportViolation(b.Player, check.VerdictDoubled, "bet %d", verdict.Bet)
		}
		b.stands[verdict.Bet] = verdict.Refused == ""
	}

	if err != nil {
		reportViolation(b.Player, check.EventWrong, "%s: %v", push.Event, err)
	}
}

func (b *bettor) placeRandomBet(ctx context.Context) {
	b.mu.Lock()
	q := b.quote
	b.mu.Unlock()

	var receipt struct{ Bet int }
	bet := odds.Bet{Outcome: b.Random.IntN(3), Stake: stake, Version: q.Version}
	err := callAndDecode(ctx, b.Player, b.topic, "bet", bet, &receipt, protocol.CodeTooLate, protocol.CodeInvalid) // old odds; no chips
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
}

// checkBettingSlip says what is wrong with a player's slip; "": nothing.
func (b *bettor) checkBettingSlip(ctx context.Context) (kind check.Kind, problem string) {
	var slip struct{ Chips int64 }
	if err := callAndDecode(ctx, b.Player, b.topic, "slip", nil, &slip); err != nil {
		return check.ResultUnread, err.Error()
	}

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
