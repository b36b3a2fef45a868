package shard

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"fmt"
	"maps"
	"runtime/pprof"
	"slices"
	"strings"
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard/actor"
	"gamed/internal/wait"
)

// Delay reports a message that occupies its worker for long.
type Delay struct {
	Worker  string
	Level   actor.Level   // the level reached; actor.Fine: the message has ended
	Was     actor.Level   // the level before
	Key     string        // the entity; "" when no entity is running
	What    string        // the message's kind, topic and event
	For     time.Duration // the time so far, or the whole time once the message has ended; the true time may be watchEvery longer
	Command uint64        // at actor.Poisoned: what Worker.Handling returned for the handler; 0: the worker is in no handler
	Stack   string        // stack of the worker when it became slow; "" if the last stack was taken less than a second before
}

// WorkerStatus describes a worker as the watchdog sees it, without asking the worker.
type WorkerStatus struct {
	Name      string
	Entities  int
	Waiting   int // messages in its mailbox
	Restarts  uint64
	Refusing  bool // callers are told that the worker is busy
	Level     actor.Level
	Key, What string        // of the message that occupies it for long
	For       time.Duration // how long so far
}

// watchEvery is the time between two looks at a worker, with up to lookAt workers. With more workers the time is longer. stackEvery is the
// least time between two stacks, because taking one costs some milliseconds.
const (
	watchEvery = actor.LookEvery
	lookAt     = 256
	stackEvery = time.Second
)

// watchdog looks at all workers from outside and finds those that are stuck. This costs the workers nothing beyond the claims that they
// make anyway.
//
// It has its own clock. That clock does not advance while the process is stopped or gets no processor time, because no handler is to blame
// for that.
type watchdog struct {
	clock time.Time
	stack time.Time // when the last stack was taken
}

// sight is what the watchdog knows of a worker that is handling something.
type sight struct {
	actor.Watch
	refused time.Time
}

// watch runs until the workers are closed.
func (d *watchdog) watch(ws *Workers) {
	every := watchEvery
	last := time.Now()
	d.clock = last

	for timer := time.NewTimer(every); ; timer.Reset(wait.OnBeat(every)) {
		select {
		case <-ws.stop:
			return
		case <-timer.C:
		}
		now := time.Now()
		d.advance(now.Sub(last), every)
		last = now
		all := ws.all()
		for _, w := range all {
			d.look(d.clock, w)
		}
		every = watchEvery * time.Duration(1+len(all)/lookAt)
	}
}

// advance moves the watchdog's clock forward by the time since the last round of looks. every is the planned time between rounds. At most
// four times that counts: if more has passed, the process was stopped.
func (d *watchdog) advance(passed, every time.Duration) {
	d.clock = d.clock.Add(min(passed, 4*every))
}

// all returns the workers that exist now.
func (ws *Workers) all() []*Worker {
	ws.mu.RLock()
	defer ws.mu.RUnlock()
	return slices.AppendSeq(slices.Clone(ws.workers), maps.Values(ws.own))
}

// look judges one worker. It reports a new level, and acts when the worker is stuck.
func (d *watchdog) look(now time.Time, w *Worker) {
	at, resting := w.claims.step()
	lasted, was, level := w.sight.Look(now, at, resting)
	if level == actor.Fine && was == actor.Fine {
		return
	}

	delay := *cmp.Or(w.delay.Load(), &Delay{Worker: w.all.nameOf(w)})
	delay.Level = level
	delay.Was = was
	delay.For = lasted
	delay.Stack = ""
	delay.Command = w.command.Load()

	if level > was {
		d.rise(now, w, at, &delay)
	} else if level < was && was >= actor.Stuck {
		w.refusing.Store(false)
	}

	w.delay.Store(&delay)
	if f := w.all.opt.Delayed; f != nil && level != was {
		f(delay)
	}
	if level < actor.Stuck {
		return
	}
	for s := range w.all.surveys.Range {
		s.(*survey).stuck(w)
	}
	if now.Sub(w.sight.refused) >= sweepStuck {
		w.sight.refused = now
		w.refuseWaiting()
	}
}

// rise acts on a worker that has reached a higher level, and adds to delay what it finds.
func (d *watchdog) rise(now time.Time, w *Worker, at uint64, delay *Delay) {
	if delay.Level >= actor.Stuck {
		w.refusing.Store(true)
	}

	found := w.interrupt(at, delay.Level)
	delay.Key = found.key
	delay.What = found.what
	if h := w.handler.Load(); h != nil && delay.Level == actor.Poisoned {
		delay.Key = h.key
	}
	if found.late != nil {
		w.all.refuse(found.late, ErrNoOwner)
	}
	for i := range found.behind {
		w.refuse(&found.behind[i], actor.ErrFull)
	}
	if delay.Was == actor.Fine && now.Sub(d.stack) >= stackEvery {
		d.stack, delay.Stack = now, stackOf(w.label())
	}
}

// interrupted is what a worker was doing when the watchdog stopped it.
type interrupted struct {
	key, what string
	late      *envelope.Envelope // a copy of the running message, when its caller has waited for too long
	behind    []item             // items taken out of the worker's batch whose callers wait for an answer
}

// interrupt finds out what the worker is doing. From actor.Stuck on, it also takes the messages behind the running one out of the batch, if
// their callers wait. At actor.Blocked the caller of the running message is to be told, too, so that it can ask again.
func (w *Worker) interrupt(at uint64, level actor.Level) (found interrupted) {
	w.claims.stop(at, func(running *item, rest []item) {
		switch s := w.waking.Load(); {
		case running != nil && running.fn != nil:
			found.what = "task"
		case running != nil:
			e := running.env
			e.Key = strings.Clone(e.Key)
			e.Payload = slices.Clone(e.Payload)
			found.key, found.what = e.Key, fmt.Sprintf("%v %s %s", e.Kind, e.Topic, e.Event)
			if level == actor.Blocked && awaited(e.Kind) {
				found.late = &e
			}
		case s != nil:
			found.key = s.key
			found.what = "wake"
		}

		if level < actor.Stuck {
			return
		}

		for i := range rest {
			if it := &rest[i]; it.buf != nil && awaited(it.env.Kind) {
				found.behind = append(found.behind, *it)
				*it = item{}
			}
		}
	})
	return found
}

// stackOf returns the stack of the worker with a label, in the format of profiles. It returns "" when the worker is not found.
func stackOf(label string) string {
	var all bytes.Buffer
	if err := pprof.Lookup("goroutine").WriteTo(&all, 1); err != nil {
		return ""
	}

	mark := fmt.Sprintf("# labels: {%q:%q}", workerLabel, label)
	for one := range strings.SplitSeq(all.String(), "\n\n") {
		_, stack, found := strings.Cut(one, mark+"\n")
		if found && strings.Contains(stack, ".supervise+") {
			return stack
		}
	}
	return ""
}

// maxOwn is the largest number of workers with a single entity that Status lists.
const maxOwn = 100

// Status describes the workers without waiting for any of them. Of workers with a single entity it lists only those that are slow, have
// died or refuse messages.
func (ws *Workers) Status() (list []WorkerStatus) {
	own := 0
	for i, w := range ws.all() {
		st := WorkerStatus{Name: ws.nameOf(w), Entities: int(w.count.Load()), Waiting: w.box.Len(), Restarts: w.restarts.Load(),
			Refusing: w.refusing.Load()}
		if d := w.delay.Load(); d != nil && d.Level > actor.Fine {
			st.Level = d.Level
			st.Key = d.Key
			st.What = d.What
			st.For = d.For
		}
		if i >= len(ws.workers) {
			if st.Level == actor.Fine && st.Restarts == 0 && !st.Refusing || own >= maxOwn {
				continue
			}
			own++
		}
		list = append(list, st)
	}
	return list
}

// Handling notes that the running entity begins a handler, in case the handler never returns. It returns a number that identifies the work
// on any node:
//   - a client's call by its session and ref,
//   - any other message by its content,
//   - timers, notices and answers by their topic alone.
func (w *Worker) Handling(f *part.Frame) (command uint64) {
	switch m := f.Message; {
	case m == nil:
		command = xxhash.Sum64String(f.Me.Topic)
	case f.To.Client && f.To.Ref != 0 && len(f.To.Session) >= 8: // sessions are random, so the hot path needs no hash
		command = binary.LittleEndian.Uint64([]byte(f.To.Session[:8])) ^ f.To.Ref*0x9e3779b97f4a7c15
	default:
		command = actor.Fingerprint(f.Me.Topic, m.Event, m.Payload) ^ f.Delivery
	}

	if w.handler.Load() != w.cur {
		w.handler.Store(w.cur)
	}

	w.command.Store(command)
	return command
}
