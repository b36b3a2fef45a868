package shard

import (
	"cmp"
	"context"
	"runtime/pprof"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
	"gamed/internal/wait"
)

// workerLabel is the goroutine label of workers. It tells them apart in profiles, and the watchdog finds their stacks by it.
const workerLabel = "worker"

// supervise runs a worker until it ends. A worker that dies continues immediately with its entities, behind the message that killed it. A
// worker that dies repeatedly pauses for a time that doubles. During the pause its callers get "busy".
func (ws *Workers) supervise(w *Worker) {
	pprof.SetGoroutineLabels(pprof.WithLabels(context.Background(), pprof.Labels(workerLabel, w.label())))
	ended := false
	defer func() {
		if ended {
			return
		}
		ws.wg.Go(func() { // a handler called runtime.Goexit: the worker gets a new goroutine
			if !w.left {
				w.died()
			}
			w.left = false
			ws.supervise(w)
		})
	}()

	for !w.live() {
		w.died()
	}
	ended = true
}

// died counts a death of the worker. It returns when the worker may continue, after a pause if it died too often.
func (w *Worker) died() {
	w.restarts.Add(1)
	if f := w.all.opt.Died; f != nil && w.ownKey == "" {
		f(slices.Index(w.all.workers, w))
	}

	now := time.Now()
	if !w.deaths.Panicked(now) {
		return
	}
	if f := w.all.opt.Exhausted; f != nil && w.ownKey == "" {
		f(w.all.nameOf(w), w.deaths.Until())
	}
	w.pause(w.deaths.Left(now))
}

// live runs the worker. It returns false when the worker died.
func (w *Worker) live() (ended bool) {
	defer func() {
		w.claims.rest()
		if ended || w.left {
			return
		}
		w.cur = nil
		w.all.dead(actor.DeadLetter{At: w.now, What: "worker " + w.all.nameOf(w)}, cmp.Or[any](recover(), "a handler ended its goroutine"))
	}()
	w.run()
	return true
}

// pause waits for d, or until the workers are closed. Meanwhile callers get "busy".
func (w *Worker) pause(d time.Duration) {
	w.refusing.Store(true)
	defer w.refusing.Store(false)
	for end := time.Now().Add(d); time.Until(end) > 0 && !wait.IsClosed(w.all.stop); {
		w.refuseWaiting()
		select {
		case <-w.all.stop:
		case <-time.After(min(time.Until(end), sweepStuck)):
		}
	}
}

// sweepStuck is how often a worker that refuses messages clears its mailbox. A message may have entered the mailbox just before the worker
// began to refuse.
const sweepStuck = time.Second

// refuseWaiting removes the messages from the mailbox whose callers wait for an answer, and tells the callers that the worker is busy. It
// may be called from any goroutine.
func (w *Worker) refuseWaiting() {
	refused := w.box.Remove(func(it *item) bool { return it.buf != nil && awaited(it.env.Kind) })
	for i := range refused {
		w.refuse(&refused[i], actor.ErrFull)
	}
}

// awaited reports whether the sender of such a message waits for an answer.
func awaited(k envelope.Kind) bool {
	return k == envelope.Frames || k == envelope.Hello || k.IsCall()
}

// refuse calls Options.Refuse, so that a caller that waits for an answer learns that there will be none. It may run on any goroutine.
func (ws *Workers) refuse(e *envelope.Envelope, why error) {
	if ws.opt.Refuse == nil {
		return
	}
	defer func() {
		if cause := recover(); cause != nil {
			ws.dead(actor.DeadLetter{At: time.Now(), Key: strings.Clone(e.Key), What: "refuse", Size: len(e.Payload)}, cause)
		}
	}()
	ws.opt.Refuse(e, why)
}

func (w *Worker) label() string { return strconv.FormatUint(w.id, 10) }

// nameOf returns the name of a worker for people: its number, or the key of its only entity.
func (ws *Workers) nameOf(w *Worker) string {
	if w.ownKey != "" {
		return w.ownKey
	}
	return strconv.Itoa(slices.Index(ws.workers, w))
}
