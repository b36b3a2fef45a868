//go:build !linux || race

package actor

import "os"

// Bell exists only on Linux.
type Bell struct{ *os.File }

// NewBell returns nil.
func NewBell() *Bell { return nil }

func (*Bell) wait() {}
func (*Bell) ring() {}
