package room

import (
	"bytes"
	"testing"

	"gamed/internal/envelope"
	"gamed/protocol"
)

// A call changed something, and its answer is deferred. If it comes again through another owner of the player or the room, it is not
// executed again: it waits with the first one, and gets the same answer. If the answer says that nothing was done, the call may be
// executed again.
func TestACallThatIsOwedAnAnswerIsDoneOnce(t *testing.T) {
	for _, member := range []bool{true, false} {
		run(t, func(t *testing.T, r *rig) {
			if member {
				r.ok("ann", "join", nil)
			}

			owe := call("ann", 70, "owe", nil)
			r.post(owe)
			r.post(owe)
			next := r.successor(r.copy())
			defer next.workers.Close()

			next.drain()
			next.post(owe)
			if all := next.of(envelope.Reply); len(all) != 0 {
				t.Fatalf("answered %+v", all)
			}

			pay := func(text_ string) (answer sent) {
				t.Helper()
				all, _ := next.ok("bob", "pay", text(text_))
				for _, s := range all {
					if s.Kind == envelope.Reply && s.Ref == owe.Ref {
						answer = s
					}
				}
				return answer
			}

			if a := pay(string(protocol.CodeUnavailable)); a.Event != string(protocol.CodeUnavailable) {
				t.Fatalf("answer %+v", a)
			}

			next.post(owe)
			first := pay("")
			next.drain()
			next.post(owe)

			if all := next.of(envelope.Reply); len(all) != 1 || !bytes.Equal(all[0].Payload, first.Payload) {
				t.Fatalf("again: %+v, was %+v", all, first)
			}
			if _, f := next.ok("bob", "who", nil); f.Int("n") != 2 {
				t.Fatalf("done %d times, want once, and once anew", f.Int("n"))
			}
		})
	}
}
