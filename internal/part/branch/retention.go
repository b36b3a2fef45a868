package branch

import (
	"slices"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/part"
)

// This file deletes what a room has stored for its peers, once they no longer need it. Old log entries contain old states of the game. They
// count towards the room's memory limit, and would keep the name of an erased player in every backup.

// abandonAfter is how long an island may be silent before the lead assumes that it will not return. A branch is polled then.
const abandonAfter = time.Hour

func (p *peer) isSilent(now time.Time) bool { return now.Sub(p.Seen) >= abandonAfter }

func (p *peer) isAbandoned(now time.Time) bool { return p.Origin != 0 && p.isSilent(now) }

// scheduleSilenceCheck sets the one timer of all followers to the moment at which the next island, or the next branch with members, will
// have been silent for too long. Nothing else may wake this room.
func (r *Room) scheduleSilenceCheck(c *part.Context) {
	var delays []time.Duration
	for _, p := range sched.Range(r.Followers) {
		switch {
		case p.isAbandoned(c.At), p.Origin == 0 && p.Members == 0:
		case p.isSilent(c.At): // it is being polled
			delays = append(delays, abandonAfter)
		default:
			delays = append(delays, abandonAfter-c.At.Sub(p.Seen))
		}
	}
	if len(delays) > 0 {
		c.After(silenceTimer, slices.Min(delays))
	}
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
	for _, p := range sched.Range(r.Followers) {
		if p.Origin != 0 && !p.isAbandoned(c.At) {
			p.Acked = p.Polled
		}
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
