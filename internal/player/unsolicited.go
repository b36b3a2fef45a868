package player

import (
	"slices"
	"strings"
	"time"

	"gamed/internal/base/limit"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/protocol"
)

// A push is unsolicited if another player has caused it, or a room that the player has nothing to do with. Each sender has its
// own rate limit, but guests are free to create. So the receiver limits such pushes, and accepts none while its socket is behind. See
// docs/guides/game-state.md.

const (
	unsolicitedBurstBytes = 32 << 10
	unsolicitedPerSecond  = 4 << 10 // bytes
	pushOverheadBytes     = 64      // so that empty pushes are not free
	awayPushBytes         = 2 << 10 // minimum cost of a push without a socket, so unsolicited pushes fill at most a quarter of the history
	backlogQueryBytes     = 2 << 10 // after this many bytes, the gateway is asked whether the socket is behind
	backlogPause          = 3 * envelope.BacklogInterval
)

var unsolicitedRate = limit.PerSecond(unsolicitedPerSecond, unsolicitedBurstBytes)

var tooManyPushes = part.Failed(protocol.CodeBusy, time.Second, "the player gets too many pushes from others")

// unsolicitedPushes limits the unsolicited pushes of one session. Most sessions have none.
type unsolicitedPushes struct {
	buckets     []pushBucket // one for each game, so that a flood in one does not hold back the messages of another
	pausedUntil time.Time    // set when the gateway reports a backlog on the socket
	sinceQuery  int          // bytes pushed since the last backlog query
}

// pushBucket is a token bucket of bytes. One push may overdraw it.
type pushBucket struct {
	limit.Bucket
	game   string
	clock  int64 // in nanoseconds. It stops while the player has no socket, so the bucket does not refill then
	usedAt time.Time
}

func (u *unsolicitedPushes) bucketOf(game string, now time.Time) *pushBucket {
	i := slices.IndexFunc(u.buckets, func(b pushBucket) bool { return b.game == game })
	if i < 0 {
		i = len(u.buckets)
		u.buckets = append(u.buckets, pushBucket{game: strings.Clone(game), usedAt: now})
	}
	return &u.buckets[i]
}

// admitUnsolicitedPush reports whether a sender in senderTopic may cause an unsolicited push of this size now. The player must have a
// session.
func (p *Entity) admitUnsolicitedPush(now time.Time, senderTopic string, bytes int) bool {
	s := p.session
	if s.unsolicited == nil {
		s.unsolicited = &unsolicitedPushes{}
	}

	game, _, _ := strings.Cut(senderTopic, ":")
	bucket := s.unsolicited.bucketOf(game, now)
	if s.conn == 0 {
		bytes = max(bytes, awayPushBytes)
	} else {
		bucket.clock += int64(max(now.Sub(bucket.usedAt), 0))
	}
	bucket.usedAt = now

	if bucket.Delay(bucket.clock, unsolicitedRate) > 0 || now.Before(s.unsolicited.pausedUntil) {
		p.deps.Metrics.UnsolicitedRefused.Inc()
		return false
	}

	bucket.Charge(bucket.clock, unsolicitedRate, bytes)
	s.unsolicited.sinceQuery += bytes
	if s.conn != 0 && s.unsolicited.sinceQuery >= backlogQueryBytes {
		s.unsolicited.sinceQuery = 0
		p.Outbox.ToNode(s.node, new(envelope.NewAskBacklog(s.conn)))
	}
	return true
}

// pauseUnsolicitedPushes handles the gateway's report that a socket is behind. The gateway repeats it for as long as that lasts.
func (p *Entity) pauseUnsolicitedPushes(now time.Time, e *envelope.Envelope) {
	if s := p.session; s != nil && s.unsolicited != nil && p.isFromSessionConn(e) {
		s.unsolicited.pausedUntil = now.Add(backlogPause)
	}
}

// pushInvitation pushes "invited", unless the player gets too many. The seat stays reserved.
func (p *Entity) pushInvitation(now time.Time, e *envelope.Envelope) {
	if p.session != nil && p.admitUnsolicitedPush(now, e.FromTopic, len(e.Payload)+pushOverheadBytes) {
		p.pushToOwnStream("invited", e.Payload)
	}
}

// vetoUnsolicitedPushes returns a rejection if the handler of another entity's message pushes more to the client than the player's limit
// allows, and otherwise nil. The handler is then rolled back: a Deliver message waits at its sender, a call fails with the code busy, and a
// cast is lost.
func (p *Entity) vetoUnsolicitedPushes(now time.Time, m *part.Message, out *part.Outcome) *part.Reply {
	bytes := 0
	for i := range out.Effects {
		if e := &out.Effects[i]; e.Kind == part.EffectPush {
			bytes += len(e.Event) + len(e.Payload) + pushOverheadBytes
		}
	}

	if bytes == 0 || p.session == nil || p.hasAskedFor(m.From) {
		return nil
	}
	if p.admitUnsolicitedPush(now, m.From.Topic, bytes) {
		return nil
	}
	return &tooManyPushes
}

// hasAskedFor reports whether a sender is the player itself, the operator's backend, or a room in which the player takes part.
func (p *Entity) hasAskedFor(sender part.Address) bool {
	if sender.Player != "" {
		return sender.Player == p.Name()
	}
	if p.session.isMemberOf(sender.Topic) || strings.HasPrefix(sender.Topic, part.BackendGame+":") {
		return true
	}
	pt := p.findPart(sender.Topic)
	return pt != nil && pt.HasSnapshot && !strings.HasSuffix(sender.Topic, ":") // anybody can give a player state in a topic without an id
}
