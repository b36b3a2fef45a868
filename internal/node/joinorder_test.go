//go:build integration

package node

import (
	"fmt"
	"sync/atomic"
	"testing"

	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
)

// One player chats continuously in a room while others join. A client gets the reply to join before the
// room's first push. A client that has missed too much gets the room's state first. From there on no offset is missing, although replies
// and pushes come through different nodes.
func TestStream_ArrivesInOrder(t *testing.T) {
	nodes := startCluster(t, 2, nil)
	const topic = "chat:busy"
	var names []string // players that the other node owns
	for i := 0; len(names) < 20; i++ {
		if owner, _ := nodes[0].router.Table().OwnerOf(shard.PartitionOf(playerKey(fmt.Sprint("p", i)))); owner.Name == nodes[1].name {
			names = append(names, fmt.Sprint("p", i))
		}
	}

	bob := rawDial(t, nodes[0], wire.Hello{Name: "bob"})
	bob.call(1, topic, "join", nil)
	var stop atomic.Bool
	spoke := make(chan int)
	go func() {
		ref := 2
		for ; !stop.Load(); ref++ {
			bob.write(wire.AppendCall(nil, uint64(ref), topic, "say", part.NewMap().Text("text", fmt.Sprint(ref)).Payload()))
			for {
				body, err := bob.read()
				if kind, _ := wire.FrameKind(body); err != nil || kind == wire.KindReply {
					break
				}
			}
		}
		spoke <- ref
	}()

	var ann *raw
	follow := func(from uint64) uint64 {
		t.Helper()
		for range 20 {
			if len(ann.pushes) == 0 {
				ann.until(wire.KindPush)
			}
			p := ann.pushes[0]
			ann.pushes = ann.pushes[1:]
			if p.Offset == 0 {
				continue
			}
			if p.Offset != from+1 {
				t.Fatalf("push offset = %d after %d, want consecutive offsets", p.Offset, from)
			}
			from = p.Offset
		}
		return from
	}

	last := uint64(0)
	name := ""
	for _, name = range names {
		ann = rawDial(t, nodes[0], wire.Hello{Name: name})
		r, _ := ann.call(1, topic, "join", nil)
		if len(ann.pushes) > 0 {
			t.Fatalf("%d pushes before the reply to join, want 0", len(ann.pushes))
		}
		f := part.Payload(r.Payload).Fields()
		last = follow(uint64(f.Int("offset")))
	}

	_ = ann.c.Close()
	for range 10 { // the client resumes without an offset for the room, so it has missed pushes
		session := ann.welcome.Session
		ann = rawDial(t, nodes[0], wire.Hello{Name: name, Session: session, Seen: []wire.Seen{{Topic: "", Offset: 0}}})
		if !ann.welcome.Resumed || len(ann.welcome.Missed) != 2 || !ann.welcome.Missed[1].Missed {
			t.Fatalf("WELCOME = %+v, want a resumed session with the room marked as missed", ann.welcome)
		}
		ann.until(wire.KindPush)
		p := ann.pushes[0]
		f := part.Payload(p.Payload).Fields()
		if string(p.Event) != "state" || string(p.Topic) != topic || uint64(f.Int("offset")) != p.Offset || p.Offset < last ||
			int(f.Int("count")) != 1+len(names) {
			t.Fatalf("first push = %s %s %d %v, want the room's state at offset %d or later", p.Topic, p.Event, p.Offset, p.Payload, last)
		}
		ann.pushes = nil
		last = follow(p.Offset)
		_ = ann.c.Close()
	}

	stop.Store(true)
	t.Logf("%d messages", <-spoke)
}
