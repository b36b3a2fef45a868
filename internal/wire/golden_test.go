package wire

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/vmihailenco/msgpack/v5"

	"gamed/protocol"
)

// golden is an example frame, used by the tests and by docs/reference/protocol-frames.md.
type golden struct {
	name  string
	frame []byte
	// verbatim parses the frame and writes it again. The result must be the same bytes.
	verbatim func(body []byte) ([]byte, bool)
}

func mustJSON(s string) []byte {
	b, err := AppendFromJSON(nil, []byte(s))
	if err != nil {
		panic(err)
	}
	return b
}

const exampleSession = "9f86d081884c7d659a2feaa0c55ad015"

func goldens() []golden {
	hello := func(body []byte) ([]byte, bool) { h, ok := ParseHello(body); return AppendHello(nil, h), ok }
	welcome := func(body []byte) ([]byte, bool) { w, ok := ParseWelcome(body); return AppendWelcome(nil, w), ok }
	call := func(body []byte) ([]byte, bool) {
		c, ok := ParseCall(body)
		return AppendCall(nil, c.Ref, c.Topic, c.Event, c.Payload), ok
	}
	reply := func(body []byte) ([]byte, bool) {
		r, ok := ParseReply(body)
		return AppendReply(nil, r.Ref, r.Payload), ok
	}

	failed := func(body []byte) ([]byte, bool) {
		r, ok := ParseReply(body)
		f, isFailure := ParseFailure(r.Payload)
		if !f.HasRetry {
			f.RetryMS = -1
		}
		return AppendReplyError(nil, r.Ref, r.Status, f.Message, f.RetryMS), ok && isFailure
	}

	push := func(body []byte) ([]byte, bool) {
		p, ok := ParsePush(body)
		return AppendPush(nil, p.Topic, p.Offset, p.Event, p.Payload), ok
	}
	goaway := func(body []byte) ([]byte, bool) { g, ok := ParseGoaway(body); return AppendGoaway(nil, g), ok }
	limits := Limits{Frame: protocol.MaxFrameIn, Rate: 60, Burst: 120, Outstanding: 64}
	return []golden{
		{"hello", AppendHello(nil, Hello{V: 1, HasName: true, Name: "ann"}), hello},
		{"hello-token", AppendHello(nil, Hello{V: 1, HasToken: true, Token: "eyJhbGciOiJIUzI1NiJ9.e30.c2ln"}), hello},
		{"hello-resume", AppendHello(nil, Hello{V: 1, HasName: true, Name: "ann", Session: exampleSession,
			Seen: []Seen{{"", 3}, {"chat:lobby", 17}}, Ref: 41, Attempt: 2}), hello},
		{"welcome", AppendWelcome(nil,
			Welcome{Player: "ann", Session: exampleSession, Node: "gamed-1", HeartbeatMS: 15000, Limits: limits, SessionMS: 60000}), welcome},
		{"welcome-resumed", AppendWelcome(nil, Welcome{Player: "ann", Session: exampleSession, Node: "gamed-2", Resumed: true,
			Missed: []Missed{{"", false}, {"chat:lobby", true}}, Degraded: true, HeartbeatMS: 15000, Limits: limits,
			Ref: 41, SessionMS: 60000, Addrs: []string{"10.0.0.1:7300"}}), welcome},
		{"call", AppendCall(nil, 7, "bank:", "deposit", mustJSON(`{"amount":5,"id":"d-1"}`)), call},
		{"call-player", AppendCall(nil, 300, "", "anything", nil), call},
		{"cast", AppendCall(nil, 0, "chat:lobby", "say", mustJSON(`{"text":"<hi> \"ann\" ✓"}`)), call},
		{"reply", AppendReply(nil, 7, mustJSON(`{"balance":5}`)), reply},
		{"reply-numbers", AppendReply(nil, 1<<63, mustJSON(`[18446744073709551615,-9223372036854775808,1.5,2.0,null,true]`)), reply},
		{"reply-bytes", AppendReply(nil, 8, AppendBin(nil, []byte{0xfb, 0xff, 0x00, 0x01})), reply},
		{"reply-error", AppendReplyError(nil, 8, protocol.CodeInvalid, "amount: want a whole number", -1), failed},
		{"reply-retry", AppendReplyError(nil, 9, protocol.CodeUnavailable, "the owner does not answer", 250), failed},
		{"push", AppendPush(nil, "chat:lobby", 18, "said", mustJSON(`{"from":"bob","text":"hi there"}`)), push},
		{"push-presence", AppendPush(nil, "chat:lobby", 0, "joined", mustJSON(`{"player":"carol"}`)), push},
		{"push-own", AppendPush(nil, "", 3, "verdict", mustJSON(`{"topic":"trivia:friday","q":2,"correct":true,"alive":true}`)), push},
		{"ping", AppendPing(nil, AppendInt(nil, 1)), func(body []byte) ([]byte, bool) {
			t, ok := ParsePing(body)
			return AppendPing(nil, t), ok
		}},
		{"pong", AppendPong(nil, AppendInt(nil, 1)), func(body []byte) ([]byte, bool) {
			t, ok := ParsePong(body)
			return AppendPong(nil, t), ok
		}},
		{"pong-server", AppendServerPong(nil, AppendInt(nil, 1), 1766414400123), func(body []byte) ([]byte, bool) {
			t, _ := ParsePong(body)
			ms, ok := PongTime(body)
			return AppendServerPong(nil, t, ms), ok
		}},
		{"goaway", AppendGoaway(nil, Goaway{Code: protocol.CodeDraining, Reason: "this node is being emptied", RetryMS: 400,
			Addrs: []string{"10.0.0.2:7300", "10.0.0.3:7300"}}), goaway},
		{"goaway-end", AppendGoaway(nil, Goaway{Code: protocol.CodeBadFrame, Reason: "bytes after the frame", RetryMS: -1}), goaway},
		{"bye", AppendBye(nil), func(body []byte) ([]byte, bool) { return AppendBye(nil), isBye(body) }},
		{"pulse", AppendPulse(nil, 4000), func(body []byte) ([]byte, bool) {
			withinMS, ok := ParsePulse(body)
			return AppendPulse(nil, withinMS), ok
		}},
	}
}

// hexLines returns b in hexadecimal, 32 bytes per line.
func hexLines(b []byte) string {
	var w strings.Builder
	for len(b) > 0 {
		n := min(len(b), 32)
		fmt.Fprintf(&w, "% x\n", b[:n])
		b = b[n:]
	}
	return w.String()
}

// shown returns a golden frame as its file and the documents show it: the JSON line, then the bytes.
func (g golden) shown(t *testing.T) string {
	t.Helper()
	line, err := FrameToJSON(nil, g.frame[LengthSize:])
	if err != nil {
		t.Fatalf("%s: %v", g.name, err)
	}
	return string(line) + hexLines(g.frame)
}

func unhex(t *testing.T, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(strings.Join(strings.Fields(s), ""))
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestGolden(t *testing.T) {
	kinds := map[Kind]bool{}
	for _, g := range goldens() {
		t.Run(g.name, func(t *testing.T) {
			file := filepath.Join("testdata", "golden", g.name+".txt")
			if *update {
				if err := os.WriteFile(file, []byte(g.shown(t)), 0o644); err != nil {
					t.Fatal(err)
				}
			}

			b, err := os.ReadFile(file)
			if err != nil {
				t.Fatal(err)
			}

			line, dump, _ := strings.Cut(string(b), "\n")
			frame := unhex(t, dump)
			if !bytes.Equal(g.frame, frame) {
				t.Fatalf("encoded frame =\n%swant\n%s", hexLines(g.frame), dump)
			}
			if len(frame) < LengthSize || !bytes.Equal(framed(frame[LengthSize:]), frame) {
				t.Fatalf("wrong length prefix in % x", frame)
			}

			body := frame[LengthSize:]
			if err := CheckFrame(body); err != nil {
				t.Fatal(err)
			}

			again, ok := g.verbatim(body)
			if !ok || !bytes.Equal(again, frame) {
				t.Fatalf("round trip (parsed: %v) =\n%swant\n%s", ok, hexLines(again), dump)
			}

			kind, _ := FrameKind(body)
			kinds[kind] = true

			got, err := FrameToJSON(nil, body)
			if err != nil || string(got) != line+"\n" {
				t.Fatalf("FrameToJSON: %v\n%swant\n%s", err, got, line)
			}

			sameAsOthers(t, body, line)
			if g.name == "reply-bytes" {
				return // a bin becomes base64 text in JSON, which does not become a bin again
			}

			back, err := FrameFromJSON(nil, []byte(line))
			if err != nil {
				t.Fatal(err)
			}
			if back, err = normalized(back[LengthSize:]); err != nil || !bytes.Equal(back, frame) {
				t.Fatalf("FrameFromJSON: %v\n%swant\n%s", err, hexLines(back), dump)
			}
		})
	}

	if len(kinds) != int(KindPulse) {
		t.Errorf("golden frames cover %d kinds, want %d", len(kinds), KindPulse)
	}
}

// sameAsOthers decodes the frame with vmihailenco/msgpack and the line with encoding/json, and compares the results.
func sameAsOthers(t *testing.T, body []byte, line string) {
	t.Helper()
	var v any
	if err := msgpack.Unmarshal(body, &v); err != nil {
		t.Fatal(err)
	}

	fromMsgpack, err := json.Marshal(v)
	if err != nil {
		t.Fatal(err)
	}
	if got, want := canonical(t, []byte(line)), canonical(t, fromMsgpack); got != want {
		t.Fatalf("JSON line = %s\nwant %s, as vmihailenco/msgpack decodes the frame", got, want)
	}
}

// canonical returns JSON text in one standard form: sorted keys, and the same text for equal numbers.
func canonical(t testing.TB, text []byte) string {
	t.Helper()
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		t.Fatalf("%v in %q", err, text)
	}

	b, err := json.Marshal(plainNumbers(v))
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

// plainNumbers turns every number without a fraction into an integer, and all others into floats.
func plainNumbers(v any) any {
	switch v := v.(type) {
	case json.Number:
		if f, err := v.Float64(); err == nil && strings.ContainsAny(v.String(), ".eE") {
			if f == float64(int64(f)) && f < 1<<53 && f > -1<<53 {
				return int64(f)
			}
			return f
		}
		if v == "-0" {
			return int64(0)
		}
		return v
	case []any:
		for i := range v {
			v[i] = plainNumbers(v[i])
		}
	case map[string]any:
		for k := range v {
			v[k] = plainNumbers(v[k])
		}
	}
	return v
}
