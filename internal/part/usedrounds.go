package part

import (
	"fmt"
	"time"
)

// A room remembers the names of so many closed rounds, for so long. Players keep their additions for a week.
const (
	MaxUsedRounds = 1024
	usedRoundTTL  = 30 * 24 * time.Hour
)

// usedRoundsTable has the names of closed rounds as its keys. A score is the negated Unix time in seconds, so the oldest has the rank 1.
const usedRoundsTable = ".rounds"

// UsedRounds lists the names of the rounds that a room has closed. Nodes and players still have their additions, so a second round with
// such a name would get the result of the first.
type UsedRounds struct{ Entries Entries }

// Has reports whether the round has closed recently.
func (u UsedRounds) Has(round string) bool {
	_, ok := u.Entries.Get(usedRoundsTable, round)
	return ok
}

// Add records that a round has closed, and drops the names that exceed the limits. It is idempotent.
func (u UsedRounds) Add(now time.Time, round string) {
	if u.Has(round) {
		return
	}

	u.Entries.Each(usedRoundsTable, func(oldest Entry) bool {
		isDropped := u.Entries.Len(usedRoundsTable) >= MaxUsedRounds || now.Sub(time.Unix(-oldest.Score, 0)) > usedRoundTTL
		if isDropped {
			u.Entries.Delete(usedRoundsTable, oldest.Key)
		}
		return isDropped
	})
	u.Entries.Put(usedRoundsTable, Entry{Key: round, Score: -now.Unix()})
}

// UsedRoundError returns the cause of the panic of a handler that uses a round's name again.
func UsedRoundError(round string) error {
	return fmt.Errorf("game: this room has used the round %q before: get an unused name from NewRound", round)
}
