package shard

import (
	"cmp"
	"context"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
	"gamed/internal/shard/poison"
)

// workerLabel is the goroutine label of workers. It tells them apart in profiles, and the watchdog finds their stacks by it.
const workerLabel = "worker"

// supervise runs a worker until it exits. A worker that dies is restarted immediately. It keeps its entities, and continues with the
// message after the one that killed it. A worker that dies repeatedly pauses with exponential backoff. During the pause its callers get
// "busy".
func (ws *Workers) supervise(w *Worker) {
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels(workerLabel, w.profileLabel())))
	w.Thread = poison.Thread{}
	ended := false
	defer func() {
		if ended {
			return
		}
		ws.wg.Go(func() { // a handler called runtime.Goexit: the worker gets a new goroutine
			if !w.handlerExited {
				w.recordCrashAndBackOff()
			}
			w.handlerExited = false
			ws.supervise(w)
		})
	}()

	for !w.runAndRecover() {
		w.recordCrashAndBackOff()
	}
	ended = true
}

// recordCrashAndBackOff counts a crash of the worker. It returns when the worker may continue, after a pause if it died too often.
func (w *Worker) recordCrashAndBackOff() {
	w.restarts.Add(1)
	if f := w.pool.opt.Died; f != nil && w.dedicatedKey == "" {
		f(slices.Index(w.pool.workers, w))
	}

	now := time.Now()
	if !w.crashes.RecordPanic(now) {
		return
	}
	if f := w.pool.opt.Exhausted; f != nil && w.dedicatedKey == "" {
		f(w.pool.displayName(w), w.crashes.Until())
	}
	w.pauseAndRefuseCalls(w.crashes.Remaining(now))
}

// runAndRecover runs the worker. It returns false when the worker died.
func (w *Worker) runAndRecover() (endedNormally bool) {
	defer func() {
		w.cursor.markIdle()
		if endedNormally || w.handlerExited {
			return
		}
		w.running = nil
		cause := cmp.Or[any](recover(), "a handler ended its goroutine")
		w.pool.reportPanic(actor.DeadLetter{At: w.now, What: "worker " + w.pool.displayName(w)}, cause)
	}()
	w.run()
	return true
}

// pauseAndRefuseCalls waits for d, or until the workers are closed. Meanwhile callers get "busy".
func (w *Worker) pauseAndRefuseCalls(d time.Duration) {
	w.isRefusing.Store(true)
	defer w.isRefusing.Store(false)
	for end := time.Now().Add(d); time.Until(end) > 0 && !wait.IsClosed(w.pool.stop); {
		w.refuseQueuedCalls()
		wait.ForClose(w.pool.stop, min(time.Until(end), refuseInterval))
	}
}

// refuseInterval is how often a worker that rejects messages clears its mailbox. A message may have entered the mailbox just before the
// worker began to reject them.
const refuseInterval = time.Second

// refuseQueuedCalls removes the messages from the mailbox whose callers wait for a reply, and tells the callers that the worker is busy. It
// may be called from any goroutine.
func (w *Worker) refuseQueuedCalls() {
	refused := w.mailbox.Remove(func(it *mailboxItem) bool { return it.buf != nil && isSheddable(&it.env) })
	for i := range refused {
		w.refuseAndFree(&refused[i], actor.ErrFull)
	}
}

// isSheddable reports whether a blocked worker rejects a message, because its sender waits for a reply.
func isSheddable(e *envelope.Envelope) bool {
	expectsReply := e.Kind == envelope.Frames || e.Kind == envelope.Hello || e.Kind == envelope.NodeCall || e.Kind.IsCall()
	return expectsReply && !isUrgent(e)
}

// notifySenderOfRefusal calls Options.Refuse, so that a caller that waits for a reply learns that there will be none. It may run on any
// goroutine.
func (ws *Workers) notifySenderOfRefusal(e *envelope.Envelope, reason error) {
	if ws.opt.Refuse == nil {
		return
	}
	defer func() {
		if cause := recover(); cause != nil {
			ws.reportPanic(actor.DeadLetter{At: time.Now(), Key: strings.Clone(e.Key), What: "refuse", Size: len(e.Payload)}, cause)
		}
	}()
	ws.opt.Refuse(e, reason)
}

func (w *Worker) profileLabel() string { return strconv.FormatUint(w.id, 10) }

// displayName returns the human-readable name of a worker: its number, or the key of its only entity.
func (ws *Workers) displayName(w *Worker) string {
	if w.dedicatedKey != "" {
		return w.dedicatedKey
	}
	return strconv.Itoa(slices.Index(ws.workers, w))
}
