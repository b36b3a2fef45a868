package sim

import (
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
)

// The invariants of this file hold in every scenario. They find endless work, which no client notices until a node is overloaded.

// instant counts the messages and tasks that all nodes have handled without any time passing.
type instant struct {
	at      time.Duration
	handled int
}

// checkProgress checks that each walk ends, like any other task that queues its own next step. Otherwise the run itself would never end,
// because time passes only while all workers are idle.
func (w *world) checkProgress() {
	const mostAtOnce = 20_000
	current := &w.scheduler.instant
	if now := w.now(); now != current.at {
		*current = instant{at: now}
	}

	current.handled++
	if current.handled > mostAtOnce {
		w.fail("livelock: %s is still busy after %d messages and tasks in one instant", w.scheduler.current.id.Name, mostAtOnce)
		sched.Sleep(step)
	}
}

// auditRoute is the way from an owner to a gateway. Its topic is empty for the checks that the gateway has requested.
type auditRoute struct {
	owner, gateway envelope.NodeID
	topic          string
}

// auditCounts has the number of checks, and of the roll calls of each room.
type auditCounts map[auditRoute]int

// checkRollCall is called for each envelope that n sends. It checks that a room sends a gateway one roll call for each check.
func (n *node) checkRollCall(to envelope.NodeID, e *envelope.Envelope) {
	const periodicInterval = 10 * time.Minute // a room also sends one by itself
	w := n.w
	if w.audits == nil {
		w.audits = auditCounts{}
	}

	if e.Kind == envelope.AuditCheck {
		w.audits[auditRoute{owner: to, gateway: n.id}]++
	}
	if e.Kind != envelope.RollCall {
		return
	}

	envelope.Open(e, func(page *stream.RollCall) {
		if !page.IsAudit || page.After != "" {
			return
		}
		route := auditRoute{owner: n.id, gateway: to, topic: e.Topic}
		w.audits[route]++
		if checks := w.audits[auditRoute{owner: n.id, gateway: to}]; w.audits[route] > checks+int(w.now()/periodicInterval) {
			w.fail("audit: %s has sent %d roll calls to %s, which has requested %d checks", e.Topic, w.audits[route], to.Name, checks)
		}
	})
}
