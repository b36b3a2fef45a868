//go:build integration

package node

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/testkit"
	"gamed/protocol"
)

// TestWordsWhoseLinkBreaks: players talk in a room while the link between two nodes breaks. Everybody hears each text once, and in the
// order in which it was said.
func TestWordsWhoseLinkBreaks(t *testing.T) {
	t.Parallel()
	for name, owner := range map[string]int{"from the gateway to the players": 1, "from the players to the room": 0} {
		t.Run(name, func(t *testing.T) {
			const speakers = 25 // the texts of one round fit into the history that a room keeps
			rounds := size(4, 8)
			nodes := startCluster(t, 2, nil)
			a := nodes[0]
			b := nodes[1]
			room := "chat:" + named(t, chatKey, b, nil)
			ear := dial(t, "ear", b)
			ear.call(room, "join", nil)

			var all []*raw
			for i := 0; len(all) < speakers; i++ {
				if name := "p" + strconv.Itoa(i); nodes[owner].router.Owns(shard.PartitionOf(playerKey(name))) {
					s := rawDial(t, a, protocol.Hello{Name: name})
					s.call(1, room, "join", nil)
					all = append(all, s)
				}
			}

			say := func(s *raw, n int) {
				s.write(protocol.AppendCall(nil, uint64(10+n), room, "say", part.NewMap().Text("text", strconv.Itoa(n)).Payload()))
			}
			for round := range rounds {
				for i, s := range all {
					say(s, 2*round)
					if i == round*speakers/rounds {
						a.Cluster().Cut(b.name, true)
						a.Cluster().Cut(b.name, false)
					}
				}

				testkit.Await(t, "a link", func() bool {
					return a.router.ToNode(b.router.Self(), envelope.Pack("", &membership.Notice{Topic: "chat:nobody"})) == nil
				})
				for _, s := range all {
					say(s, 2*round+1)
				}

				for _, s := range all {
					for range 2 {
						if r, ok := protocol.ParseReply(s.until(protocol.KindReply)); !ok || r.Status != protocol.CodeOK {
							t.Fatalf("round %d: %+v", round, r)
						}
					}
				}
			}

			testkit.Await(t, "all to be heard", func() bool { return len(ear.said()) >= 2*rounds*speakers })
			heard := map[string][]int64{}
			ear.mu.Lock() // a push of another kind may still come
			defer ear.mu.Unlock()

			for _, x := range ear.pushes {
				if f := x.Payload.Fields(); x.Event == "said" {
					n, _ := strconv.ParseInt(f.Text("text"), 10, 64)
					heard[f.Text("from")] = append(heard[f.Text("from")], n)
				}
			}

			for from, list := range heard {
				if !slices.IsSorted(list) || len(list) != 2*rounds {
					t.Error(fmt.Sprint(from, " was heard to say ", list))
				}
			}
		})
	}
}
