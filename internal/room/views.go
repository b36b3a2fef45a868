package room

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/protocol"
	"gamed/protocol/delta"
)

// A room with synchronized state remembers the view that it has sent to each member, and sends the difference after each change. None of
// that is saved. Whenever a push may have been lost, the room forgets what the member has, and so sends the whole view.

// views says which members have to be sent something.
type views struct {
	isSynced   bool      // the game has game.Sync
	hasChanged bool      // the view of any member may have changed
	lacking    []*member // their views were forgotten
	resumed    []*member // they may have missed a push outside the stream, and get "state"
	transfers  []*transfer
}

// transfer is the pushes that bring some members from one view to the next. The members get no other sync until it is over.
type transfer struct {
	members []*member
	parts   [][]byte  // those that were not sent yet
	next    time.Time // when to send more
}

// A large view is sent in steps. At once it would overflow the queue of the socket, and the client would be closed as too slow.
const (
	stepBytes = 32 << 10
	stepEvery = 25 * time.Millisecond
)

// fastTick is the longest period at which the changes of casts wait for the next tick. Otherwise 100 players who each steer 20 times a
// second would make the room compute 200,000 views a second.
const fastTick = 100 * time.Millisecond

// noteChange notes that a handler may have changed views.
func (h *Entity) noteChange(out *part.Outcome) {
	if !h.views.isSynced || !out.Changed && len(out.Effects) == 0 {
		return
	}
	isCast := h.mayCommitLater() && !h.local.Context.IsTick
	if !isCast || h.counts(out) || h.Timers.Period("", actor.Tick) > fastTick {
		h.views.hasChanged = true
	}
}

// forgetView makes a member get the whole view.
func (h *Entity) forgetView(m *member) {
	if h.views.isSynced && !slices.Contains(h.views.lacking, m) {
		m.view = nil
		m.transfer = nil
		h.views.lacking = append(h.views.lacking, m)
	}
}

// forgetViewsOn is forgetView for the members whose sockets are on some nodes.
func (h *Entity) forgetViewsOn(these func(envelope.NodeID) bool) {
	for _, m := range h.members.order {
		if m != nil && these(m.node) {
			m.view = nil
			m.transfer = nil
		}
	}
	h.views.hasChanged = h.views.isSynced
}

// pauseViews handles a push that could not be sent. Its receivers get the whole view after a pause, because the link is still full.
func (h *Entity) pauseViews(now time.Time, receivers string) {
	pause := &transfer{next: now.Add(lateEvery)}
	for name := range strings.SplitSeq(receivers, " ") {
		if m := h.members.byName[name]; m != nil && m.view != nil {
			m.view = nil
			m.transfer = pause
			pause.members = append(pause.members, m)
		}
	}

	if len(pause.members) > 0 {
		h.views.transfers = append(h.views.transfers, pause)
	}
}

// askedForView handles the call of a client that has noticed a gap.
func (h *Entity) askedForView(e *envelope.Envelope) part.Answer {
	m := h.member(e.From, e.Session)
	if m == nil {
		return part.Failed(protocol.CodeForbidden, -1, "join first")
	}
	h.forgetView(m)
	return part.Answer{Set: true, Code: protocol.CodeOK, Payload: part.EmptyMap}
}

// sendViews sends everything that is due. If the game fails to make a view, the members keep the old one until the next change.
func (h *Entity) sendViews(w *shard.Worker) {
	v := &h.views
	v.transfers = slices.DeleteFunc(v.transfers, func(t *transfer) bool {
		isOver := !t.next.After(w.Now()) && h.step(w.Now(), t)
		v.hasChanged = v.hasChanged || isOver
		return isOver
	})

	isDue := v.hasChanged || len(v.lacking)+len(v.resumed) > 0
	if !isDue {
		return
	}
	if left := h.Quarantine.Left(w.Now()); left > 0 {
		w.WakeAt(w.Now().Add(left))
		return
	}

	h.Begin(w, h.game)
	members := v.lacking
	resumed := v.resumed
	if v.hasChanged {
		members = h.members.order
	}

	v.hasChanged = false
	v.lacking = nil
	v.resumed = nil
	game, ok := h.game.Impl.(part.Viewer)
	if !ok || h.members.Len() == 0 {
		return
	}

	h.Run(w, h.game, func(c *part.Context) {
		defer h.entries.Undo() // views change nothing
		for _, m := range resumed {
			h.sendState(w, m, game.View(c, m.name))
		}
		h.syncMembers(w, members, func(m *member) part.Scope {
			var scope part.Scope
			h.local.view, scope = game.AppendSync(h.local.view[:0], c, m.name)
			return scope
		})
		c.Again() // drops what the game has asked for
	})
}

// sendState pushes the answer to join to a member who has resumed, behind the replay of the stream.
func (h *Entity) sendState(w *shard.Worker, m *member, state part.Payload) {
	if err := protocol.CheckPayload(state, len(h.topic)+len("state")); err != nil {
		h.reportView(w, err)
	} else if m.attached {
		e := h.source().Announce(protocol.AppendPush(nil, h.topic, h.stream.Offset(), "state", entity.Plain(state)), "")
		e.SetReceivers(m.name)
		h.Outbox.ToNode(m.node, &e)
	}
}

func (h *Entity) reportView(w *shard.Worker, err error) {
	h.deps.Dead(actor.DeadLetter{At: w.Now(), Key: h.Key, What: h.topic, Cause: "the game cannot send a view: " + err.Error()})
}

// viewChange is a member's view before and after. Members with the same change share its pushes.
type viewChange struct{ old, now *delta.View }

// syncMembers sends the members the differences to their views. compute writes a member's view to Local.view.
func (h *Entity) syncMembers(w *shard.Worker, members []*member, compute func(*member) part.Scope) {
	var common *delta.View
	byGroup := map[string]*delta.View{}
	byVersion := map[uint32]*delta.View{}
	receivers := map[viewChange][]*member{}
	for _, m := range members {
		if m == nil || !m.attached || m.transfer != nil {
			continue
		}

		now := common
		if now == nil {
			now = byGroup[m.group]
		}

		if now == nil {
			scope := compute(m)
			now = intern(byVersion, h.local.view, m.view)
			switch scope {
			case part.ScopeRoom:
				common = now
			case part.ScopeGroup:
				byGroup[m.group] = now
			case part.ScopeMember:
			}
		}

		if m.view != nil && bytes.Equal(m.view.Bytes, now.Bytes) {
			m.view = now
			continue
		}
		receivers[viewChange{m.view, now}] = append(receivers[viewChange{m.view, now}], m)
	}

	for change, list := range receivers {
		parts, err := h.local.differ.Diff(change.old, change.now)
		if err != nil {
			h.reportView(w, err)
			continue
		}
		t := &transfer{members: list, parts: parts}
		for _, m := range list {
			m.view = change.now
			m.transfer = t
		}
		if !h.step(w.Now(), t) {
			h.views.transfers = append(h.views.transfers, t)
		}
	}
}

// intern returns the view with these bytes: one of those known, or old, or a copy.
func intern(known map[uint32]*delta.View, b []byte, old *delta.View) *delta.View {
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

// step sends the next parts of a transfer, and reports whether it is over.
func (h *Entity) step(now time.Time, t *transfer) (isOver bool) {
	t.members = slices.DeleteFunc(t.members, func(m *member) bool { return m.transfer != t || !m.attached })
	to := audiencesOf(t.members)
	for sent := 0; len(t.parts) > 0 && sent < stepBytes; t.parts = t.parts[1:] {
		e := h.source().Announce(protocol.AppendPush(nil, h.topic, 0, delta.Event, t.parts[0]), "")
		sent += len(e.Payload)
		for _, a := range to {
			e.SetReceivers(a.names)
			h.Outbox.ToNode(a.node, &e)
		}
	}

	t.next = now.Add(stepEvery)
	if len(t.parts) > 0 && len(t.members) > 0 {
		return false
	}
	for _, m := range t.members {
		m.transfer = nil
	}
	return true
}
