//go:build integration

package node

import (
	"net"
	"strconv"
	"testing"
	"time"

	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// TestHelloWhoseLinkBreaks: the link between two nodes breaks while HELLOs and WELCOMEs are on it. None of them is lost for good, and the
// resumed sessions get what they have missed once.
func TestHelloWhoseLinkBreaks(t *testing.T) {
	nodes := startCluster(t, 2, nil)
	a := nodes[0]
	b := nodes[1]
	topic := "chat:" + named(t, chatKey, b, nil)

	type member struct {
		*raw
		name string
		ref  uint64
		at   uint64 // offset in the room's stream
	}

	var members []*member // their entities are on b
	connect := func(m *member) {
		c, err := net.DialTimeout("tcp", a.Addrs().Players, 5*time.Second)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		m.raw = &raw{t: t, c: c, welcome: m.welcome}
	}

	hello := func(m *member) {
		h := protocol.Hello{V: protocol.Version, Name: m.name, HasName: true, Session: m.welcome.Session}
		if m.ref > 0 {
			h.Seen = []protocol.Seen{{Topic: topic, Offset: m.at}}
		}
		m.write(protocol.AppendHello(nil, h))
	}

	welcome := func(m *member) {
		w, ok := protocol.ParseWelcome(m.until(protocol.KindWelcome))
		if !ok || w.Resumed != (m.ref > 0) {
			t.Fatalf("%s: welcome %+v", m.name, w)
		}
		for _, missed := range w.Missed {
			if missed.Missed {
				t.Errorf("%s: %q was missed", m.name, missed.Topic)
			}
		}
		m.welcome = w
	}

	for i := 0; len(members) < size(40, 100); i++ {
		m := &member{name: "p" + strconv.Itoa(i), raw: &raw{}}
		if owner, _ := a.router.Table().OwnerOf(shard.PartitionOf(playerKey(m.name))); owner.Name != b.name {
			continue
		}
		connect(m)
		hello(m)
		welcome(m)
		m.ref++
		reply, _ := m.call(m.ref, topic, "join", nil)
		f := part.Payload(reply.Payload).Fields()
		m.at = uint64(f.Int("offset"))
		members = append(members, m)
	}

	speaker := dial(t, "speaker", b)
	speaker.call(topic, "join", nil)
	rounds := size(4, 15)
	for round := range rounds {
		for _, m := range members {
			_ = m.c.Close()
			connect(m)
		}

		speaker.say(topic, "missed")
		for _, m := range members {
			hello(m)
		}

		at := time.Now()
		for i, m := range members {
			if i == round*len(members)/2/rounds {
				a.Cluster().Cut(b.name, true)
				a.Cluster().Cut(b.name, false)
			}
			welcome(m)
		}

		tier.CheckTime(t, "the last welcome", time.Since(at), 5*time.Second)
		speaker.say(topic, "heard")
		for _, m := range members {
			for want := m.at + 2; m.at < want; {
				p, ok := protocol.ParsePush(m.until(protocol.KindPush))
				if !ok || string(p.Topic) != topic || p.Offset == 0 {
					continue
				}
				m.at++
				if p.Offset != m.at {
					t.Fatalf("%s, round %d: push %d instead of %d", m.name, round, p.Offset, m.at)
				}
			}
		}
	}
}
