package room

import (
	"strconv"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/protocol"
)

// TestCallsOfRoomsAreAnsweredAfterAReplacement: the answer to a room's call comes to the new entity. After a crash the answer
// may be lost, so the call fails at once.
func TestCallsOfRoomsAreAnsweredAfterAReplacement(t *testing.T) {
	cases := []struct {
		story string
		give  func(r *rig) state.Sections
		heard string
	}{
		{"a replacement", (*rig).wholeState, string(protocol.CodeOK)},
		{"a crash", (*rig).copy, string(protocol.CodeUnavailable)},
	}

	for _, c := range cases {
		t.Run(c.story, func(t *testing.T) {
			run(t, func(t *testing.T, r *rig) {
				r.ok("ann", "join", nil)
				r.drain()
				r.post(call("ann", 7, "ask", part.NewMap().Int("times", 1).Payload()))
				asked := r.of(envelope.Call)
				if len(asked) != 1 {
					t.Fatalf("asked %+v", asked)
				}

				next := r.successor(c.give(r))
				defer next.workers.Close()

				next.post(envelope.Envelope{Kind: envelope.Reply, Ref: asked[0].Ref, Event: string(protocol.CodeOK), Payload: part.EmptyMap})
				time.Sleep(10 * time.Millisecond)
				var heard []string
				next.home(func(_ *shard.Worker, h *Entity) {
					for _, f := range h.stream.Frames() {
						p, _ := protocol.ParsePush(f[protocol.LengthSize:])
						fields := part.Payload(p.Payload).Fields()
						heard = append(heard, fields.Text("status"))
					}
				})

				if len(heard) != 1 || heard[0] != c.heard {
					t.Fatalf("the room heard %q, want %q", heard, c.heard)
				}
			})
		})
	}
}

// The copies keep their records when the owner changes. So the new owner must not renumber the gateways that these records refer to.
func TestMembersKeepTheirGatewayOverTwoMoves(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		via := func(r *rig, player string, ref uint64, event string) {
			e := call(player, ref, event, nil)
			e.Node = envelope.NodeID{Name: "gateway-of-" + player, Boot: 1}
			r.post(e)
		}

		for i := range 2 * nodeSlotReuseThreshold {
			via(r, strconv.Itoa(i), 1, "join")
			via(r, strconv.Itoa(i), 2, "leave")
		}

		via(r, "ann", 1, "join")
		via(r, "bob", 1, "join")
		via(r, "ann", 2, "leave")
		record := r.copy()[memberSection+"bob"]
		next := r.successor(r.copy())
		defer next.workers.Close()

		via(next, "cid", 1, "join")
		nodes := parseNodes(next.copy()[nodesSection])
		if m, _ := parseMember("bob", record, nodes); m.node.Name != "gateway-of-bob" || len(nodes) > nodeSlotReuseThreshold {
			t.Errorf("bob is at %q, one of %d nodes", m.node.Name, len(nodes))
		}
	})
}
