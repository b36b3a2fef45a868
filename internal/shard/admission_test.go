package shard

import (
	"errors"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/shard/actor"
)

func TestFullMailbox_RejectsOnlyLongRetryableReplies(t *testing.T) {
	ws := &Workers{opt: Options{Dispatch: Single, MailboxBytes: 100 << 10}, workers: []*Worker{{mailbox: actor.NewMailbox[mailboxItem]()}}}
	post := func(attempt uint64, bytes int) error {
		return ws.Post(&envelope.Envelope{Kind: envelope.Reply, Key: "player/ann", Attempt: attempt, Payload: make([]byte, bytes)})
	}

	if err := post(1, 120<<10); err != nil {
		t.Fatalf("Post to an empty mailbox = %v, want nil", err)
	}
	if err := post(2, longReplyBytes+1); !errors.Is(err, actor.ErrFull) {
		t.Errorf("Post of a long reply to a full mailbox = %v, want ErrFull", err)
	}
	if err := errors.Join(post(3, longReplyBytes), post(0, 60<<10)); err != nil {
		t.Errorf("Post of a short reply and a task result = %v, want nil", err)
	}
}

func TestAdmission_ProbedWorkerReservesOneBurst(t *testing.T) {
	now := time.Unix(1000, 0)
	a := admission{promptUntil: now.Add(time.Minute)}
	steps := []struct {
		what                  string
		slept, worked, budget time.Duration
	}{
		{"a short batch", 0, PromptBudget, BatchBudget},
		{"a burst", 0, BatchBudget, PromptBudget},
		{"a short pause", 100 * time.Millisecond, 0, 2 * PromptBudget},
		{"a long pause", 10 * time.Second, 0, BatchBudget},
		{"a stall", 0, time.Second, PromptBudget},
		{"the end of the probes", time.Minute, time.Second, BatchBudget},
	}
	for _, s := range steps {
		now = now.Add(s.slept + s.worked)
		a.finishBatch(now, s.slept, s.worked)
		if got := a.batchBudget(true); got != s.budget || a.batchBudget(false) != BatchBudget {
			t.Errorf("after %s the budget is %v, want %v", s.what, got, s.budget)
		}
	}
}

func TestAdmission_StandingQueueShorterThanBurst(t *testing.T) {
	var a admission
	steps := []struct {
		what           string
		worked, budget time.Duration
	}{
		{"a burst", BatchBudget + 1, BatchBudget},
		{"a second full batch", BatchBudget + 1, standingBudget},
		{"a third one", standingBudget + 1, standingBudget},
		{"a batch that fits", standingBudget, BatchBudget},
	}
	for _, s := range steps {
		a.elapsed = s.worked
		a.finishBatch(time.Unix(1000, 0), 0, s.worked)
		if got := a.batchBudget(false); got != s.budget {
			t.Errorf("after %s the budget is %v, want %v", s.what, got, s.budget)
		}
	}
}
