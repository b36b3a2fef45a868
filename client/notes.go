package client

import (
	"context"
	"fmt"
	"log"
	"runtime/debug"
	"sync"

	"gamed/internal/wait"
)

const (
	// maxTidings limits how many connects, disconnects, errors and gaps wait for a slow callback. Further ones are dropped and counted
	// in Stats.Dropped.
	maxTidings = 256
	// moreQueues multiplies Options.PushQueue while calls are open. The callback itself may be waiting for the answer to a call. If the
	// client stopped reading because of a full queue, that answer would never come.
	moreQueues = 64
)

// notes runs the callbacks one at a time, in order. Its goroutine exists only while callbacks are waiting.
type notes struct {
	opts  *Options
	space chan struct{} // signalled when there may be room for another push, and when the client is closed

	mu      sync.Mutex // guards the fields below; no callback runs while it is held
	queue   []note
	pushes  int
	dropped uint64 // see Stats.Dropped
	calls   int    // number of open calls
	running bool
	closed  bool
}

// note is one waiting callback.
type note struct {
	deliver func()
	isPush  bool // it counts towards Options.PushQueue
	isError bool // the callback is OnError
}

// noteOf returns the note that gives v to a callback, which may be nil.
func noteOf[T any](callback func(T), v T) note {
	return note{deliver: func() {
		if callback != nil {
			callback(v)
		}
	}}
}

// push queues a push or a sync. When the queue is full, it waits until there is room, ctx ends or the client is closed.
func (n *notes) push(ctx context.Context, t note) {
	t.isPush = true
	for !n.tryPush(t) {
		select {
		case <-n.space:
		case <-ctx.Done():
			return
		}
	}
}

func (n *notes) tryPush(t note) bool {
	n.mu.Lock()
	defer n.mu.Unlock()

	if n.closed {
		return true
	}

	room := n.opts.PushQueue
	if n.calls > 0 {
		room *= moreQueues
	}
	if n.pushes >= room {
		return false
	}

	n.pushes++
	n.add(t)
	return true
}

// tell queues everything that is not a push. It never waits.
func (n *notes) tell(t note) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return
	}
	if len(n.queue)-n.pushes >= maxTidings {
		n.dropped++
		return
	}
	n.add(t)
}

func (n *notes) add(t note) {
	n.queue = append(n.queue, t)
	if !n.running {
		n.running = true
		go n.run()
	}
}

func (n *notes) run() {
	var batch []note
	for {
		n.mu.Lock()
		if len(n.queue) == 0 || n.closed {
			n.running = false
			n.queue = nil
			n.mu.Unlock()
			return
		}
		batch, n.queue = n.queue, batch[:0]
		n.mu.Unlock()
		for i := range batch {
			n.call(&batch[i])
			batch[i] = note{}
		}
	}
}

// call runs one callback, unless the client has been closed.
func (n *notes) call(t *note) {
	n.mu.Lock()
	closed := n.closed
	if t.isPush {
		n.pushes--
		wait.Offer(n.space)
	}
	n.mu.Unlock()

	if closed {
		return
	}

	err := guard(t.deliver)
	if err != nil && n.opts.OnError != nil && !t.isError {
		err = guard(func() { n.opts.OnError(err) })
	}
	if err != nil {
		log.Print("gamed client: ", err) // as net/http does: Options.Logger is silent by default, and a panic must be seen
	}
}

// guard runs a function of the app, and returns its panic as an error.
func guard(f func()) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%w: %v\n%s", ErrPanic, cause, debug.Stack())
		}
	}()
	f()
	return nil
}

// close drops the waiting callbacks. No callback starts after it.
func (n *notes) close() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.closed = true
	wait.Offer(n.space)
}

// open changes the number of open calls.
func (n *notes) open(change int) {
	n.mu.Lock()
	n.calls += change
	n.mu.Unlock()
	wait.Offer(n.space)
}
