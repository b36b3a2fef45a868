package player

import (
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/protocol"
)

// TestCallsOfPartsAreAnsweredAfterAReplacement: the answer to a part's call comes to the new entity. After a crash the
// answer may be lost, so the call fails at once.
func TestCallsOfPartsAreAnsweredAfterAReplacement(t *testing.T) {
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
				r.hello(1, "")
				r.drain()
				r.send(1, frames{}.call(1, "probe:a", "ask", nil))

				var ref uint64
				for _, s := range r.routed() {
					if s.Kind == envelope.Call && s.Event == "question" {
						ref = s.Ref
					}
				}

				if ref == 0 {
					t.Fatal("no call left")
				}

				next := r.successor(c.give(r))
				defer next.workers.Close()

				next.post(envelope.Envelope{Kind: envelope.Reply, Ref: ref, Event: string(protocol.CodeOK), Payload: part.EmptyMap})
				time.Sleep(10 * time.Millisecond)
				var heard []string
				next.entity(func(_ *shard.Worker, p *Entity) {
					for _, f := range p.ownStream.Frames() {
						push, _ := protocol.ParsePush(f[protocol.LengthSize:])
						fields := part.Payload(push.Payload).Fields()
						heard = append(heard, fields.Text("status"))
					}
				})

				if len(heard) != 1 || heard[0] != c.heard {
					t.Fatalf("the part heard %q, want %q", heard, c.heard)
				}
			})
		})
	}
}
