package player

import (
	"slices"
	"testing"
	"time"

	"gamed/internal/entity/outcome"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
)

// standIn returns a node that is cut off, and continues with ann from her copy.
func (r *rig) standIn() *rig {
	next := r.successor(r.Copy())
	agreed := shard.TableOf(next.Table().Term, next.Self(), envelope.NodeID{Name: "owner"})
	agreed.Assignments[shard.PartitionOf(ann)].Replicas = []shard.Replica{{Member: 2, Role: shard.Owner}, {Member: 1, Role: shard.Copy}}
	agreed.Seal()
	next.SetTable(agreed.CutOff([]envelope.NodeID{next.Self()}))
	return next
}

// answerCalls replies to all calls that ann has sent, and returns their refs.
func (r *rig) answerCalls() (refs []uint64) {
	for _, call := range r.routedOfKind(envelope.Call) {
		r.Post(notedReply(call))
		refs = append(refs, call.Ref)
	}
	return refs
}

// The agreed owner sends its open calls again when the network has healed, whatever became of the session on the stand-in.
func TestStandIn_AcknowledgesOnlyItsOwnCalls(t *testing.T) {
	for name, conn := range map[string]uint64{"the socket stays": 1, "the calls wait behind a HELLO": 2} {
		t.Run(name, func(t *testing.T) {
			run(t, func(t *testing.T, r *rig) {
				session := r.hello(1, "").Session
				r.send(1, frames{}.call(1, "rooms:a", "say", nil))
				r.answerCalls()
				standIn := r.standIn()
				defer standIn.Close()

				if conn == 2 {
					standIn.Post(envelope.Envelope{Kind: envelope.Hello, Conn: conn, Node: far, Session: session, Role: part.AnyRole,
						Payload: helloPayload(wire.Hello{})})
				}
				standIn.Post(envelope.Envelope{Kind: envelope.Frames, Conn: conn, Node: far, Ref: 2,
					Payload: frames{}.call(2, "rooms:a", "say", nil).call(3, "rooms:a", "say", nil)})
				if conn == 2 {
					standIn.hello(conn, session)
				}
				standIn.answerCalls()

				var next uint64
				standIn.entity(func(_ *shard.Worker, p *Entity) { next = p.session.internalRefs + 1 })
				own := []uint64{3, stateRefBase + next, castRefBase + next}
				ask := outcome.AskAck{Session: session, Refs: append([]uint64{1, 2, stateRefBase + 1, castRefBase + 1}, own...)}
				if got := standIn.acknowledged(ask); !slices.Equal(got, own) {
					t.Fatalf("acknowledged refs = %v, want %v", got, own)
				}

				standIn.Post(envelope.Envelope{Kind: envelope.Gone, Conn: conn, Node: far, Flags: envelope.FlagBye})
				if got := standIn.acknowledged(ask); len(got) > 0 {
					t.Fatalf("acknowledged refs after the session ended = %v, want none", got)
				}
			})
		})
	}
}

func TestStandIn_AcknowledgesOnlyItsOwnAsks(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.send(1, frames{}.call(1, "probe:a", "ask", nil))
		standIn := r.standIn()
		defer standIn.Close()

		time.Sleep(repeatDelay)
		inherited := standIn.answerCalls()
		standIn.send(1, frames{}.call(2, "probe:a", "ask", nil))
		own := standIn.answerCalls()
		if len(inherited) == 0 || len(own) == 0 {
			t.Fatalf("inherited calls = %v, own calls = %v; want some of both", inherited, own)
		}

		if got := standIn.acknowledged(outcome.AskAck{Refs: slices.Concat(inherited, own)}); !slices.Equal(got, own) {
			t.Fatalf("acknowledged refs = %v, want %v", got, own)
		}
	})
}
