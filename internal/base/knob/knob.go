// Package knob declares the bounds of queues and batches that the simulator may shrink, so that a dozen players reach them. The idea and
// the name are FoundationDB's. In a server a bound never changes, and users cannot set it.
//
//	var maxQueued = knob.New("relay: queued pushes", 1024, 4)
//
//	if maxQueued.IsReached(len(queue)) { return ErrFull }
//
// A limit that games or clients rely on, such as the size of a frame, is a constant instead.
package knob

import "slices"

// Bound is the limit of a queue or a batch. In a server it is safe for concurrent use. A simulation runs one goroutine at a time.
type Bound struct {
	Name    string // "package: what is counted"
	Default int    // the value in a server
	Min     int    // the smallest value with which the code has to work

	value     int
	onReached func() // nil in a server
}

var all []*Bound

// New declares a bound. Call it only to initialize a package's variable.
func New(name string, defaultValue, minValue int) *Bound {
	b := &Bound{Name: name, Default: defaultValue, Min: minValue, value: defaultValue}
	all = append(all, b)
	return b
}

// All returns the bounds of the program, in the order of their initialization.
func All() []*Bound { return slices.Clone(all) }

// Value returns the limit. Prefer [Bound.IsReached] and [Bound.Clamp], which tell the simulator whether the limit had an effect.
func (b *Bound) Value() int { return b.value }

// IsReached reports whether n is at least the limit.
func (b *Bound) IsReached(n int) bool {
	if n < b.value {
		return false
	}
	if b.onReached != nil {
		b.onReached()
	}
	return true
}

// IsExceeded reports whether n is above the limit.
func (b *Bound) IsExceeded(n int) bool { return b.IsReached(n - 1) }

// Clamp returns n, or the limit if n exceeds it.
func (b *Bound) Clamp(n int) int {
	if b.IsExceeded(n) {
		return b.value
	}
	return n
}

// Override replaces the limit for a simulation, in which onReached is called whenever it is reached. No node may be running.
func (b *Bound) Override(value int, onReached func()) {
	b.value = value
	b.onReached = onReached
}
