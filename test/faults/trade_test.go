//go:build integration

package faults

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"gamed/client"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/scenario"
	"gamed/internal/part"
	"gamed/loadtest"
)

// trade is a group of players who send each other money while something is broken. At the end each balance must be exactly what was
// acknowledged. Money that was taken from one account must have arrived on another, once.
type trade struct {
	names []string
	due   []atomic.Int64 // the balance that each trader must have
	ids   atomic.Int64
}

const (
	startMoney   = 1_000_000        // enough that no account runs out
	arrivalLimit = 30 * time.Second // after the fault, until all transfers have arrived
)

func playTrade(ctx context.Context, site scenario.Site) (*report.Report, error) {
	t := &trade{names: make([]string, site.Players), due: make([]atomic.Int64, site.Players)}
	return loadtest.Scenario{Name: "trade", Play: t.play, MayLoseSessions: true}.Run(ctx, site)
}

func (t *trade) play(ctx context.Context, v *loadtest.Player) error {
	t.names[v.Number] = v.Name
	if err := v.Login(ctx, client.Options{}); err != nil {
		return err
	}

	t.due[v.Number].Add(startMoney)
	if err := t.insist(ctx, v, "deposit", part.NewMap().Int("amount", startMoney)); err != nil {
		return err
	}

	for turn := range v.Turns(ctx) {
		t.transfer(turn, v)
	}
	t.audit(ctx, v)
	return nil
}

func (t *trade) transfer(ctx context.Context, v *loadtest.Player) {
	to, amount := (v.Number+1+v.Random.IntN(len(t.names)-1))%len(t.names), 1+v.Random.Int64N(99)
	if err := t.insist(ctx, v, "transfer", part.NewMap().Int("amount", amount).Text("to", t.names[to])); err != nil {
		v.Fail(string(check.CallRefused), "transfer of %d: %v", amount, err)
		return
	}
	t.due[v.Number].Add(-amount)
	t.due[to].Add(amount)
}

// insist retries one operation with the same id until it is acknowledged, or rejected permanently.
func (t *trade) insist(ctx context.Context, v *loadtest.Player, event string, operation *part.Map) error {
	payload := operation.Text("id", fmt.Sprint(t.ids.Add(1))).Payload()
	for {
		_, err := v.Call(ctx, "bank:", event, payload)
		if code, known := client.CodeOf(err); err == nil || known && !report.IsError(string(code)) {
			return err
		}
		if !wait.Sleep(ctx, 20*time.Millisecond) {
			return err
		}
		if closed(v.Client().Done()) {
			_ = v.Login(ctx, client.Options{}) // after an error the next call fails too
		}
	}
}

// audit compares a balance with the acknowledged operations.
func (t *trade) audit(ctx context.Context, v *loadtest.Player) {
	kind, due := check.BalanceUnread, t.due[v.Number].Load()
	err := wait.Poll(ctx, arrivalLimit, func() error {
		has, err := balanceOf(v.Call(ctx, "bank:", "balance", nil))
		if err != nil || has == due {
			return err
		}
		kind = check.MoneyLost
		if has > due {
			kind = check.MoneyExtra
		}
		return fmt.Errorf("balance = %d, want %d as acknowledged (%+d)", has, due, has-due)
	})
	if err != nil {
		v.Fail(string(kind), "%v", err)
	}
}

// balanceOf reads the reply to a call of the bank.
func balanceOf(answer client.Payload, err error) (int64, error) {
	if err != nil {
		return 0, err
	}
	f := answer.Fields()
	balance := f.Int("balance")
	return balance, f.Err()
}
