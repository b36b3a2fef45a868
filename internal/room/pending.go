package room

import (
	"time"

	"gamed/internal/base/pending"
	"gamed/internal/base/sched"
	"gamed/internal/envelope"
)

// ReportPending adds the room's unconfirmed pushes, repairs and removals to what every entity reports.
func (r *Entity) ReportPending(now time.Time, report func(pending.Work)) {
	r.Runtime.ReportPending(now, report)
	for _, account := range r.receipts.relays {
		if !account.isConfirmed() { // otherwise only a view waits, for a slow client
			report(pending.Work{Kind: pending.Push, Key: r.Key, To: "node " + account.node.Name, Head: max(account.first-1, account.answered)})
		}
	}
	if repairs := r.receipts.repairs; len(repairs) > 0 {
		report(pending.Work{Kind: pending.Push, Key: r.Key, To: envelope.PlayerPrefix + repairs[0].name,
			Head: uint64(r.receipts.repairAt.Deadline().UnixNano())})
	}

	removals := r.removals.unconfirmed()
	first := ""
	for player := range sched.Range(removals) {
		if first == "" || player < first {
			first = player
		}
	}
	if first != "" {
		report(pending.Work{Kind: pending.Push, Key: r.Key, To: envelope.PlayerPrefix + first,
			Head: uint64(len(removals))<<32 + removals[first].JoinRef})
	}
}
