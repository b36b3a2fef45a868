package room

import (
	"cmp"
	"errors"
	"slices"
	"strings"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/protocol"
)

// Restore implements shard.Entity: the room continues on this node, from a copy, from the store, or from the entity that it replaces.
func (h *Entity) Restore(w *shard.Worker, sections state.Sections) {
	h.start()
	if h.game == nil {
		h.game = entity.NewStandIn(h.topic, true)
	}
	if snap := sections[entity.RoomSection]; snap != nil {
		h.RestorePart(h.game, snap)
	}

	h.stream.Load(sections)
	h.changedAt = w.Now()
	if n := h.entries.Load(sections); n > 0 {
		h.deps.Log.Error("entries of tables are damaged and lost", "key", h.Key, "entries", n)
	}

	h.restoreMembers(w.Now(), sections)
	h.restoreNotices(w, sections)
	h.restoreRounds(sections[roundsSection])
	h.Load(w, sections)
	h.askAgain(w, true)

	if len(h.rounds) == 0 {
		h.retell(w.Now())
	}

	h.askUnsure(w.Now(), h.deps.Replica.Router.Table().Has, 0)
	h.toNodes(new(h.source().Position(h.stream.Offset()))) // relays that are behind ask for the rest
	h.shareWithAll(w.Now())
	h.callRoll(func(envelope.NodeID) bool { return true })
	h.views.hasChanged = h.views.isSynced

	if h.members.Len() > 0 {
		entity.Invoke(&h.Runtime, w, h.game, part.Upgrader.Upgrade)
	}
	if h.stream.Offset() > 0 {
		h.inherited = inherited{h.stream.Offset(), w.Now()}
		h.confirmAt(w.Now().Add(confirmAfter))
	}
	h.finish(w)
}

// inherited is the position of the stream when the room was restored. The zero value means that resendIfBusy has nothing to do.
type inherited struct {
	offset uint64
	at     time.Time
}

// A restored room is busy if it fills a quarter of its history within busyWithin.
const busyWithin = 2 * time.Second

// resendIfBusy sends the history to all relays, once, if the room is busy right after it was restored.
//
// The last pushes of the old home may never have left it. A relay notices that and asks. But if a hundred speakers send their open calls
// again, the history has moved on before the question arrives, and all members on that node would have to reconnect.
func (h *Entity) resendIfBusy(w *shard.Worker) {
	if h.inherited.offset == 0 || w.Now().Sub(h.inherited.at) > busyWithin {
		h.inherited = inherited{}
		return
	}

	frames, _ := h.stream.Since(h.inherited.offset)
	if len(frames) < stream.MaxPushes/4 && bytesOf(frames) < stream.MaxBytes/4 {
		return
	}

	h.inherited = inherited{}
	for n := range h.nodes {
		h.resync(w, n, h.stream.First()-1)
	}
}

// restoreMembers loads the members. Their relays are still there, and continue from where they are.
func (h *Entity) restoreMembers(now time.Time, sections state.Sections) {
	h.members.begin(nil)
	var list []*member
	var calls []answered
	h.members.nodes = parseNodes(sections[nodesSection]) // unchanged, because the records on the copies refer to places in it

	for name, b := range sections {
		if player, ok := strings.CutPrefix(name, memberSection); ok {
			m, good := parseMember(player, b, h.members.nodes)
			if !good {
				h.deps.Log.Error("a member from the copy is damaged and lost", "key", h.Key, "player", player)
				continue
			}
			m.size = len(name) + len(b)
			list = append(list, m)
		} else if call, ok := strings.CutPrefix(name, recentSection); ok {
			k, good := parseAnswered(call, b)
			if !good {
				h.deps.Log.Error("an answer from the copy is damaged and lost", "key", h.Key, "call", call)
				continue
			}
			calls = append(calls, k)
		}
	}

	slices.SortFunc(list, func(a, b *member) int { return cmp.Compare(a.seq, b.seq) })
	h.members.byName = make(map[string]*member, len(list))
	for _, m := range list {
		h.members.add(m)
		if m.conn != 0 {
			h.countSocket(m)
		}
	}

	slices.SortFunc(calls, func(a, b answered) int { return cmp.Compare(a.order, b.order) })
	for _, k := range calls {
		h.remembered = max(h.remembered, k.order)
		if m := h.members.byName[k.name]; m != nil && m.session == k.session {
			m.recent = append(m.recent, k)
			h.members.took(&k)
		} else {
			h.members.past.add(&k, now)
		}
	}
}

func (h *Entity) restoreNotices(w *shard.Worker, sections state.Sections) {
	if b := sections[lastSection]; b != nil {
		c := protocol.NewCursor(b)
		h.notices.last, _ = c.Uint()
	}

	h.notices.least = uint64(h.deps.Clock.Of(w.Now()).UnixMicro())
	var list []notice
	for name, b := range sections {
		number, ok := strings.CutPrefix(name, noticeSection)
		if !ok {
			continue
		}
		item := notice{at: w.Now()}
		if envelope.Unmarshal(b, &item.Notice) != nil {
			h.deps.Log.Error("a notice from the copy is damaged and lost", "key", h.Key, "number", number)
			continue
		}
		list = append(list, item)
	}

	slices.SortFunc(list, func(a, b notice) int { return cmp.Compare(a.Number, b.Number) })
	for _, n := range list {
		h.notices.add(n, func(notice) {})
	}
}

func (h *Entity) restoreRounds(b []byte) {
	if b == nil {
		return
	}

	var stored storedRounds
	err := envelope.Unmarshal(b, &stored)
	rounds, listErr := envelope.Items[string](stored.Rounds)
	if err = errors.Join(err, listErr); err != nil {
		h.deps.Log.Error("rounds from the copy are damaged and lost", "key", h.Key, "err", err)
	}

	h.attempt = stored.Attempt + attemptsApart
	for _, round := range rounds {
		if h.rounds == nil {
			h.rounds = map[string]*collect{}
		}
		h.rounds[round] = &collect{}
	}
}

// Rebase implements shard.Entity: the table has changed. Sockets on nodes that are not alive are gone; their members stay, and get the
// stream again when they resume. Messages that were on their way to the old owners of partitions are sent again.
func (h *Entity) Rebase(w *shard.Worker, alive func(envelope.NodeID) bool) (isAtRest bool) {
	h.start()
	for n := range h.nodes {
		if alive(n) {
			continue
		}
		delete(h.nodes, n)
		for _, m := range h.members.byName {
			if m.attached && m.node == n {
				m.attached = false
				m.conn = 0
				m.parting = h.stream.Part()
			}
		}
	}

	h.TableChanged(w, alive)
	h.shareWithAll(w.Now())
	h.askUnsure(w.Now(), alive, 0)
	h.askAgain(w, true)

	if len(h.rounds) == 0 {
		h.retell(w.Now())
	}

	h.finish(w)
	return false // its members may have moved
}
