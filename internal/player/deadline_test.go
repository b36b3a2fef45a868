package player

import (
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
)

// A call that a part makes while it handles another part's call has no more time than that call. Other calls have the whole time.
func TestACallInheritsTheDeadline(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		ask := func(kind envelope.Kind, ttl time.Duration) time.Duration {
			r.post(envelope.Envelope{Kind: kind, From: "rooms/a", Ref: 9, TTL: ttl, Topic: "probe:a", Event: "ask"})
			for _, s := range r.routed() {
				if s.Kind == envelope.Call {
					return s.TTL
				}
			}
			t.Fatal("no call")
			return 0
		}

		if got := ask(envelope.Call, 2*time.Second); got != 2*time.Second {
			t.Errorf("inherited %v", got)
		}
		if got := ask(envelope.Call, time.Minute); got != part.CallTimeout {
			t.Errorf("of a minute inherited %v", got)
		}
		if got := ask(envelope.Cast, 2*time.Second); got != part.CallTimeout {
			t.Errorf("of a cast inherited %v", got)
		}

		r.drain()
		time.Sleep(1900 * time.Millisecond)
		if n := toldAnswers(r); n != 0 {
			t.Errorf("%d answers before the deadline", n)
		}

		time.Sleep(200 * time.Millisecond)
		if n := toldAnswers(r); n != 1 {
			t.Errorf("%d answers at the inherited deadline, want 1", n)
		}
	})
}

// The time that a call waits for the copy counts as the caller's time.
func TestACallThatWaitsForTheCopyAges(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.hello(1, "")
		r.drain()
		r.hush()
		r.post(envelope.Envelope{Kind: envelope.Frames, Conn: 1, Node: far,
			Payload: frames{}.call(1, "probe:a", "add", nil).call(2, "probe:a", "ask", nil)})
		time.Sleep(400 * time.Millisecond)
		if list := r.routed(); len(list) > 0 {
			t.Fatalf("it does not wait: %+v", list)
		}
		r.speak()
		list := r.routed()
		if len(list) != 1 || list[0].TTL != part.CallTimeout-400*time.Millisecond {
			t.Errorf("sent %+v, want one call with 4.6 s left", list)
		}
	})
}

// toldAnswers returns how many answers a part of ann's was told since the last look.
func toldAnswers(r *rig) (n int) {
	for _, p := range r.conn(1).pushes {
		if string(p.Event) == "answered" {
			n++
		}
	}
	return n
}
