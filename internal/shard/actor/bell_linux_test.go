//go:build !race

package actor

import (
	"testing"
	"time"

	"gamed/test/testkit"
)

// No item is slept through, whether it comes before the doze, at its beginning, or later.
func TestDozeEnds(t *testing.T) {
	m, bell, took := NewMailbox[int](), NewBell(), make(chan int)
	defer bell.Close()
	go func() {
		defer close(took)
		var batch []int
		for ok := true; ok; {
			m.Doze(bell)
			if batch, ok = m.Take(batch, nil); len(batch) > 0 {
				took <- batch[0]
			}
		}
	}()
	for i := range 2000 {
		if testkit.Must(t, m.PutAlways(i)); <-took != i {
			t.Fatal("another item came")
		}
	}
	m.Close()
	<-took
	testkit.Must(t, bell.SetReadDeadline(time.Now().Add(time.Millisecond)))
	NewMailbox[int]().Doze(bell)
}
