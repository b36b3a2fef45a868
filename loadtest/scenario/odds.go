package scenario

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strconv"
	"sync"
	"time"

	"gamed/client"
	"gamed/games/odds"
	"gamed/loadtest"
)

// Odds feeds matches through an ingest port while players bet. Each bet must get one verdict, and each player must end with exactly the chips
// that the odds on the player's screen promised. The first player also carries the feed, so with tokens it needs the role "feed".
func Odds() Scenario {
	return Scenario{
		Name: "odds", Short: "Live betting on a feed: every verdict and every payment must be exact", Players: 200, Stages: "15s:400",
		Play: func(ctx context.Context, s loadtest.Site) (*loadtest.Report, error) {
			b := &betting{punters: make([]punter, max(s.Players, 0)), run: strconv.FormatInt(time.Now().UnixNano(), 36), whistle: make(chan struct{})}
			defer b.running.Wait()
			ctx, cancel := context.WithCancel(ctx)
			defer cancel()
			return loadtest.Crowd(ctx, "odds", s, loadtest.Moves{Enter: b.enter, Turn: b.bet, Push: b.push, After: b.after})
		},
	}
}

const (
	matches = 12 // enough that each node of a small cluster has some
	stake   = 5
)

type betting struct {
	punters []punter
	run     string
	kickOff sync.Once
	whistle chan struct{} // closed: the feed ends the matches
	running sync.WaitGroup
}

type punter struct {
	mu       sync.Mutex // guards what follows
	quote    odds.Quote
	gains    map[int]int64 // by bet: what it changes if it stands. Home always wins
	stands   map[int]bool  // by bet: the verdict
	isUnsure bool          // a bet got no answer
}

func (b *betting) match(n int) string { return b.run + "-" + strconv.Itoa(n%matches) }

// feed opens an ingest port and writes to it until the whistle. It calls begun when all matches exist.
func (b *betting) feed(ctx context.Context, v *loadtest.Visitor, begun func()) error {
	defer begun()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	b.running.Go(func() { _ = odds.Ingest(ctx, l, v) }) // its failure breaks the connection below
	conn, err := net.DialTimeout("tcp", l.Addr().String(), time.Second)
	if err != nil {
		return err
	}
	defer conn.Close()
	answers := bufio.NewScanner(conn)
	for seq, kind := 1, "goal"; ; seq++ {
		for n := range matches {
			fmt.Fprintf(conn, `{"match":%q,"seq":%d,"kind":%q,"minute":%d}`+"\n", b.match(n), seq, kind, min(seq, 90))
			if answers.Scan(); answers.Text() != "ok "+strconv.Itoa(seq) {
				return fmt.Errorf("event %d was answered %q", seq, answers.Text())
			}
		}
		if begun(); kind == "end" {
			return nil
		}
		select {
		case <-b.whistle:
			kind = "end"
		case <-time.After(500 * time.Millisecond):
			kind = "clock"
		}
	}
}

func (b *betting) enter(ctx context.Context, v *loadtest.Visitor) error {
	b.kickOff.Do(func() {
		begun := make(chan struct{})
		b.running.Go(func() {
			if err := b.feed(ctx, v, sync.OnceFunc(func() { close(begun) })); err != nil && ctx.Err() == nil {
				v.Wrong(loadtest.Stalled, "the feed: %v", err)
			}
		})
		<-begun
	})
	p := &b.punters[v.Number]
	p.gains, p.stands = map[int]int64{}, map[int]bool{}
	view, err := v.Join(ctx, "odds:"+b.match(v.Number))
	if err == nil {
		b.push(v, client.Push{Event: "state", Payload: view})
	}
	return err
}

func (b *betting) push(v *loadtest.Visitor, push client.Push) {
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
			v.Wrong(loadtest.VerdictDoubled, "bet %d", verdict.Bet)
		}
		p.stands[verdict.Bet] = verdict.Refused == ""
	}
	if err != nil {
		v.Wrong(loadtest.EventWrong, "%s: %v", push.Event, err)
	}
}

func (b *betting) bet(ctx context.Context, v *loadtest.Visitor) error {
	p := &b.punters[v.Number]
	p.mu.Lock()
	q := p.quote
	p.mu.Unlock()
	var receipt struct{ Bet int }
	bet := odds.Bet{Outcome: v.Random.IntN(3), Stake: stake, Version: q.Version}
	err := callInto(ctx, v, "odds:"+b.match(v.Number), "bet", bet, &receipt)
	p.mu.Lock()
	defer p.mu.Unlock()
	if err == nil {
		if p.gains[receipt.Bet] = -stake; bet.Outcome == 0 {
			p.gains[receipt.Bet] += stake * q.Odds[0] / 100
		}
	} else if code, ok := client.CodeOf(err); !ok || loadtest.IsError(string(code)) {
		p.isUnsure = true
	}
	return err
}

func (b *betting) after(ctx context.Context, all []*loadtest.Visitor) {
	close(b.whistle)
	end := time.Now().Add(settleFor)
	for _, v := range all {
		var kind loadtest.Kind
		var fault string
		if v.Client != nil && !await(ctx, end, func() bool { kind, fault = b.audit(ctx, v); return fault == "" }) {
			v.Wrong(kind, "%s", fault)
		}
	}
}

// audit says what is wrong with a player's slip; "": nothing.
func (b *betting) audit(ctx context.Context, v *loadtest.Visitor) (loadtest.Kind, string) {
	var slip struct{ Chips int64 }
	if err := callInto(ctx, v, "odds:"+b.match(v.Number), "slip", nil, &slip); err != nil {
		return loadtest.CallUnanswered, err.Error()
	}
	p := &b.punters[v.Number]
	p.mu.Lock()
	defer p.mu.Unlock()
	want := int64(odds.Chips)
	for bet, gain := range p.gains {
		if stands, ok := p.stands[bet]; !ok {
			return loadtest.VerdictLost, fmt.Sprintf("bet %d has no verdict", bet)
		} else if stands {
			want += gain
		}
	}
	switch chips := fmt.Sprintf("has %d chips, want %d", slip.Chips, want); {
	case !p.quote.IsOver || p.quote.Goals != [2]int{1, 0}:
		return loadtest.EventWrong, fmt.Sprintf("the match ended 1:0, but the last odds are %+v", p.quote)
	case p.isUnsure || slip.Chips == want:
		return 0, ""
	case slip.Chips < want:
		return loadtest.MoneyLost, chips
	default:
		return loadtest.MoneyExtra, chips
	}
}
