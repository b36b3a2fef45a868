package stoppage

import (
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// Record is the persisted form of a Clock, for the room's next owner. Times are Unix nanoseconds.
type Record struct {
	BookedUntil  int64  `msgpack:"booked_until"`
	StoppedSince int64  `msgpack:"stopped_since"` // 0: the clock runs
	Countdowns   []byte `msgpack:"countdowns"`    // countdownRecords, encoded by envelope.AppendItem

	ReturnTimeLeft time.Duration `msgpack:"return_time_left"` // from BookedUntil on; 0 if no player is awaited
}

type countdownRecord struct {
	Key       Key           `msgpack:"key"`
	StartedAt int64         `msgpack:"started_at"`
	Length    time.Duration `msgpack:"length"`
	Played    time.Duration `msgpack:"played"`
	Stoppage  time.Duration `msgpack:"stoppage"`
	Excused   []byte        `msgpack:"excused"` // empty: no partition

	OpeningLag     time.Duration `msgpack:"opening_lag"`
	SlowestLag     time.Duration `msgpack:"slowest_lag"`
	HadClosingTime bool          `msgpack:"was_cut_off"`
}

// Record returns the state to save.
func (c *Clock) Record() (r Record) {
	if !c.stoppedSince.IsZero() {
		r.StoppedSince = c.stoppedSince.UnixNano()
	}
	if c.IsAwaitingPlayers() {
		r.ReturnTimeLeft = c.returnWait.end().Sub(c.bookedUntil)
	}
	if len(c.countdowns) > 0 || r.StoppedSince != 0 {
		r.BookedUntil = c.bookedUntil.UnixNano()
	}

	for _, cd := range c.countdowns {
		saved := countdownRecord{Key: cd.Key, StartedAt: cd.StartedAt.UnixNano(), Length: cd.Length, Played: cd.Played, Stoppage: cd.Stoppage,
			OpeningLag: cd.openingLag, SlowestLag: cd.slowestLag, HadClosingTime: cd.HadClosingTime}
		if !cd.Excused.Empty() {
			saved.Excused = cd.Excused[:]
		}
		r.Countdowns = envelope.AppendItem(r.Countdowns, &saved)
	}
	return r
}

// Restore continues from a Record. Nobody knows what happened since the Record was made, so that time counts as an outage. A countdown that
// had already expired waits once more for the players' outstanding calls, because a power cut may have undone their effects. After an error
// the clock has only the countdowns that precede the corrupt entry.
func (c *Clock) Restore(now time.Time, r *Record) error {
	*c = Clock{}
	list, err := envelope.Items[countdownRecord](r.Countdowns)
	if r.BookedUntil == 0 {
		return err
	}

	c.phase = scheduled
	c.bookedUntil = earlier(time.Unix(0, r.BookedUntil), now) // after a restart of all nodes, the cluster's clock may be behind
	c.dueAt = c.bookedUntil
	if r.ReturnTimeLeft > 0 {
		c.returnWait.deadline = c.bookedUntil.Add(r.ReturnTimeLeft)
	}
	c.RecordOutage(now)
	if r.StoppedSince != 0 {
		c.stoppedSince = earlier(time.Unix(0, r.StoppedSince), now)
	}

	for _, saved := range list {
		var excused shard.PartitionSet
		copy(excused[:], saved.Excused)
		phase := started
		if saved.OpeningLag > 0 { // it must not count again after each move
			phase = running
		}
		c.countdowns = append(c.countdowns, &Countdown{Key: saved.Key, StartedAt: earlier(time.Unix(0, saved.StartedAt), now),
			Length: saved.Length, Played: saved.Played, Stoppage: saved.Stoppage, Excused: excused, phase: phase,
			openingLag: saved.OpeningLag, slowestLag: saved.SlowestLag, HadClosingTime: saved.HadClosingTime})
	}
	return err
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
