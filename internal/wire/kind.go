package wire

// LengthSize is the size of the length before each frame, in bytes.
const LengthSize = 4

// Kind is the type of a frame. It is the first element of the frame's array.
type Kind uint8

// The kinds of frames.
const (
	KindHello   Kind = 1  // client → server: [1, {…}]
	KindWelcome Kind = 2  // server → client: [2, {…}]
	KindCall    Kind = 3  // client → server: [3, ref, topic, event, payload]
	KindReply   Kind = 4  // server → client: [4, ref, status, payload]
	KindPush    Kind = 5  // server → client: [5, topic, offset, event, payload]
	KindPing    Kind = 6  // both: [6, t]
	KindPong    Kind = 7  // both: [7, t]
	KindGoaway  Kind = 8  // server → client: [8, {…}]
	KindBye     Kind = 9  // client → server: [9]
	KindPulse   Kind = 10 // server → client: [10, within_ms]
)

var kindNames = [...]string{"unknown", "HELLO", "WELCOME", "CALL", "REPLY", "PUSH", "PING", "PONG", "GOAWAY", "BYE", "PULSE"}

// String returns the kind's name for documentation, logs and metrics. It is "unknown" for kinds that this version does not know.
func (k Kind) String() string {
	if int(k) < len(kindNames) {
		return kindNames[k]
	}
	return kindNames[0]
}

// FrameKind returns the kind of a frame's body. k is 0 for a number that this version does not know; a later version may use it. ok is
// false when the body is not an array that begins with an integer.
func FrameKind(body []byte) (k Kind, ok bool) {
	if len(body) >= 2 && body[0]&0xf0 == 0x90 && body[0] != 0x90 && body[1] <= byte(KindPulse) {
		return Kind(body[1]), true
	}

	c := NewCursor(body)
	if n, isArray := c.Array(); !isArray || n == 0 {
		return 0, false
	}

	if v, isUint := c.Uint(); isUint {
		if v > uint64(KindPulse) {
			v = 0
		}
		return Kind(v), true
	}

	_, ok = c.Int()
	return 0, ok
}
