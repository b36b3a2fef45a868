package room

import (
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/store/state"
	"gamed/internal/testkit/tier"
)

// unmarkedReceivers returns the members who get a push outside the stream, but whom the room's next owner would not repair after its loss.
func unmarkedReceivers(push sent, replicated state.Sections) (names []string) {
	if class, _ := push.PushClass(); push.Offset != 0 || class == part.ClassDroppable {
		return nil
	}

	nodes, _ := parseNodes(replicated[state.GatewaysSection])
	for section, record := range replicated {
		name, isMember := strings.CutPrefix(section, state.MemberPrefix)
		isAddressed := push.Receivers() == "" || slices.Contains(strings.Fields(push.Receivers()), name)
		if !isMember || !isAddressed || name == push.Member() {
			continue
		}
		if m, _, _ := parseMember(name, record, nodes); !m.gotTargetedPush {
			names = append(names, name)
		}
	}
	return names
}

// At each push outside the stream, the copy has the mark of every receiver. The room skips the marking when it believes that all members
// have theirs, so that must hold after any history.
func TestPush_MarksEveryReceiver(t *testing.T) {
	players := []string{"ann", "bob", "cyn"}
	anyPlayer := rapid.SampledFrom(players)
	type move struct{ who, what, other string }
	anyMove := rapid.Custom(func(t *rapid.T) move {
		return move{who: anyPlayer.Draw(t, "who"), other: anyPlayer.Draw(t, "other"),
			what: rapid.SampledFrom([]string{"except", "except", "send", "to", "group", "latest", "droppable", "join", "leave", "again", "boom",
				"resume", "failover"}).Draw(t, "what")}
	})

	tier.SeedRapid(t)
	rapid.Check(t, func(rt *rapid.T) {
		moves := rapid.SliceOfN(anyMove, 1, 12).Draw(rt, "moves")
		play := func(t *testing.T, r *rig) {
			for _, name := range players {
				r.ok(name, "enter", nil)
			}

			for i, m := range moves {
				switch m.what {
				case "failover":
					r = r.successor(r.Copy())
					defer r.Close()
				case "resume":
					r.Post(resume(m.who, uint64(1000+i), new(uint64), 0))
				default:
					r.ref++
					r.Post(call(m.who, r.ref, m.what, text(m.other)))
				}

				for _, push := range r.of(envelope.Push) {
					if names := unmarkedReceivers(push, r.Copy()); len(names) > 0 {
						t.Fatalf("move %d pushes %q to %v, who are not marked for repair", i, push.Payload, names)
					}
				}
			}
		}
		if !t.Run("moves", func(t *testing.T) { run(t, play) }) {
			rt.Fatalf("a receiver is not marked after the moves %+v", moves)
		}
	})
}
