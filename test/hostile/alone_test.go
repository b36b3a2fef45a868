//go:build integration

package hostile

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/part"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// nuisance is a player who does one harmful thing as often as possible, with one connection at a time.
type nuisance struct {
	what  string
	hello func(name string) []byte // the HELLO to send; nil: a normal one
	deaf  bool                     // the player does not read
	again bool                     // a new connection for each turn
	turn  func(i int) []byte       // what the player sends, a hundred times per second if the server accepts it
}

// longHello returns the longest HELLO that is allowed, with as many topics as fit.
func longHello(name string) []byte {
	var seen []wire.Seen
	for len(wire.AppendSeen(nil, seen)) < protocol.MaxFrameHello-100 {
		seen = append(seen, wire.Seen{Offset: 1})
	}
	return wire.AppendHello(nil, wire.Hello{V: protocol.Version, HasName: true, Name: name, Session: "none", Seen: seen})
}

func echoOf(ref int, n int) []byte {
	return wire.AppendCall(nil, uint64(ref+1), "echo:", "e", wire.AppendStr(nil, strings.Repeat("x", n)))
}

var nuisances = []nuisance{
	{what: "calls and casts", turn: func(i int) []byte {
		var b []byte
		for k := range 100 {
			b = wire.AppendCall(append(b, echoOf(100*i+k, 10)...), 0, "echo:", "cast", nil)
		}
		return b
	}},
	{what: "long calls", turn: func(i int) []byte { return echoOf(i, 60_000) }},
	{what: "long calls, nothing read", deaf: true, turn: func(i int) []byte { return echoOf(i, 60_000) }},
	{what: "pings", turn: func(int) []byte { return bytes.Repeat(wire.AppendPing(nil, nil), 200) }},
	{what: "answers to no ping", turn: func(int) []byte { return bytes.Repeat(wire.AppendPong(nil, nil), 150_000) }},
	{what: "empty lines", hello: func(name string) []byte { return helloOf(1, name) },
		turn: func(int) []byte { return bytes.Repeat([]byte{'\n'}, 1_000_000) }},
	{what: "many rooms", turn: func(i int) []byte {
		if i%2 > 0 {
			return nil
		}
		return wire.AppendCall(nil, uint64(i+1), fmt.Sprintf("chat:room-%d", i/2), "join", nil)
	}},
	{what: "talk in empty rooms", turn: func(i int) []byte {
		topic := fmt.Sprintf("chat:talk-%d", i/64)
		switch i % 64 {
		case 0:
			return wire.AppendCall(nil, uint64(i+1), topic, "join", nil)
		case 63:
			return wire.AppendCall(nil, uint64(i+1), topic, "leave", nil)
		}
		if i%2 > 0 {
			return nil
		}
		return wire.AppendCall(nil, uint64(i+1), topic, "say", part.NewMap().Text("text", strings.Repeat("x", 1900)).Payload())
	}},
	{what: "long HELLOs", hello: longHello, again: true, turn: func(int) []byte { return nil }},
	{what: "garbage", again: true, turn: func(i int) []byte { return bytes.Repeat([]byte{byte(i), 0xdd, 0xff, 0xff}, 10_000) }},
	{what: "commands", hello: func(name string) []byte { return helloOf(2, name) }, turn: func(i int) []byte {
		return []byte(strings.Repeat(fmt.Sprintf("call echo: e \"%d\"\nhelp\nnothing\n", i), 20))
	}},
}

// annoy lets the player do harm until the returned function is called.
func (v *nuisance) annoy(t *testing.T, n *node, name string) (stop func()) {
	t.Helper()
	var p *peer
	leave := func() {
		if p != nil {
			_ = p.Close()
		}
	}

	i := 0
	rest := []byte(nil)
	end := every(t, 10*time.Millisecond, func() bool {
		if p == nil || v.again {
			leave()
			var err error
			if p, err = connect(n.Players); err != nil {
				t.Errorf("connect: %v", err)
				return false
			}
			first := hello(name, "")
			if v.hello != nil {
				first = v.hello(name)
			}
			_, _ = p.Write(first)
			rest = nil
			if !v.deaf {
				go func(p *peer) { _, _ = p.r.WriteTo(nowhere{}) }(p)
			}
		}

		if len(rest) == 0 {
			rest = v.turn(i)
			i++
		}

		_ = p.SetWriteDeadline(time.Now().Add(10 * time.Millisecond))
		n, err := p.Write(rest)
		rest = rest[n:]
		if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) { // the server has closed the connection
			leave()
			p = nil
		}
		return true
	})
	return func() { end(); leave() }
}

type nowhere struct{}

func (nowhere) Write(b []byte) (int, error) { return len(b), nil }

// live is the memory in use after a garbage collection: objects and stacks.
func (n *node) live() (bytes int) {
	n.t.Helper()
	page, err := n.get("/debug/pprof/heap?gc=1&debug=1")
	if err != nil {
		n.t.Error(err)
	}

	for _, name := range []string{"HeapAlloc", "Stack"} {
		_, after, _ := strings.Cut(string(page), "\n# "+name+" = ")
		now := 0
		if _, err := fmt.Sscan(after, &now); err != nil {
			n.t.Errorf("%s is not in the heap's profile: %v", name, err)
		}
		bytes += now
	}
	return bytes
}

// sharing is how long other players may wait because the kernel handles the attacker's bytes on the same processors. In real life the
// attacker has a machine of its own.
const sharing = 250 * time.Microsecond

// TestBadClient checks what one player can do to a server, whatever it sends. It must not occupy more than 1 MiB of memory, and the
// other players' p99 must not grow by more than a tenth.
//
// Memory is measured after a garbage collection, while the attack continues. Garbage does not count, because the server collects it in
// time. The p99 is compared between windows with and without the attack. Windows without the attack also differ among themselves. This
// difference is allowed in addition, or the constant sharing if that is larger: on shared processors the test cannot see smaller effects.
func TestBadClient(t *testing.T) {
	rounds := 4
	length := 500 * time.Millisecond
	list := nuisances

	if !tier.IsFull() {
		rounds = 1
		length = 250 * time.Millisecond
	}

	var n *node
	if err := first(func() { n = start(t) }); err != nil {
		t.Logf("the server has no real-time priority: %v", err)
	}

	var players []*probe
	for i := range 20 {
		players = append(players, newProbe(t, n, fmt.Sprintf("inside-%d", i)))
	}

	window := func() time.Duration { return percentile(echoes(t, players, length, 20*time.Millisecond), 99) }
	window()
	for i := range list {
		v := &list[i]
		t.Run(v.what, func(t *testing.T) {
			name := fmt.Sprintf("bad-%d", i)
			v.annoy(t, n, name)() // warm up: some memory is needed only once
			before := n.live()
			most := 0

			quiet := []time.Duration{window()}
			bad := []time.Duration{}
			var took, limit time.Duration
			moves := func() bool {
				usual := slices.Sorted(slices.Values(quiet))
				worse := slices.Sorted(slices.Values(bad))
				noise := max(usual[len(usual)-1]-usual[0], sharing)
				took = worse[len(worse)/2]
				limit = usual[len(usual)/2]*11/10 + noise
				return took > limit
			}

			for tries := 0; tries == 0 || moves() && tries < 3 && tier.IsFull(); tries++ {
				for range rounds {
					stop := v.annoy(t, n, name)
					bad = append(bad, window())
					most = max(most, n.live()-before)
					stop()
					quiet = append(quiet, window())
				}
			}

			t.Logf("%d KiB; the others' p99 without the attack %v, with it %v", most>>10, quiet, bad)
			tier.CheckTime(t, "the others' p99 during the attack", took, limit)
			if most > 1<<20 {
				t.Errorf("memory held by the attacker = %d KiB, want at most 1024", most>>10)
			}
		})
	}
	n.calm(t)
}
