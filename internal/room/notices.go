package room

import (
	"strconv"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/sched"
	"gamed/internal/shard"
	"gamed/internal/state"
)

// noticeLog has the messages that the room sent to its members' player parts lately. An owner may die, or a partition move, with a notice
// on its way. So the room sends notices again when the table has changed. Each has a number, by which a player part skips those that it has
// heard.
type noticeLog struct {
	lastNumber    uint64
	minNextNumber uint64   // a power cut may have set the room back, while members have heard later notices
	recent        []notice // oldest first
	bytes         int
}

type notice struct {
	membership.Notice
	sentAt time.Time
}

// Bounds of the notices that are kept. A notice is sent again for noticeResendWindow.
const (
	maxNotices         = 16
	maxNoticeBytes     = 64 << 10
	noticeResendWindow = time.Minute
)

// publishNotice sends a notice to every node that owns members. If the game collects a round afterwards, each node gets the notice before
// the request for its sum. So the sum has everything that the player parts did on hearing the notice.
func (r *Entity) publishNotice(now time.Time, event string, payload part.Payload) {
	n := &r.notices
	n.lastNumber = max(n.lastNumber+1, n.minNextNumber)
	r.dirty |= dirtyNotices
	item := notice{membership.Notice{Topic: r.topic, Number: n.lastNumber, Event: event, Payload: entity.ToMsgpack(payload).Clone()}, now}
	r.sendNoticeToMemberNodes(&item)
	item.FirstSent = r.deps.Clock.Of(now).UnixMilli()
	n.add(item, func(old notice) { r.local.Change.Delete(noticeSectionName(old.Number)) })
	item.putSection(&r.local.Change)
}

func (n *noticeLog) add(item notice, onEvict func(notice)) {
	n.recent = append(n.recent, item)
	n.bytes += len(item.Payload)
	for len(n.recent) > maxNotices || n.bytes > maxNoticeBytes && len(n.recent) > 1 {
		n.bytes -= len(n.recent[0].Payload)
		onEvict(n.recent[0])
		n.recent = n.recent[1:]
	}
}

// sendNoticeToMemberNodes sends one notice to the owners of the members.
func (r *Entity) sendNoticeToMemberNodes(item *notice) {
	e := envelope.Pack("", &item.Notice)
	for n := range sched.Range(r.nodesForNotices(r.deps.Replica.Router.Table())) {
		r.Outbox.ToNode(n, e)
	}
}

// nodesForNotices returns the nodes whose player parts may want the notices. The room does not know where those are that follow it
// without a membership.
func (r *Entity) nodesForNotices(t *shard.Table) map[envelope.NodeID]bool {
	if !r.game.PlayerCaps().CanFollow {
		return r.nodesOwningMembers(t)
	}

	all := map[envelope.NodeID]bool{}
	for _, n := range t.Nodes {
		all[n] = true
	}
	return all
}

// nodesOwningMembers returns the nodes that own members.
func (r *Entity) nodesOwningMembers(t *shard.Table) map[envelope.NodeID]bool {
	all := map[envelope.NodeID]bool{}
	for partition := range sched.Range(r.members.countByPartition) {
		if n, ok := t.OwnerOf(partition); ok {
			all[n] = true
		}
	}
	return all
}

// resendNotices sends the notices again that some members may not have heard. A round that is being collected waits until all members have
// heard the last notice, and a follower has no other way to learn it. So then this one is sent again however old it is.
func (r *Entity) resendNotices(now time.Time) {
	for i := range r.notices.recent {
		item := &r.notices.recent[i]
		isNeeded := item.Number == r.notices.lastNumber && (!r.collector.isEmpty() || r.game.PlayerCaps().CanFollow)
		if isNeeded || now.Sub(item.sentAt) < noticeResendWindow {
			r.sendNoticeToMemberNodes(item)
		}
	}
}

func noticeSectionName(seq uint64) string { return state.NoticePrefix + strconv.FormatUint(seq, 10) }

func (n *notice) putSection(c *state.Change) {
	c.Put(noticeSectionName(n.Number), envelope.Marshal(&n.Notice))
}
