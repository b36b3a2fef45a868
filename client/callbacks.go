package client

import (
	"context"
	"fmt"
	"log"
	"runtime/debug"
	"sync"

	"gamed/internal/base/wait"
)

const (
	// maxQueuedStatusCallbacks limits how many connects, disconnects, errors and gaps wait for a slow callback. Further ones are dropped
	// and counted in Stats.Dropped.
	maxQueuedStatusCallbacks = 256
	// pushQueueFactor multiplies Options.PushQueue while calls are pending. The callback itself may be waiting for the reply to a call. If
	// the client stopped reading because of a full queue, that reply would never come.
	pushQueueFactor = 64
)

// callbackQueue runs the callbacks one at a time, in order. Its goroutine exists only while callbacks are waiting.
type callbackQueue struct {
	opts  *Options
	space chan struct{} // signalled when there may be room for another push, and when the client is closed

	mu        sync.Mutex // guards the fields below; no callback runs while it is held
	queue     []queuedCallback
	pushes    int
	dropped   uint64 // events that were not reported, because a callback was too slow
	openCalls int    // number of open calls
	isRunning bool
	isClosed  bool
}

// queuedCallback is one waiting callback.
type queuedCallback struct {
	deliver func()
	isPush  bool // it counts towards Options.PushQueue
	isError bool // the callback is OnError
}

// bindCallback returns a queue entry that passes v to a callback, which may be nil.
func bindCallback[T any](callback func(T), v T) queuedCallback {
	return queuedCallback{deliver: func() {
		if callback != nil {
			callback(v)
		}
	}}
}

// enqueuePushOrWait queues an OnPush or OnSync callback. When the queue is full, it waits until there is room, ctx ends or the client is
// closed.
func (q *callbackQueue) enqueuePushOrWait(ctx context.Context, callback queuedCallback) {
	callback.isPush = true
	for !q.tryEnqueuePush(callback) {
		select {
		case <-q.space:
		case <-ctx.Done():
			return
		}
	}
}

func (q *callbackQueue) tryEnqueuePush(callback queuedCallback) (isHandled bool) {
	q.mu.Lock()
	defer q.mu.Unlock()

	if q.isClosed {
		return true
	}

	room := q.opts.PushQueue
	if q.openCalls > 0 {
		room *= pushQueueFactor
	}
	if q.pushes >= room {
		return false
	}

	q.pushes++
	q.appendAndStartRunner(callback)
	return true
}

// enqueueOrDrop queues everything that is not a push. It never waits.
func (q *callbackQueue) enqueueOrDrop(callback queuedCallback) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.isClosed {
		return
	}
	if len(q.queue)-q.pushes >= maxQueuedStatusCallbacks {
		q.dropped++
		return
	}
	q.appendAndStartRunner(callback)
}

// report queues a failure that no call of the app would return. Without OnError it is logged.
func (q *callbackQueue) report(err error) {
	onError := q.opts.OnError
	if onError == nil {
		onError = logError
	}
	q.enqueueOrDrop(queuedCallback{deliver: func() { onError(err) }, isError: true})
}

// logError uses the default logger, as net/http does, because Options.Logger is silent by default.
func logError(err error) { log.Print("gamed client: ", err) }

func (q *callbackQueue) appendAndStartRunner(callback queuedCallback) {
	q.queue = append(q.queue, callback)
	if !q.isRunning {
		q.isRunning = true
		go q.run()
	}
}

func (q *callbackQueue) run() {
	var batch []queuedCallback
	for {
		q.mu.Lock()
		if len(q.queue) == 0 || q.isClosed {
			q.isRunning = false
			q.queue = nil
			q.mu.Unlock()
			return
		}
		batch, q.queue = q.queue, batch[:0]
		q.mu.Unlock()
		for i := range batch {
			q.runCallback(&batch[i])
			batch[i] = queuedCallback{}
		}
	}
}

// runCallback runs one callback, unless the client has been closed.
func (q *callbackQueue) runCallback(callback *queuedCallback) {
	q.mu.Lock()
	closed := q.isClosed
	if callback.isPush {
		q.pushes--
		wait.TrySignal(q.space)
	}
	q.mu.Unlock()

	if closed {
		return
	}

	err := catchPanic(callback.deliver)
	if err != nil && q.opts.OnError != nil && !callback.isError {
		err = catchPanic(func() { q.opts.OnError(err) })
	}
	if err != nil {
		logError(err)
	}
}

// catchPanic runs a function of the app, and returns its panic as an error.
func catchPanic(f func()) (err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("%w: %v\n%s", ErrPanic, cause, debug.Stack())
		}
	}()
	f()
	return nil
}

// close drops the waiting callbacks. No callback starts after it.
func (q *callbackQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.isClosed = true
	wait.TrySignal(q.space)
}

// adjustOpenCalls changes the number of open calls, on which the limit for queued pushes depends.
func (q *callbackQueue) adjustOpenCalls(delta int) {
	q.mu.Lock()
	q.openCalls += delta
	q.mu.Unlock()
	wait.TrySignal(q.space)
}
