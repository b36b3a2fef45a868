package client

import "testing"

func TestOffsets_OvertakenPushIsNoDuplicate(t *testing.T) {
	o := topicOffsets{}
	o.recordJoinOffset("chat:a", 3, 0)
	o.recordJoinOffset("chat:a", 5, 3)
	for _, push := range []struct {
		offset      uint64
		isOvertaken bool
	}{{3, false}, {4, true}, {4, false}, {5, true}, {5, false}} {
		if got := o.takeOvertaken("chat:a", push.offset); got != push.isOvertaken {
			t.Errorf("takeOvertaken(%d) = %t, want %t", push.offset, got, push.isOvertaken)
		}
	}
}
