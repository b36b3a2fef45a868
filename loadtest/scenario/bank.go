package scenario

import (
	"cmp"
	"context"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"gamed/internal/part"
	"gamed/internal/wait"
	"gamed/loadtest/check"
	"gamed/loadtest/report"
	"gamed/protocol"
)

// Bank lets players deposit money. At the end every account must contain what was acknowledged.
func Bank() Scenario {
	var broken time.Duration
	return Scenario{
		Name: "bank", Short: "Deposits, also through broken connections: every account must be exact", Players: 200, Stages: "15s:1000",
		Flags: func(f *pflag.FlagSet) {
			f.DurationVar(&broken, "break", -1, "mean `TIME` between two breaks of a player's connection; some players then also "+
				"abandon their sessions (default: none break)")
		},
		Play: func(ctx context.Context, s Site) (*report.Report, error) {
			return PlayBank(ctx, s, max(cmp.Or(broken, 2*time.Second), 0))
		},
	}
}

// depositPause is the default mean pause between two deposits of a player.
const depositPause = 40 * time.Millisecond

// PlayBank lets players deposit money. A player sends each deposit with the same id until it is acknowledged. If breaks is above 0, it is
// the mean time between two breaks of a player's connection, and players also abandon sessions. PlayBank returns an error when the scenario
// could not be played. Broken promises are in the report.
func PlayBank(ctx context.Context, site Site, breaks time.Duration) (*report.Report, error) {
	c, err := newCrowdWithPlayers(ctx, site, "saver")
	if err != nil {
		return nil, fmt.Errorf("bank: %w", err)
	}

	var depositors []*depositor
	var tasks []playerTask
	for _, v := range c.all {
		d := &depositor{VirtualPlayer: v, meanBreakInterval: breaks}
		depositors = append(depositors, d)
		tasks = append(tasks, d.run)
	}

	// After an error the player tries again with its first deposit.
	forEachParallel(c.all, func(v *VirtualPlayer) { _ = v.login(ctx, v.clientOptions()) })
	if err := c.runTasks(ctx, tasks, func(context.Context) {}); err != nil {
		return nil, fmt.Errorf("bank: %w", err)
	}

	rec, sum := c.readBalancesAndSummarize(ctx, depositors)
	rec.Calm = breaks == 0 && len(c.Lossy()) == 0
	r := c.buildReport("bank", check.JudgeBank(rec)...)
	r.Deposits = sum
	r.Savers = rec.Savers
	return r, nil
}

// readBalancesAndSummarize reads the balance of every account. It returns the record for the judge, and the summary for the report.
func (c *crowd) readBalancesAndSummarize(ctx context.Context, depositors []*depositor) (*check.BankRecord, *report.Deposits) {
	ctx, stop := context.WithTimeout(ctx, finishTimeout)
	defer stop()

	forEachParallel(depositors, func(d *depositor) { d.recordFinalBalance(ctx) })
	rec := &check.BankRecord{}
	sum := &report.Deposits{}
	for _, d := range depositors {
		d.rec.Name = d.Name
		rec.Savers = append(rec.Savers, &d.rec)
		sum.Acknowledged += int64(len(d.rec.Deposits))
		sum.Repeated += d.repeated
		sum.Broken += d.dialer.disconnects[disconnectClose].Load()
		sum.Left += d.abandonedSessions
		sum.Connects += d.rec.Connects
		sum.Sessions += d.rec.Sessions
	}
	return rec, sum
}

// depositor is one player of the bank scenario. One goroutine deposits. Others break the player's connection and abandon its sessions.
type depositor struct {
	*VirtualPlayer
	meanBreakInterval time.Duration  // mean time between two breaks of the connection; 0: none breaks, and no session is abandoned
	withoutID         bool           // only the call's ref prevents a second execution
	background        sync.WaitGroup // the other goroutines

	// Only the depositing goroutine uses these fields.
	repeated, abandonedSessions int64
	rec                         check.SaverRecord
}

// abandonSessionOneIn says how often a player abandons its session during a deposit, without BYE: at one deposit in 50.
const abandonSessionOneIn = 50

// run deposits until stop is closed. It then waits for the last deposit, as long as ctx lives.
func (d *depositor) run(ctx context.Context, stop <-chan struct{}) {
	breaking, done := context.WithCancel(ctx)
	if d.meanBreakInterval > 0 {
		d.background.Go(func() { d.breakConnectionsRandomly(breaking) })
	}
	d.depositUntilStopped(ctx, stop)
	done()
	d.background.Wait()
	d.recordClientStats()
	d.logout()
}

// depositUntilStopped makes one deposit after the other until stop is closed.
func (d *depositor) depositUntilStopped(ctx context.Context, stop <-chan struct{}) {
	d.schedule = d.crowd.newCallSchedule(d.Number, d.crowd.Players, depositPause)
	for n := 1; ; n++ {
		due, ok := d.schedule.Next(ctx, stop)
		if !ok {
			return
		}
		deposit := check.Deposit{ID: "d" + strconv.Itoa(n), Amount: 1 + d.Random.Int64N(9)}
		if !d.depositUntilAcknowledged(ctx, &deposit, due) {
			d.rec.InDoubt = &deposit
			return
		}
		d.rec.Deposits = append(d.rec.Deposits, deposit)
	}
}

// recordClientStats copies the client's own statistics.
func (d *depositor) recordClientStats() {
	if d.Client != nil {
		sum := d.Stats()
		d.rec.Connects += int64(sum.Connects)
		d.rec.Sessions += int64(sum.Sessions)
	}
}

// depositUntilAcknowledged sends one deposit, which was due at a time, until it is acknowledged. It returns false when it was refused for
// good, or when ctx ended.
func (d *depositor) depositUntilAcknowledged(ctx context.Context, deposit *check.Deposit, due time.Time) (isAcknowledged bool) {
	deposit.Sent = time.Now()
	for ; ctx.Err() == nil; d.repeated++ {
		if d.Client == nil && d.login(ctx, d.clientOptions()) != nil {
			continue // no extra pause: Dial has waited
		}

		// if the answer is lost with the session, only the id can prevent a second execution
		if d.meanBreakInterval > 0 && d.Random.IntN(abandonSessionOneIn) == 0 {
			d.abandonedSessions++
			c := d.Client
			after := randomDuration(d.Random, 3*time.Millisecond)
			d.background.Go(func() { wait.Sleep(ctx, after); c.Abort() })
		}

		payload := part.NewMap().Int("amount", deposit.Amount)
		if !d.withoutID {
			payload.Text("id", deposit.ID)
		}

		p, err := d.Call(ctx, "bank:", "deposit", payload)
		code := outcomeCode(err)
		d.schedule.Done(due, code, d.Node())

		if err == nil {
			f := p.Fields()
			deposit.Balance = f.Int("balance")
			deposit.Done = time.Now()
			deposit.Node = d.Node()
			return true
		}

		if d.withoutID {
			return false
		}
		if class := protocol.Code(code).Class(); code != check.Unknown && class != protocol.ClassRetry {
			d.rec.Refused = deposit.ID + ": " + err.Error()
			return false
		}

		select {
		case <-d.Done(): // the session was abandoned
			d.recordClientStats()
			d.Client = nil
		case <-time.After(20 * time.Millisecond): // a short pause is enough, because the client has waited or retried already
		}
	}
	return false
}

// breakConnectionsRandomly closes the newest connection now and then. The client does not know that the test did it.
func (d *depositor) breakConnectionsRandomly(ctx context.Context) {
	r := d.crowd.newRandom(1<<32 | uint64(d.Number))
	for wait.Sleep(ctx, time.Duration(r.ExpFloat64()*float64(d.meanBreakInterval))) {
		d.dialer.breakConnection(disconnectClose)
	}
}

// recordFinalBalance reads the account's balance in a new session.
func (d *depositor) recordFinalBalance(ctx context.Context) {
	err := d.login(ctx, d.clientOptions())
	if err == nil {
		defer d.logout()
		d.rec.Balance, err = d.fetchBalance(ctx)
	}
	if err != nil {
		d.rec.Problem = err.Error()
	}
}
