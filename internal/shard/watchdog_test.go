package shard

import (
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/base/localhealth"
	"gamed/internal/base/wait"
	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
	"gamed/internal/testkit/tier"
)

// asks returns a call to a key.
func asks(key string, ref uint64) *envelope.Envelope {
	e := message(key)
	e.Kind = envelope.Call
	e.Ref = ref
	return e
}

// sleepy blocks for e.Ref milliseconds.
func sleepy(_ *Worker, _ *probe, e *envelope.Envelope) {
	time.Sleep(time.Duration(e.Ref) * time.Millisecond)
}

// A handler that blocks is reported once at each level. Every report has the key of its entity, and two also have the stack.
// Callers that wait for the worker are rejected, even if their messages are already in its batch. Casts and tasks are kept. Other workers
// continue.
func TestWatchdog_ReportsBlockedHandlerAndRejectsCalls(t *testing.T) {
	everyDispatch(t, func(t *testing.T, d Dispatch) {
		tier.InFakeTime(t, func(t *testing.T) {
			tr := newTrace()
			tr.handle = sleepy
			ws := NewWorkers(tr.options(d))
			defer ws.Close()

			start := time.Now()
			block := asks("player/ann", 15_000)
			block.Topic = "bad:"
			block.Event = "block"

			_ = ws.Post(asks("player/ann", 0)) // the following messages join the same batch
			_ = ws.Post(block)
			for range 3 {
				_ = ws.Post(asks("player/ann", 1))
			}

			_ = ws.Post(message("player/ann"))
			time.Sleep(500 * time.Millisecond)
			_ = ws.Post(asks("player/ann", 2)) // this one waits in the mailbox
			time.Sleep(time.Second)

			if r := tr.refusals(); len(r) != 4 || r[0].ref != 1 || r[3].ref != 2 || !errors.Is(r[0].why, actor.ErrFull) ||
				r[3].at.Sub(start) > actor.StuckAfter+4*watchInterval {
				t.Fatalf("rejections = %+v, want ErrFull for the 4 waiting calls soon after StuckAfter", r)
			}
			if err := ws.Post(asks("player/ann", 3)); !errors.Is(err, actor.ErrFull) {
				t.Fatalf("Post of a call to a stuck worker = %v, want ErrFull", err)
			}
			if err := ws.Post(message("player/ann")); err != nil {
				t.Fatalf("Post of a cast to a stuck worker = %v, want nil", err)
			}

			st := stuck(ws)
			if st == nil || st.Level != actor.Stuck || st.Key != "player/ann" || st.What != "call bad: block" || !st.Refusing ||
				st.For < time.Second {
				t.Fatalf("Status = %+v, want stuck in player/ann's call for at least 1 s, and rejecting calls", st)
			}

			other := asks(keyIn(PartitionOf("player/ann")+1, "bob"), 0)
			if d != Single {
				_ = ws.Post(other)
				synctest.Wait()
				if tr.get(tr.handled, other.Key) != 1 {
					t.Error("the stuck worker blocked a call to another worker")
				}
			}

			time.Sleep(10 * time.Second)
			if r := tr.refusals(); len(r) != 5 || r[4].ref != 15_000 || !errors.Is(r[4].why, ErrNoOwner) {
				t.Fatalf("rejections after 10 s = %+v, want a fifth: ErrNoOwner for the blocking call", r)
			}

			time.Sleep(10 * time.Second)
			if n := count(t, ws, "player/ann"); n != 4 { // the first call, the blocking call and two casts
				t.Errorf("count = %d, want 4", n)
			}
			if stuck(ws) != nil {
				t.Error("Status still reports a stuck worker after the handler returned")
			}
			if err := ws.Post(asks("player/ann", 0)); err != nil {
				t.Errorf("Post after the handler returned = %v, want nil", err)
			}

			var levels []string
			for i, l := range tr.late() {
				levels = append(levels, l.Level.String())
				if l.Key != "player/ann" || (l.Stack != "") != (i == 0 || l.Level == actor.Blocked) {
					t.Errorf("report = %+v, want key player/ann, and a stack only when slow or blocked", l)
				}
			}

			if got := strings.Join(levels, " "); got != "slow stuck blocked fine" {
				t.Fatalf("reported levels = %q, want slow stuck blocked fine", got)
			}

			first, last := tr.late()[0], tr.late()[3]
			if !strings.Contains(first.Stack, "sleepy") || first.For < actor.SlowAfter-watchInterval || first.For > actor.SlowAfter {
				t.Errorf("first report after %v, want about SlowAfter and sleepy in the stack:\n%s", first.For, first.Stack)
			}
			if last.For < 15*time.Second-watchInterval || last.For > 15*time.Second+watchInterval {
				t.Errorf("reported duration = %v, want about 15 s", last.For)
			}
		})
	})
}

func stuck(ws *Workers) *WorkerStatus {
	for _, st := range ws.Status() {
		if st.Level > actor.Fine {
			return &st
		}
	}
	return nil
}

// A handler that takes 100 ms is always reported, whatever its position between two checks. A handler that is one interval shorter is never
// reported.
func TestWatchdog_MissesNoSlowHandler(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		tr.handle = sleepy
		ws := NewWorkers(tr.options(Single))
		defer ws.Close()

		for _, c := range []struct {
			lasts time.Duration
			told  string
		}{{actor.SlowAfter, "slow fine"}, {actor.SlowAfter - watchInterval - time.Millisecond, ""}} {
			for phase := time.Duration(0); phase < wait.Tick; phase += time.Millisecond {
				time.Sleep(wait.AlignToTick(time.Second) + phase + time.Microsecond)
				before := len(tr.late())
				_ = ws.Post(asks("player/ann", uint64(c.lasts.Milliseconds())))
				time.Sleep(time.Second)
				var levels []string
				for _, l := range tr.late()[before:] {
					levels = append(levels, l.Level.String())
				}
				if got := strings.Join(levels, " "); got != c.told {
					t.Errorf("handler of %v at phase %v: reported levels = %q, want %q", c.lasts, phase, got, c.told)
				}
			}
		}
	})
}

// A long batch of short messages is not a slow handler.
func TestWatchdog_IgnoresLongBatch(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		tr.handle = sleepy
		ws := NewWorkers(tr.options(Single))
		defer ws.Close()
		for i := range 100 {
			_ = ws.Post(asks("player/"+strings.Repeat("x", 1+i%20), 60))
		}
		time.Sleep(time.Minute)
		if l := tr.late(); len(l) != 0 || len(tr.refusals()) != 0 || tr.all(tr.handled) != 100 {
			t.Fatalf("reports = %+v, rejections = %v, handled = %d; want none, none and 100", l, tr.refusals(), tr.all(tr.handled))
		}
	})
}

// A task that visits all entities is not stuck while it gets from one to the next.
func TestWatchdog_IgnoresTaskThatMakesProgress(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		ws := NewWorkers(tr.options(Single))
		defer ws.Close()
		for i := range 100 {
			_ = ws.Post(message(keyIn(uint16(i), "p")))
		}

		ws.Each(func(w *Worker) {
			w.EachEntity(func(key string, _ Entity) bool {
				w.WithEntity(key, func(Entity) { time.Sleep(60 * time.Millisecond) })
				return true
			})
			isOwned := func(uint16) bool { time.Sleep(60 * time.Millisecond); return true }
			w.Release(isOwned, func(NodeID) bool { return true }, true, nil)
		}, nil)
		_ = ws.Post(asks("player/ann", 1))

		time.Sleep(time.Minute)
		if l := tr.late(); len(l) != 0 || len(tr.refusals()) != 0 || tr.all(tr.handled) != 101 {
			t.Fatalf("reports = %+v, rejections = %v, handled = %d; want none, none and 101", l, tr.refusals(), tr.all(tr.handled))
		}
	})
}

// Timers and tasks that block are reported, too.
func TestWatchdog_ReportsBlockedTimersAndTasks(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		tr.handle = func(w *Worker, _ *probe, _ *envelope.Envelope) { w.WakeAt(w.Now()) }
		tr.wake = func(*Worker, *probe) { time.Sleep(200 * time.Millisecond) }
		ws := NewWorkers(tr.options(Single))
		defer ws.Close()
		_ = ws.Post(message("player/ann"))
		time.Sleep(time.Second)
		_ = ws.WithEntity("player/bob", func(*Worker, Entity) { time.Sleep(200 * time.Millisecond) })
		time.Sleep(2 * time.Second)
		l := tr.late()
		if len(l) != 4 || l[0].Key != "player/ann" || l[0].What != "wake" || l[2].What != "task" || l[3].Level != actor.Fine {
			t.Fatalf("reports = %+v, want two for ann's wake-up, then two for the task", l)
		}
	})
}

// The process is stopped for eight seconds while a handler runs. The handler must not be reported as stuck.
func TestWatchdog_IgnoresPausedProcess(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		tr.handle = sleepy
		ws := NewWorkers(tr.options(Single))
		ws.Close() // its own watchdog is not needed
		d := new(watchdog)
		var health localhealth.DelayMonitor
		w := ws.workers[0]
		w.cursor.beginBatch(nil)
		w.cursor.advance()
		for _, passed := range []time.Duration{watchInterval, 8 * time.Second, watchInterval} {
			time.Sleep(passed)
			health.Tick(time.Now(), true)
			d.checkWorker(health.Now(), w)
		}
		if l := tr.late(); len(l) != 1 || l[0].Level != actor.Slow || l[0].For != localhealth.MaxGap {
			t.Fatalf("reports = %+v, want one of level slow, for %v", l, localhealth.MaxGap)
		}
	})
}

// At most one stack per second is taken, however many handlers are slow.
func TestWatchdog_RateLimitsStacks(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		tr := newTrace()
		tr.handle = sleepy
		ws := NewWorkers(tr.options(PerPlayer))
		defer ws.Close()

		for i := range 20 {
			_ = ws.Post(asks(keyIn(uint16(i), "p"), 300))
		}

		time.Sleep(time.Second)
		told := 0
		stacks := 0
		for _, l := range tr.late() {
			if l.Level == actor.Slow {
				told++
			}
			if l.Stack != "" {
				stacks++
			}
		}

		if told != 20 || stacks != 1 {
			t.Fatalf("slow reports = %d, stacks = %d; want 20 and 1", told, stacks)
		}
		if list := ws.Status(); len(list) != 1 { // Status lists a per-player worker only while it is slow
			t.Fatalf("Status = %+v, want no per-player workers", list)
		}
	})
}

func TestWatchdog_TakesExpensiveStacksRarely(t *testing.T) {
	for _, c := range []struct {
		cost, age time.Duration
		level     actor.Level
		want      bool
	}{
		{cost: time.Millisecond, age: time.Second, level: actor.Slow, want: true},
		{cost: 250 * time.Millisecond, age: 49 * time.Second, level: actor.Slow},
		{cost: 250 * time.Millisecond, age: time.Second, level: actor.Blocked, want: true},
		{cost: time.Hour, age: time.Minute, level: actor.Slow, want: true},
	} {
		d := watchdog{lastStackAt: time.Now(), lastStackCost: c.cost}
		if got := d.shouldTakeStack(d.lastStackAt.Add(c.age), &Delay{Was: c.level - 1, Level: c.level}); got != c.want {
			t.Errorf("shouldTakeStack(%v) %v after one that took %v = %v, want %v", c.level, c.age, c.cost, got, c.want)
		}
	}
}
