package room

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"gamed/internal/entity/outcome"
	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/store/state"
	"gamed/internal/testkit/entitytest"
	"gamed/protocol"
)

func ack(player string, refs ...uint64) envelope.Envelope {
	e := envelope.Pack(key, &outcome.Ack{Session: "session-of-" + player, Refs: refs})
	e.From = envelope.PlayerPrefix + player
	return *e
}

// answerTo sends a call, and returns its reply.
func (r *rig) answerTo(e envelope.Envelope) sent {
	r.t.Helper()
	r.Drain()
	r.Post(e)
	answers := r.of(envelope.Reply)
	if len(answers) != 1 {
		r.t.Fatalf("replies to %s = %+v, want one", e.Event, answers)
	}
	return answers[0]
}

func (r *rig) wantExecutions(want int64) {
	r.t.Helper()
	if _, f := r.ok("bob", "who", nil); f.Int("n") != want {
		r.t.Fatalf("%d calls were executed, want %d", f.Int("n"), want)
	}
}

// A deferred call is retried, also on another owner of the room. The retry waits with the first attempt, and gets the same final reply.
func TestDeferredCall_ExecutesOnce(t *testing.T) {
	for answer, want := range map[protocol.Code]protocol.Code{"": protocol.CodeOK, protocol.CodeUnavailable: protocol.CodeAborted} {
		run(t, func(t *testing.T, r *rig) {
			owe := call("ann", 70, "owe", nil)
			r.Post(owe)
			r.Post(owe)
			next := r.successor(r.Copy())
			defer next.Close()

			next.Drain()
			owe.Attempt = 9
			next.Post(owe)
			if all := next.of(envelope.Reply); len(all) != 0 {
				t.Fatalf("replies to a deferred call = %+v, want none yet", all)
			}

			all, _ := next.ok("bob", "pay", text(string(answer)))
			first := all[slices.IndexFunc(all, func(s sent) bool { return s.Ref == owe.Ref })]
			if first.Event != string(want) || first.Attempt != owe.Attempt {
				t.Fatalf("reply = %+v, want %s for the latest attempt", first, want)
			}
			if again := next.answerTo(owe); again.Event != first.Event || !bytes.Equal(again.Payload, first.Payload) {
				t.Fatalf("reply to the retry = %+v, want %+v", again, first)
			}
			next.wantExecutions(1)
		})
	}
}

func TestDeferredCall_AbortedWithoutReply(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		owe := call("ann", 70, "owe", nil)
		r.Post(owe)
		time.Sleep(part.DeferTimeout - time.Millisecond)
		if all := r.of(envelope.Reply); len(all) != 0 {
			t.Fatalf("replies before DeferTimeout = %+v, want none", all)
		}

		time.Sleep(2 * time.Millisecond)
		if all := r.of(envelope.Reply); len(all) != 1 || all[0].Event != string(protocol.CodeAborted) {
			t.Fatalf("replies = %+v, want one aborted", all)
		}

		r.ok("bob", "pay", text(""))
		if a := r.answerTo(owe); a.Event != string(protocol.CodeAborted) {
			t.Errorf("outcome after a late reply = %+v, want still aborted", a)
		}
		r.wantExecutions(1)
	})
}

func TestOutcome_CachedUntilAcknowledged(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.Post(call("ann", 1, "step", nil))
		r.Post(call("ann", 2, "save", nil))
		time.Sleep(outcome.AskDelay)
		asks := r.of(envelope.AskAck)
		if len(asks) != 1 {
			t.Fatalf("AskAck messages = %+v, want one", asks)
		}
		if ask := envelopetest.As[outcome.AskAck](&asks[0].Envelope); !slices.Equal(ask.Refs, []uint64{1, 2}) || !ask.IsDurable {
			t.Errorf("AskAck = %+v, want refs [1 2] and IsDurable", ask)
		}

		time.Sleep(time.Hour)
		r.Post(call("ann", 1, "step", nil))
		r.wantExecutions(2)
		r.Post(ack("zed", 1, 2))
		r.Post(ack("ann", 1))
		r.Post(call("ann", 2, "save", nil))
		r.wantExecutions(2)

		r.Post(ack("ann", 2))
		if r.Copy().HasPrefix(state.OutcomePrefix) {
			t.Error("the copy still has outcomes after all were acknowledged")
		}
	})
}

// The rejection may be on its way to the client, so a second attempt must not succeed.
func TestRejection_IsCached(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		try := call("ann", 70, "try", nil)
		r.Post(try)
		r.ok("bob", "step", nil)
		if a := r.answerTo(try); a.Event != string(protocol.CodeInvalid) || !a.Flags.Has(envelope.FlagNoted) {
			t.Errorf("reply to the retry = %+v, want the cached invalid", a)
		}
	})
}

func TestLedger_FullReturnsBusy(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		for ref := range uint64(outcome.MaxPerCaller.Value()) {
			r.Post(call("ann", 1001+ref, "step", nil))
		}
		oneMore := call("ann", 5000, "step", nil)
		if a := r.answerTo(oneMore); a.Event != string(protocol.CodeBusy) {
			t.Fatalf("reply beyond MaxPerCaller = %+v, want busy", a)
		}
		if a := r.answerTo(call("ann", 1001, "step", nil)); a.Event != string(protocol.CodeOK) {
			t.Fatalf("reply to a retry of the first call = %+v, want ok", a)
		}

		r.ok("zed", "step", nil)
		r.Post(ack("ann", 1001))
		r.Post(oneMore)
		r.wantExecutions(int64(outcome.MaxPerCaller.Value()) + 2)
	})
}

// The player's old owner was paused with a call. The new one has sent it too, and has acknowledged its outcome.
func TestCall_FromFormerOwnerIsDropped(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		r.SetTable(entitytest.NewTable(2, here, copyNode, far))
		step := call("ann", 70, "step", nil)
		step.FromTerm = 2
		r.Post(step)
		r.Post(ack("ann", 70))
		step.FromTerm = 1
		r.Post(step)
		r.wantExecutions(1)
	})
}

// The join is stored in the member's record. It must be deduplicated after a failover, and after the membership has ended.
func TestJoin_RetryAfterKickIsDeduplicated(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		join := call("ann", 70, "join", nil)
		r.Post(join)
		if r.Copy().HasPrefix(state.OutcomePrefix) {
			t.Error("the join stored a separate outcome section")
		}

		next := r.successor(r.Copy())
		defer next.Close()
		next.ok("bob", "kick", text("ann"))
		if a := next.answerTo(join); a.Event != string(protocol.CodeOK) || a.Flags.Has(envelope.FlagJoined) {
			t.Errorf("reply to the retry = %+v, want ok without FlagJoined", a)
		}
	})
}
