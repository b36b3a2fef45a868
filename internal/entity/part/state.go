package part

import (
	"errors"

	"gamed/protocol"
)

// StateReader reads a snapshot back, value by value, in the order in which Snapshot appended them with protocol's Append functions. It
// remembers the first error, so Restore can read everything and then check Err once. After an error all reads return zero values. It is
// safe on bytes that nobody has checked.
type StateReader struct {
	cur protocol.Cursor
	bad bool
}

// ReadState starts at the first value of b. It does not keep b after the last read.
func ReadState(b []byte) *StateReader { return &StateReader{cur: protocol.NewCursor(b)} }

// ErrState says that the bytes given to Restore are not a state of this part.
var ErrState = errors.New("state: malformed")

// Err returns ErrState when a read found a value of another type than expected, or no value.
func (r *StateReader) Err() error {
	if r.bad {
		return ErrState
	}
	return nil
}

// Int reads a whole number.
func (r *StateReader) Int() int64 {
	if r.bad {
		return 0
	}
	n, ok := r.cur.Int()
	r.bad = !ok
	return n
}

// Text reads a msgpack str or bin.
func (r *StateReader) Text() string { return string(r.bytes()) }

// Bytes reads a msgpack str or bin. The result is a copy.
func (r *StateReader) Bytes() []byte { return append([]byte(nil), r.bytes()...) }

func (r *StateReader) bytes() []byte {
	if r.bad {
		return nil
	}
	s, ok := r.cur.Text()
	r.bad = !ok
	return s
}

// Bool reads true or false.
func (r *StateReader) Bool() bool {
	if r.bad {
		return false
	}
	v, ok := r.cur.Bool()
	r.bad = !ok
	return ok && v
}

// Len reads the length of an array and fails when it is above limit. The caller then reads the array's values.
func (r *StateReader) Len(limit int) int {
	if r.bad {
		return 0
	}
	n, ok := r.cur.Array()
	if r.bad = !ok || n < 0 || n > limit; r.bad {
		return 0
	}
	return n
}
