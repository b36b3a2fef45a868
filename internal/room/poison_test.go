package room

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/handlers"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/poison"
	"gamed/internal/testkit/entitytest"
	"gamed/protocol"
)

// quarantineHandler must precede the room's first message.
func (r *rig) quarantineHandler(name string) {
	r.deps.Handlers = handlers.NewRegistry(nil)
	r.deps.Guard = poison.New(poison.Options{Log: r.deps.Log})
	r.deps.Guard.Merge(poison.Mark{Site: poison.Site{Handler: "club room " + name, Entity: key}, Phase: poison.Quarantined})
}

// pushesSoon reports whether a push contains some bytes, after a few retries.
func (r *rig) pushesSoon(content []byte) bool {
	time.Sleep(3 * entity.RetryEvery)
	return slices.ContainsFunc(r.of(envelope.Push), func(s sent) bool { return bytes.Contains(s.Payload, content) })
}

func TestQuarantinedResult_DeliveredAfterRelease(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.quarantineHandler("result")
		r.ok("ann", "join", nil)
		r.ok("ann", "go", text("echo"))
		if r.pushesSoon([]byte("answered")) {
			t.Fatal("a quarantined handler has run")
		}

		r.deps.Guard.Release(key)
		if !r.pushesSoon(part.PayloadOf(part.NewMap().Text("status", "ok"))) {
			t.Error("the task's result was not delivered after the release")
		}
	})
}

func TestQuarantinedRestore_EndsWithItsRelease(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.ok("ann", "join", nil)
		r.ok("ann", "say", text("1"))
		r.ok("ann", "say", text("2"))
		r.ok("ann", "after", part.PayloadOf(part.NewMap().Int("ms", 500)))
		next := newRig(t)
		defer next.Close()
		next.ref = r.ref
		next.quarantineHandler("restore")
		next.TakeOver(r.Copy())
		if _, a := next.as("ann", "who", nil); a.Event != string(protocol.CodeUnavailable) || next.pushesSoon([]byte("rang")) {
			t.Fatalf("status in quarantine = %s, want unavailable and no timer fired", a.Event)
		}

		next.deps.Guard.Release(key)
		if !next.pushesSoon([]byte("rang")) {
			t.Error("the timer did not fire after the release")
		}
		if _, f := next.ok("ann", "who", nil); f.Int("n") != 2 {
			t.Errorf("n = %d, want 2", f.Int("n"))
		}
	})
}

func TestFatalTick_PausesTimersWhileANodeIsMissing(t *testing.T) {
	for fatal, isPaused := range map[string]bool{"tick": true, "call tick": false} {
		run(t, func(t *testing.T, r *rig) {
			r.quarantineHandler(fatal)
			r.ok("ann", "join", nil)
			r.ok("ann", "step", nil)
			r.ok("ann", "step", nil)
			r.ok("ann", "after", part.PayloadOf(part.NewMap().Int("ms", 500)))
			ringsEarly := r.pushesSoon([]byte("rang"))

			complete := entitytest.NewTable(1, here, copyNode, far)
			complete.Settled = true
			complete.Members = make([]shard.Member, len(complete.Nodes))
			r.SetTable(complete)
			if ringsLate := r.pushesSoon([]byte("rang")); ringsEarly == isPaused || ringsLate != isPaused {
				t.Errorf("after a fatal %s: timer fired early = %t, late = %t, want it paused = %t", fatal, ringsEarly, ringsLate, isPaused)
			}
		})
	}
}
