package wire

import "testing"

// Ref has a fast path for some integer widths. If it misread one, the gateway would never close those calls.
func TestRef_ReadsEveryWidth(t *testing.T) {
	for _, want := range []uint64{0, 127, 128, 255, 256, 1<<16 - 1, 1 << 16, 1<<32 - 1, 1 << 32, 1<<64 - 1} {
		frames := map[Kind][]byte{KindCall: AppendCall(nil, want, "bank:", "deposit", nil), KindReply: AppendReply(nil, want, nil)}
		for kind, frame := range frames {
			for asked := range frames {
				if got, ok := Ref(frame[LengthSize:], asked); ok != (asked == kind) || ok && got != want {
					t.Errorf("ref %d of kind %d, read as kind %d: Ref = %d, %v; want that ref only if the kinds match", want, kind, asked, got, ok)
				}
			}
		}
	}
}
