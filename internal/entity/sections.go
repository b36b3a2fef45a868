package entity

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/entity/deliver"
	"gamed/internal/entity/monitor"
	"gamed/internal/entity/outcome"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/store/state"
)

// sectionFlags says which sections of the entity's state a message has changed. Finish adds those to the message's state change. Sections
// without a flag are added as soon as they change.
type sectionFlags uint8

const (
	dirtyTimers sectionFlags = 1 << iota
	dirtyCalls
	dirtyTasks
	dirtyDurable
)

// storedCall is the persisted form of an awaitedAnswer.
type storedCall struct {
	Topic string `msgpack:"topic"`
	Tag   string `msgpack:"tag"`
	Task  string `msgpack:"task"`
	Arg   []byte `msgpack:"arg"`
}

// storedRequest is the persisted form of a Request.
type storedRequest struct {
	Kind      envelope.Kind `msgpack:"kind"`
	To        part.Address  `msgpack:"to"`
	FromTopic string        `msgpack:"from_topic"`
	Event     string        `msgpack:"event"`
	Payload   []byte        `msgpack:"payload"`
	Ref       uint64        `msgpack:"ref"`
	Tag       string        `msgpack:"tag"`
	IsFence   bool          `msgpack:"fence"`
}

func (q *Request) sectionName() string {
	return state.RequestPrefix + strconv.FormatUint(q.sequence, 10)
}

func (q *Request) putSection(c *state.Change) {
	to := part.Address{Topic: q.Topic}
	if player, ok := envelope.PlayerOf(q.Key); ok {
		to.Player = player
	}
	c.Put(q.sectionName(), envelope.Marshal(&storedRequest{Kind: q.Kind, To: to, FromTopic: q.FromTopic, Event: q.Event,
		Payload: q.Payload, Ref: q.Ref, Tag: q.tag, IsFence: q.IsFence}))
}

// loadRequests continues the stored requests. They are sent at the next wake-up.
func (r *Runtime) loadRequests(w *shard.Worker, sections state.Sections) {
	var list []*Request
	for name, b := range sched.Range(sections) {
		number, ok := strings.CutPrefix(name, state.RequestPrefix)
		if !ok {
			continue
		}

		var stored storedRequest
		sequence, err := strconv.ParseUint(number, 10, 64)
		if cmp.Or(err, envelope.Unmarshal(b, &stored)) != nil {
			r.deps.Log.Error("dropped a corrupt request during restore", "key", r.Key, "section", name)
			continue
		}

		q := &Request{sequence: sequence, IsStored: true, IsFence: stored.IsFence, tag: stored.Tag, unreturned: 1}
		q.Envelope = envelope.NewCall(stored.Kind, r.Key, stored.FromTopic, stored.To, stored.Event, stored.Payload)
		q.Ref = stored.Ref
		if q.isOfPart() {
			q.IsRead = true
			q.GiveUpAt = w.Now().Add(part.AskTimeout)
		}
		list = append(list, q)
	}

	slices.SortFunc(list, func(a, b *Request) int { return cmp.Compare(a.sequence, b.sequence) })
	for _, q := range list {
		r.enqueueRequest(w, q)
		r.scheduleRequests(w.Now())
	}
}

// sectionFlag returns the flag of the section in which a part's call is saved. Tasks that restart after a failover have a section of their
// own, because their arguments are large.
func (c *awaitedAnswer) sectionFlag() sectionFlags {
	if c.arg != nil {
		return dirtyTasks
	}
	return dirtyCalls
}

func (r *Runtime) putDirtySections(c *state.Change, dirty sectionFlags) {
	if dirty&dirtyTimers != 0 {
		r.local.Scratch = r.Timers.Append(r.local.Scratch[:0], r.deps.Clock)
		c.Put(state.TimersSection, r.local.Scratch)
	}
	if dirty&dirtyCalls != 0 {
		c.Put(state.CallsSection, r.encodeOpenCalls(dirtyCalls))
	}
	if dirty&dirtyTasks != 0 {
		c.Put(state.TasksSection, r.encodeOpenCalls(dirtyTasks))
	}
	if dirty&dirtyDurable != 0 && r.hasDurableState {
		c.Put(state.DurableSection, []byte{1})
	}
}

// encodeOpenCalls encodes the parts' calls of one section into the worker's scratch buffer.
func (r *Runtime) encodeOpenCalls(section sectionFlags) []byte {
	b := r.local.Scratch[:0]
	r.eachAwaitedAnswer(func(a *awaitedAnswer) {
		if a.sectionFlag() == section {
			b = envelope.AppendItem(b, &storedCall{Topic: a.topic, Tag: a.tag, Task: a.task, Arg: a.arg})
		}
	})
	r.local.Scratch = b
	return b
}

// Record adds the runtime's sections to the entity's whole state.
func (r *Runtime) Record(c *state.Change) {
	r.putDirtySections(c, dirtyTimers|dirtyCalls|dirtyTasks|dirtyDurable)
	r.recordEnd(c)
	r.Monitors.Record(c)
	r.deliveries.Record(c)
	r.ledger.Record(c)
	for _, q := range r.Requests() {
		if q.IsStored {
			q.putSection(c)
		}
	}
}

// RecordReplacement adds to c the quarantines, and the list of those who monitor this entity. They are needed only by an instance that
// replaces this entity on the same worker, for example after a panic.
func (r *Runtime) RecordReplacement(c *state.Change) {
	r.Monitors.RecordReplacement(c)
	if b := r.Quarantine.Append(r.senderQuarantines.Append(nil, time.Now()), time.Now()); len(b) > 0 {
		c.Put(state.QuarantineSection, b)
	}
}

// Load continues from a saved state. The host must have loaded its own sections, because Load may send the whole state to the replicas.
func (r *Runtime) Load(w *shard.Worker, sections state.Sections) {
	now := w.Now()
	senders, own := actor.ParseQuarantines(sections[state.QuarantineSection], now)
	r.senderQuarantines = senders
	r.Quarantine = actor.ParseQuarantine(own, now)
	if r.Quarantine.Remaining(now) > 0 {
		r.deps.OnQuarantined(r.Key, r.Quarantine.Until())
	}

	if end := EndOf(sections); !end.IsZero() {
		r.endsAt = end.Unix()
	}

	r.Timers = actor.ParseTimers(sections[state.TimersSection], now, r.deps.Clock)
	next, hasTimer := r.Timers.Next()
	r.hasOverdueTimers = hasTimer && !next.After(now)
	r.hasDurableState = len(sections[state.DurableSection]) > 0
	r.Outbox.Barrier = replica.AfterDurable // it is not known yet whether this state is persisted
	r.loadRequests(w, sections)
	for _, k := range r.decodeStoredCalls(sections[state.CallsSection]) {
		r.failures = append(r.failures, scheduledFailure{now, &awaitedAnswer{topic: k.Topic, tag: k.Tag}})
	}
	for _, k := range r.decodeStoredCalls(sections[state.TasksSection]) {
		if isUnknown := r.deps.Tasks.MaxDuration(k.Topic, k.Task) == 0; isUnknown {
			r.scheduleFailure(now.Add(upgradeRetryDelay), &awaitedAnswer{topic: k.Topic, tag: k.Tag, task: k.Task, arg: k.Arg})
			continue
		}
		r.startTask(w, &awaitedAnswer{topic: k.Topic, tag: k.Tag, task: k.Task}, k.Arg)
		r.dirty |= dirtyTasks // this version of the game may not run the task again
	}

	var damaged int
	if r.Monitors, damaged = monitor.Load(now, sections); damaged > 0 {
		r.deps.Log.Error("dropped corrupt monitors during restore", "key", r.Key, "monitors", damaged)
	}

	r.Monitors.TableChanged(&r.local.Change, r.deps.Replica.Router.Table())
	if r.deliveries, damaged = deliver.Load(now, sections); damaged > 0 {
		r.deps.Log.Error("dropped corrupt Deliver messages during restore", "key", r.Key, "sections", damaged)
	}
	if r.ledger, damaged = outcome.Load(now, sections); damaged > 0 {
		r.deps.Log.Error("dropped corrupt call outcomes during restore", "key", r.Key, "sections", damaged)
	}
	r.Outbox.Restored(r.deps.Replica, r.Key, sections, r.host.Record)
}

func (r *Runtime) decodeStoredCalls(section []byte) []storedCall {
	list, err := envelope.Items[storedCall](section)
	if err != nil {
		r.deps.Log.Error("dropped corrupt calls during restore", "key", r.Key, "err", err)
	}
	return list
}

// HasWork reports whether an entity with this state has more to do than to wait for a message or a timer.
func HasWork(s state.Sections) bool {
	waiting := len(s[state.TasksSection]) + len(s[state.CallsSection])
	hasCalls := waiting > 0 || s.HasPrefix(state.RequestPrefix) || s.HasPrefix(state.OutcomePrefix)
	awaitsOthers := hasCalls || deliver.HasPending(s) || monitor.HasWatches(s)
	return awaitsOthers || StoredTimers(s).HasTickOrClosing()
}
