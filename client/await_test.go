package client

import (
	"testing"
	"testing/synctest"
)

// awaitOpen waits until n calls are open.
func awaitOpen(t *testing.T, c *Client, n int) {
	t.Helper()
	synctest.Wait()
	if got := queued(c); got != n {
		t.Fatalf("open calls = %d, want %d", got, n)
	}
}

// queued returns how many calls are in the client's queue.
func queued(c *Client) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.calls)
}
