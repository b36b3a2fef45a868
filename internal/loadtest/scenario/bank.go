package scenario

import (
	"cmp"
	"context"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/pflag"

	"gamed/client"
	"gamed/games/bank"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/command"
	"gamed/internal/loadtest/crowd"
	"gamed/internal/loadtest/report"
	"gamed/internal/part"
	"gamed/loadtest"
	"gamed/protocol"
)

// Bank lets players deposit money. At the end every account must contain what was acknowledged.
func Bank() command.Scenario {
	var broken time.Duration
	return command.Scenario{
		Name: "bank", Short: "Deposits, also through broken connections: every account must be exact", Players: 200, Stages: "15s:1000",
		ToleratesErrors: true,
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

// PlayBank lets players deposit money. A player retries each deposit with the same id until it is acknowledged. If breaks is above 0, it is
// the mean time between two breaks of a player's connection, and players also abandon sessions. PlayBank returns an error when the scenario
// could not be played. Violations are in the report.
func PlayBank(ctx context.Context, site Site, breaks time.Duration) (*report.Report, error) {
	site.Pause = cmp.Or(site.Pause, depositPause)
	site.Role = bank.Role
	depositors := make([]depositor, max(site.Players, 0))
	play := func(ctx context.Context, p *loadtest.Player) error {
		d := &depositors[p.Number-site.FirstPlayer()]
		d.Player = p
		d.dialer.connect = p.Dial
		d.meanBreakInterval = breaks
		d.run(ctx)
		return nil
	}

	r, err := loadtest.Scenario{Name: "bank", Play: play, MayLoseSessions: true}.Run(ctx, site)
	if err != nil {
		return nil, err
	}

	rec := summarizeDeposits(r, depositors)
	rec.Calm = breaks == 0 && len(r.Lossy) == 0
	r.AddViolations(check.JudgeBank(rec)...)
	return r, nil
}

// summarizeDeposits adds the summary to the report, and returns the record for the checker.
func summarizeDeposits(r *report.Report, depositors []depositor) *check.BankRecord {
	sum := &report.Deposits{}
	for i := range depositors {
		d := &depositors[i]
		r.Savers = append(r.Savers, &d.rec)
		sum.Acknowledged += int64(len(d.rec.Deposits))
		sum.Repeated += d.repeated
		sum.Broken += d.dialer.disconnects[disconnectClose].Load()
		sum.Left += d.abandonedSessions
		sum.Connects += d.rec.Connects
		sum.Sessions += d.rec.Sessions
	}
	r.Deposits = sum
	return &check.BankRecord{Savers: r.Savers}
}

// depositor is one player of the bank scenario. One goroutine deposits. Others break the player's connection and abandon its sessions.
type depositor struct {
	*loadtest.Player
	dialer            playerDialer
	meanBreakInterval time.Duration  // mean time between two breaks of the connection; 0: none breaks, and no session is abandoned
	withoutID         bool           // send no deposit id, so only the call's ref prevents a second execution
	background        sync.WaitGroup // the other goroutines

	// Only the depositing goroutine uses these fields.
	session                     *client.Client // nil: the player must log in
	repeated, abandonedSessions int64
	rec                         check.SaverRecord
}

// abandonSessionOneIn says how often a player abandons its session during a deposit, without BYE: at one deposit in 50.
const abandonSessionOneIn = 50

func (d *depositor) run(ctx context.Context) {
	_ = d.login(ctx) // after an error the player retries with its first deposit

	breaking, stopBreaking := context.WithCancel(ctx)
	if d.meanBreakInterval > 0 {
		random := forkRandom(d.Random)
		d.background.Go(func() { d.breakConnectionsRandomly(breaking, random) })
	}

	d.depositInTurns(ctx)
	stopBreaking()
	d.background.Wait()
	d.recordClientStats()
	d.recordFinalBalance(ctx)
}

func (d *depositor) login(ctx context.Context) error {
	err := d.Login(ctx, client.Options{Dialer: d.dialer.dial})
	if err == nil {
		d.session = d.Client()
	}
	return err
}

// depositInTurns makes one deposit in each turn. After a deposit that was never acknowledged, the player skips its remaining turns.
func (d *depositor) depositInTurns(ctx context.Context) {
	d.rec.Name = d.Name
	for turn := range d.Turns(ctx) {
		if d.rec.InDoubt != nil {
			continue
		}

		deposit := check.Deposit{ID: "d" + strconv.Itoa(len(d.rec.Deposits)+1), Amount: 1 + d.Random.Int64N(9)}
		if d.depositUntilAcknowledged(turn, &deposit) {
			d.rec.Deposits = append(d.rec.Deposits, deposit)
		} else {
			d.rec.InDoubt = &deposit
		}
	}
}

// recordClientStats copies the client's own statistics.
func (d *depositor) recordClientStats() {
	if d.session != nil {
		sum := d.session.Stats()
		d.rec.Connects += int64(sum.Connects)
		d.rec.Sessions += int64(sum.Sessions)
	}
}

// depositUntilAcknowledged retries one deposit until it is acknowledged. It returns false when it was rejected permanently, or when ctx
// ended.
func (d *depositor) depositUntilAcknowledged(ctx context.Context, deposit *check.Deposit) (isAcknowledged bool) {
	deposit.Sent = time.Now()
	for ; ctx.Err() == nil; d.repeated++ {
		if d.session == nil && d.login(ctx) != nil {
			continue // no extra pause: Dial has waited
		}

		// if the reply is lost with the session, only the id can prevent a second execution
		if d.meanBreakInterval > 0 && d.Random.IntN(abandonSessionOneIn) == 0 {
			d.abandonedSessions++
			c := d.session
			after := randomDuration(d.Random, 3*time.Millisecond)
			d.background.Go(func() { wait.Sleep(ctx, after); c.Abort() })
		}

		payload := part.NewMap().Int("amount", deposit.Amount)
		if !d.withoutID {
			payload.Text("id", deposit.ID)
		}

		p, err := d.Call(ctx, "bank:", "deposit", payload)
		if err == nil {
			f := p.Fields()
			deposit.Balance = f.Int("balance")
			deposit.Done = time.Now()
			deposit.Node = d.session.Node()
			return true
		}

		if d.withoutID {
			return false
		}
		if code := crowd.OutcomeCode(err); code != check.Unknown && protocol.Code(code).Class() != protocol.ClassRetry {
			d.rec.Refused = deposit.ID + ": " + err.Error()
			return false
		}

		select {
		case <-d.session.Done(): // the session was abandoned
			d.recordClientStats()
			d.session = nil
		case <-time.After(20 * time.Millisecond): // a short pause is enough, because the client has waited or retried already
		}
	}
	return false
}

// breakConnectionsRandomly closes the newest connection now and then. The client does not know that the test did it.
func (d *depositor) breakConnectionsRandomly(ctx context.Context, random *rand.Rand) {
	for wait.Sleep(ctx, time.Duration(random.ExpFloat64()*float64(d.meanBreakInterval))) {
		d.dialer.breakConnection(disconnectClose)
	}
}

// recordFinalBalance ends the player's session, and reads the account's balance in a new one.
func (d *depositor) recordFinalBalance(ctx context.Context) {
	if c := d.Client(); c != nil {
		_ = c.Close() // always nil
	}

	err := d.login(ctx)
	if err == nil {
		d.rec.Balance, err = parseBalance(d.Call(ctx, "bank:", "balance", nil))
	}
	if err != nil {
		d.rec.Problem = err.Error()
	}
}

func parseBalance(answer client.Payload, err error) (int64, error) {
	f := answer.Fields()
	balance := f.Int("balance")
	return balance, cmp.Or(err, f.Err())
}

// forkRandom returns a random number generator for another goroutine.
func forkRandom(r *rand.Rand) *rand.Rand { return rand.New(rand.NewPCG(r.Uint64(), r.Uint64())) }
