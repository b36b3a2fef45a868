//go:build integration

package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/testkit"
	"gamed/protocol"
)

// waiting counts the blocking tasks that a test has started on any node, and releases them.
type waiting struct {
	begun   atomic.Int64
	release chan struct{}
}

// waits belongs to the test that is running.
var waits atomic.Pointer[waiting]

func newWaiting() *waiting {
	w := &waiting{release: make(chan struct{})}
	waits.Store(w)
	return w
}

func waitFor(ctx context.Context, none game.None) (game.None, error) {
	w := waits.Load()
	w.begun.Add(1)
	select {
	case <-w.release:
		return none, nil
	case <-ctx.Done():
		return none, ctx.Err()
	}
}

// taskHandlers returns an event that starts each task, and the handler that pushes its outcome.
func taskHandlers() (handlers []game.Handler[lookout, *game.PlayerContext]) {
	for _, task := range []*game.Task[game.None, game.None]{
		{Name: "quick", Run: func(_ context.Context, none game.None) (game.None, error) { return none, nil }},
		{Name: "once", Run: waitFor, Timeout: time.Minute},
		{Name: "surely", Run: waitFor, Timeout: time.Minute, RestartOnFailover: true},
	} {
		handlers = append(handlers,
			onCommand(task.Name, func(c *game.PlayerContext, _ command) error { return task.Start(c, game.None{}) }),
			game.OnResult(task, func(_ *lookout, c *game.PlayerContext, _, _ game.None, err error) { pushDone(c, task.Name, err) }))
	}
	return handlers
}

func pushDone(c *game.PlayerContext, what string, err error) {
	code := protocol.CodeOK
	if refusal, ok := errors.AsType[*game.Refusal](err); ok {
		code = refusal.Code
	}
	c.Push("done", map[string]string{"what": fmt.Sprint(what, " ", code)})
}

// done returns the outcomes of tasks so far, sorted.
func (p *gambler) done() (out []string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, x := range p.pushes {
		if x.Event == "done" {
			f := x.Payload.Fields()
			out = append(out, f.Text("what"))
		}
	}
	slices.Sort(out)
	return out
}

func TestTasks_Failover(t *testing.T) {
	w := newWaiting()
	nodes := startCluster(t, 3, nil)
	filled(t, nodes)
	ann := dial(t, named(t, playerKey, nodes[1], nodes[2]), nodes[0])
	ann.call("watcher:", "quick", nil)
	testkit.Await(t, "the quick task to finish", func() bool { return slices.Equal(ann.done(), []string{"quick ok"}) })
	ann.call("watcher:", "once", nil)
	ann.call("watcher:", "surely", nil)
	testkit.Await(t, "both tasks to start", func() bool { return w.begun.Load() >= 2 })
	nodes[1].Kill()
	testkit.Await(t, "one task to restart", func() bool { return w.begun.Load() >= 3 })
	close(w.release)
	want := []string{"once unavailable", "quick ok", "surely ok"}
	testkit.Await(t, "the outcomes of all tasks", func() bool { return len(ann.done()) >= len(want) })

	if got := ann.done(); !slices.Equal(got, want) {
		t.Fatalf("task outcomes = %q, want %q", got, want)
	}
}

// A task that ran on both sides of a network partition has a single outcome after the network has healed.
func TestTasks_SingleOutcomeAfterNetworkPartition(t *testing.T) {
	t.Parallel()
	w := newWaiting()
	nodes := startCluster(t, 3, playsOn)
	one := nodes[:1]
	rest := nodes[1:]
	ann := dial(t, named(t, playerKey, nodes[0], nodes[1]), nodes[0])
	ann.call("watcher:", "surely", nil)
	filled(t, nodes)
	cut(true, one, rest)
	apart(t, one, rest)
	testkit.Await(t, "both sides to run the task", func() bool { return w.begun.Load() >= 2 })
	cut(false, one, rest)
	whole(t, nodes)
	close(w.release)
	want := []string{"quick ok", "surely ok"}
	testkit.Await(t, "the task's outcome", func() bool { return len(ann.done()) >= 1 })
	ann.call("watcher:", "quick", nil)
	testkit.Await(t, "the quick task to finish", func() bool { return slices.Contains(ann.done(), "quick ok") })

	if got := ann.done(); !slices.Equal(got, want) {
		t.Fatalf("task outcomes = %q, want %q; started %d times", got, want, w.begun.Load())
	}
}
