//go:build integration

package faults

import (
	"context"
	"fmt"
	"strings"
	"time"

	"gamed/client"
	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/part"
	"gamed/internal/testkit"
)

// servedOverDetour checks, right after the link between b and c was cut, that the players on both nodes are served.
func (w *world) servedOverDetour(ctx context.Context) error {
	limited, cancel := context.WithTimeout(ctx, testkit.Deadline(15*time.Second))
	defer cancel()

	for i := range 40 {
		at := []string{"b", "c"}[i%2]
		c, err := client.Dial(limited, []string{at}, client.Options{Name: fmt.Sprint("detour", i), Dialer: w.nodes.Dial})
		if err == nil {
			_, err = c.Call(limited, "bank:", "deposit", part.NewMap().Int("amount", 1))
			_ = c.Close()
		}
		if err != nil {
			return fmt.Errorf("player %d on %s is not served: %w", i, at, err)
		}
	}

	w.note("40 players on b and c were served")
	return w.awaitDetour(ctx, true)
}

// awaitDetour waits until the verdict of node a names the detour from b to c, or no longer names it.
func (w *world) awaitDetour(ctx context.Context, want bool) error {
	return wait.Poll(ctx, 20*time.Second, func() error {
		var v admin.Verdict
		err := w.get(ctx, "a", "/api/v1/verdict", &v)
		if err == nil && strings.Contains(fmt.Sprint(v), "node b needs a detour: it reaches c via") == want {
			w.note("verdict: %v", v)
			return nil
		}
		return fmt.Errorf("want detour %v; the verdict is %v (%w)", want, v, err)
	})
}
