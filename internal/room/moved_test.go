package room

import (
	"bytes"
	"strconv"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/protocol"
)

// The next owner retries a room's call with the same ref, and the game gets the reply.
func TestRoomCall_SurvivesCrash(t *testing.T) {
	for story, give := range map[string]func(*rig) state.Sections{"a replacement": (*rig).wholeState, "a crash": (*rig).Copy} {
		run(t, func(t *testing.T, r *rig) {
			r.ok("ann", "join", nil)
			r.Post(call("ann", 7, "ask", part.NewMap().Int("times", 1).Payload()))
			asked := r.of(envelope.Call)
			next := r.successor(give(r))
			defer next.Close()

			time.Sleep(10 * time.Millisecond)
			again := next.of(envelope.Call)
			if len(again) != 1 || again[0].Ref != asked[0].Ref {
				t.Fatalf("%s: calls = %+v, then %+v, want one retry with the same ref", story, asked, again)
			}

			next.Post(again[0].Reply(part.Reply{Code: protocol.CodeOK, Payload: part.EmptyMap}))
			next.home(func(_ *shard.Worker, h *Entity) {
				frames := h.stream.Frames()
				if len(frames) != 1 || !bytes.HasSuffix(frames[0], []byte("ok")) {
					t.Errorf("%s: the room's pushes = %q, want one with status ok", story, frames)
				}
			})
		})
	}
}

// The copies keep their records when the owner changes. So the new owner must not renumber the gateways that these records refer to.
func TestMember_KeepsGatewayAcrossMoves(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		via := func(r *rig, player string, ref uint64, event string) {
			e := call(player, ref, event, nil)
			e.Node = envelope.NodeID{Name: "gateway-of-" + player, Boot: 1}
			r.Post(e)
		}

		for i := range 2 * nodeSlotReuseThreshold {
			via(r, strconv.Itoa(i), 1, "join")
			via(r, strconv.Itoa(i), 2, "leave")
		}

		via(r, "ann", 1, "join")
		via(r, "bob", 1, "join")
		via(r, "ann", 2, "leave")
		record := r.Copy()[state.MemberPrefix+"bob"]
		next := r.successor(r.Copy())
		defer next.Close()

		via(next, "cid", 1, "join")
		nodes, _ := parseNodes(next.Copy()[state.GatewaysSection])
		if m, _, _ := parseMember("bob", record, nodes); m.node.Name != "gateway-of-bob" || len(nodes) > nodeSlotReuseThreshold {
			t.Errorf("bob's gateway = %q among %d nodes, want gateway-of-bob among at most nodeSlotReuseThreshold", m.node.Name, len(nodes))
		}
	})
}
