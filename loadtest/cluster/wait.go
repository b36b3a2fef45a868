package cluster

import (
	"context"
	"errors"
	"time"

	"gamed/internal/wait"
)

// Poll calls try until it returns nil. When the limit has passed or ctx has ended, Poll returns the last error. The pause between two calls
// grows from 2 ms to 50 ms, so that short waits end soon and long ones cost little. A slow call is followed by a pause as long, up to 1 s.
func Poll(ctx context.Context, limit time.Duration, try func() error) error {
	end := time.Now().Add(limit)
	for pause := 2 * time.Millisecond; ; pause = min(2*pause, 50*time.Millisecond) {
		began := time.Now()
		err := try()
		if err == nil || time.Now().After(end) {
			return err
		}
		if !wait.Sleep(ctx, max(pause, min(time.Since(began), time.Second))) {
			return err
		}
	}
}

// errNotYet says that a condition does not hold yet.
var errNotYet = errors.New("not yet")

// Within is Poll for a condition. It reports whether the condition became true.
func Within(ctx context.Context, limit time.Duration, isTrue func() bool) bool {
	return Poll(ctx, limit, func() error {
		if isTrue() {
			return nil
		}
		return errNotYet
	}) == nil
}
