package entity

import (
	"slices"
	"time"

	"gamed/internal/entity/deliver"
	"gamed/internal/entity/monitor"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/state"
)

// sectionFlags says which sections a message has changed. Finish records them; all other sections are recorded at once.
type sectionFlags uint8

const (
	dirtyTimers sectionFlags = 1 << iota
	dirtyCalls
	dirtyTasks
)

// Sections that are lists of storedCall.
const (
	callsSection = "q"  // each call that a part waits for
	tasksSection = "gt" // the tasks that the next owner starts again
	movedSection = "q/" // only for a replacement on the same worker: the calls whose answers can still come
)

// storedCall is a call or a task of a part.
type storedCall struct {
	Topic string `msgpack:"topic"`
	Tag   string `msgpack:"tag"`
	Task  string `msgpack:"task"`
	Arg   []byte `msgpack:"arg"`

	To  envelope.NodeID `msgpack:"to"` // these two only in movedSection
	Ref uint64          `msgpack:"ref"`
}

// sectionFlag returns the flag of the section in which a part's call is saved. Tasks that run again have a section of their own, because
// their arguments are large.
func (c *Call) sectionFlag() sectionFlags {
	if c.arg != nil {
		return dirtyTasks
	}
	return dirtyCalls
}

func (r *Runtime) putDirtySections(c *state.Change, dirty sectionFlags) {
	if dirty&dirtyTimers != 0 {
		r.local.Scratch = r.Timers.Append(r.local.Scratch[:0], r.deps.Clock)
		c.Put(actor.TimersSection, r.local.Scratch)
	}
	if dirty&dirtyCalls != 0 {
		c.Put(callsSection, r.encodeOpenCalls(dirtyCalls))
	}
	if dirty&dirtyTasks != 0 {
		c.Put(tasksSection, r.encodeOpenCalls(dirtyTasks))
	}
}

// encodeOpenCalls encodes the parts' calls of one section into the worker's scratch buffer.
func (r *Runtime) encodeOpenCalls(section sectionFlags) []byte {
	b := r.local.Scratch[:0]
	r.EachCall(func(call *Call, _ bool) {
		if call.Internal == nil && call.sectionFlag() == section {
			b = envelope.AppendItem(b, &storedCall{Topic: call.Topic, Tag: call.tag, Task: call.task, Arg: call.arg})
		}
	})
	r.local.Scratch = b
	return b
}

// Record adds the runtime's sections to the entity's whole state.
func (r *Runtime) Record(c *state.Change) {
	r.putDirtySections(c, dirtyTimers|dirtyCalls|dirtyTasks)
	r.Outbox.AddOwnSections(c)
	r.Monitors.Record(c)
	r.deliveries.Record(c)
}

// RecordReplacement adds what is needed only by an entity that replaces this one on the same worker. Answers are sent to the key, so the
// new entity gets those of the open calls. Tasks end with the old entity.
func (r *Runtime) RecordReplacement(c *state.Change) {
	var b []byte
	for _, call := range r.filterOpenCalls(func(call *Call) bool { return call.Internal == nil && call.task == "" }) {
		b = envelope.AppendItem(b, &storedCall{Topic: call.Topic, Tag: call.tag, To: call.To, Ref: call.ref})
	}
	if len(b) > 0 {
		c.Put(movedSection, b)
	}

	r.Monitors.RecordReplacement(c)
	if b := r.Quarantine.Append(nil, time.Now()); len(b) > 0 {
		c.Put(actor.QuarantineSection, b)
	}
}

// Load continues from a saved state. The host must have loaded its own sections, because the copies may get the whole state now.
func (r *Runtime) Load(w *shard.Worker, sections state.Sections) {
	now := w.Now()
	r.Quarantine = actor.ParseQuarantine(sections[actor.QuarantineSection], now)
	if r.Quarantine.Remaining(now) > 0 {
		r.deps.OnQuarantined(r.Key, r.Quarantine.Until())
	}

	r.Timers = actor.ParseTimers(sections[actor.TimersSection], now, r.deps.Clock)
	r.resumeOrFailStoredCalls(now, r.decodeStoredCalls(sections[callsSection]), r.decodeStoredCalls(sections[movedSection]))
	for _, k := range r.decodeStoredCalls(sections[tasksSection]) {
		if isUnknown := r.deps.Tasks.MaxDuration(k.Topic, k.Task) == 0; isUnknown {
			r.ScheduleRetry(now.Add(upgradeRetryDelay), &Call{Topic: k.Topic, tag: k.Tag, task: k.Task, arg: k.Arg})
			continue
		}
		r.startTask(w, &Call{Topic: k.Topic, tag: k.Tag, task: k.Task}, k.Arg)
		r.dirty |= dirtyTasks // this version of the game may not run the task again
	}

	var damaged int
	if r.Monitors, damaged = monitor.Load(now, sections); damaged > 0 {
		r.deps.Log.Error("monitors from the copy are damaged and lost", "key", r.Key, "monitors", damaged)
	}

	r.Monitors.TableChanged(&r.local.Change, r.deps.Replica.Router.Table())
	if r.deliveries, damaged = deliver.Load(now, sections); damaged > 0 {
		r.deps.Log.Error("messages of Deliver from the copy are damaged and lost", "key", r.Key, "sections", damaged)
	}
	r.Outbox.Restored(r.deps.Replica, r.Key, sections, r.host.Record)
}

// resumeOrFailStoredCalls loads the calls that waited for an answer. Those in handedOver stay open. The answers to the others may be lost
// with the old owner, so they fail at once.
func (r *Runtime) resumeOrFailStoredCalls(now time.Time, stored, handedOver []storedCall) {
	for _, s := range stored {
		i := slices.IndexFunc(handedOver, func(m storedCall) bool { return m.Topic == s.Topic && m.Tag == s.Tag })
		if i >= 0 {
			call := &Call{Topic: s.Topic, tag: s.Tag, To: handedOver[i].To, ref: handedOver[i].Ref}
			if r.calls.Resume(call.ref, call, now.Add(part.CallTimeout)) {
				handedOver = slices.Delete(handedOver, i, i+1)
				continue
			}
		}
		r.ScheduleRetry(now, &Call{Topic: s.Topic, tag: s.Tag})
	}
}

func (r *Runtime) decodeStoredCalls(section []byte) []storedCall {
	list, err := envelope.Items[storedCall](section)
	if err != nil {
		r.deps.Log.Error("calls from the copy are damaged and lost", "key", r.Key, "err", err)
	}
	return list
}

// HasWork reports whether an entity with this state has something to do although no message comes for it.
func HasWork(s state.Sections) bool {
	waiting := len(s[actor.TimersSection]) + len(s[tasksSection]) + len(s[callsSection])
	return waiting > 0 || deliver.HasPending(s) || monitor.HasWatches(s)
}
