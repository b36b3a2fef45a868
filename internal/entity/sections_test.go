package entity

import "testing"

func FuzzMovedCalls(f *testing.F) {
	f.Add([]byte{})
	f.Add([]byte{0xa1, 'a', 0xa1, 'b', 0xa1, 'c', 1, 2})
	f.Fuzz(func(t *testing.T, b []byte) {
		if n := len(parseMoved(b)); n*5 > len(b) {
			t.Fatalf("%d calls of %d bytes", n, len(b))
		}
	})
}
