package measure

import (
	"testing"
	"time"
)

func TestPauseLog_LeavesPauseOutOfWait(t *testing.T) {
	var log pauseLog
	due := time.Now()
	log.beat(due.Add(time.Second))
	now := due.Add(4 * time.Second)
	for _, when := range []string{"before", "after"} {
		if got := log.runningTime(due, now); got != time.Second {
			t.Errorf("%s the next beat: runningTime = %v, want 1s", when, got)
		}
		log.beat(now)
	}
}
