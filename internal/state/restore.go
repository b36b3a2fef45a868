package state

import (
	"bytes"
	"errors"
	"fmt"
	"time"

	"gamed/internal/entity/part"
	"gamed/protocol"
)

// Restore gives a game's part its snapshot, and returns the part. If the part fails or panics, Restore returns the error and a stand-in.
// The stand-in answers unavailable and keeps the snapshot, so that a repaired version of the game finds it.
func Restore(part part.Player, snapshot []byte) (restored part.Player, err error) {
	defer func() {
		if cause := recover(); cause != nil {
			err = fmt.Errorf("panic: %v", cause)
		}
		if err != nil {
			restored = Unreadable(bytes.Clone(snapshot))
		}
	}()
	return part, part.Restore(snapshot)
}

// Unreadable stands in for a part that cannot read its snapshot.
type Unreadable []byte

// Call implements part.Player.
func (Unreadable) Call(c *part.Context, _ *part.Message) {
	c.Fail(protocol.CodeUnavailable, "this version of the game cannot read the saved state")
}

// Snapshot implements part.Stater.
func (u Unreadable) Snapshot(dst []byte) []byte { return append(dst, u...) }

// Restore implements part.Stater.
func (Unreadable) Restore([]byte) error { return errors.ErrUnsupported }

// Timer implements part.Timed. It sets the timer again, so that the repaired version gets it.
func (Unreadable) Timer(c *part.Context, name string) { c.After(name, 10*time.Second) }

// Delivered implements part.Deliverer. It fails, because the server then keeps the outcome. Otherwise a refused payment would never come
// back.
func (Unreadable) Delivered(*part.Context, *part.Delivery) {
	panic("this version of the game cannot read the saved state")
}
