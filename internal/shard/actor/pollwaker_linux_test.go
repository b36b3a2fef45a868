//go:build !race

package actor

import (
	"testing"
	"time"

	"gamed/internal/testkit"
)

// No item is missed, whether it comes before WaitOnPoller, at its beginning, or later.
func TestWaitOnPoller_MissesNoItem(t *testing.T) {
	m := NewMailbox[int]()
	waker := NewPollWaker()
	took := make(chan int)
	defer waker.Close()

	go func() {
		defer close(took)
		var batch []int
		for ok := true; ok; {
			m.WaitOnPoller(waker)
			if batch, ok = m.Take(batch, nil); len(batch) > 0 {
				took <- batch[0]
			}
		}
	}()

	for i := range 2000 {
		testkit.Must(t, m.PutAlways(i))
		if <-took != i {
			t.Fatalf("Take did not return item %d", i)
		}
	}

	m.Close()
	<-took
	testkit.Must(t, waker.SetReadDeadline(time.Now().Add(time.Millisecond)))
	NewMailbox[int]().WaitOnPoller(waker)
}
