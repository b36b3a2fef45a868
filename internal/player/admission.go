package player

import (
	"time"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/limit"
	"gamed/internal/sched"
	"gamed/internal/shard"
	"gamed/protocol"
)

// An overloaded worker refuses new logins and ordinary calls, see shard.Worker.IsOverloaded. It goes on with resumes, and with the calls of
// a player who is in play. A session has only a few of those, or everybody who enters a show could flood it.

// handBurst is the number of calls that a person may make at once.
const handBurst = 8

// handRate is the rate of calls that a person makes by hand.
var handRate = limit.PerSecond(2, handBurst)

// markIfUrgent gives the call being handled envelope.FlagUrgent, if it has earned it.
func (p *Entity) markIfUrgent(w *shard.Worker, topic string) {
	if !p.local.priority.Has(envelope.FlagUrgent) && p.isInPlay(w, topic) && p.session.urgentBucket.Take(w.Now().UnixNano(), handRate) {
		p.local.priority = envelope.FlagUrgent
	}
}

// refuseCallIfOverloaded answers busy, or drops a cast.
func (p *Entity) refuseCallIfOverloaded(w *shard.Worker, c *protocol.Call) (isRefused bool) {
	p.local.priority = 0
	isHeavy := !p.session.callBucket.Take(w.Now().UnixNano(), handRate)
	if isHeavy {
		p.local.priority = envelope.FlagHeavy
	}
	if !w.IsOverloaded(isHeavy) {
		return false
	}

	p.markIfUrgent(w, string(c.Topic))
	if p.local.priority.Has(envelope.FlagUrgent) {
		return false
	}
	p.deps.Metrics.Overloads.Inc()
	p.completeClientCall(c.Ref, &entity.Overloaded, false)
	return true
}

// refuseLoginIfOverloaded sends a client away that has no session to resume.
func (p *Entity) refuseLoginIfOverloaded(w *shard.Worker, hello *envelope.Envelope) (isRefused bool) {
	if p.session != nil || hello.Session != "" || !w.IsOverloaded(false) {
		return false
	}
	p.deps.Metrics.Overloads.Inc()
	retry := entity.Overloaded.Retry + sched.Jitter(time.Second) // so that a crowd does not come back at once
	goaway := protocol.Goaway{Code: protocol.CodeBusy, Reason: entity.Overloaded.Text, RetryMS: retry.Milliseconds()}
	p.sendToConn(p.gatewayOf(hello), hello.Conn, envelope.FlagClose, protocol.AppendGoaway(nil, goaway))
	return true
}
