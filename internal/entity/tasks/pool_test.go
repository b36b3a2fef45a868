package tasks

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard/actor"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// asker has a pool with one game, "x", and records the replies that the pool sent.
type asker struct {
	*Pool
	mu      sync.Mutex // guards answers
	answers map[uint64]protocol.Code
	dead    atomic.Int64
	ref     uint64
}

// pool calls f with a pool for these tasks in a synctest bubble.
func pool(t *testing.T, list map[string]*part.Task, f func(a *asker)) {
	t.Helper()
	tier.InFakeTime(t, func(*testing.T) {
		a := &asker{answers: map[uint64]protocol.Code{}}
		g := &part.Game{Name: "x",
			Room: part.SingleKind(part.Capabilities{Tasks: list}, func() part.Room { return part.Stateless{} })}
		a.Pool = New(Options{Games: map[string]*part.Game{"x": g}, Log: slog.New(slog.DiscardHandler),
			OnDeadLetter: func(actor.DeadLetter) { a.dead.Add(1) }, Answer: func(e *envelope.Envelope) error {
				a.mu.Lock()
				defer a.mu.Unlock()
				a.answers[e.Ref] = protocol.Code(e.Event)
				return nil
			}})
		defer a.Close()
		f(a)
	})
}

var ann = part.Address{Player: "ann", Topic: "x:"}

// begin starts a task for a new player, and returns its ref.
func (a *asker) begin(name string) uint64 { return a.beginFor(fmt.Sprint("p", a.ref), name) }

func (a *asker) beginFor(player, name string) uint64 {
	a.ref++
	a.Start(&Start{Key: envelope.PlayerPrefix + player, Ref: a.ref, Topic: "x:", Name: name})
	synctest.Wait()
	return a.ref
}

// answer returns the code of a task's reply, or "" if there is none yet.
func (a *asker) answer(ref uint64) protocol.Code {
	synctest.Wait()
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.answers[ref]
}

func TestPool_GreedyPlayerCannotStarveOthers(t *testing.T) {
	slow := func(ctx context.Context, _ part.Payload) (part.Payload, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	quick := func(context.Context, part.Payload) (part.Payload, error) { return nil, nil }

	pool(t, map[string]*part.Task{"slow": {Run: slow}, "quick": {Run: quick}}, func(a *asker) {
		for range 2 * MaxWaiting {
			a.beginFor("ann", "slow")
		}
		if err := a.Room(ann, "slow"); !errors.Is(err, part.ErrTasks) {
			t.Errorf("Room for a player at the limit = %v, want ErrTasks", err)
		}
		before := a.stats().running
		a.beginFor("bob", "slow")
		if a.stats().running != before+1 {
			t.Error("bob's task did not start while ann was at the limit")
		}

		for range 2 * MaxWaiting {
			a.begin("slow")
		}
		if code := a.answer(a.beginFor("ann", "quick")); code != protocol.CodeOK {
			t.Errorf("reply to a quick task while the slow queue is full = %q, want ok", code)
		}
	})
}

// A task that failed and waits for its retry does not delay other tasks.
func TestPool_RetryDoesNotBlock(t *testing.T) {
	fail := atomic.Bool{}
	run := func(context.Context, part.Payload) (part.Payload, error) {
		if fail.Load() {
			return nil, errors.New("no")
		}
		return nil, nil
	}

	pool(t, map[string]*part.Task{"call": {Run: run, MaxAttempts: 2, Backoff: 10 * time.Second, PerSecond: 10}}, func(a *asker) {
		fail.Store(true)
		first := a.begin("call")
		fail.Store(false)
		second := a.begin("call")
		time.Sleep(100 * time.Millisecond)
		if a.answer(second) != protocol.CodeOK {
			t.Error("the second task did not finish during the first task's backoff")
		}
		time.Sleep(10 * time.Second)
		if a.answer(first) != protocol.CodeOK {
			t.Error("the failed task was not retried after its backoff")
		}
	})
}

// A task is rejected if the rate limit would delay it until its caller has timed out.
func TestPool_RateLimitedWaitIsBounded(t *testing.T) {
	var begun atomic.Int64
	run := func(context.Context, part.Payload) (part.Payload, error) { begun.Add(1); return nil, nil }
	pool(t, map[string]*part.Task{"slow": {Run: run, PerSecond: 1}}, func(a *asker) {
		for range 31 {
			if err := a.Room(ann, "slow"); err != nil {
				t.Fatal(err)
			}
			a.begin("slow")
		}

		if err := a.Room(ann, "slow"); !errors.Is(err, part.ErrTasks) {
			t.Errorf("Room with a full queue = %v, want ErrTasks", err)
		}
		if a.answer(a.begin("slow")) != protocol.CodeBusy {
			t.Error("a task beyond the limit was not rejected with busy")
		}

		time.Sleep(a.MaxDuration("x:", "slow"))
		if begun.Load() != 31 {
			t.Errorf("started tasks = %d, want 31", begun.Load())
		}
	})
}

// If tasks never return, their own part gets an error after their timeout. Other tasks are not affected, because they get the slots.
func TestPool_AbandonsHungTasks(t *testing.T) {
	end := make(chan struct{})
	var started atomic.Int64
	deaf := func(context.Context, part.Payload) (part.Payload, error) {
		if started.Add(1) <= maxRunning {
			<-end
		}
		return nil, nil
	}
	pool(t, map[string]*part.Task{"deaf": {Run: deaf, Timeout: time.Second, MaxAttempts: 3}}, func(a *asker) {
		end = make(chan struct{}) // a channel that belongs to the bubble
		for range maxRunning {
			a.begin("deaf")
		}

		late := a.begin("deaf")
		if a.answer(late) != "" {
			t.Fatal("a task beyond maxRunning got a reply, want it queued")
		}

		time.Sleep(time.Second + abandonGrace)
		if a.answer(1) != protocol.CodeUnavailable || a.answer(late) != protocol.CodeOK || a.dead.Load() != maxRunning {
			t.Errorf("hung task = %q, queued task = %q, dead letters = %d; want unavailable, ok, maxRunning",
				a.answer(1), a.answer(late), a.dead.Load())
		}
		if l := a.stats(); l.running != 0 || l.ended != maxRunning+1 {
			t.Errorf("running = %v, ended = %d; want 0 and %d", l.running, l.ended, maxRunning+1)
		}

		close(end)
		synctest.Wait()
		if a.answer(1) != protocol.CodeUnavailable {
			t.Error("an abandoned task sent a second reply")
		}
		if l := a.stats(); l.running != 0 || l.ended != maxRunning+1 {
			t.Errorf("after the hung tasks returned: running = %v, ended = %d; want 0 and %d", l.running, l.ended, maxRunning+1)
		}
	})
}

// The number of tasks that are abandoned is bounded too.
func TestPool_BoundsAbandonedTasks(t *testing.T) {
	var end chan struct{}
	deaf := func(context.Context, part.Payload) (part.Payload, error) { <-end; return nil, nil }
	pool(t, map[string]*part.Task{"deaf": {Run: deaf, Timeout: time.Second}}, func(a *asker) {
		end = make(chan struct{})
		for range maxAbandoned/maxRunning + 5 {
			for range maxRunning {
				a.begin("deaf")
			}
			time.Sleep(time.Second + abandonGrace)
		}
		if running := a.stats().running; running != maxRunning {
			t.Errorf("running = %v, want %d", running, maxRunning)
		}
		close(end)
		synctest.Wait()
		if running := a.stats().running; running != 0 {
			t.Errorf("running = %v after all tasks returned, want 0", running)
		}
	})
}

// Stop cancels the task with the given ref, whether it is running or queued.
func TestPool_CancelsTask(t *testing.T) {
	var begun, ended atomic.Int64
	run := func(ctx context.Context, _ part.Payload) (part.Payload, error) {
		begun.Add(1)
		<-ctx.Done()
		ended.Add(1)
		return nil, ctx.Err()
	}

	pool(t, map[string]*part.Task{"long": {Run: run, PerSecond: 1}}, func(a *asker) {
		runs := a.beginFor("ann", "long")
		waits := a.beginFor("ann", "long")
		other := a.beginFor("ann", "long")
		for _, ref := range []uint64{runs, waits} {
			a.Stop(&Stop{Key: "player/ann", Ref: ref})
		}
		time.Sleep(5 * time.Second)
		if begun.Load() != 2 || ended.Load() != 1 {
			t.Errorf("started = %d, cancelled = %d; want 2 and 1", begun.Load(), ended.Load())
		}
		if a.answer(runs) != "" || a.answer(waits) != "" || a.answer(other) != "" {
			t.Errorf("replies = %v, want none", a.answers)
		}
	})
}
