package relay

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/envelope"
	"gamed/protocol"
)

func TestACrowdGetsOneWriteAndLeavesACoreFree(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		g.relays.cores = 3
		var all []*socket
		slow := make(chan struct{})
		for i := range uint64(crowd) {
			all = append(all, g.attach(fmt.Sprint("p", i), i+1, 0))
			all[i].pause = slow
		}
		g.push(1)
		time.Sleep(20 * time.Millisecond)
		g.push(2)
		time.Sleep(linger)
		writing := 0
		for _, s := range all {
			if s.paused.Load() {
				writing++
			}
		}
		close(slow)
		synctest.Wait()
		if writing != 2 || all[0].writes != 1 {
			t.Errorf("%d writes at a time, and %d to one socket; want 2 and 1", writing, all[0].writes)
		}
		all[0].want(1, 2)
	})
}

// While one socket's write takes long, other cores serve the rest of a large room. No push overtakes another.
func TestALargeRoomIsWrittenBySeveralCores(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		g.relays.cores = 3
		var all []*socket
		for i := range uint64(4*fanLane + 7) {
			all = append(all, g.attach(fmt.Sprint("p", i), i+1, 0))
		}
		slow := make(chan struct{})
		for _, s := range all {
			s.pause = slow
		}
		g.push(1)
		writing := 0
		for _, s := range all {
			if s.paused.Load() {
				writing++
			}
		}
		if writing != 3 {
			t.Errorf("%d writes at a time, want 3", writing)
		}
		g.relays.Handle(&envelope.Envelope{Kind: envelope.Push, Topic: topic, From: "p0",
			Payload: protocol.AppendPush(nil, topic, 0, "joined", nil)})
		g.push(2)
		close(slow)
		synctest.Wait()
		all[0].want(1, 2)
		for _, s := range all[1:] {
			s.want(1, 0, 2)
		}
	})
}
