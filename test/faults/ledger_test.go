package faults

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"gamed/client"
	"gamed/internal/part"
	"gamed/internal/wait"
	"gamed/loadtest/check"
	"gamed/loadtest/report"
	"gamed/loadtest/scenario"
	"gamed/protocol"
)

// teller is a player who deposits, withdraws and reads its balance, up to three calls at a time. Now and then it moves to another node. It
// records every call, and the history must be linearizable.
type teller struct {
	*scenario.VirtualPlayer
	durableOnly bool // a node that is cut off may answer reads and refusals from old state, so they are not recorded

	mu      sync.Mutex // guards the fields below
	history []Operation
	doubts  int // changes that are in doubt
}

// maxDoubts is how many changes a teller leaves in doubt on purpose. Each makes the judge's work twice as much.
const maxDoubts = 6

func playLedger(ctx context.Context, site scenario.Site, durableOnly bool) (*report.Report, error) {
	tellers := make([]teller, site.Players)
	return scenario.Crowd(ctx, "ledger", site, scenario.Moves{
		MayLoseSessions: true,
		Enter: func(_ context.Context, v *scenario.VirtualPlayer) error {
			tellers[v.Number].VirtualPlayer = v
			tellers[v.Number].durableOnly = durableOnly
			return nil
		},
		Turn: func(ctx context.Context, v *scenario.VirtualPlayer) error { return tellers[v.Number].turn(ctx) },
		After: func(ctx context.Context, _ []*scenario.VirtualPlayer) {
			for i := range tellers {
				tellers[i].judge(ctx)
			}
		},
	})
}

func (t *teller) turn(ctx context.Context) error {
	if closed(t.Done()) || t.Random.IntN(10) == 0 {
		if err := t.RestartSession(ctx); err != nil {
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
// and each is sent until it is acknowledged.
func (t *teller) operate(ctx context.Context, amount int64, id string) error {
	t.mu.Lock()
	mayDoubt := t.doubts < maxDoubts
	t.mu.Unlock()

	o := Operation{Amount: amount, Sent: time.Now()}
	size := max(amount, -amount)
	var err error
	switch payload := part.NewMap().Int("amount", size); {
	case amount == 0:
		o.Balance, err = balanceOf(t.Call(ctx, "bank:", "balance", nil))
	case !mayDoubt:
		o.Amount = size
		err = wait.Poll(ctx, time.Hour, func() (err error) {
			o.Balance, err = balanceOf(t.Call(ctx, "bank:", "deposit", part.NewMap().Int("amount", size).Text("id", id)))
			return err
		})
	case amount > 0:
		o.Balance, err = balanceOf(t.Call(ctx, "bank:", "deposit", payload))
	default:
		o.Balance, err = balanceOf(t.Call(ctx, "bank:", "withdraw", payload))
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

// judge reads the balance a last time, and reports if the history is not linearizable.
func (t *teller) judge(ctx context.Context) {
	if t.VirtualPlayer == nil {
		return // the crowd reports that it could not log in
	}
	t.durableOnly = false
	if err := errors.Join(t.RestartSession(ctx), t.operate(ctx, 0, "")); err != nil {
		t.ReportViolation(check.CallUnanswered, "the last balance: %v", err)
	}
	for _, v := range JudgeAccount("account", t.history) {
		t.ReportViolation(v.Kind, "%s", v.Examples[0])
	}
}
