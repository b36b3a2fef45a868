package wire

import (
	"bytes"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"strconv"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"gamed/internal/testkit/tier"
)

func TestJSONToMsgpack(t *testing.T) {
	for _, tc := range []struct {
		json string
		want []byte
		err  error
	}{
		{`null`, []byte{0xc0}, nil},
		{` true `, []byte{0xc3}, nil},
		{`false`, []byte{0xc2}, nil},
		{`0`, []byte{0}, nil},
		{`-0`, []byte{0}, nil},
		{`-1`, []byte{0xff}, nil},
		{`255`, []byte{0xcc, 0xff}, nil},
		{`9223372036854775808`, AppendUint(nil, 1<<63), nil},
		{`18446744073709551615`, AppendUint(nil, math.MaxUint64), nil},
		{`18446744073709551616`, nil, ErrNumber},
		{`99999999999999999999999999`, nil, ErrNumber},
		{`-9223372036854775808`, AppendInt(nil, math.MinInt64), nil},
		{`-9223372036854775809`, nil, ErrNumber},
		{`1.0`, AppendFloat(nil, 1), nil},
		{`1e2`, AppendFloat(nil, 100), nil},
		{`-0.0`, AppendFloat(nil, math.Copysign(0, -1)), nil},
		{`1E+2`, AppendFloat(nil, 100), nil},
		{`1.5e-3`, AppendFloat(nil, 0.0015), nil},
		{`1e400`, nil, ErrNumber},
		{`1e-400`, AppendFloat(nil, 0), nil},
		{`01`, nil, ErrJSON},
		{`1.`, nil, ErrJSON},
		{`.5`, nil, ErrJSON},
		{`+1`, nil, ErrJSON},
		{`-`, nil, ErrJSON},
		{`1e`, nil, ErrJSON},
		{`1e+`, nil, ErrJSON},
		{`0x10`, nil, ErrJSON},
		{`NaN`, nil, ErrJSON},
		{`nul`, nil, ErrJSON},
		{`truex`, nil, ErrJSON},
		{`""`, []byte{0xa0}, nil},
		{`"a\"\\\/\b\f\n\r\t"`, AppendStr(nil, "a\"\\/\b\f\n\r\t"), nil},
		{`"\u00e9\u20AC"`, AppendStr(nil, "é€"), nil},
		{`"\ud83d\ude00"`, AppendStr(nil, "😀"), nil},
		{`"\ud83d"`, AppendStr(nil, "\ufffd"), nil},
		{`"\ud83d\u0041"`, AppendStr(nil, "\ufffdA"), nil},
		{`"\ude00\ud83d"`, AppendStr(nil, "\ufffd\ufffd"), nil},
		{`"\ud83d\ud83d\ude00"`, AppendStr(nil, "\ufffd😀"), nil},
		{`"\u0000"`, AppendStr(nil, "\x00"), nil},
		{`"` + strings.Repeat(`\n`, 40) + `"`, AppendStr(nil, strings.Repeat("\n", 40)), nil},
		{`"` + strings.Repeat(`\n`, 300) + `"`, AppendStr(nil, strings.Repeat("\n", 300)), nil},
		{`"\x"`, nil, ErrJSON},
		{`"\u12g4"`, nil, ErrJSON},
		{`"\u12`, nil, ErrJSON},
		{`"\`, nil, ErrJSON},
		{`"abc`, nil, ErrJSON},
		{"\"a\tb\"", nil, ErrJSON},
		{"\"a\nb\"", nil, ErrJSON},
		{"\"\xff\"", nil, ErrUTF8},
		{"\"\xed\xa0\x80\"", nil, ErrUTF8},
		{`"` + "\ufffd" + `"`, AppendStr(nil, "\ufffd"), nil},
		{`[]`, []byte{0x90}, nil},
		{`{}`, []byte{0x80}, nil},
		{` [ 1 , 2 ] `, []byte{0x92, 1, 2}, nil},
		{`{"a":[{"b":{}}],"a":1}`, append([]byte{0x82, 0xa1, 'a', 0x91, 0x81, 0xa1, 'b', 0x80}, 0xa1, 'a', 1), nil},
		{`[1,]`, nil, ErrJSON},
		{`[,1]`, nil, ErrJSON},
		{`[1 2]`, nil, ErrJSON},
		{`[1}`, nil, ErrJSON},
		{`[}`, nil, ErrJSON},
		{`{]`, nil, ErrJSON},
		{`{"a":1]`, nil, ErrJSON},
		{`{"a"}`, nil, ErrJSON},
		{`{"a",1}`, nil, ErrJSON},
		{`{1:2}`, nil, ErrJSON},
		{`{"a":1,}`, nil, ErrJSON},
		{`{"a":}`, nil, ErrJSON},
		{`{"a"`, nil, ErrJSON},
		{`[`, nil, ErrJSON},
		{`[1,`, nil, ErrJSON},
		{``, nil, ErrJSON},
		{`  `, nil, ErrJSON},
		{`1 2`, nil, ErrJSON},
		{`[] []`, nil, ErrJSON},
		{`]`, nil, ErrJSON},
		{strings.Repeat("[", 16) + strings.Repeat("]", 16), nested(16), nil},
		{strings.Repeat("[", 17) + strings.Repeat("]", 17), nil, ErrDepth},
		{strings.Repeat("[", 1<<20), nil, ErrDepth},
		{strings.Repeat(`{"a":`, 16) + "1", nil, ErrJSON},
		{strings.Repeat(`{"a":`, 17) + "1" + strings.Repeat("}", 17), nil, ErrDepth},
		{strings.Repeat("[", 20_000) + strings.Repeat("]", 20_000), nil, ErrDepth},
		{"[" + strings.Repeat("null,", 4094) + "null]", wide(4096), nil},
		{"[" + strings.Repeat("null,", 4095) + "null]", nil, ErrValues},
		{"{" + strings.Repeat(`"":0,`, 2047) + `"":0}`, nil, ErrValues},
	} {
		name := tc.json[:min(len(tc.json), 40)]
		prefix := []byte("before")
		got, err := AppendFromJSON(prefix, []byte(tc.json))
		if !errors.Is(err, tc.err) || (err == nil) != (tc.err == nil) {
			t.Errorf("AppendFromJSON(%s): error = %v, want %v", name, err, tc.err)
			continue
		}
		if !bytes.HasPrefix(got, prefix) || !bytes.Equal(got[len(prefix):], tc.want) {
			t.Errorf("AppendFromJSON(%s) = % .40x, want the prefix and % .40x", name, got, tc.want)
		}
		if err == nil && Check(got[len(prefix):]) != nil {
			t.Errorf("AppendFromJSON(%s) returned msgpack that Check rejects", name)
		}
	}
}

func TestMsgpackToJSON(t *testing.T) {
	key := func(b ...byte) []byte { return append(append([]byte{0x81}, b...), 1) }
	for _, tc := range []struct {
		b    []byte
		want string
		err  error
	}{
		{AppendUint(nil, math.MaxUint64), `18446744073709551615`, nil},
		{AppendInt(nil, math.MinInt64), `-9223372036854775808`, nil},
		{[]byte{0xd0, 5}, `5`, nil},
		{AppendFloat(nil, 1), `1.0`, nil},
		{AppendFloat(nil, math.Copysign(0, -1)), `-0.0`, nil},
		{AppendFloat(nil, 0.1), `0.1`, nil},
		{AppendFloat(nil, 1e21), `1e+21`, nil},
		{AppendFloat(nil, 1e20), `100000000000000000000.0`, nil},
		{AppendFloat(nil, 5e-324), `5e-324`, nil},
		{[]byte{0xca, 0x3f, 0xc0, 0, 0}, `1.5`, nil},
		{AppendFloat(nil, math.NaN()), `null`, nil},
		{AppendFloat(nil, math.Inf(-1)), `null`, nil},
		{AppendStr(nil, "<a href='x'>&\u2028</a>"), "\"<a href='x'>&\u2028</a>\"", nil},
		{AppendStr(nil, "\"\\\b\f\n\r\t\x00\x1f\x7f/"), `"\"\\\b\f\n\r\t\u0000\u001f` + "\x7f" + `/"`, nil},
		{AppendStr(nil, "a\xffb\xc3"), "\"a\ufffdb\ufffd\"", nil},
		{AppendStr(nil, "é€😀\ufffd"), "\"é€😀\ufffd\"", nil},
		{AppendBin(nil, []byte{0xfb, 0xff}), `"+/8="`, nil},
		{AppendBin(nil, nil), `""`, nil},
		{key(0xa1, 'k'), `{"k":1}`, nil},
		{key(7), `{"7":1}`, nil},
		{key(0xff), `{"-1":1}`, nil},
		{key(0xc3), `{"true":1}`, nil},
		{key(0xc0), `{"null":1}`, nil},
		{key(AppendFloat(nil, 1.5)...), `{"1.5":1}`, nil},
		{key(0xc4, 1, 0xff), `{"/w==":1}`, nil},
		{key(0x90), ``, ErrKey},
		{key(0x80), ``, ErrKey},
		{key(AppendTaggedJSON(nil, []byte("1"))...), ``, ErrKey},
		{[]byte{0x92, 0x90, 0x82, 1, 0x80, 2, 0x91, 0x80}, `[[],{"1":{},"2":[{}]}]`, nil},
		{AppendTaggedJSON(nil, []byte(`{"a": 1}`)), `{"a": 1}`, nil},
		{append([]byte{0x91}, AppendTaggedJSON(nil, []byte(`"x"`))...), `["x"]`, nil},
		{[]byte{0xd6, 0xff, 0, 0, 0, 0}, ``, ErrExt},
		{[]byte{0xc7, 1, 5, 0}, ``, ErrExt},
		{[]byte{0xc7, 9, 74, 0}, ``, ErrTruncated},
		{[]byte{0xc1}, ``, ErrCode},
		{nil, ``, ErrTruncated},
		{[]byte{0x92, 1}, ``, ErrTruncated},
		{[]byte{0xa3, 'x'}, ``, ErrTruncated},
		{[]byte{1, 2}, ``, ErrTrailing},
		{nested(16), strings.Repeat("[", 16) + strings.Repeat("]", 16), nil},
		{nested(17), ``, ErrDepth},
		{bytes.Repeat([]byte{0x91}, 1<<20), ``, ErrDepth},
	} {
		got, err := AppendJSON([]byte("before"), tc.b)
		if !errors.Is(err, tc.err) || (err == nil) != (tc.err == nil) || string(got) != "before"+tc.want {
			t.Errorf("AppendJSON(% .20x) = %s, %v; want the prefix and %s, %v", tc.b, got, err, tc.want, tc.err)
		}
	}
}

func TestJSON_RoundTrip(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		b := encode(nil, genValue(t, 0, true))
		if Check(b) != nil {
			t.Skip("beyond the limits")
		}

		text, err := AppendJSON(nil, b)
		if err != nil {
			t.Fatal(err)
		}
		if !json.Valid(text) {
			t.Fatalf("AppendJSON = %s, want valid JSON", text)
		}

		back, err := AppendFromJSON(nil, text)
		if err != nil {
			t.Fatalf("AppendFromJSON = %v for %s, want nil", err, text)
		}
		if !bytes.Equal(back, b) {
			t.Fatalf("round trip changed the value:\nbefore % x\nJSON   %s\nafter  % x", b, text, back)
		}

		var indented bytes.Buffer
		if err := json.Indent(&indented, text, " ", "\t"); err != nil {
			t.Fatal(err)
		}
		if back, err = AppendFromJSON(nil, indented.Bytes()); err != nil || !bytes.Equal(back, b) {
			t.Fatalf("AppendFromJSON of indented JSON failed or returned different bytes (error: %v)", err)
		}
	})
}

func TestJSON_ConvertsAnyMsgpackOrFails(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(t *rapid.T) {
		b := encode(nil, genValue(t, 0, false))
		text, err := AppendJSON(nil, b)
		if err == nil && !json.Valid(text) {
			t.Fatalf("AppendJSON = %s, want valid JSON", text)
		}
		if err != nil && !errors.Is(err, ErrKey) && !errors.Is(err, ErrDepth) {
			t.Fatal(err)
		}
	})
}

func TestFrameFromJSON(t *testing.T) {
	for _, tc := range []struct {
		line    string
		payload string // the expected tagged JSON of a CALL
		err     error
	}{
		{`[3,1,"echo:","x",{"a": 1,"b":"\u0041"}]`, `{"a": 1,"b":"\u0041"}`, nil},
		{"[3,1,\"echo:\",\"x\",\t[1, 2] ]\r\n", `[1, 2]`, nil},
		{` [ 3 , 1 , "echo:" , "x" , "p" , "later field" , {"more":[]} ] `, `"p"`, nil},
		{"[3,1,\"echo:\",\"x\",[1,\n2]]", ``, ErrJSON},
		{`[3,1,"echo:","x",1.5e3]`, `1.5e3`, nil},
		{`[3,1,"echo:","x",18446744073709551616]`, ``, ErrNumber},
		{`[3,1,"echo:","x",1e400]`, ``, ErrNumber},
		{"[3,1,\"echo:\",\"x\",\"\xff\"]", ``, ErrUTF8},
		{`[3,1,"echo:","x",{]`, ``, ErrJSON},
		{`[3,1,"echo:","x",{}`, ``, ErrJSON},
		{`[3,1,"echo:","x",{}] 1`, ``, ErrJSON},
		{`[3,1,"echo:","x",` + strings.Repeat("[", 15) + strings.Repeat("]", 15) + `]`, strings.Repeat("[", 15) + strings.Repeat("]", 15), nil},
		{`[3,1,"echo:","x",` + strings.Repeat("[", 16) + strings.Repeat("]", 16) + `]`, ``, ErrDepth},
		{`[3,1,"echo:","x",[` + strings.Repeat("0,", 4089) + `0]]`, `[` + strings.Repeat("0,", 4089) + `0]`, nil},
		{`[3,1,"echo:","x",[` + strings.Repeat("0,", 4090) + `0]]`, ``, ErrValues},
		{`[3,1,"echo:","x",0,[` + strings.Repeat("0,", 4090) + `0]]`, ``, ErrValues},
		{`{"k":3}`, ``, ErrFrame},
		{`[]`, ``, ErrFrame},
		{`["3"]`, ``, ErrFrame},
		{`[3.0,1.0,"echo:","x",17.0]`, `17.0`, nil},
		{`[3.5,1,"echo:","x"]`, ``, ErrFrame},
		{`[[3]]`, ``, ErrFrame},
		{`3`, ``, ErrFrame},
		{``, ``, ErrJSON},
		{`[9] x`, ``, ErrJSON},
		{`[6,{"a":18446744073709551616}]`, ``, ErrNumber},
	} {
		name := tc.line[:min(len(tc.line), 60)]
		got, err := FrameFromJSON([]byte("before"), []byte(tc.line))
		if !errors.Is(err, tc.err) || (err == nil) != (tc.err == nil) {
			t.Errorf("FrameFromJSON(%s): error = %v, want %v", name, err, tc.err)
			continue
		}

		got, cut := bytes.CutPrefix(got, []byte("before"))
		if err != nil {
			if !cut || len(got) != 0 {
				t.Errorf("%s: dst changed to %q after an error, want it unchanged", name, got)
			}
			continue
		}

		call, ok := ParseCall(got[LengthSize:])
		text, tagged := TaggedJSON(call.Payload)
		if !ok || !tagged || string(text) != tc.payload || call.Ref != 1 || string(call.Topic) != "echo:" || string(call.Event) != "x" {
			t.Errorf("%s: ParseCall = %+v with payload %q, want ref 1, topic echo:, event x and payload %q", name, call, text, tc.payload)
		}

		// An echo must return the same bytes.
		reply := AppendReply(nil, call.Ref, call.Payload)
		line, err := FrameToJSON(nil, reply[LengthSize:])
		if err != nil || string(line) != `[4,1,"ok",`+tc.payload+"]\n" {
			t.Errorf("%s: echoed reply = %s, %v; want the payload unchanged", name, line, err)
		}

		// A client of the binary dialect must get the same value.
		plain, err := Normalize(call.Payload)
		if err != nil || Check(plain) != nil {
			t.Errorf("%s: Normalize = % x, %v; want valid msgpack", name, plain, err)
		}

		want, _ := AppendFromJSON(nil, []byte(tc.payload))
		if !bytes.Equal(plain, want) {
			t.Errorf("%s: Normalize = % x, want % x", name, plain, want)
		}
	}
}

func TestFrameFromJSONWithoutPayload(t *testing.T) {
	frame, err := FrameFromJSON(nil, []byte(`[3,1,"echo:","x"]`))
	if err != nil {
		t.Fatal(err)
	}
	if call, ok := ParseCall(frame[LengthSize:]); !ok || !bytes.Equal(call.Payload, []byte{0xc0}) {
		t.Fatalf("ParseCall = %+v, %v; want a nil payload", call, ok)
	}

	for _, line := range []string{`[3]`, `[3,1]`, `[3,1,"echo:"]`, `[3,"1","echo:","x",0]`, `[3,-1,"echo:","x",0]`, `[3,1.5,"echo:","x",0]`,
		`[3,1,null,"x",0]`, `[3,1,"echo:",[],0]`, `[3,[1],"echo:","x",0]`} {
		frame, err := FrameFromJSON(nil, []byte(line))
		if err != nil {
			t.Errorf("FrameFromJSON(%s): %v", line, err)
			continue
		}
		if call, ok := ParseCall(frame[LengthSize:]); ok {
			t.Errorf("ParseCall(%s) = %+v, want it rejected", line, call)
		}
	}
}

func TestFrameToJSON_UnconvertiblePayload(t *testing.T) {
	bad := []byte{0x81, 0x90, 1} // {[]: 1}
	line, err := FrameToJSON(nil, AppendReply(nil, 7, bad)[LengthSize:])
	if want := `[4,7,"internal",{"message":"the answer has no JSON form","retry_ms":250}]` + "\n"; err != nil || string(line) != want {
		t.Errorf("FrameToJSON(REPLY) = %s, %v; want %s", line, err, want)
	}

	line, err = FrameToJSON(nil, AppendPush(nil, "g:x", 5, "e", bad)[LengthSize:])
	if want := `[5,"g:x",5,"e",null]` + "\n"; err != nil || string(line) != want {
		t.Errorf("FrameToJSON(PUSH) = %s, %v; want %s", line, err, want)
	}
	if line, err = FrameToJSON([]byte("before"), AppendPing(nil, bad)[LengthSize:]); !errors.Is(err, ErrKey) || string(line) != "before" {
		t.Errorf("FrameToJSON(PING) = %s, %v; want dst unchanged and ErrKey", line, err)
	}
}

func TestTaggedJSON(t *testing.T) {
	for _, n := range []int{1, 255, 256, 65535, 65536} {
		text := []byte(`"` + strings.Repeat("x", n) + `"`)
		text = text[:max(n, 1)]
		b := AppendTaggedJSON(nil, text)
		if got, ok := TaggedJSON(b); !ok || !bytes.Equal(got, text) {
			t.Errorf("tagged JSON of %d bytes does not round-trip", n)
		}
		if _, ok := TaggedJSON(b[:len(b)-1]); ok {
			t.Errorf("%d bytes: TaggedJSON accepted a truncated value", n)
		}
		if _, ok := TaggedJSON(append(b, 0)); ok {
			t.Errorf("%d bytes: TaggedJSON accepted a trailing byte", n)
		}

		c := NewCursor(b)
		if raw, ok := c.Raw(); !ok || !bytes.Equal(raw, b) {
			t.Errorf("%d bytes: Raw did not return the whole tagged value", n)
		}
	}

	for _, b := range [][]byte{nil, {0xc7}, {0xc7, 0}, {0xc7, 0, 73}, {0xd4, 74, '1'}, {0xa1, 'x'}, {0xc9, 0, 0}} {
		if _, ok := TaggedJSON(b); ok {
			t.Errorf("TaggedJSON(% x) = true, want false", b)
		}
		if got, err := Normalize(b); err != nil || !bytes.Equal(got, b) {
			t.Errorf("Normalize(% x) = % x, %v; want it unchanged", b, got, err)
		}
	}

	if b, err := Normalize(AppendTaggedJSON(nil, []byte(`{"a":[1,2]}`))); err != nil || !bytes.Equal(b, []byte{0x81, 0xa1, 'a', 0x92, 1, 2}) {
		t.Errorf("Normalize of tagged JSON = % x, %v; want the same map in msgpack", b, err)
	}
	if _, err := Normalize(AppendTaggedJSON(nil, []byte(`{`))); err == nil {
		t.Error("Normalize of invalid JSON succeeded, want an error")
	}
}

// TestJSON_FloatRoundTrip compares with strconv. It uses special values that a random generator seldom finds.
func TestJSON_FloatRoundTrip(t *testing.T) {
	for _, v := range []float64{0, 1e-6, 9.999e-7, 1e20, 1e21, 123456789.5, math.MaxFloat64, math.SmallestNonzeroFloat64, 1 << 53, -1e300} {
		text, err := AppendJSON(nil, AppendFloat(nil, v))
		if err != nil {
			t.Fatal(err)
		}
		if got, err := strconv.ParseFloat(string(text), 64); err != nil || got != v {
			t.Errorf("AppendJSON(%v) = %s, want text that parses to the same float", v, text)
		}
		if back, err := AppendFromJSON(nil, text); err != nil || !bytes.Equal(back, AppendFloat(nil, v)) {
			t.Errorf("AppendFromJSON(%s) did not return the original float", text)
		}
	}
}

// normalized returns a frame whose payload is plain msgpack, as a client of the binary dialect would send it.
func normalized(body []byte) ([]byte, error) {
	c, _, isCall := openFrame(body, KindCall, 5)
	for i := 0; isCall && i < 3; i++ { // not ParseCall: the payload is tagged even if ref, topic or event have a wrong type
		c.Skip()
	}
	payload := c.Rest()
	if _, isTagged := TaggedJSON(payload); !isCall || !isTagged {
		return framed(body), nil
	}
	plain, err := Normalize(payload)
	return framed(slices.Concat(bytes.TrimSuffix(body, payload), plain)), err
}
