package relay

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/wire"
)

func TestFanout_OneWriteForCrowd(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		var all []*socket
		for i := range uint64(largeRoomMembers.Value()) {
			all = append(all, batch.attach(fmt.Sprint("p", i), i+1, 0))
		}
		for offset := range uint64(3) { // the burst lasts longer than one wait
			batch.push(offset + 1)
			time.Sleep(coalesceDelay * 3 / 4)
		}
		time.Sleep(coalesceDelay)
		synctest.Wait()
		if all[0].writes != 1 {
			t.Errorf("%d writes to one socket, want 1", all[0].writes)
		}
		all[0].want(1, 2, 3)

		for offset := range uint64(2 * maxCoalesceWaits) {
			batch.push(offset + 4)
			time.Sleep(coalesceDelay * 3 / 4)
		}
		synctest.Wait()
		if all[0].writes != 1 {
			t.Errorf("%d further writes, want 1: an endless burst must not delay pushes indefinitely", all[0].writes)
		}
	})
}

// While one socket's write takes long, other cores serve the rest of a large room. No push overtakes another.
func TestFanout_LargeRoomUsesSeveralCores(t *testing.T) {
	relayed(t, func(t *testing.T, batch *gate) {
		batch.relays.cores = 3
		var all []*socket
		for i := range uint64(4*socketsPerWriter.Value() + 7) {
			all = append(all, batch.attach(fmt.Sprint("p", i), i+1, 0))
		}

		slow := make(chan struct{})
		for _, s := range all {
			s.pause = slow
		}

		batch.push(1)
		writing := 0
		for _, s := range all {
			if s.paused.Load() {
				writing++
			}
		}

		if writing != 3 {
			t.Errorf("%d writes at a time, want 3", writing)
		}

		batch.relays.Handle(&envelope.Envelope{Kind: envelope.Push, Topic: topic, From: "p0",
			Payload: wire.AppendPush(nil, topic, 0, "joined", nil)})
		batch.push(2)
		close(slow)
		synctest.Wait()
		all[0].want(1, 2)

		for _, s := range all[1:] {
			s.want(1, 0, 2)
		}
	})
}
