package wire

import (
	"encoding/binary"
	"math"

	"gamed/protocol"
)

// The Parse functions read the body of a frame that passed CheckFrame. They return false when the frame is of another kind, when an element
// is missing, or when a field has the wrong type. Each of these means bad_frame. Unknown elements and keys are ignored. If a key is
// duplicated, the last one wins. A key with the value nil counts as missing.

// openFrame returns a cursor positioned after the kind. ok is false when the frame is of another kind or has fewer than minElements
// elements.
func openFrame(body []byte, kind Kind, minElements int) (c Cursor, elements int, ok bool) {
	c = NewCursor(body)
	elements, ok = c.Array()
	if !ok || elements < minElements {
		return c, 0, false
	}
	k, ok := c.Uint()
	return c, elements, ok && k == uint64(kind)
}

var nilValue = []byte{0xc0}

// ParseCall reads a CALL. Ref, topic and event are required. A missing payload becomes nil.
func ParseCall(body []byte) (f Call, ok bool) {
	if !f.Parse(body) {
		return Call{}, false
	}
	return f, true
}

// Parse is ParseCall into existing memory. When it returns false, do not use f.
func (f *Call) Parse(body []byte) (ok bool) {
	if i := f.readHeadFast(body); i > 0 && body[0] == 0x95 {
		end, ok := skipValue(body, i)
		if !ok {
			return false
		}
		f.Payload = body[i:end:end]
		return true
	}

	c, n, ok := openFrame(body, KindCall, 4)
	if !ok || !f.readRefTopicEvent(&c) {
		return false
	}

	f.Payload, ok = c.readOptionalValue(n > 4)
	return ok
}

// readRefTopicEvent reads ref, topic and event in any encoding.
func (f *Call) readRefTopicEvent(c *Cursor) (ok bool) {
	var isUint, isTopic, isEvent bool
	f.Ref, isUint = c.Uint()
	f.Topic, isTopic = c.Text()
	f.Event, isEvent = c.Text()
	return isUint && isTopic && isEvent
}

// readOptionalValue reads the last element of a frame as it is encoded. A missing element is nil.
func (c *Cursor) readOptionalValue(isPresent bool) (encoded []byte, ok bool) {
	if !isPresent {
		return nilValue, true
	}
	return c.Raw()
}

// readHeadFast is the fast path for a usual CALL: it reads everything but the payload in one go. The frame must have four or five elements,
// and topic and event must be shorter than 32 bytes. It returns where the payload begins, which may be the end of body. It returns 0 when
// the frame has another form.
func (f *Call) readHeadFast(body []byte) (payloadStart int) {
	if len(body) < 5 || body[0]&0xfe != 0x94 || body[1] != byte(KindCall) {
		return 0
	}

	switch v := body[2]; {
	case v < 0x80:
		f.Ref = uint64(v)
		payloadStart = 3
	case v == 0xcc:
		f.Ref = uint64(body[3])
		payloadStart = 4
	case v == 0xcd:
		f.Ref = uint64(binary.BigEndian.Uint16(body[3:]))
		payloadStart = 5
	case v == 0xce && len(body) >= 7:
		f.Ref = uint64(binary.BigEndian.Uint32(body[3:]))
		payloadStart = 7
	case v == 0xcf && len(body) >= 11:
		f.Ref = binary.BigEndian.Uint64(body[3:])
		payloadStart = 11
	default:
		return 0
	}

	end := payloadStart + 1
	if payloadStart >= len(body) || body[payloadStart]&0xe0 != 0xa0 || len(body)-end < int(body[payloadStart]&0x1f) {
		return 0
	}

	payloadStart = end + int(body[payloadStart]&0x1f)
	f.Topic = body[end:payloadStart:payloadStart]
	end = payloadStart + 1
	if payloadStart >= len(body) || body[payloadStart]&0xe0 != 0xa0 || len(body)-end < int(body[payloadStart]&0x1f) {
		return 0
	}

	payloadStart = end + int(body[payloadStart]&0x1f)
	f.Event = body[end:payloadStart:payloadStart]
	return payloadStart
}

// ParseReply reads a REPLY. Ref and status are required. A missing payload becomes nil.
func ParseReply(body []byte) (f Reply, ok bool) {
	c, n, ok := openFrame(body, KindReply, 3)
	if !ok {
		return Reply{}, false
	}

	ref, isUint := c.Uint()
	status, isText := c.Text()
	payload, ok := c.readOptionalValue(n > 3)
	if !isUint || !isText || !ok {
		return Reply{}, false
	}
	return Reply{Ref: ref, Status: codeOf(status), Payload: payload}, true
}

// CallRef reads only the ref of a CALL. The payload may break the limits of CheckFrame, so the server can still name the call in its
// error.
func CallRef(body []byte) (ref uint64, ok bool) {
	c, _, ok := openFrame(body, KindCall, 5)
	if !ok {
		return 0, false
	}
	var f Call
	ok = f.readRefTopicEvent(&c)
	return f.Ref, ok
}

// Ref reads the ref of a CALL or a REPLY, and does not check what follows it. ok is false for a frame of another kind.
func Ref(body []byte, kind Kind) (ref uint64, ok bool) {
	if len(body) >= 7 && body[0]&0xfe == 0x94 && body[1] == byte(kind) { // the usual forms
		switch v := body[2]; {
		case v < 0x80:
			return uint64(v), true
		case v == 0xcd:
			return uint64(binary.BigEndian.Uint16(body[3:])), true
		case v == 0xce:
			return uint64(binary.BigEndian.Uint32(body[3:])), true
		}
	}

	c, _, ok := openFrame(body, kind, 3)
	if !ok {
		return 0, false
	}
	return c.Uint()
}

// ParsePush reads a PUSH. Topic, offset and event are required. A missing payload becomes nil.
func ParsePush(body []byte) (f Push, ok bool) {
	c, n, ok := openFrame(body, KindPush, 4)
	if !ok {
		return Push{}, false
	}

	var isTopic, isUint, isEvent bool
	f.Topic, isTopic = c.Text()
	f.Offset, isUint = c.Uint()
	f.Event, isEvent = c.Text()

	f.Payload, ok = c.readOptionalValue(n > 4)
	hasRequired := isTopic && isUint && isEvent
	if !hasRequired || !ok {
		return Push{}, false
	}
	return f, true
}

// ParsePing reads the value t of a PING. It is one encoded value of any type and aliases the body. A missing t becomes nil.
func ParsePing(body []byte) (t []byte, ok bool) { return parseHeartbeat(body, KindPing) }

// ParsePong reads the value t of a PONG, as ParsePing does.
func ParsePong(body []byte) (t []byte, ok bool) { return parseHeartbeat(body, KindPong) }

// PongTime reads the server's time in a PONG, in milliseconds since 1970. ok is false when the PONG has none, as that of a client.
func PongTime(body []byte) (ms int64, ok bool) {
	c, _, ok := openFrame(body, KindPong, 3)
	if !ok || !c.Skip() {
		return 0, false
	}
	return c.Int()
}

// ParsePulse reads the heartbeat interval of a PULSE, in milliseconds. See [AppendPulse].
func ParsePulse(body []byte) (withinMS int64, ok bool) {
	c, _, ok := openFrame(body, KindPulse, 2)
	if !ok {
		return 0, false
	}
	return c.Int()
}

func parseHeartbeat(body []byte, kind Kind) (t []byte, ok bool) {
	c, n, ok := openFrame(body, kind, 1)
	if !ok {
		return nil, false
	}
	return c.readOptionalValue(n > 1)
}

// ParseHello reads a HELLO. Missing fields are zero. The caller must check version, name and token.
func ParseHello(body []byte) (f Hello, ok bool) {
	c, _, ok := openFrame(body, KindHello, 2)
	ok = ok && readMap(&c, func(key []byte) bool { // runs for every login; readInto with a fields map would take twice as long
		switch string(key) {
		case "v":
			return readVersion(&c, &f.V)
		case "name":
			f.HasName = true
			return readText(&c, &f.Name)
		case "token":
			f.HasToken = true
			return readText(&c, &f.Token)
		case "session":
			return readText(&c, &f.Session)
		case "seen":
			return readInto(&c, &f.Seen)
		case "ref":
			return readInto(&c, &f.Ref)
		case "attempt":
			return readInto(&c, &f.Attempt)
		case "pulse":
			return readInto(&c, &f.WantsPulse)
		}
		return c.Skip()
	})
	if !ok {
		return Hello{}, false
	}
	return f, true
}

// ParseWelcome reads a WELCOME. Missing fields are zero.
func ParseWelcome(body []byte) (f Welcome, ok bool) {
	c, _, ok := openFrame(body, KindWelcome, 2)
	limits := fields{"frame": &f.Limits.Frame, "rate": &f.Limits.Rate, "burst": &f.Limits.Burst, "outstanding": &f.Limits.Outstanding}
	if !ok || !readInto(&c, fields{
		"player": &f.Player, "session": &f.Session, "node": &f.Node, "resumed": &f.Resumed, "missed": &f.Missed, "degraded": &f.Degraded,
		"heartbeat_ms": &f.HeartbeatMS, "limits": limits, "ref": &f.Ref, "session_ms": &f.SessionMS, "addrs": &f.Addrs,
		"owner": &f.Owner, "ended": &f.Ended,
	}) {
		return Welcome{}, false
	}
	return f, true
}

// ParseGoaway reads a GOAWAY. Missing fields are zero.
func ParseGoaway(body []byte) (f Goaway, ok bool) {
	c, _, ok := openFrame(body, KindGoaway, 2)
	if !ok || !readInto(&c, fields{"code": (*string)(&f.Code), "reason": &f.Reason, "retry_ms": &f.RetryMS, "addrs": &f.Addrs}) {
		return Goaway{}, false
	}
	return f, true
}

// ParseFailure reads the payload of a REPLY whose status is not ok.
func ParseFailure(payload []byte) (f Failure, ok bool) {
	c := NewCursor(payload)
	ok = readMap(&c, func(key []byte) bool {
		switch string(key) {
		case "message":
			return readText(&c, &f.Message)
		case "retry_ms":
			f.HasRetry = true
			return readInto(&c, &f.RetryMS)
		}
		return c.Skip()
	})
	if !ok {
		return Failure{}, false
	}
	return f, true
}

// readMap calls read for each key of a map whose value is not nil; read must move the cursor past the value. A key that is not a string is
// empty. readMap returns false when there is no map, or when read does.
func readMap(c *Cursor, read func(key []byte) bool) bool {
	n, ok := c.Map()
	for ; ok && n > 0; n-- {
		key, isText := c.Text()
		ok = (isText || c.Skip()) && (c.Nil() || read(key))
	}
	return ok
}

// fields maps each key of a msgpack map to the variable that receives its value. It is slow, so it is used only for the rare frames that
// clients read.
type fields map[string]any

// readInto reads the next value into a variable. It skips the value if into is nil.
func readInto(c *Cursor, into any) (ok bool) {
	var n int
	switch v := into.(type) {
	case fields:
		return readMap(c, func(key []byte) bool { return readInto(c, v[string(key)]) })
	case *string:
		return readText(c, v)
	case *int64:
		*v, ok = c.Int()
	case *uint64:
		*v, ok = c.Uint()
	case *bool:
		*v, ok = c.Bool()
	case *[]string:
		n, ok = c.Array()
		*v = append([]string(nil), make([]string, n)...)
		for i := range *v {
			ok = ok && readText(c, &(*v)[i])
		}
	case *[]Missed:
		n, ok = c.Map()
		*v = append([]Missed(nil), make([]Missed, n)...)
		for i := range *v {
			ok = ok && readText(c, &(*v)[i].Topic) && readInto(c, &(*v)[i].Missed)
		}
	case *[]Seen:
		*v = nil
		for n, ok = c.Map(); ok && n > 0; n-- {
			var s Seen
			ok = readText(c, &s.Topic) && readInto(c, &s.Offset)
			*v = append(*v, s)
		}
	default:
		return c.Skip()
	}
	return ok
}

func readText(c *Cursor, v *string) bool {
	b, ok := c.Text()
	*v = string(b)
	return ok
}

// readVersion reads the protocol version of a HELLO. The version is only compared, so one that is too large for an int64 becomes the
// largest int64.
func readVersion(c *Cursor, v *int64) (ok bool) {
	if *v, ok = c.Int(); !ok {
		*v = math.MaxInt64
		_, ok = c.Uint()
	}
	return ok
}

// knownCodes interns the codes, so that parsing a reply does not allocate.
var knownCodes = func() map[string]protocol.Code {
	codes := map[string]protocol.Code{}
	for _, code := range protocol.Codes() {
		codes[string(code)] = code
	}
	return codes
}()

// codeOf returns the code with the name b. It does not allocate for known codes.
func codeOf(b []byte) protocol.Code {
	if string(b) == string(protocol.CodeOK) {
		return protocol.CodeOK
	}
	if code, isKnown := knownCodes[string(b)]; isKnown {
		return code
	}
	return protocol.Code(b)
}
