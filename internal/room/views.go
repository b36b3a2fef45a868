package room

import (
	"bytes"
	"slices"
	"time"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
	"gamed/protocol"
)

// A room with synchronized state remembers the view that it has sent to each member, and sends the delta after each change. None of that is
// persisted. Whenever a push may have been lost, the room forgets what the member has, and so sends the full view.

// viewSync tracks which members need a view update.
type viewSync struct {
	isSynced     bool          // the game synchronizes its state to clients with game.Sync
	hasChanged   bool          // the view of any member may have changed
	awaitsMemory bool          // a large view was not sent, because the memory budget had no headroom
	needFullView []*member     // their views were forgotten
	needState    []*member     // they may have missed a push outside the stream, and get "state"
	interval     time.Duration // the shortest time between two ticks that send the synchronized state
	tickSentAt   time.Time     // when the views of a tick were last sent
}

// markViewsDirtyIfChanged records that a handler may have changed views.
func (r *Entity) markViewsDirtyIfChanged(now time.Time, out *part.Outcome) {
	switch c := &r.local.Context; {
	case !r.views.isSynced || !out.Changed && len(out.Effects) == 0:
	case c.IsTick && c.HasOnlyPushed():
		r.markViewsDirtyAtSendRate(now)
	case r.isCastBeforeFastTick(out):
	default:
		r.views.hasChanged = true
	}
}

// isCastBeforeFastTick reports whether the view updates that a cast (a client's message without a reply) causes can wait for the room's
// next tick. Otherwise 100 players who each steer 20 times a second would make the room compute 200,000 views a second.
func (r *Entity) isCastBeforeFastTick(out *part.Outcome) bool {
	c := &r.local.Context
	period := r.tickPeriod()
	changesTicks := slices.ContainsFunc(out.Effects, func(e part.Effect) bool {
		return e.Kind == part.EffectTickInterval && e.After != period
	})
	return c.To.Client && !c.Wants && period > 0 && period <= maxInputDelay && !changesTicks
}

// markViewsDirtyAtSendRate schedules a view update, unless the last one was too recent. A later tick then sends the change.
//
// For each view that is sent, the room's replicas rebuild the whole snapshot of its state. To limit the garbage that this creates, a room
// whose state has the maximum size sends views twice a second, and a room with a smaller state proportionally more often.
func (r *Entity) markViewsDirtyAtSendRate(now time.Time) {
	v := &r.views
	intervalBySize := time.Second / 2 * time.Duration(len(r.game.Snapshot)) / time.Duration(max(r.deps.Memory.MaxStateBytes(true), 1))
	if now.Sub(v.tickSentAt) >= max(v.interval, intervalBySize)-r.tickPeriod()/2 {
		v.tickSentAt = now
		v.hasChanged = v.isSynced
	}
}

// scheduleFullView makes a member get the whole view.
func (r *Entity) scheduleFullView(m *member) {
	if r.views.isSynced && !slices.Contains(r.views.needFullView, m) {
		m.view = nil
		m.transfer = nil
		r.views.needFullView = append(r.views.needFullView, m)
	}
}

// handleFullViewRequest handles the call of a client that has noticed a gap.
func (r *Entity) handleFullViewRequest(e *envelope.Envelope) part.Reply {
	m := r.findMember(e.From, e.Session)
	if m == nil {
		return part.Failed(protocol.CodeForbidden, -1, "join first")
	}
	r.scheduleFullView(m)
	return part.Reply{Set: true, Code: protocol.CodeOK, Payload: part.EmptyMap}
}

// sendDueViews sends everything that is due. If the game fails to compute a view, the members keep the old one until the next change.
func (r *Entity) sendDueViews(w *shard.Worker) {
	v := &r.views
	if v.awaitsMemory && r.deps.Memory.HasHeadroom() {
		v.awaitsMemory = false
		v.hasChanged = true
	}
	defer r.scheduleRetryOfViews(w)

	isDue := v.hasChanged || len(v.needFullView)+len(v.needState) > 0
	if !isDue {
		return
	}
	if left := r.Quarantine.Remaining(w.Now()); left > 0 {
		w.WakeAt(w.Now().Add(left))
		return
	}

	r.Begin(w, r.game)
	members := v.needFullView
	needState := v.needState
	if v.hasChanged {
		members = r.members.order
	}

	v.hasChanged = false
	v.needFullView = nil
	v.needState = nil
	if r.members.Len() == 0 {
		return
	}

	failure := r.Run(w, r.game, part.Handler{Kind: part.OnView}, func(c *part.Context) {
		defer r.entries.Undo() // views are read-only
		for _, m := range needState {
			if view := r.game.Room.View(c, m.name); view != nil {
				r.sendStatePush(w, m, view)
			}
		}
		r.sendViewDiffs(w, members, func(m *member) part.Scope {
			var scope part.Scope
			r.local.view, scope = r.game.Room.AppendSync(r.local.view[:0], c, m.name)
			return scope
		})
		c.Again() // discards the effects that the game has requested
	})
	if entity.IsHeld(failure) {
		v.hasChanged = v.isSynced
		isKept := map[*member]bool{}
		for _, m := range needState {
			if !isKept[m] && r.members.byName[m.name] == m {
				isKept[m] = true
				v.needState = append(v.needState, m)
			}
		}
		w.WakeAt(w.Now().Add(entity.RetryEvery))
	}
}

func (r *Entity) scheduleRetryOfViews(w *shard.Worker) {
	if r.views.awaitsMemory {
		w.WakeAt(w.Now().Add(entity.RetryEvery))
	}
}

// sendStatePush sends the push "state", with the same content as a reply to join, to a member who may have missed a targeted
// push. After a resume it follows the replayed pushes.
func (r *Entity) sendStatePush(w *shard.Worker, m *member, state part.Payload) {
	if err := wire.CheckPayload(state, len(r.topic)+len("state")); err != nil {
		r.reportViewError(w, err)
	} else if m.isAttached {
		e := r.relayMessageBuilderAfterFlush().Announce(wire.AppendPush(nil, r.topic, r.stream.Offset(), "state",
			entity.ToMsgpack(state)), "")
		e.SetReceivers(m.name)
		e.Offset = r.stream.Offset() // it must not overtake the stream
		r.receipts.send(m.node, &e, m)
	}
}

func (r *Entity) reportViewError(w *shard.Worker, err error) {
	r.deps.OnDeadLetter(actor.DeadLetter{At: w.Now(), Key: r.Key, What: r.topic, Cause: "the game cannot send a view: " + err.Error()})
}

// viewChange is a member's view before and after. Members with the same change share its pushes.
type viewChange struct{ old, current *delta.View }

// reserveMemory reports whether the room may hold a view that has grown by a step or more. The view stays in memory with its members, and
// its pushes until the slowest has read them. A census would come too late: a few joins can take megabytes each.
func (r *Entity) reserveMemory(change viewChange) bool {
	growth := len(change.current.Bytes)
	if change.old != nil {
		growth -= len(change.old.Bytes)
	}
	return growth < transferStepBytes.Value() || r.deps.Memory.TryGrow(growth)
}

// sendViewDiffs sends the members the differences to their views. computeView writes a member's view to Local.view.
func (r *Entity) sendViewDiffs(w *shard.Worker, members []*member, computeView func(*member) part.Scope) {
	var common *delta.View
	byGroup := map[string]*delta.View{}
	byVersion := map[uint32]*delta.View{}
	receivers := map[viewChange][]*member{}
	changes := make([]viewChange, 0, 8) // the keys of receivers, in the order of the members
	for _, m := range members {
		if m == nil || !m.isAttached || m.transfer != nil {
			continue
		}
		if m.view == nil && r.views.awaitsMemory {
			continue
		}

		current := common
		if current == nil {
			current = byGroup[m.group]
		}

		if current == nil {
			scope := computeView(m)
			current = internView(byVersion, r.local.view, m.view)
			switch scope {
			case part.ScopeRoom:
				common = current
			case part.ScopeGroup:
				byGroup[m.group] = current
			case part.ScopeMember:
			}
		}

		if m.view != nil && bytes.Equal(m.view.Bytes, current.Bytes) {
			m.view = current
			continue
		}

		change := viewChange{old: m.view, current: current}
		if receivers[change] == nil {
			if !r.reserveMemory(change) {
				r.views.awaitsMemory = true
				continue
			}
			changes = append(changes, change)
		}
		receivers[change] = append(receivers[change], m)
	}

	for _, change := range changes {
		diff, err := r.findOrComputeDiff(change)
		if err != nil {
			r.reportViewError(w, err)
			continue
		}
		r.beginTransfers(w.Now(), diff, receivers[change])
	}
}

// internView returns the view with these bytes: one of those known, or old, or a copy.
func internView(known map[uint32]*delta.View, b []byte, old *delta.View) *delta.View {
	version := delta.VersionOf(b)
	for _, v := range [...]*delta.View{known[version], old} {
		if v != nil && bytes.Equal(v.Bytes, b) {
			known[version] = v
			return v
		}
	}
	known[version] = &delta.View{Bytes: bytes.Clone(b), Version: version}
	return known[version]
}
