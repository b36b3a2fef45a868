//go:build integration

package hostile

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"math"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// bombs are bytes that crash decoders that trust them. None is one well-formed value within the limits.
func bombs() map[string][]byte {
	return map[string][]byte{
		"an array of 4 G":          {0xdd, 0xff, 0xff, 0xff, 0xff},
		"a map of 4 G":             {0xdf, 0xff, 0xff, 0xff, 0xff},
		"a map of 2 G, some there": append([]byte{0xdf, 0x7f, 0xff, 0xff, 0xff}, make([]byte, 3000)...),
		"4 GiB of text":            {0xdb, 0xff, 0xff, 0xff, 0xff},
		"4 GiB of bytes":           {0xc6, 0xff, 0xff, 0xff, 0xff},
		"4 GiB of ext":             {0xc9, 0xff, 0xff, 0xff, 0xff, 74},
		"tagged JSON":              {0xc7, 2, 74, '[', ']'},
		"a timestamp":              {0xd6, 0xff, 0, 0, 0, 0},
		"17 deep":                  append(bytes.Repeat([]byte{0x91}, 16), 0x90),
		"60,000 arrays deep":       bytes.Repeat([]byte{0x91}, 60_000),
		"60,000 maps deep":         bytes.Repeat([]byte{0x81}, 60_000),
		"30,000 deep and closed":   append(bytes.Repeat([]byte{0x91}, 30_000), 0xc0),
		"arrays with long heads":   bytes.Repeat([]byte{0xdd, 0, 0, 0, 1}, 10_000),
		"20,000 values":            append(wire.AppendArray(nil, 20_000), bytes.Repeat([]byte{0xc0}, 20_000)...),
		"60,000 empty arrays":      append(wire.AppendArray(nil, 60_000), bytes.Repeat([]byte{0x90}, 60_000)...),
		"the unused byte":          {0xc1},
		"two values":               {0xc0, 0xc0},
	}
}

// places returns frames with a bomb at every place where a frame can have one, after WELCOME.
func places(bomb []byte) map[string][]byte {
	frame := func(parts ...[]byte) []byte {
		body := bytes.Join(parts, nil)
		return append(binary.BigEndian.AppendUint32(nil, uint32(len(body))), body...)
	}
	return map[string][]byte{
		"frame":   frame(bomb),
		"payload": frame([]byte{0x95, 3, 1, 0xa5, 'e', 'c', 'h', 'o', ':', 0xa1, 'e'}, bomb),
		"topic":   frame([]byte{0x93, 3, 1}, bomb),
		"ping":    frame([]byte{0x92, 6}, bomb),
		"extra":   frame([]byte{0x93, 7, 0xc0}, bomb),
		"hello":   frame([]byte{0x92, 1, 0x82, 0xa1, 'v', 1, 0xa4, 's', 'e', 'e', 'n'}, bomb),
	}
}

// quick is how long a rejection may take.
const quick = 2 * time.Second

// TestBombs sends bombs anywhere in a frame, before and after WELCOME. The server must reject them at once, and its memory must not grow.
// The kernel limits the process to 3 GiB of address space. So if the server trusted a length of 4 GiB, it would crash.
func TestBombs(t *testing.T) {
	t.Parallel()
	n := startAs(t, exec.Command("sh", "-c", `ulimit -v 3145728 && exec "$0" "$@"`, testkit.Gamed(t)))
	before := n.memory()

	logins := 0
	var worst time.Duration
	for name, bomb := range bombs() {
		for place, frame := range places(bomb) {
			for _, logged := range []bool{false, true} {
				p := dial(t, n.Players)
				logins++
				if logged { // a name for each: on a busy machine, a login can seem older than the one just before it
					if _, err := p.login(fmt.Sprint("bomber-", logins), ""); err != nil {
						t.Fatal(err)
					}
				}

				began := time.Now()
				if _, err := p.Write(frame); err != nil {
					t.Fatalf("%s as %s: %v", name, place, err)
				}

				if logged && place == "payload" { // the frame is well-formed: only this call fails, or the connection does
					if b, err := p.frame(); err == nil {
						if r, ok := wire.ParseReply(b); ok && r.Ref == 1 && r.Status == protocol.CodeInvalid {
							worst = max(worst, time.Since(began))
							_ = p.Close()
							continue
						}
						if g, ok := wire.ParseGoaway(b); !ok || g.Code != protocol.CodeBadFrame {
							t.Errorf("%s as payload: frame = % x, want a reply invalid or GOAWAY bad_frame", name, b[:min(len(b), 50)])
						}
						_ = p.Close()
						continue
					}
				}

				g, ok, err := p.last()
				took := time.Since(began)
				worst = max(worst, took)
				known := ok && (g.Code == protocol.CodeBadFrame || g.Code == protocol.CodeFrameTooLarge && !logged)
				if err != nil || !known || g.RetryMS != -1 {
					t.Errorf("%s as %s, logged in %v: GOAWAY = %+v, %v after %v, want a frame error, no retry", name, place, logged, g, err, took)
				}
				_ = p.Close()
			}
		}
	}

	tier.CheckTime(t, "the slowest refusal", worst, quick)
	if after := n.memory(); after > before+flat {
		t.Errorf("peak memory grew too much: from %d to %d MiB", before, after)
	}
	n.calm(t)
}

// internal are events that only entities may send.
var internal = []string{"credit", "standing", "final", "payout"}

// events are all events of the built-in games, including those that only entities may send.
var events = map[string][]string{
	"echo:":      {"e"},
	"bank:":      {"deposit", "withdraw", "transfer", "balance", "credit"},
	"chat:lobby": {"join", "say", "who", "leave"},
	"trivia:one": {"join", "open", "start", "answer", "leave", "standing", "final", "payout"},
	"":           {"", "degraded"},
	"nogame:x":   {"e"},
}

// nasty are well-formed payloads that no game expects.
func nasty() map[string]part.Payload {
	deep := append(bytes.Repeat([]byte{0x91}, 14), 0xc0)
	deepMap := append(bytes.Repeat([]byte{0x81, 0xa1, 'a'}, 14), 0xc0)
	list := append(wire.AppendArray(nil, 4000), bytes.Repeat([]byte{0xc0}, 4000)...)
	pairs := wire.AppendMap(nil, 2000)
	for i := range 2000 {
		pairs = wire.AppendNil(wire.AppendInt(pairs, int64(i)))
	}

	long := wire.AppendStr(nil, strings.Repeat("\xff", 60_000))
	m := map[string]part.Payload{
		"nil": {0xc0}, "a number": {7}, "an array": {0x90}, "deep": deep, "deep maps": deepMap, "4,000 nils": list,
		"2,000 numbered pairs": pairs, "long text": long, "a map with an array for a key": {0x81, 0x90, 0xc0},
		"a map that declares 32 bits": {0xdf, 0, 0, 0, 0},
	}

	values := map[string][]byte{
		"2^64-1": wire.AppendUint(nil, math.MaxUint64), "-2^63": wire.AppendInt(nil, math.MinInt64),
		"2^63-1": wire.AppendInt(nil, math.MaxInt64),
		"2^53+1": wire.AppendInt(nil, 1<<53+1), "NaN": wire.AppendFloat(nil, math.NaN()),
		"Inf":   wire.AppendFloat(nil, math.Inf(1)),
		"1e300": wire.AppendFloat(nil, 1e300), "text": long, "bytes": wire.AppendBin(nil, bytes.Repeat([]byte{0}, 50_000)),
		"deep": deep[2:],
		"list": list[:3+3000], "true": {0xc3}, "zero": {0}, "300": wire.AppendInt(nil, 300),
	}

	values["list"] = append(wire.AppendArray(nil, 3000), bytes.Repeat([]byte{0x80}, 3000)...)
	for name, v := range values {
		all := wire.AppendMap(nil, 9)
		for _, key := range []string{"amount", "id", "to", "text", "q", "choice", "questions", "prize", "pause"} {
			all = append(wire.AppendStr(all, key), v...)
			if len(all) > 55_000 {
				break
			}
		}

		if len(all) < 55_000 && len(v) < 100 {
			m["all "+name] = all
		}
		for _, key := range []string{"amount", "text", "to", "questions"} {
			m[key+" "+name] = part.NewMap().Raw(key, v).Payload()
		}

		question := part.NewMap().Text("text", "?").Raw("choices", part.PayloadOf([]string{"a", "b"})).
			Int("answer", 0).Raw("seconds", v).Payload()
		if len(v) > 1000 {
			question = part.NewMap().Raw("text", v).Raw("choices", []byte{0x90}).Int("answer", 0).Payload()
		}

		if wire.Check(question) == nil {
			show := append(wire.AppendArray(nil, 1), question...)
			m["a show of "+name] = part.NewMap().Raw("questions", show).Raw("prize", v).Raw("pause", v).Payload()
			m["a show that lasts "+name] = part.NewMap().Raw("questions", show).Int("prize", 1).Payload()
		}
	}

	good := part.NewMap().Text("text", "?").Raw("choices", part.PayloadOf([]string{"a", "b"})).
		Int("answer", 0).Raw("seconds", part.PayloadOf(0.5)).Payload()
	m["a good show"] = part.NewMap().Raw("questions", append(wire.AppendArray(nil, 1), good...)).Int("prize", 1).Payload()
	for name, p := range m {
		if wire.Check(p) != nil || len(p) > 65_000 {
			delete(m, name)
		}
	}
	return m
}

// TestNastyPayloads calls every event of every game with strange payloads. Each call must get a reply at once, and no handler may panic.
func TestNastyPayloads(t *testing.T) {
	tier.Require(t, tier.Full)
	t.Parallel()
	n := start(t, "--rate-limit", "off")
	payloads := nasty()
	if len(payloads) < 60 {
		t.Fatalf("well-formed payloads = %d, want at least 60", len(payloads))
	}

	before := n.memory()
	p, _ := mustLogin(t, n.Players, "nasty", "")
	ref := uint64(0)
	worst := time.Duration(0)
	for topic, all := range events {
		for _, event := range all {
			for name, payload := range payloads {
				_ = p.SetDeadline(time.Now().Add(patience))
				ref++
				began := time.Now()
				r, err := p.call(ref, topic, event, payload)
				took := time.Since(began)
				worst = max(worst, took)
				switch {
				case err != nil:
					t.Fatalf("%q %s %s: %v", topic, event, name, err)
				case r.Status == protocol.CodeInternal || r.Status == protocol.CodeUnavailable:
					t.Errorf("%q %s %s: reply = %s %q after %v, want neither internal nor unavailable", topic, event, name, r.Status, r.Payload, took)
				case r.Status == protocol.CodeOK && slices.Contains(internal, event):
					t.Errorf("%q %s %s: an internal event was accepted from a client", topic, event, name)
				}
			}
		}
	}

	tier.CheckTime(t, "the slowest answer", worst, quick)
	shows := 0
	for name, payload := range payloads { // an accepted "open" changes the show, so each payload gets its own
		topic := fmt.Sprintf("trivia:show-%d", ref)
		for _, event := range []string{"join", "open", "start", "answer", "leave"} {
			ref++
			r, err := p.call(ref, topic, event, payload)
			if err != nil || r.Status == protocol.CodeInternal {
				t.Fatalf("%s %s: status = %s, %v, want any reply but internal", event, name, r.Status, err)
			}
			if event == "start" && r.Status == protocol.CodeOK {
				shows++
			}
		}
	}

	if shows == 0 {
		t.Error("shows started = 0, want at least the valid one")
	}
	if after := n.memory(); after > before+flat {
		t.Errorf("peak memory grew too much: from %d to %d MiB", before, after)
	}

	t.Logf("%d calls, %d shows started, the slowest call took %v", ref, shows, worst)
	n.calm(t)
}
