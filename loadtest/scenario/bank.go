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
	c, err := gather(ctx, site, "saver")
	if err != nil {
		return nil, fmt.Errorf("bank: %w", err)
	}

	var savers []*saver
	var works []work
	for _, v := range c.all {
		s := &saver{Visitor: v, breaks: breaks}
		savers = append(savers, s)
		works = append(works, s.save)
	}

	each(c.all, func(v *Visitor) { _ = v.login(ctx, v.options()) }) // after an error the player tries again with its first deposit
	if err := c.play(ctx, works, func(context.Context) {}); err != nil {
		return nil, fmt.Errorf("bank: %w", err)
	}

	rec, sum := c.audit(ctx, savers)
	rec.Calm = breaks == 0 && len(c.Lossy()) == 0
	r := c.report("bank", check.JudgeBank(rec)...)
	r.Deposits = sum
	r.Savers = rec.Savers
	return r, nil
}

// audit reads the balance of every account. It returns the record for the judge, and the summary for the report.
func (c *crowd) audit(ctx context.Context, savers []*saver) (*check.BankRecord, *report.Deposits) {
	ctx, stop := context.WithTimeout(ctx, settleLimit)
	defer stop()

	each(savers, func(s *saver) { s.readBalance(ctx) })
	rec := &check.BankRecord{}
	sum := &report.Deposits{}
	for _, s := range savers {
		s.rec.Name = s.Name
		rec.Savers = append(rec.Savers, &s.rec)
		sum.Acknowledged += int64(len(s.rec.Deposits))
		sum.Repeated += s.repeated
		sum.Broken += s.line.ended[endClosed].Load()
		sum.Left += s.left
		sum.Connects += s.rec.Connects
		sum.Sessions += s.rec.Sessions
	}
	return rec, sum
}

// saver is one player of the bank scenario. One goroutine deposits. Others break the player's connection and abandon its sessions.
type saver struct {
	*Visitor
	breaks    time.Duration  // mean time between two breaks of the connection; 0: none breaks, and no session is abandoned
	withoutID bool           // only the call's ref prevents a second execution
	side      sync.WaitGroup // the other goroutines

	// Only the depositing goroutine uses these fields.
	repeated, left int64
	rec            check.SaverRecord
}

// leaving says how often a player abandons its session during a deposit, without BYE: at one deposit in 50.
const leaving = 50

// save deposits until stop is closed. It then waits for the last deposit, as long as ctx lives.
func (s *saver) save(ctx context.Context, stop <-chan struct{}) {
	breaking, done := context.WithCancel(ctx)
	if s.breaks > 0 {
		s.side.Go(func() { s.breakConnections(breaking) })
	}
	s.deposits(ctx, stop)
	done()
	s.side.Wait()
	s.count()
	s.leave()
}

// deposits makes one deposit after the other until stop is closed.
func (s *saver) deposits(ctx context.Context, stop <-chan struct{}) {
	s.turns = s.crowd.schedule(s.Number, s.crowd.Players, depositPause)
	for n := 1; ; n++ {
		due, ok := s.turns.Next(ctx, stop)
		if !ok {
			return
		}
		d := check.Deposit{ID: "d" + strconv.Itoa(n), Amount: 1 + s.Random.Int64N(9)}
		if !s.deposit(ctx, &d, due) {
			s.rec.InDoubt = &d
			return
		}
		s.rec.Deposits = append(s.rec.Deposits, d)
	}
}

// count copies the client's own statistics.
func (s *saver) count() {
	if s.Client != nil {
		sum := s.Stats()
		s.rec.Connects += int64(sum.Connects)
		s.rec.Sessions += int64(sum.Sessions)
	}
}

// deposit sends one deposit, which was due at a time, until it is acknowledged. It returns false when it was refused for good, or when ctx
// ended.
func (s *saver) deposit(ctx context.Context, d *check.Deposit, due time.Time) bool {
	d.Sent = time.Now()
	for ; ctx.Err() == nil; s.repeated++ {
		if s.Client == nil && s.login(ctx, s.options()) != nil {
			continue // no extra pause: Dial has waited
		}

		// if the answer is lost with the session, only the id can prevent a second execution
		if s.breaks > 0 && s.Random.IntN(leaving) == 0 {
			s.left++
			c, after := s.Client, rand64(s.Random, 3*time.Millisecond)
			s.side.Go(func() { wait.Sleep(ctx, after); c.Abort() })
		}

		what := part.NewMap().Int("amount", d.Amount)
		if !s.withoutID {
			what.Text("id", d.ID)
		}

		p, err := s.Call(ctx, "bank:", "deposit", what)
		code := outcome(err)
		s.turns.Done(due, code, s.Node())

		if err == nil {
			f := p.Fields()
			d.Balance = f.Int("balance")
			d.Done = time.Now()
			d.Node = s.Node()
			return true
		}

		if s.withoutID {
			return false
		}
		if class := protocol.Code(code).Class(); code != check.Unknown && class != protocol.ClassRetry {
			s.rec.Refused = d.ID + ": " + err.Error()
			return false
		}

		select {
		case <-s.Done(): // the session was abandoned
			s.count()
			s.Client = nil
		case <-time.After(20 * time.Millisecond): // a short pause is enough, because the client has waited or retried already
		}
	}
	return false
}

// breakConnections closes the newest connection now and then. The client does not know that the test did it.
func (s *saver) breakConnections(ctx context.Context) {
	r := s.crowd.random(1<<32 | uint64(s.Number))
	for wait.Sleep(ctx, time.Duration(r.ExpFloat64()*float64(s.breaks))) {
		s.line.end(endClosed)
	}
}

// readBalance reads the account's balance in a new session.
func (s *saver) readBalance(ctx context.Context) {
	err := s.login(ctx, s.options())
	if err == nil {
		defer s.leave()
		s.rec.Balance, err = s.balance(ctx)
	}
	if err != nil {
		s.rec.Problem = err.Error()
	}
}
