//go:build integration

package faults

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"gamed/client"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/scenario"
	"gamed/internal/part"
	"gamed/loadtest"
	"gamed/protocol"
)

// teller is a player who deposits, withdraws and reads its balance, up to three calls at a time. Now and then it moves to another node. It
// records every call, and the history must be linearizable.
type teller struct {
	*loadtest.Player
	account     string // its topic
	durableOnly bool   // a node that is cut off may serve reads and rejections from stale state, so they are not recorded

	mu      sync.Mutex // guards the fields below
	history []Operation
	doubts  int // changes that are in doubt
}

// maxDoubts is how many changes a teller leaves in doubt on purpose. Each doubles the checker's work.
const maxDoubts = 6

// playLedger plays the tellers. With hasTills, two of three have their account in a room of the game till.
func playLedger(ctx context.Context, site scenario.Site, durableOnly, hasTills bool) (*report.Report, error) {
	tellers := make([]teller, site.Players)
	play := func(ctx context.Context, p *loadtest.Player) error {
		if err := p.Login(ctx, client.Options{}); err != nil {
			return err
		}

		t := &tellers[p.Number]
		t.Player = p
		t.durableOnly = durableOnly
		t.account = "bank:"
		if hasTills && p.Number%3 > 0 {
			t.account = "till:" + p.Name
		}

		for turn := range p.Turns(ctx) {
			_ = t.turn(turn) // the history has the outcome
		}
		t.readLastBalance(ctx)
		return nil
	}

	r, err := loadtest.Scenario{Name: "ledger", Play: play, MayLoseSessions: true}.Run(ctx, site)
	for i := 0; err == nil && i < len(tellers); i++ {
		if t := &tellers[i]; t.Player != nil { // otherwise the report says that it could not log in
			r.AddViolations(JudgeAccount(t.Name, t.history)...)
		}
	}
	return r, err
}

func (t *teller) turn(ctx context.Context) error {
	if closed(t.Client().Done()) || t.Random.IntN(10) == 0 {
		if err := t.Login(ctx, client.Options{}); err != nil {
			return err
		}
	}

	var calls errgroup.Group
	for range 1 + t.Random.IntN(3) {
		amount := (1 + t.Random.Int64N(1e9)) * []int64{1, 0, -1}[t.Random.IntN(3)]
		id := fmt.Sprint(t.Random.Uint64())
		calls.Go(func() error { return t.operate(ctx, amount, id) })
	}
	return calls.Wait()
}

// operate makes one call and records it. While few changes are in doubt, it has no id and is sent once. After that only deposits are made,
// and each is retried until it is acknowledged.
func (t *teller) operate(ctx context.Context, amount int64, id string) error {
	t.mu.Lock()
	mayDoubt := t.doubts < maxDoubts
	t.mu.Unlock()

	o := Operation{Amount: amount, Sent: time.Now()}
	size := max(amount, -amount)
	var err error
	switch payload := part.NewMap().Int("amount", size); {
	case amount == 0:
		o.Balance, err = balanceOf(t.Call(ctx, t.account, "balance", nil))
	case !mayDoubt:
		o.Amount = size
		err = wait.Poll(ctx, time.Hour, func() (err error) {
			o.Balance, err = balanceOf(t.Call(ctx, t.account, "deposit", part.NewMap().Int("amount", size).Text("id", id)))
			return err
		})
	case amount > 0:
		o.Balance, err = balanceOf(t.Call(ctx, t.account, "deposit", payload, protocol.CodeAborted))
	default:
		o.Balance, err = balanceOf(t.Call(ctx, t.account, "withdraw", payload, protocol.CodeInvalid, protocol.CodeAborted))
	}

	t.record(o, err)
	return err
}

func (t *teller) record(o Operation, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()

	o.Done = time.Now()
	if code, _ := client.CodeOf(err); code == protocol.CodeInvalid {
		o.Outcome = Refused
	} else if err != nil {
		o.Outcome = InDoubt
	}

	isChange := o.Amount != 0 && o.Outcome != Refused
	if isChange && o.Outcome == InDoubt {
		t.doubts++
	}
	if isChange || !t.durableOnly {
		t.history = append(t.history, o)
	}
}

// readLastBalance reads the balance in a new session.
func (t *teller) readLastBalance(ctx context.Context) {
	t.durableOnly = false
	if err := errors.Join(t.Login(ctx, client.Options{}), t.operate(ctx, 0, "")); err != nil {
		t.Fail(string(check.BalanceUnread), "the last balance: %v", err)
	}
}
