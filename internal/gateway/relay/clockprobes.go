package relay

import (
	"maps"
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/internal/entity/stoppage"
)

// pendingClockProbe is a room's check of whether this node is behind (stoppage.ClockProbe), with the reply that the relay has yet to
// complete.
type pendingClockProbe struct {
	*stoppage.ClockProbe
	answer *stoppage.ClockReply
}

// endedSockets are the recently closed sockets of one topic's members. They are retained after the room has been notified, because the room
// may move to another node, which then needs them too.
type endedSockets struct {
	list       []endedSocket // oldest first
	lastNumber uint64        // of the last one
	probedAt   time.Time
}

type endedSocket struct {
	member      string
	conn        uint64
	endedAt     time.Time
	wasSentAway bool
}

// Bounds of endedSockets. Dropping older entries is harmless: a room that cannot probe this node for endedSocketsTTL has stopped its clock
// for an outage anyway.
const (
	endedSocketsTTL = 10 * time.Minute
	maxEndedSockets = 1 << 20
)

// AnswerClockProbe completes the reply to a probe and sends it, when the relay has written the room's pushes up to the probe's offset.
func (rs *Relays) AnswerClockProbe(probe *stoppage.ClockProbe, answer *stoppage.ClockReply) {
	hash := xxhash.Sum64String(probe.Topic)
	_ = rs.mailboxes[hash%uint64(len(rs.mailboxes))].PutAlways(relayItem{probe: &pendingClockProbe{probe, answer}}) // fails only after Close
}

func (r *relayWorker) answerClockProbe(p *pendingClockProbe) {
	if rl := r.topics[p.Topic]; rl != nil && rl.deliveredOffset < p.Offset {
		r.requestMissingUpTo(rl, p.Offset)
		return
	}

	now := time.Now()
	ended := r.ensureEndedSockets(now, p.Topic)
	ended.probedAt = now
	unknown := ended.list[len(ended.list)-int(min(ended.lastNumber-min(p.EndedAfter, ended.lastNumber), uint64(len(ended.list)))):]
	page := unknown[:stoppage.MaxEndedSockets.Clamp(len(unknown))]
	for _, s := range page {
		item := stoppage.EndedSocket{Member: s.member, Conn: s.conn, WasSentAway: s.wasSentAway}
		p.answer.Ended = append(p.answer.Ended, item)
	}

	p.answer.EndedUpTo = ended.lastNumber - uint64(len(unknown)-len(page))
	p.answer.HasMore = len(page) < len(unknown)
	r.relays.sendToRoom(p.Topic, p.answer)
}

func (r *relayWorker) ensureEndedSockets(now time.Time, topic string) *endedSockets {
	if now.Sub(r.endedSweptAt) > endedSocketsTTL/10 {
		r.endedSweptAt = now
		maps.DeleteFunc(r.endedByTopic, func(_ string, e *endedSockets) bool { return now.Sub(e.probedAt) > endedSocketsTTL })
	}

	ended := r.endedByTopic[topic]
	if ended == nil {
		ended = &endedSockets{lastNumber: uint64(now.UnixNano())} // above the numbers of a list that was deleted
		r.endedByTopic[topic] = ended
	}

	for len(ended.list) > 0 && now.Sub(ended.list[0].endedAt) > endedSocketsTTL {
		ended.list = ended.list[1:]
	}
	return ended
}

func (r *relayWorker) noteEndedSocket(topic, member string, conn uint64, wasSentAway bool) {
	ended := r.endedByTopic[topic]
	now := time.Now()
	if ended == nil || now.Sub(ended.probedAt) > endedSocketsTTL {
		return
	}
	if len(ended.list) == maxEndedSockets {
		ended.list = ended.list[1:]
	}
	ended.list = append(ended.list, endedSocket{member: member, conn: conn, endedAt: now, wasSentAway: wasSentAway})
	ended.lastNumber++
}
