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

// dirt tells which sections a message has changed, as far as they are not recorded at once.
type dirt uint8

const (
	dirtyTimers dirt = 1 << iota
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

// section returns where a part's call is saved. Tasks that run again have a section of their own, because their arguments are large.
func (c *Call) section() dirt {
	if c.arg != nil {
		return dirtyTasks
	}
	return dirtyCalls
}

func (r *Runtime) record(c *state.Change, d dirt) {
	if d&dirtyTimers != 0 {
		r.local.Scratch = r.Timers.Append(r.local.Scratch[:0], r.deps.Clock)
		c.Put(actor.TimersSection, r.local.Scratch)
	}
	if d&dirtyCalls != 0 {
		c.Put(callsSection, r.encodeCalls(dirtyCalls))
	}
	if d&dirtyTasks != 0 {
		c.Put(tasksSection, r.encodeCalls(dirtyTasks))
	}
}

// encodeCalls encodes the parts' calls of one section into the worker's scratch buffer.
func (r *Runtime) encodeCalls(section dirt) []byte {
	b := r.local.Scratch[:0]
	r.EachCall(func(call *Call, _ bool) {
		if call.Errand == nil && call.section() == section {
			b = envelope.AppendItem(b, &storedCall{Topic: call.Topic, Tag: call.tag, Task: call.task, Arg: call.arg})
		}
	})
	r.local.Scratch = b
	return b
}

// Record adds the runtime's sections to the entity's whole state.
func (r *Runtime) Record(c *state.Change) {
	r.record(c, dirtyTimers|dirtyCalls|dirtyTasks)
	r.Outbox.Record(c)
	r.Monitors.Record(c)
	r.post.Record(c)
}

// RecordReplacement adds what only an entity needs that replaces this one on the same worker. Answers are sent to the key, so the new
// entity gets those of the open calls. Tasks end with the old entity.
func (r *Runtime) RecordReplacement(c *state.Change) {
	var b []byte
	for _, call := range r.openCalls(func(call *Call) bool { return call.Errand == nil && call.task == "" }) {
		b = envelope.AppendItem(b, &storedCall{Topic: call.Topic, Tag: call.tag, To: call.To, Ref: call.ref})
	}
	if len(b) > 0 {
		c.Put(movedSection, b)
	}

	r.Monitors.Move(c)
	if b := r.Quarantine.Append(nil, time.Now()); len(b) > 0 {
		c.Put(actor.QuarantineSection, b)
	}
}

// Load continues from a saved state. The host must have loaded its own sections, because the copies may get the whole state now.
func (r *Runtime) Load(w *shard.Worker, sections state.Sections) {
	now := w.Now()
	r.Quarantine = actor.ParseQuarantine(sections[actor.QuarantineSection], now)
	if r.Quarantine.Left(now) > 0 {
		r.deps.Banned(r.Key, r.Quarantine.Until())
	}

	r.Timers = actor.ParseTimers(sections[actor.TimersSection], now, r.deps.Clock)
	r.loadCalls(now, r.storedCalls(sections[callsSection]), r.storedCalls(sections[movedSection]))
	for _, k := range r.storedCalls(sections[tasksSection]) {
		if isUnknown := r.deps.Tasks.Limit(k.Topic, k.Task) == 0; isUnknown {
			r.RetryAt(now.Add(untilUpgrade), &Call{Topic: k.Topic, tag: k.Tag, task: k.Task, arg: k.Arg})
			continue
		}
		r.startTask(w, &Call{Topic: k.Topic, tag: k.Tag, task: k.Task}, k.Arg)
		r.dirty |= dirtyTasks // this version of the game may not run the task again
	}

	var damaged int
	if r.Monitors, damaged = monitor.Load(now, sections); damaged > 0 {
		r.deps.Log.Error("monitors from the copy are damaged and lost", "key", r.Key, "monitors", damaged)
	}

	r.Monitors.Rebase(&r.local.Change, r.deps.Replica.Router.Table())
	if r.post, damaged = deliver.Load(now, sections); damaged > 0 {
		r.deps.Log.Error("messages of Deliver from the copy are damaged and lost", "key", r.Key, "sections", damaged)
	}
	r.Outbox.Restored(r.deps.Replica, r.Key, sections, r.host.Record)
}

// loadCalls loads the calls that waited for an answer. Those in moved stay open. The answers to the others may be lost with the old
// owner, so they fail at once.
func (r *Runtime) loadCalls(now time.Time, stored, moved []storedCall) {
	for _, s := range stored {
		i := slices.IndexFunc(moved, func(m storedCall) bool { return m.Topic == s.Topic && m.Tag == s.Tag })
		if i >= 0 {
			call := &Call{Topic: s.Topic, tag: s.Tag, To: moved[i].To, ref: moved[i].Ref}
			if r.calls.Resume(call.ref, call, now.Add(part.CallTimeout)) {
				moved = slices.Delete(moved, i, i+1)
				continue
			}
		}
		r.RetryAt(now, &Call{Topic: s.Topic, tag: s.Tag})
	}
}

func (r *Runtime) storedCalls(section []byte) []storedCall {
	list, err := envelope.Items[storedCall](section)
	if err != nil {
		r.deps.Log.Error("calls from the copy are damaged and lost", "key", r.Key, "err", err)
	}
	return list
}

// HasWork reports whether an entity with this state has something to do although no message comes for it.
func HasWork(s state.Sections) bool {
	waiting := len(s[actor.TimersSection]) + len(s[tasksSection]) + len(s[callsSection])
	return waiting > 0 || deliver.Pending(s) || monitor.Watches(s)
}
