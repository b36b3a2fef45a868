package room

import (
	"slices"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/base/knob"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
)

// An input is a client's cast to a room that ticks. It usually changes one number, and must not pay for the encoding of the whole state. So
// it is pending until the next tick: the game's state has its change, the snapshot does not, and its pushes wait. Nobody sees a pending
// input, because all other handlers and all views first settle them: they encode the state and release the pushes.
//
// When a later input fails, the game rolls back to the snapshot, and the pending inputs are replayed. See docs/adr/0118.

// Beyond these bounds, the pending inputs are encoded into the snapshot and their pushes are sent without waiting for the tick.
const maxPendingInputBytes = 64 << 10 // total size of their payloads and pushes

var maxPendingInputs = knob.New("room: casts between ticks", 1024, 2)

// maxInputDelay is the longest time before members see the effect of an input. A room that ticks more slowly publishes its pending inputs
// between the ticks.
const maxInputDelay = 100 * time.Millisecond

// inputLog holds the pending inputs of a room.
type inputLog struct {
	casts     []envelope.Envelope
	castBytes []byte              // their payloads
	undone    []envelope.Envelope // casts that have to be replayed

	pushes       []part.Effect
	pushBytes    []byte // their payloads
	streamPushes uint64 // how many of them get an offset

	settledAt   time.Time
	isReplaying bool
}

func (r *Entity) tickPeriod() time.Duration { return r.Timers.Period("", actor.Tick) }

func (r *Entity) hasPendingInputs() bool { return r.inputs != nil && len(r.inputs.casts) > 0 }

// isInput reports whether a message may become a pending input, whose change is not encoded until the next tick. The size of a state is
// known only after encoding. So near a memory limit each cast is encoded at once, and rejected if it takes too much memory.
func (r *Entity) isInput(e *envelope.Envelope) bool {
	isClientCast := e.Kind == envelope.Cast && e.Flags.Has(envelope.FlagClient)
	if !isClientCast || r.tickPeriod() == 0 || !r.game.HasSnapshot {
		return false
	}
	return r.deps.Memory.Level() < budget.Short && host{r}.StateBytes() < r.deps.Memory.MaxStateBytes(true)/2
}

// addPendingInput records the cast whose handler has just returned, and takes its pushes out of the outcome.
func (r *Entity) addPendingInput(out *part.Outcome) {
	if !out.Changed && (len(out.Effects) == 0 || !r.hasPendingInputs()) {
		return
	}
	if r.inputs == nil {
		r.inputs = new(inputLog)
	}

	log := r.inputs
	cast := *r.members.currentCall
	if !log.isReplaying {
		cast.Key = r.Key
		cast.Payload = appendCopy(&log.castBytes, cast.Payload)
	}
	log.casts = append(log.casts, cast)

	for _, push := range out.Effects {
		push.Payload = appendCopy(&log.pushBytes, push.Payload)
		log.pushes = append(log.pushes, push)
		if push.Kind == part.EffectBroadcast {
			log.streamPushes++
		}
	}
	clear(out.Effects)
	out.Effects = out.Effects[:0]
}

// appendCopy copies b to the end of a buffer, and returns the copy.
func appendCopy(buffer *[]byte, b []byte) []byte {
	*buffer = append(*buffer, b...)
	return slices.Clip((*buffer)[len(*buffer)-len(b):])
}

// settlePendingInputs encodes the changes of the pending inputs into the snapshot, and sends their pushes. It runs between two handlers.
func (r *Entity) settlePendingInputs(w *shard.Worker) {
	if !r.hasPendingInputs() {
		return
	}

	r.local.Scratch = r.game.Room.Snapshot(r.local.Scratch[:0])
	r.deferCommit(w.Now(), r.local.Scratch)
	r.releasePendingInputs(w)
	if r.tickPeriod() > maxInputDelay {
		r.markViewsDirtyAtSendRate(w.Now())
	}
}

// releasePendingInputs sends the pushes of the pending inputs. The caller has encoded the state.
func (r *Entity) releasePendingInputs(w *shard.Worker) {
	if !r.hasPendingInputs() {
		return
	}

	for i := range r.inputs.pushes {
		host{r}.Execute(w, r.game, &r.inputs.pushes[i])
	}
	r.inputs.settledAt = w.Now()
	r.inputs.clearPending()
}

func (l *inputLog) clearPending() {
	l.casts = slices.Delete(l.casts, 0, len(l.casts))
	l.pushes = slices.Delete(l.pushes, 0, len(l.pushes))
	l.pushBytes = l.pushBytes[:0]
	l.streamPushes = 0
	if len(l.undone) == 0 && !l.isReplaying {
		l.castBytes = l.castBytes[:0]
	}
}

// undoPendingInputs is called when the game rolls back to the snapshot. After a failed tick the inputs stay undone: one of them may be the
// cause, and would make every later tick fail too.
func (r *Entity) undoPendingInputs() {
	if !r.hasPendingInputs() {
		return
	}
	if !r.local.Context.IsTick {
		r.inputs.undone = slices.Concat(r.inputs.casts, r.inputs.undone)
	}
	r.inputs.clearPending()
}

// finishInputs runs at the end of each message. It replays the inputs that were rolled back, and calls settlePendingInputs if that is due.
func (r *Entity) finishInputs(w *shard.Worker) {
	log := r.inputs
	if log == nil {
		return
	}

	log.isReplaying = true
	for len(log.undone) > 0 && r.inputs == log { // one that fails now is not undone again, so the loop terminates
		cast := &log.undone[0]
		log.undone = log.undone[1:]
		r.executeAndAnswerCall(w, cast)
		r.CloseIfAsked(w)
	}
	log.undone = nil
	log.isReplaying = false

	isFull := maxPendingInputs.IsReached(len(log.casts)) || len(log.castBytes)+len(log.pushBytes) >= maxPendingInputBytes
	isVisible := r.views.isSynced || len(log.pushes) > 0
	mayWaitForTick := r.tickPeriod() <= maxInputDelay || !isVisible
	switch dueAt := log.settledAt.Add(maxInputDelay); {
	case !r.hasPendingInputs() || mayWaitForTick && !isFull:
	case isFull || !dueAt.After(w.Now()):
		r.settlePendingInputs(w)
	default:
		w.WakeAt(dueAt)
	}
}

// runTickIfOverdue runs a tick that is due ahead of the messages that wait in the worker's batch. At least half a tick period is left for
// messages between two such ticks. Otherwise a tick that takes longer than its period would run before every single message.
func (r *Entity) runTickIfOverdue(w *shard.Worker) {
	period := r.tickPeriod()
	if period == 0 {
		return
	}

	now := w.ReadClock()
	if !r.Timers.IsDue("", actor.Tick, now) || now.Sub(r.earlyTickEndedAt) < period/2 {
		return
	}

	w.AdvanceNow(now)
	r.beginMessage()
	r.RunTick(w, r.game)
	r.finishMessage(w)
	r.earlyTickEndedAt = w.ReadClock()
}
