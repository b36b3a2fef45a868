//go:build !linux || race

package actor

import "os"

// PollWaker exists only on Linux.
type PollWaker struct{ *os.File }

// NewPollWaker returns nil.
func NewPollWaker() *PollWaker { return nil }

func (*PollWaker) wait() {}
func (*PollWaker) wake() {}
