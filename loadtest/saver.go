package loadtest

import (
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"gamed/client"
	"gamed/internal/entity/part"
	"gamed/loadtest/measure"
	"gamed/protocol"
)

// saver is one player of the bank scenario. One goroutine deposits. Others break the player's connection and abandon its sessions.
type saver struct {
	vault  *vault
	number uint64
	random *rand.Rand // used only by the depositing goroutine
	client *client.Client
	side   sync.WaitGroup // the other goroutines

	who            identity
	line           *line
	repeated, left int64
	node           atomic.Value // string: the node of the last connection

	// Only the depositing goroutine uses these fields.
	turns *measure.Player
	rec   SaverRecord
}

// leaving says how often a player abandons its session during a deposit, without BYE: at one deposit in 50.
const leaving = 50

// save deposits until stop is closed. It then waits for the last deposit, as long as ctx lives.
func (s *saver) save(ctx context.Context, stop <-chan struct{}) {
	breaking, done := context.WithCancel(ctx)
	if s.vault.o.Break > 0 {
		s.side.Go(func() { s.breakConnections(breaking) })
	}
	s.deposits(ctx, stop)
	done()
	s.side.Wait()
	s.count()
	if s.client != nil {
		_ = s.client.Close() // always nil
	}
}

// deposits makes one deposit after the other until stop is closed.
func (s *saver) deposits(ctx context.Context, stop <-chan struct{}) {
	s.turns = s.vault.player(s.number, s.vault.o.Players, s.vault.o.Pause)
	for n := 1; ; n++ {
		due, ok := s.turns.Next(ctx, stop)
		if !ok {
			return
		}
		d := Deposit{ID: "d" + strconv.Itoa(n), Amount: 1 + s.random.Int64N(9)}
		if !s.deposit(ctx, &d, due) {
			s.rec.InDoubt = &d
			return
		}
		s.rec.Deposits = append(s.rec.Deposits, d)
	}
}

// count copies the client's own statistics.
func (s *saver) count() {
	if s.client != nil {
		sum := s.client.Stats()
		s.rec.Connects += int64(sum.Connects)
		s.rec.Sessions += int64(sum.Sessions)
	}
}

func closed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// deposit sends one deposit, which was due at a time, until it is acknowledged. It returns false when it was refused for good, or when ctx
// ended.
func (s *saver) deposit(ctx context.Context, d *Deposit, due time.Time) bool {
	d.Sent = time.Now()
	for ; ctx.Err() == nil; s.repeated++ {
		if s.client == nil {
			c, err := s.login(ctx)
			if err != nil {
				continue // no extra pause: Dial has waited
			}
			s.client = c
		}
		if s.vault.o.Break > 0 && s.random.IntN(leaving) == 0 { // if the answer is lost with the session, only the id can prevent a second execution
			s.left++
			c, at := s.client, time.Now().Add(rand64(s.random, 3*time.Millisecond))
			s.side.Go(func() { waitUntil(ctx, at); c.Abort() })
		}
		what := part.NewMap().Int("amount", d.Amount)
		if !s.vault.once {
			what.Text("id", d.ID)
		}
		p, err := s.client.Call(ctx, "bank:", "deposit", what)
		code := outcome(err)
		s.turns.Done(due, code, s.client.Node())
		if err == nil {
			f := p.Fields()
			d.Balance, d.Done, d.Node = f.Int("balance"), time.Now(), s.client.Node()
			return true
		}
		if s.vault.once {
			return false
		}
		if class := protocol.Code(code).Class(); code != unknown && class != protocol.ClassRetry {
			s.rec.Refused = d.ID + ": " + err.Error()
			return false
		}
		select {
		case <-s.client.Done(): // the session was abandoned
			s.count()
			s.client = nil
		case <-time.After(20 * time.Millisecond): // a short pause is enough, because the client has waited or retried already
		}
	}
	return false
}

// login begins a new session on any node.
func (s *saver) login(ctx context.Context) (*client.Client, error) {
	first := s.vault.o.At
	others := slices.DeleteFunc(slices.Clone(s.vault.addrs), func(addr string) bool { return slices.Contains(first, addr) })
	addrs := append(mixed(s.random, first), mixed(s.random, others)...)
	o := s.vault.options(s.who, s.line)
	o.DialTimeout = 15 * time.Second
	o.OnConnect = func(w client.Connected) {
		s.line.arrived(w)
		s.node.Store(w.Node)
	}
	return client.Dial(ctx, addrs, o)
}

// breakConnections closes the newest connection now and then. The client does not know that the test did it.
func (s *saver) breakConnections(ctx context.Context) {
	r := s.vault.random(1<<32 | s.number)
	for waitUntil(ctx, time.Now().Add(time.Duration(r.ExpFloat64()*float64(s.vault.o.Break)))) {
		s.line.end(endClosed)
	}
}

// check reads the account's balance in a new session.
func (s *saver) check(ctx context.Context) {
	c, err := s.login(ctx)
	if err != nil {
		s.rec.Problem = err.Error()
		return
	}
	defer c.Close()
	p, err := c.Call(ctx, "bank:", "balance", nil)
	if err != nil {
		s.rec.Problem = err.Error()
		return
	}
	f := p.Fields()
	if s.rec.Balance = f.Int("balance"); f.Err() != nil {
		s.rec.Problem = f.Err().Error()
	}
}
