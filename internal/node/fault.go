package node

import (
	"os"
	"strconv"
	"strings"
	"sync/atomic"

	"gamed/internal/shard"
)

// faultHook lets tests kill the process at a given step of a partition's move. It is nil unless GAMED_FAULT=POINT:N:kill is set: then the
// process kills itself, as kill -9 would, when it reaches the point for the Nth time. A point is a change of this node's role for some
// partition, written OLD-NEW. The roles are nothing, filling (catching up), copy and owner. The points in the order of a move:
// nothing-filling, filling-copy, copy-owner, owner-copy, copy-nothing.
var faultHook = parseFaultHook(os.Getenv("GAMED_FAULT"), func() {
	if self, err := os.FindProcess(os.Getpid()); err == nil {
		_ = self.Kill()
	}
})

func triggerFaultPoints(old, t *shard.Table, self shard.NodeID) {
	if faultHook == nil {
		return
	}

	before := old.Roles(self)
	points := map[string]bool{}
	for p, role := range t.Roles(self) {
		points[before[p].String()+"-"+role.String()] = true
	}
	for point := range points {
		faultHook(point)
	}
}

// parseFaultHook parses the value of GAMED_FAULT. An invalid value means no fault.
func parseFaultHook(setting string, kill func()) func(point string) {
	words := strings.Split(setting, ":")
	if len(words) != 3 || words[2] != "kill" {
		return nil
	}

	n, err := strconv.ParseInt(words[1], 10, 64)
	if err != nil || n < 1 {
		return nil
	}

	var count atomic.Int64
	return func(point string) {
		if point == words[0] && count.Add(1) == n {
			kill()
		}
	}
}
