package envelope

import (
	"bytes"
	"errors"
	"net/netip"
	"reflect"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
	"pgregory.net/rapid"

	"gamed/internal/part"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// drawn generates envelopes of every shape. Each field is absent in half of them.
func drawn() *rapid.Generator[Envelope] {
	return rapid.Custom(func(t *rapid.T) Envelope {
		some := func(name string) bool { return rapid.Bool().Draw(t, "has "+name) }
		text := func(name string) string {
			if !some(name) {
				return ""
			}
			return rapid.String().Draw(t, name)
		}

		number := func(name string, limit uint64) uint64 {
			if !some(name) {
				return 0
			}
			return rapid.Uint64Range(0, limit).Draw(t, name)
		}

		e := Envelope{
			Kind:      Kind(rapid.IntRange(1, int(kindCount)-1).Draw(t, "kind")),
			Partition: uint16(number("part", 1<<16-1)), Term: number("term", 1<<64-1), Conn: number("conn", 1<<64-1),
			Key: text("key"), Flags: Flags(number("flags", 1<<64-1)), Hops: uint8(number("hops", 255)), Ref: number("ref", 1<<64-1),
			TTL: time.Duration(number("ttl", 1<<40)) * time.Millisecond, Offset: number("offset", 1<<64-1),
			Age: time.Duration(number("age", 1<<40)) * time.Millisecond, Received: number("received", 1<<64-1),
			Room:    part.Incarnation(number("room", 1<<64-1)),
			Attempt: number("attempt", 1<<64-1), Class: part.Class(number("class", 255)), Claims: text("claims"),
			Topic: text("topic"), Event: text("event"), From: text("from"), FromTopic: text("fromTopic"), Role: text("role"),
			Node: NodeID{text("node"), number("boot", 1<<64-1)}, Session: text("session"), FromTerm: number("fromTerm", 1<<64-1),
		}

		if some("payload") {
			e.Payload = rapid.SliceOf(rapid.Byte()).Draw(t, "payload")
		}
		return e
	})
}

// same compares what is encoded: an empty payload equals no payload.
func same(a, b Envelope) bool {
	if len(a.Payload) == 0 && len(b.Payload) == 0 {
		a.Payload, b.Payload = nil, nil
	}
	return reflect.DeepEqual(a, b)
}

func TestEnvelope_RoundTrip(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		e := drawn().Draw(t, "envelope")
		before := []byte("before")
		b := e.Append(before)
		if !bytes.HasPrefix(b, []byte("before")) {
			t.Fatal("Append overwrote the existing bytes")
		}
		got := Envelope{Session: "of the last message", Hops: 3, Node: NodeID{"x", 1}} // Decode must reset a reused envelope
		if err := got.Decode(b[len("before"):]); err != nil {
			t.Fatalf("Decode of %+v: %v", e, err)
		}
		if !same(got, e) {
			t.Fatalf("round trip:\ngot  %+v\nwant %+v", got, e)
		}
	})
}

func TestDecode_RejectsTruncation(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		e := drawn().Draw(t, "envelope")
		b := e.Append(nil)
		var got Envelope
		if err := got.Decode(b[:rapid.IntRange(0, len(b)-1).Draw(t, "cut")]); err == nil {
			t.Fatal("Decode of a truncated envelope = nil, want an error")
		}
		if err := got.Decode(append(b, 0xc0)); !errors.Is(err, wire.ErrTrailing) {
			t.Fatalf("Decode with trailing bytes = %v, want ErrTrailing", err)
		}
	})
}

// A client chooses the names of its events. Whatever a gateway sends must not look malformed to the owner, which would then close the
// link.
func TestDecode_AcceptsLongStrings(t *testing.T) {
	long := strings.Repeat("x", protocol.MaxFrameIn)
	e := Envelope{Kind: Call, Key: "chat/lobby", Topic: long, Event: long, From: long, FromTopic: long, Role: long, Session: long,
		Node: NodeID{long, 1}}
	var got Envelope
	if err := got.Decode(e.Append(nil)); err != nil || !same(got, e) {
		t.Fatalf("an envelope with long strings did not survive a round trip (err = %v)", err)
	}
}

func TestTTL_RoundsUp(t *testing.T) {
	for ttl, want := range map[time.Duration]time.Duration{
		-time.Second: 0, 0: 0, 1: time.Millisecond, time.Millisecond: time.Millisecond, time.Millisecond + 1: 2 * time.Millisecond,
		1<<63 - 1: maxTTL * time.Millisecond,
	} {
		e := Envelope{Kind: Call, TTL: ttl}
		var got Envelope
		if err := got.Decode(e.Append(nil)); err != nil || got.TTL != want {
			t.Errorf("TTL %v arrives as %v (%v), want %v", ttl, got.TTL, err, want)
		}
	}
}

func TestDecode_IgnoresUnknownFields(t *testing.T) {
	e := Envelope{Kind: Call, Key: "player/ann", Claims: "last"}
	b := e.Append(nil)
	grown := wire.AppendArray(nil, fields+2)
	grown = append(grown, b[3:]...) // the array header takes 3 bytes
	grown = wire.AppendStr(grown, "new")
	grown = wire.AppendMap(grown, 0)
	var got Envelope
	before := UnknownFields.Load()

	if err := got.Decode(grown); err != nil || !same(got, e) {
		t.Fatalf("Decode = %+v, %v; want %+v", got, err, e)
	}

	var old struct{ List []int }
	for _, m := range []map[string]any{{"List": []int{1, 2}}, {"List": []int{1, 2}, "new": true}} {
		if err := Unmarshal(Marshal(m), &old); err != nil || len(old.List) != 2 {
			t.Fatalf("Unmarshal(%v) = %+v, %v; want List [1 2]", m, old, err)
		}
	}

	if n := UnknownFields.Load() - before; n != 2 {
		t.Errorf("UnknownFields grew by %d, want 2", n)
	}
}

func TestDecode_RejectsMalformed(t *testing.T) {
	base := func(kind, part any) []byte {
		b := wire.AppendArray(nil, 6)
		for _, v := range []any{kind, part} {
			switch v := v.(type) {
			case int:
				b = wire.AppendInt(b, int64(v))
			case string:
				b = wire.AppendStr(b, v)
			}
		}
		b = wire.AppendUint(wire.AppendUint(b, 0), 0)
		return wire.AppendBin(wire.AppendStr(b, ""), nil)
	}

	for name, tt := range map[string]struct {
		b    []byte
		want error
	}{
		"kind 0":           {base(0, 0), ErrFormat},
		"kind too large":   {base(int(kindCount), 0), ErrKind},
		"kind 256":         {base(256, 0), ErrKind},
		"another shape":    {[]byte{0x92, 0x7f, 0x80}, ErrKind},
		"negative kind":    {base(-1, 0), ErrFormat},
		"text for a kind":  {base("x", 0), ErrFormat},
		"part too large":   {base(1, 1<<16), ErrFormat},
		"an empty array":   {wire.AppendArray(nil, 0), ErrFormat},
		"five elements":    {append(wire.AppendArray(nil, 5), 1, 0, 0, 0, 0xa0), ErrFormat},
		"a map":            {wire.AppendMap(nil, 0), ErrFormat},
		"nothing":          {nil, wire.ErrTruncated},
		"a bomb":           {[]byte{0xdd, 0xff, 0xff, 0xff, 0xff}, nil},
		"deep":             {bytes.Repeat([]byte{0x91}, 65<<10), wire.ErrDepth},
		"over the maximum": {make([]byte, MaxSize+1), ErrFormat},
	} {
		var e Envelope
		err := e.Decode(tt.b)
		if err == nil || tt.want != nil && !errors.Is(err, tt.want) {
			t.Errorf("%s: Decode = %v, want %v", name, err, tt.want)
		}
	}

	var ok Envelope
	if err := ok.Decode(base(1, 1<<16-1)); err != nil {
		t.Fatalf("Decode of a valid envelope = %v, want nil", err)
	}
}

func TestKind_AllHaveNames(t *testing.T) {
	seen := map[string]Kind{}
	for k := Kind(1); k < kindCount; k++ {
		name := k.String()
		if old, twice := seen[name]; name == "" || strings.HasPrefix(name, "kind(") || twice {
			t.Errorf("Kind(%d).String = %q, want a unique name (also used by kind %d)", k, name, old)
		}
		seen[name] = k
	}

	if Kind(0).ToEntity() || Kind(0).String() != "kind(0)" || kindCount.String() == "" {
		t.Error("kind 0 or kindCount is not handled as an invalid kind")
	}
}

func FuzzDecode(base *testing.F) {
	f := tier.NewFuzzer(base)
	e := Envelope{Kind: Frames, Partition: 1020, Term: 7, Conn: 99, Key: "player/ann", Payload: []byte{1, 2, 3}}
	f.Add(e.Append(nil))
	e = Envelope{Kind: Call, Key: "chat/lobby", Session: "s", Node: NodeID{"a", 1 << 60}, TTL: time.Second, Flags: 1, Hops: 2}
	f.Add(e.Append(nil))
	f.Add([]byte{0xdd, 0xff, 0xff, 0xff, 0xff})

	for _, class := range []part.Class{part.ClassDroppable, part.ClassLatest, 3} {
		e = Envelope{Kind: Push, Topic: "chat:lobby", From: "ann", Payload: []byte{1, 2, 3}}
		e.SetClass(class, strings.Repeat("k", part.MaxLatestKey-2+int(class)))
		f.Add(e.Append(nil))
	}

	f.Fuzz(func(t *testing.T, b []byte) {
		var e, again Envelope
		if e.Decode(b) != nil {
			return
		}
		wire := e.Append(nil)
		if err := again.Decode(wire); err != nil || !same(e, again) {
			t.Fatalf("%x was decoded to %+v, written as %x, and read as %+v (%v)", b, e, wire, again, err)
		}
		if class, key := e.PushClass(); class > part.ClassLatest || len(key) > part.MaxLatestKey ||
			class != part.ClassKept && (e.Kind != Push || e.Offset != 0) {
			t.Fatalf("PushClass of %+v = %d with a key of %d bytes, which is invalid for this envelope", e, class, len(key))
		}
	})
}

var hot = Envelope{Kind: Frames, Partition: 512, Term: 12, Conn: 1 << 40, Key: "player/somebody", Payload: make([]byte, 64)}

func TestFrames_DoNotAllocate(t *testing.T) {
	var dst []byte
	var e Envelope
	round := func() {
		dst = hot.Append(dst[:0])
		if err := e.Decode(dst); err != nil {
			t.Fatal(err)
		}
	}

	round()
	if n := testing.AllocsPerRun(100, round); n != 0 {
		t.Fatalf("allocations per Append and Decode = %v, want 0", n)
	}
}

func BenchmarkAppend(b *testing.B) {
	b.ReportAllocs()
	var dst []byte
	for b.Loop() {
		dst = hot.Append(dst[:0])
	}
}

func BenchmarkDecode(b *testing.B) {
	b.ReportAllocs()
	wire := hot.Append(nil)
	var e Envelope
	for b.Loop() {
		if err := e.Decode(wire); err != nil {
			b.Fatal(err)
		}
	}
}

func TestItems_ReturnsPrefixBeforeCorruption(t *testing.T) {
	var list []byte
	for i := range 2 * protocol.MaxValues {
		list = AppendItem(list, NodeID{"a", uint64(i)})
	}
	items, err := Items[NodeID](append(list, 0xc1))
	if err == nil || len(items) != 2*protocol.MaxValues || items[7] != (NodeID{"a", 7}) {
		t.Errorf("Items = %d items, %v; want %d and an error", len(items), err, 2*protocol.MaxValues)
	}
}

func TestSummary_OmitsClientAddress(t *testing.T) {
	hello := Envelope{Kind: Hello}
	hello.SetIdentity(part.Identity{Network: netip.MustParseAddr("192.0.2.1")})
	if got := hello.Summary(); got != "hello" {
		t.Errorf("Summary = %q, want hello", got)
	}
}
