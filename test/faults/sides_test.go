package faults

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/entity/part"
	"gamed/loadtest/cluster"
	"gamed/protocol"
)

var (
	sidesFor     = flag.Duration("faults.sides", 5*time.Second, "how long the split of TestSidesCountTogether lasts")
	sidesPlayers = flag.Int("faults.sides.players", 60, "players of TestSidesCountTogether, each with ten operations a second")
)

// holder is a player who deposits, withdraws and transfers without ids. So only the session and the ref identify a call.
type holder struct {
	name   string
	client *client.Client

	mu         sync.Mutex // guards the fields below
	due        int64      // the balance according to the acknowledged calls
	less, more int64      // how much calls with an unknown outcome may take away or add
	doubts     []error
}

func (h *holder) book(amount int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.due += amount
}

// doubt records an amount that may or may not be on the account.
func (h *holder) doubt(amount int64, why error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.less, h.more = h.less+min(amount, 0), h.more+max(amount, 0)
	h.doubts = append(h.doubts, why)
}

// TestSidesCountTogether splits a cluster under load. Players and those who send them money are then on different sides. Afterwards every
// account must be exact, or the conflict log must explain the difference.
func TestSidesCountTogether(t *testing.T) {
	w := build(t, 5, 0, cluster.NodesOptions{Args: []string{"--policy", "available", "--expect", "5"}})
	ctx, cancel := context.WithTimeout(t.Context(), *sidesFor+5*time.Minute)
	defer cancel()
	holders, run := make([]*holder, *sidesPlayers), time.Now().UnixNano()
	for i := range holders {
		h := &holder{name: fmt.Sprintf("h%d-%x", i, run)}
		var err error
		h.client, err = client.Dial(ctx, w.nodes.Names()[i%5:], client.Options{Name: h.name, Dialer: w.nodes.Dial, CallTimeout: 15 * time.Second, BackoffMax: 500 * time.Millisecond})
		if err != nil {
			t.Fatal(err)
		}
		defer h.client.Close()
		if _, err := h.client.Call(ctx, "bank:", "deposit", part.NewMap().Int("amount", 50)); err != nil {
			t.Fatal(err)
		}
		h.due, holders[i] = 50, h
	}
	stop, all, operations := make(chan struct{}), sync.WaitGroup{}, make([]int, len(holders))
	for i, h := range holders {
		all.Go(func() { operations[i] = h.live(ctx, stop, holders, rand.New(rand.NewPCG(*seed, uint64(i)))) })
	}
	cluster.Sleep(ctx, time.Second)
	err := w.split(true, []string{"a", "b", "c"}, []string{"d", "e"})
	cluster.Sleep(ctx, *sidesFor)
	err = errors.Join(err, w.lab.Heal())
	w.note("healed")
	err = errors.Join(err, w.whole(ctx, time.Now()))
	cluster.Sleep(ctx, time.Second)
	close(stop)
	all.Wait()
	if err != nil {
		t.Fatal(err)
	}
	w.undegraded()
	wrong := 0
	for until := time.Now().Add(arrivalLimit); ; time.Sleep(200 * time.Millisecond) { // wait until all transfers have arrived
		wrong = 0
		for _, h := range holders {
			b, err := h.client.Call(ctx, "bank:", "balance", nil)
			f := b.Fields()
			if has, want := f.Int("balance"), h.due; err != nil || has < want+h.less || has > want+h.more {
				wrong++
				if time.Now().After(until) {
					t.Errorf("%s has %d, acknowledged are %d; %v", h.name, has, h.due, err)
				}
			}
		}
		if wrong == 0 || time.Now().After(until) {
			break
		}
	}
	sum, doubts := 0, 0
	for i, h := range holders {
		sum += operations[i]
		if doubts += len(h.doubts); len(h.doubts) > 0 && doubts < 10 {
			w.note("%s does not know what became of a call: %v", h.name, h.doubts[0])
		}
	}
	w.note("%d operations of %d players, %d with an unknown outcome; %d accounts are wrong", sum, len(holders), doubts, wrong)
}

// live makes ten operations per second until stop is closed. It returns how many were acknowledged.
func (h *holder) live(ctx context.Context, stop <-chan struct{}, others []*holder, r *rand.Rand) (done int) {
	for tick := time.NewTicker(100 * time.Millisecond); ; {
		select {
		case <-stop:
			tick.Stop()
			return done
		case <-tick.C:
		}
		event, amount, to := "deposit", 1+r.Int64N(9), others[r.IntN(len(others))]
		what := part.NewMap().Int("amount", amount)
		switch n := r.IntN(10); {
		case n < 3:
			event = "withdraw"
		case n < 5 && to != h:
			event = "transfer"
			what.Text("to", to.name)
		}
		_, err := h.client.Call(ctx, "bank:", event, what)
		switch code, known := client.CodeOf(err); {
		case err == nil && event == "deposit":
			h.book(amount)
		case err == nil:
			if h.book(-amount); event == "transfer" {
				to.book(amount)
			}
		case known && code == protocol.CodeInvalid: // the account had too little money
			continue
		default: // also when the client gave up after "unavailable": its last attempt may still be running
			if event == "deposit" {
				h.doubt(amount, err)
			} else if h.doubt(-amount, err); event == "transfer" {
				to.doubt(amount, err)
			}
			continue
		}
		done++
	}
}
