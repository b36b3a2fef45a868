package client

import (
	"runtime"
	"testing"
	"time"
)

// awaitOpen waits until n calls are open.
func awaitOpen(t *testing.T, c *Client, n int) {
	t.Helper()
	for deadline := time.Now().Add(10 * time.Second); time.Now().Before(deadline); runtime.Gosched() {
		if queued(c) == n {
			return
		}
	}
	t.Fatalf("never %d calls open", n)
}

// queued returns how many calls are in the client's queue.
func queued(c *Client) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.calls)
}
