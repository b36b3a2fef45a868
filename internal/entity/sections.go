package entity

import (
	"slices"
	"time"

	"gamed/internal/entity/deliver"
	"gamed/internal/entity/monitor"
	"gamed/internal/entity/part"
	"gamed/internal/entity/tasks"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/state"
	"gamed/protocol"
)

// dirt tells which sections a message has changed, as far as they are not recorded at once.
type dirt uint8

const (
	dirtyTimers dirt = 1 << iota
	dirtyCalls
	dirtyTasks
)

const (
	callsSection = "q"  // topic and tag of each call that a part waits for
	movedSection = "q/" // only for a replacement on the same worker: the calls whose answers can still come
)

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
		c.Put(callsSection, r.encodeCalls(dirtyCalls, func(b []byte, call *Call) []byte {
			return protocol.AppendStr(protocol.AppendStr(b, call.Topic), call.tag)
		}))
	}
	if d&dirtyTasks != 0 {
		c.Put(tasks.Section, r.encodeCalls(dirtyTasks, func(b []byte, call *Call) []byte {
			return (&tasks.Kept{Topic: call.Topic, Tag: call.tag, Name: call.task, Arg: call.arg}).Append(b)
		}))
	}
}

// encodeCalls encodes the parts' calls of one section into the worker's scratch buffer.
func (r *Runtime) encodeCalls(section dirt, encode func([]byte, *Call) []byte) []byte {
	b := r.local.Scratch[:0]
	r.EachCall(func(call *Call, _ bool) {
		if call.Errand == nil && call.section() == section {
			b = encode(b, call)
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
		for _, s := range []string{call.Topic, call.tag, call.To.Name} {
			b = protocol.AppendStr(b, s)
		}
		b = protocol.AppendUint(protocol.AppendUint(b, call.To.Boot), call.ref)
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
	if r.Quarantine = actor.ParseQuarantine(sections[actor.QuarantineSection], now); r.Quarantine.Left(now) > 0 {
		r.deps.Banned(r.Key, r.Quarantine.Until())
	}
	r.Timers = actor.ParseTimers(sections[actor.TimersSection], now, r.deps.Clock)
	r.loadCalls(now, sections[callsSection], parseMoved(sections[movedSection]))
	for _, k := range tasks.Parse(sections[tasks.Section]) {
		r.startTask(w, &Call{Topic: k.Topic, tag: k.Tag, task: k.Name}, k.Arg)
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
func (r *Runtime) loadCalls(now time.Time, b []byte, moved []*Call) {
	for c := protocol.NewCursor(b); len(c.Rest()) > 0; {
		topic, hasTopic := c.Text()
		tag, hasTag := c.Text()
		if !hasTopic || !hasTag {
			r.deps.Log.Error("calls from the copy are damaged and lost", "key", r.Key)
			return
		}
		i := slices.IndexFunc(moved, func(m *Call) bool { return m.Topic == string(topic) && m.tag == string(tag) })
		if i >= 0 && r.calls.Resume(moved[i].ref, moved[i], now.Add(part.CallTimeout)) {
			moved = slices.Delete(moved, i, i+1)
			continue
		}
		r.RetryAt(now, &Call{Topic: string(topic), tag: string(tag)})
	}
}

// parseMoved reads movedSection, up to the first damage.
func parseMoved(b []byte) (open []*Call) {
	for c := protocol.NewCursor(b); len(c.Rest()) > 0; {
		call, isWhole := &Call{}, true
		for _, s := range []*string{&call.Topic, &call.tag, &call.To.Name} {
			v, ok := c.Text()
			*s, isWhole = string(v), isWhole && ok
		}
		boot, hasBoot := c.Uint()
		ref, hasRef := c.Uint()
		if !isWhole || !hasBoot || !hasRef {
			break
		}
		call.To.Boot, call.ref = boot, ref
		open = append(open, call)
	}
	return open
}

// HasWork reports whether an entity with this state has something to do although no message comes for it.
func HasWork(s state.Sections) bool {
	return len(s[actor.TimersSection]) > 0 || len(s[tasks.Section]) > 0 || deliver.Pending(s)
}
