package wire

import (
	"bytes"
	"encoding/json"
	"errors"
	"reflect"
	"strings"
	"testing"
	"unicode/utf8"

	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

func addSeeds(f *tier.Fuzzer) {
	for _, g := range goldens() {
		f.Add(g.frame[LengthSize:])
	}
	for _, b := range bombs() {
		f.Add(b[:min(len(b), 4096)])
	}
	f.Add(AppendTaggedJSON(nil, []byte(`{"a":1}`)))
	f.Add(nested(16))
	f.Add(nested(17))
}

// FuzzCheck checks that Check and Cursor agree with a simple model, and that no reader panics.
func FuzzCheck(base *testing.F) {
	f := tier.NewFuzzer(base)
	addSeeds(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		want, ok := modelCheck(b)
		err := Check(b)
		if (err == nil) != ok {
			t.Fatalf("Check = %v, but modelCheck = %v", err, ok)
		}

		c := NewCursor(b)
		skipped := c.Skip()
		if ok {
			var got strings.Builder
			c := NewCursor(b)
			if !cursorTree(&c, &got) || got.String() != want || len(c.Rest()) != 0 || !skipped {
				t.Fatalf("cursor: %s\nmodel:  %s", got.String(), want)
			}
		}

		text, jsonErr := AppendJSON(nil, b)
		if jsonErr == nil && ok && !json.Valid(text) {
			t.Fatalf("AppendJSON = %s, want valid JSON", text)
		}
		if ok && jsonErr != nil && !errors.Is(jsonErr, ErrKey) {
			t.Fatalf("AppendJSON of valid msgpack = %v, want nil or ErrKey", jsonErr)
		}
	})
}

// FuzzParse checks that a parsed frame is written back unchanged, and that unchecked bytes never cause a panic.
func FuzzParse(base *testing.F) {
	f := tier.NewFuzzer(base)
	addSeeds(f)
	f.Fuzz(func(t *testing.T, b []byte) {
		checked := CheckFrame(b) == nil
		for kind, parse := range parsers {
			v, ok := parse(b)
			if !ok {
				continue
			}
			if got, _ := FrameKind(b); got != kind {
				t.Fatalf("a %s frame was accepted by the parser for %s", got, kind)
			}

			var again []byte
			switch v := v.(type) {
			case Hello:
				again = AppendHello(nil, v)
			case Welcome:
				again = AppendWelcome(nil, v)
			case Call:
				again = AppendCall(nil, v.Ref, v.Topic, v.Event, v.Payload)
			case Reply:
				again = AppendReplyError(nil, v.Ref, v.Status, "", -1)
				v.Payload = AppendFailure(nil, "", retryOf(v.Status))
				if r, ok := ParseReply(again[LengthSize:]); !ok || !reflect.DeepEqual(r, v) {
					t.Fatalf("round trip of %+v = %+v, want it unchanged", v, r)
				}
				continue
			case Push:
				again = AppendPush(nil, v.Topic, v.Offset, v.Event, v.Payload)
			case Goaway:
				again = AppendGoaway(nil, v)
				v.RetryMS = max(v.RetryMS, 0)
				if v.Code.Class() != protocol.ClassRetry {
					v.RetryMS = -1
				}
				back, ok := ParseGoaway(again[LengthSize:])
				if !ok || !reflect.DeepEqual(normalEmpty(back), normalEmpty(v)) {
					t.Fatalf("round trip of %+v = %+v, %v; want it unchanged", v, back, ok)
				}
				continue
			default:
				continue
			}

			back, ok := parse(again[LengthSize:])
			if !ok || !reflect.DeepEqual(normalEmpty(back), normalEmpty(v)) {
				t.Fatalf("round trip of %+v = %+v, %v; want it unchanged", v, back, ok)
			}
		}

		ParseFailure(b)
		if line, err := FrameToJSON(nil, b); err == nil && checked && (!json.Valid(line) || bytes.Count(line, []byte("\n")) != 1) {
			t.Fatalf("FrameToJSON = %q, want one line of valid JSON", line)
		}
	})
}

// normalEmpty turns empty slices into nil, because frames cannot tell the two apart.
func normalEmpty(v any) any {
	switch v := v.(type) {
	case Hello:
		if len(v.Seen) == 0 {
			v.Seen = nil
		}
		return v
	case Welcome:
		if len(v.Missed) == 0 {
			v.Missed = nil
		}
		return v
	case Goaway:
		if len(v.Addrs) == 0 {
			v.Addrs = nil
		}
		return v
	}
	return v
}

// FuzzJSON checks that this package accepts the same JSON as encoding/json, within the limits, and decodes the same values.
func FuzzJSON(base *testing.F) {
	f := tier.NewFuzzer(base)
	for _, s := range []string{`[3,7,"bank:","deposit",{"amount":5}]`, `{"a":[1,2.5e3,-0,null,true,false,"\ud83d\ude00\n"]}`, `[9] `,
		`"\ud800\u0041"`, `[3,"",0,"",{}]`,
		`[1e400,18446744073709551616]`, "\"\xff\"", strings.Repeat("[",
			17), `{"a":1,"a":{"b":2}}`, `[-9223372036854775808,18446744073709551615]`} {
		f.Add([]byte(s))
	}

	f.Fuzz(func(t *testing.T, text []byte) {
		b, err := AppendFromJSON(nil, text)
		valid := json.Valid(text)
		if err == nil {
			if !valid || !utf8.Valid(text) {
				t.Fatal("AppendFromJSON accepted invalid JSON")
			}
			if err := Check(b); err != nil {
				t.Fatalf("Check of the converted value = %v, want nil", err)
			}
			again, err := AppendJSON(nil, b)
			if err != nil {
				t.Fatal(err)
			}
			if got, want := canonical(t, again), canonical(t, text); got != want {
				t.Fatalf("round trip = %s\nwant %s", got, want)
			}
		} else if valid && err != ErrDepth && err != ErrValues && err != ErrUTF8 && err != ErrNumber {
			t.Fatalf("AppendFromJSON rejected valid JSON: %v", err)
		}

		frame, err := FrameFromJSON(nil, text)
		if err != nil {
			return
		}
		if !valid {
			t.Fatal("FrameFromJSON accepted invalid JSON")
		}

		plain, err := normalized(frame[LengthSize:])
		if err != nil {
			t.Fatalf("Normalize of an accepted payload = %v, want nil", err)
		}
		if err := CheckFrame(plain[LengthSize:]); err != nil {
			t.Fatalf("CheckFrame of the converted frame = %v, want nil", err)
		}

		line, err := FrameToJSON(nil, frame[LengthSize:])
		if err != nil || !json.Valid(line) {
			t.Fatalf("FrameToJSON = %q, %v; want valid JSON", line, err)
		}
	})
}

// retryOf returns the default retry_ms of a reply with code c. −1 means that the client must not retry the call.
func retryOf(c protocol.Code) int64 {
	if c.Class() == protocol.ClassRetry {
		return defaultRetryMS
	}
	return -1
}

// A client without a table of codes must behave correctly. It retries a call when the reply has retry_ms,
// and it reconnects unless the retry_ms of GOAWAY is −1.
func TestRetryMS_MatchesCodeClass(t *testing.T) {
	for _, c := range append(protocol.Codes(), "from_the_future") {
		for _, given := range []int64{-1, 0, 7} {
			r, _ := ParseReply(AppendReplyError(nil, 1, c, "", given)[LengthSize:])
			f, ok := ParseFailure(r.Payload)
			if retry := c.Class() == protocol.ClassRetry; !ok || f.HasRetry != retry || retry && given >= 0 && f.RetryMS != given {
				t.Errorf("REPLY %s with retry_ms %d = %+v, want retry_ms only for a retryable code, and unchanged if given", c, given, f)
			}
			g, ok := ParseGoaway(AppendGoaway(nil, Goaway{Code: c, RetryMS: given})[LengthSize:])
			if !ok || (g.RetryMS >= 0) != (c.Class() == protocol.ClassRetry) || given > 0 && g.RetryMS > 0 && g.RetryMS != given {
				t.Errorf("GOAWAY %s with retry_ms %d = %+v, want RetryMS >= 0 only for a retryable code, and unchanged if given", c, given, g)
			}
		}
	}
}
