package faults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strconv"
	"sync"
	"time"

	"gamed/client"
	"gamed/internal/entity/part"
	"gamed/protocol"
)

// trade is a group of players who send each other money while something is broken. At the end each balance must be exactly what was
// acknowledged. Money that was taken from one account must have arrived on another, once.
type trade struct {
	w       *world
	traders []*trader

	mu   sync.Mutex // guards the fields below
	due  []int64    // the balance that each trader must have
	sent int
	errs []error
}

type trader struct {
	t      *trade
	number int
	name   string
	random *rand.Rand
	client *client.Client
}

// Settings of the traders.
const (
	startMoney   = 1_000_000 // so much that no account gets empty, even if a split takes money back for a while
	tradePause   = slow
	arrivalLimit = 30 * time.Second // after the fault, until all transfers have arrived
)

func (w *world) openTrade(traders int) *trade {
	t := &trade{w: w, due: make([]int64, traders)}
	run := strconv.FormatInt(time.Now().UnixNano(), 36)
	for i := range traders {
		t.traders = append(t.traders, &trader{t: t, number: i, name: fmt.Sprintf("trader-%s-%d", run, i), random: random(w.t, uint64(1<<50+i))})
	}
	return t
}

// play lets all players trade until stop is closed.
func (t *trade) play(ctx context.Context, stop <-chan struct{}) {
	var all sync.WaitGroup
	for _, p := range t.traders {
		all.Go(func() {
			p.play(ctx, stop)
			if p.client != nil {
				_ = p.client.Close()
			}
		})
	}
	all.Wait()
}

func (p *trader) play(ctx context.Context, stop <-chan struct{}) {
	if !p.ask(ctx, "deposit", "start", "", startMoney) {
		return
	}
	p.book(p.number, startMoney)
	for n := 0; ; n++ {
		select {
		case <-stop:
			return
		case <-time.After(time.Duration(p.random.Int64N(int64(2 * tradePause)))):
		}
		to, amount := p.random.IntN(len(p.t.traders)), 1+p.random.Int64N(99)
		if to == p.number {
			continue
		}
		if !p.ask(ctx, "transfer", strconv.Itoa(n), p.t.traders[to].name, amount) {
			return
		}
		p.book(p.number, -amount)
		p.book(to, amount)
	}
}

func (p *trader) book(who int, amount int64) {
	p.t.mu.Lock()
	defer p.t.mu.Unlock()
	p.t.due[who] += amount
	p.t.sent++
}

// ask sends one operation with the same id until it is acknowledged. It returns false when the operation was refused, or when ctx has
// ended.
func (p *trader) ask(ctx context.Context, event, id, to string, amount int64) bool {
	what := part.NewMap().Int("amount", amount).Text("id", id)
	if to != "" {
		what.Text("to", to)
	}
	payload := what.Payload()
	for ctx.Err() == nil {
		_, err := p.call(ctx, event, payload)
		if err == nil {
			return true
		}
		if code, known := client.CodeOf(err); known && code.Class() != protocol.ClassRetry {
			p.t.mu.Lock()
			p.t.errs = append(p.t.errs, fmt.Errorf("%s: %s %s of %d: %w", p.name, event, id, amount, err))
			p.t.mu.Unlock()
			return false
		}
	}
	return false
}

// call is one attempt. If the session has ended, it begins a new one.
func (p *trader) call(ctx context.Context, event string, payload part.Payload) (part.Payload, error) {
	if p.client != nil {
		select {
		case <-p.client.Done():
			p.client = nil
		default:
		}
	}
	if p.client == nil {
		names := p.t.w.nodes.Names()
		p.random.Shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
		c, err := client.Dial(ctx, names, client.Options{Name: p.name, Dialer: p.t.w.nodes.Dial, CallTimeout: 15 * time.Second, BackoffMax: 500 * time.Millisecond})
		if err != nil {
			return nil, err
		}
		p.client = c
	}
	return p.client.Call(ctx, "bank:", event, payload)
}

// judge compares all balances with the acknowledged operations.
func (t *trade) judge(ctx context.Context) {
	t.w.t.Helper()
	for _, err := range t.errs {
		t.w.t.Error(err)
	}
	var sum int64
	deadline := time.Now().Add(arrivalLimit)
	for i, p := range t.traders {
		var has int64
		for {
			b, err := p.call(ctx, "balance", part.EmptyMap)
			f := b.Fields()
			if has = f.Int("balance"); err != nil {
				has = -1
			}
			if has == t.due[i] || time.Now().After(deadline) || !until(ctx, 50*time.Millisecond) {
				break
			}
		}
		if sum += has - t.due[i]; has != t.due[i] {
			t.w.t.Errorf("%s has %d, acknowledged are %d (%+d)", p.name, has, t.due[i], has-t.due[i])
		}
		if p.client != nil {
			_ = p.client.Close()
		}
	}
	t.w.note("%d operations of %d traders; together they have %+d of what they should", t.sent, len(t.traders), sum)
}
