package branch

import (
	"slices"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/part"
)

// This file deletes what a room has stored for its peers, once they no longer need it. Old log entries contain old states of the game. They
// count towards the room's memory limit, and would keep the name of an erased player in every backup.

// abandonAfter is how long an island may be silent before the lead assumes that it will not return.
const abandonAfter = time.Hour

func (p *peer) isAbandoned(now time.Time) bool {
	return p.Origin != 0 && now.Sub(p.Seen) >= abandonAfter
}

// trimEntryLog drops the chunks that all followers have read. A follower that asks for them later gets a snapshot.
func (r *Room) trimEntryLog(c *part.Context) {
	readByAll := len(r.EntryLog.IDs)
	for _, p := range sched.Range(r.Followers) {
		if !p.isAbandoned(c.At) {
			read, _ := r.EntryLog.countChunksUpTo(p.Acked)
			readByAll = min(readByAll, read)
		}
	}
	if readByAll > 0 {
		r.EntryLog.dropOldestChunks(c, readByAll)
		c.Changed()
	}
}

// ackIslandPositions treats the positions that the islands' bridges have polled as acknowledged. It runs once a second, and not with each
// poll, because the slower of an island's two bridges would then cause a snapshot for each entry.
func (r *Room) ackIslandPositions(c *part.Context) {
	var wait time.Duration
	for _, p := range sched.Range(r.Followers) {
		if p.Origin == 0 || p.isAbandoned(c.At) {
			continue
		}
		p.Acked = p.Polled
		wait = max(wait, abandonAfter-c.At.Sub(p.Seen))
	}
	if wait > 0 { // without bridges, nothing else may wake this room
		c.After(silenceTimer, wait)
	}
}

// openRounds lists the rounds whose final sums the lead is waiting for.
type openRounds struct{ Names []string }

func listOpenRounds(c *part.Context) *openRounds {
	var open openRounds
	eachPendingSum(c, func(n *pendingSum) {
		if !n.Request.IsPeek {
			open.Names = append(open.Names, n.Request.Round)
		}
	})
	return &open
}

// dropSettledSum deletes a follower's saved sum if it names players, and the lead is no longer waiting for it.
func (r *Room) dropSettledSum(c *part.Context) {
	last, _ := loadFromTable[roundSum](c, lastTable, "sum")
	isSettled := r.LeadRounds != nil && !slices.Contains(r.LeadRounds.Names, last.Request.Round)
	if isSettled && len(last.Tally.Best) > 0 {
		c.Entries.Delete(lastTable, "sum")
	}
}
