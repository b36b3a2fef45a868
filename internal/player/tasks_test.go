package player

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"gamed/game"
	"gamed/internal/entity/tasks"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// workerGame has an event for each task. It starts the harness's function, and pushes the results.
func workerGame(r *rig) game.Game {
	type ctx = *game.PlayerContext
	type order struct {
		Times int  `msgpack:",optional"`
		Boom  bool `msgpack:",optional"`
	}

	var handlers []game.Handler[game.None, ctx]
	for _, task := range []*game.Task[int, game.None]{
		{Name: "once", Timeout: time.Second},
		{Name: "thrice", MaxAttempts: 3, Backoff: time.Second, Timeout: time.Second},
		{Name: "slowly", PerSecond: 10},
		{Name: "surely", RestartOnFailover: true, Timeout: time.Minute},
		{Name: "long", Timeout: time.Minute},
	} {
		task.Run = func(ctx context.Context, _ int) (game.None, error) { return game.None{}, r.work(ctx) }
		start := func(_ *game.None, c ctx, in order) (none game.None, err error) {
			for i := range max(in.Times, 1) {
				err = cmp.Or(err, task.Start(c, i))
			}
			if in.Boom {
				panic("boom")
			}
			return none, err
		}
		stop := func(_ *game.None, c ctx, _ game.None) (game.None, error) {
			task.Stop(c, 0)
			return game.None{}, nil
		}
		pushResult := func(_ *game.None, c ctx, i int, _ game.None, err error) {
			code := protocol.CodeOK
			if refusal, ok := errors.AsType[*game.Refusal](err); ok {
				code = refusal.Code
			}
			c.Push("done", map[string]string{"what": fmt.Sprintf("%s%d %s", task.Name, i, code)})
		}
		handlers = append(handlers, game.On(task.Name, start), game.On("stop "+task.Name, stop), game.OnResult(task, pushResult))
	}
	return game.Game{Name: "worker", Player: game.PlayerOf(handlers...)}
}

// done returns the task results that a connection received.
func (h heard) done() (out []string) {
	for _, p := range h.pushes {
		if f := part.Payload(p.Payload).Fields(); string(p.Event) == "done" {
			out = append(out, f.Text("what"))
		}
	}
	return out
}

// begin makes ann's part start some tasks, and returns the immediate results.
func (r *rig) begin(ref uint64, task string, times int64) []string {
	r.t.Helper()
	return r.send(1, frames{}.call(ref, "worker:", task, part.NewMap().Int("times", times).Payload())).done()
}

func TestTask_ReturnsResult(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		var fail error
		var begun atomic.Int64
		r.work = func(context.Context) error {
			begun.Add(1)
			return fail
		}

		wantDowns(t, r.begin(1, "once", 1), "once0 ok")
		fail = errors.New("no")
		wantDowns(t, r.begin(2, "once", 1), "once0 internal")
		begun.Store(0)
		r.call(1, 3, "worker:", "thrice", nil)
		time.Sleep(2900 * time.Millisecond) // backoffs of 1 s and 2 s
		wantDowns(t, r.conn(1).done())

		if begun.Load() != 2 {
			t.Errorf("attempts after 2.9 s = %d, want 2", begun.Load())
		}

		time.Sleep(200 * time.Millisecond)
		wantDowns(t, r.conn(1).done(), "thrice0 internal")
		if begun.Load() != 3 {
			t.Errorf("attempts = %d, want 3", begun.Load())
		}
		if re := r.call(1, 5, "worker:", "once", part.NewMap().Bool("boom", true).Payload()); re.Status != protocol.CodeInternal ||
			begun.Load() != 3 {
			t.Errorf("after a handler panic: status = %s, attempts = %d, want internal and still 3", re.Status, begun.Load())
		}
	})
}

func TestTask_PanicOrHangIsIsolated(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.work = func(context.Context) error { panic("boom") }
		wantDowns(t, r.begin(1, "thrice", 1), "thrice0 internal")
		if len(r.DeadLetters) != 1 || r.DeadLetters[0].What != "task worker: player/thrice" {
			t.Errorf("dead letters = %+v, want one for the task thrice", r.DeadLetters)
		}
		r.work = func(ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
		r.call(1, 2, "worker:", "once", nil)
		time.Sleep(time.Second)
		wantDowns(t, r.conn(1).done(), "once0 unavailable")
	})
}

func TestTask_BoundedAndRateLimited(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		running := make(chan struct{}, 5000)
		most := 0

		var begun atomic.Int64
		r.work = func(ctx context.Context) error {
			running <- struct{}{}
			<-ctx.Done()
			return ctx.Err()
		}

		busy := r.begin(1, "long", tasks.MaxWaiting/2+100) // one entity gets half of the queue
		most = len(running)
		if re := r.call(1, 2, "worker:", "long", nil); re.Status != protocol.CodeBusy || most != 32 {
			t.Errorf("with a full queue: status = %s, running tasks = %d, want busy, 32", re.Status, most)
		}
		if len(busy) != 100-32 {
			t.Errorf("rejected tasks = %d, want 68: %q", len(busy), busy)
		}

		r.Deps.Tasks.Cancel(ann)
		synctest.Wait()
		r.work = func(context.Context) error { begun.Add(1); return nil }
		got := r.begin(3, "slowly", 30)
		time.Sleep(950 * time.Millisecond)
		synctest.Wait()

		if n := begun.Load(); n != 10 {
			t.Errorf("tasks started in 950 ms = %d, want 10", n)
		}

		time.Sleep(3 * time.Second)
		got = append(got, r.conn(1).done()...)
		if len(got) != 30 {
			t.Errorf("task results = %d, want 30", len(got))
		}
	})
}

// A part cancels a task by its tag. It gets no result for that task, neither on this owner nor on the next.
func TestTask_CanceledByPart(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		var ended atomic.Int64
		r.work = func(ctx context.Context) error {
			<-ctx.Done()
			ended.Add(1)
			return ctx.Err()
		}

		r.begin(1, "surely", 2)
		r.call(1, 2, "worker:", "stop surely", nil)
		synctest.Wait()
		if ended.Load() != 1 {
			t.Errorf("canceled tasks = %d, want 1", ended.Load())
		}

		next := r.successor(r.Copy())
		defer next.Close()

		time.Sleep(61 * time.Second)
		wantDowns(t, r.own(), "surely1 unavailable")
		wantDowns(t, next.own(), "surely1 ok")
	})
}

func TestTask_AfterOwnerChange(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		var ended, begun atomic.Int64
		r.work = func(ctx context.Context) error {
			begun.Add(1)
			<-ctx.Done()
			ended.Add(1)
			return ctx.Err()
		}

		r.call(1, 1, "worker:", "long", nil)
		r.call(1, 2, "worker:", "surely", nil)
		killed := r.successor(r.Copy()) // from the copy
		defer killed.Close()

		moved := r.successor(r.wholeState())
		defer moved.Close()

		synctest.Wait()
		if begun.Load() != 2 || ended.Load() != 2 {
			t.Errorf("started, canceled tasks on the old owner = %d, %d, want 2, 2", begun.Load(), ended.Load())
		}

		for what, next := range map[string]*rig{"killed": killed, "moved": moved} {
			next.hello(1, next.session(), wire.Seen{})
			time.Sleep(5 * time.Millisecond)
			got := next.own()
			slices.Sort(got)
			wantDowns(t, got, "long0 unavailable", "surely0 ok")
			if t.Failed() {
				t.Fatalf("failed in case %s", what)
			}
		}
	})
}

// own returns the results of tasks in the player's own stream.
func (r *rig) own() (out []string) {
	h := heard{}
	r.entity(func(_ *shard.Worker, p *Entity) {
		frames, _ := p.ownStream.Since(0)
		for _, f := range frames {
			h.parse(r.t, f)
		}
	})
	return h.done()
}
