package room

import (
	"maps"
	"strings"
	"time"

	"gamed/internal/base/limit"
	"gamed/internal/entity"
	"gamed/internal/part"
	"gamed/protocol"
)

// A direct push is a push that one client's call sends to one other member, and to nobody else. A crowd could flood one member with them,
// so direct pushes are rate-limited for each receiver. See docs/guides/game-state.md.

const (
	directPushPruneInterval = 4 * time.Second
	directPushOverheadBytes = 64 // so that empty pushes are not free
)

// directPushRate is the rate in bytes at which one member receives direct pushes.
var directPushRate = limit.PerSecond(8<<10, 32<<10)

var tooManyDirectPushes = part.Failed(protocol.CodeBusy, time.Second, "the player gets too many pushes from others")

// directPushLimiter has a token bucket for each member who has received direct pushes recently.
type directPushLimiter struct {
	buckets  map[string]limit.Bucket // by player
	epoch    time.Time               // the zero of the buckets' clock
	prunedAt time.Time
}

// Veto implements entity.Host. It rejects a client's call whose push to one other member exceeds that member's rate limit. It does not
// check the memory budget, because the calling player's entity does that.
func (h host) Veto(_ *entity.Part, out *part.Outcome, _ int) *part.Reply {
	r := h.room
	c := &r.local.Context
	if !c.Message.Client || r.members.Len() <= 2 || entity.IsPrivileged(c.Message.Role) { // two members have chosen each other
		return nil
	}

	receiver, bytes := findDirectPush(out, c.Message.From.Player)
	if wasAdmitted := r.inputs != nil && r.inputs.isReplaying; receiver == "" || wasAdmitted {
		return nil
	}
	if r.directPushes == nil {
		r.directPushes = &directPushLimiter{buckets: map[string]limit.Bucket{}, epoch: c.At}
	}
	if r.directPushes.admitDirectPush(c.At, receiver, bytes) {
		return nil
	}
	return &tooManyDirectPushes
}

// findDirectPush returns the only member besides the caller to whom a handler pushes, or "". Pushes that a slow socket may drop do not
// count.
func findDirectPush(out *part.Outcome, caller string) (receiver string, bytes int) {
	for i := range out.Effects {
		e := &out.Effects[i]
		switch to := e.Address.Player; {
		case e.Kind != part.EffectSend || e.Class != part.ClassKept || to == caller:
		case to == "" || receiver != "" && to != receiver:
			return "", 0
		default:
			receiver = to
			bytes += len(e.Event) + len(e.Payload) + directPushOverheadBytes
		}
	}
	return receiver, bytes
}

func (l *directPushLimiter) admitDirectPush(now time.Time, receiver string, bytes int) bool {
	clock := int64(max(now.Sub(l.epoch), 0))
	if now.Sub(l.prunedAt) > directPushPruneInterval {
		l.prunedAt = now
		maps.DeleteFunc(l.buckets, func(_ string, b limit.Bucket) bool { return b.IsFull(clock) })
	}

	bucket := l.buckets[receiver]
	if bucket.Delay(clock, directPushRate) > 0 {
		return false
	}
	bucket.Charge(clock, directPushRate, bytes)
	l.buckets[strings.Clone(receiver)] = bucket
	return true
}
