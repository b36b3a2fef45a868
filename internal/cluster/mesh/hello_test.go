package mesh

import (
	"bytes"
	"errors"
	"reflect"
	"testing"

	"gamed/internal/testkit/tier"
)

func TestHelloRoundTrip(t *testing.T) {
	want := &hello{WireMin: 1, WireMax: 65535, Cluster: "c", Config: maxUint, Node: NodeID{Name: "a", Boot: maxUint}, Lane: Control,
		To: NodeID{Name: "b", Boot: 1}, Seq: 9, Seen: 4, State: []byte("opaque")}
	frame := want.appendTo([]byte("before"))[len("before"):]
	body, err := readFrame(bytes.NewReader(frame))
	if err != nil {
		t.Fatal(err)
	}

	got, err := parseHello(body)
	if err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("parseHello = %+v, %v; want %+v", got, err, want)
	}

	for n := range body {
		if n > 0 {
			if _, err := parseHello(body[:n]); !errors.Is(err, errFrame) {
				t.Errorf("parseHello of the first %d bytes = %v, want errFrame", n, err)
			}
		}
	}
}

func TestHelloReply_RoundTrip(t *testing.T) {
	frame := (&welcome{Node: id("a", 3), Wire: 2, State: []byte("s")}).appendTo(nil)
	got, err := parseHelloReply(frame[headerSize:])
	if err != nil || got.Node != id("a", 3) || got.Wire != 2 || string(got.State) != "s" {
		t.Errorf("parseHelloReply = %+v, %v; want the encoded welcome", got, err)
	}

	for r := range refusalCount {
		frame := appendRefusal(nil, r, string(make([]byte, 5000)))
		_, err := parseHelloReply(frame[headerSize:])
		if !isRefusal(err, r) || len(frame) > maxHello {
			t.Errorf("%s: parseHelloReply = %v for %d bytes, want that reason in at most %d bytes", r, err, len(frame), maxHello)
		}
	}

	if parseRefusal("from the future") != RefusedOther {
		t.Error("parseRefusal of an unknown reason is not RefusedOther")
	}
}

// FuzzLinkFrames: no bytes before or after the welcome may make the parsers panic.
func FuzzLinkFrames(base *testing.F) {
	f := tier.NewFuzzer(base)
	f.Add((&hello{Node: id("a", 1), Seq: 1}).appendTo(nil)[headerSize:])
	f.Add((&welcome{Node: id("a", 1)}).appendTo(nil)[headerSize:])
	f.Add(appendRefusal(nil, RefusedCluster, "x")[headerSize:])
	f.Add(appendPing(nil, 7, []byte("state"))[headerSize:])

	f.Fuzz(func(t *testing.T, body []byte) {
		if len(body) == 0 {
			return
		}
		if h, err := parseHello(body); err == nil {
			again, err := parseHello(h.appendTo(nil)[headerSize:])
			if err != nil || !reflect.DeepEqual(h, again) {
				t.Errorf("round trip of %+v = %+v, %v; want it unchanged", h, again, err)
			}
		}
		_, _ = parseHelloReply(body)
		fs := newFieldReader(body)
		fs.readUint(maxUint)
		fs.readBytes(MaxState)
	})
}

func TestEnumNames_AreCompleteAndUnique(t *testing.T) {
	for what, names := range map[string][]string{"lane": laneNames[:], "refusal": refusalNames[:], "close": closeNames[:],
		"drop": dropNames[:],
		"dial": dialNames[:], "refuser": refuserNames[:]} {
		seen := map[string]bool{}
		for i, n := range names {
			if n == "" || seen[n] {
				t.Errorf("name of %s %d = %q, want a unique, non-empty name", what, i, n)
			}
			seen[n] = true
		}
	}
}

func TestMayReplaceLink_BreaksTies(t *testing.T) {
	m := &Mesh{opt: Options{Self: id("m", 1), Heartbeat: 1}}
	p := &peer{}
	for name, c := range map[string]struct {
		peer      NodeID
		seq, seen uint64
		cur       *link
		want      bool
	}{
		"both dial, the peer is larger":    {id("z", 1), 1, 0, &link{isOutbound: true, seq: 5}, true},
		"both dial, the peer is smaller":   {id("a", 1), 1, 0, &link{isOutbound: true, seq: 5}, false},
		"it had taken ours and lost it":    {id("a", 1), 1, 5, &link{isOutbound: true, seq: 5}, true},
		"the same, and ours was welcomed":  {id("a", 1), 1, 5, &link{isOutbound: true, seq: 5, isWelcomed: true}, true},
		"sent before it took ours, larger": {id("z", 1), 1, 4, &link{isOutbound: true, seq: 5, isWelcomed: true}, false},
		"its next dial":                    {id("a", 1), 7, 0, &link{seq: 6}, true},
		"its earlier dial, late":           {id("z", 1), 5, 0, &link{seq: 6}, false},
	} {
		c.cur.id = c.peer
		c.cur.mesh = m
		if _, _, ok := m.mayReplaceLink(&hello{Node: c.peer, Seq: c.seq, Seen: c.seen}, p, c.cur); ok != c.want {
			t.Errorf("%s: mayReplaceLink = %v, want %v", name, ok, c.want)
		}
	}
}
