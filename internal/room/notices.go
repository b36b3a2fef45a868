package room

import (
	"strconv"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/state"
)

// notices are the messages that the room sent to its members' player parts lately. An owner may die, or a partition move, with a notice on
// its way. So the room sends notices again when the table has changed. Each has a number, by which a player part skips those that it has
// heard.
type notices struct {
	last  uint64
	least uint64   // of the next number. A power cut may have set the room back, while members have heard later notices
	kept  []notice // oldest first
	bytes int
}

type notice struct {
	membership.Notice
	at time.Time
}

// Bounds of the notices that are kept. A notice is sent again for noticeFor.
const (
	maxNotices     = 16
	maxNoticeBytes = 64 << 10
	noticeFor      = time.Minute
)

// notify sends a notice to every node that owns members. If the game collects a round afterwards, each node gets the notice before the
// request for its sum. So the sum has everything that the player parts did on hearing the notice.
func (h *Entity) notify(now time.Time, event string, payload part.Payload) {
	n := &h.notices
	n.last = max(n.last+1, n.least)
	h.dirty |= dirtyNotices
	item := notice{membership.Notice{Topic: h.topic, Number: n.last, Event: event, Payload: entity.Plain(payload).Clone()}, now}
	h.tell(&item)
	item.FirstSent = h.deps.Clock.Of(now).UnixMilli()
	n.add(item, func(old notice) { h.local.Change.Delete(noticeName(old.Number)) })
	item.record(&h.local.Change)
}

func (n *notices) add(item notice, drop func(notice)) {
	n.kept = append(n.kept, item)
	n.bytes += len(item.Payload)
	for len(n.kept) > maxNotices || n.bytes > maxNoticeBytes && len(n.kept) > 1 {
		n.bytes -= len(n.kept[0].Payload)
		drop(n.kept[0])
		n.kept = n.kept[1:]
	}
}

// tell sends one notice to the owners of the members.
func (h *Entity) tell(item *notice) {
	e := envelope.Pack("", &item.Notice)
	for n := range h.owners(h.deps.Replica.Router.Table()) {
		h.Outbox.ToNode(n, e)
	}
}

// owners returns the nodes that own members.
func (h *Entity) owners(t *shard.Table) map[envelope.NodeID]bool {
	all := map[envelope.NodeID]bool{}
	for part := range h.members.parts {
		if n, ok := t.OwnerOf(part); ok {
			all[n] = true
		}
	}
	return all
}

// retell sends the notices again that some members may not have heard. A round that is being collected waits until all members have heard
// the last notice. So this one is sent again however old it is.
func (h *Entity) retell(now time.Time) {
	for i := range h.notices.kept {
		if item := &h.notices.kept[i]; now.Sub(item.at) < noticeFor || len(h.rounds) > 0 && item.Number == h.notices.last {
			h.tell(item)
		}
	}
}

func noticeName(seq uint64) string { return noticeSection + strconv.FormatUint(seq, 10) }

func (n *notice) record(c *state.Change) { c.Put(noticeName(n.Number), envelope.Marshal(&n.Notice)) }
