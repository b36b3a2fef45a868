package replica

import (
	"errors"
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/internal/store/state"
	"gamed/internal/wire"
	"gamed/protocol"
)

// An owner has taken over, and its own disk has yet to write an entity's first change. The entity then sends without another change, as it
// does for a cached reply.
func TestStaleDisk_HoldsRejections(t *testing.T) {
	rejection := envelope.NewReply("player/bob", 1, part.Failed(protocol.CodeInvalid, -1, "too late"))
	frames := envelope.NewOut(1, 0, wire.AppendReplyError(nil, 1, protocol.CodeInvalid, "too late", -1))
	failingCopy := &follower{status: fullCopy, confirmed: confirmation{memory: 9, isDiskFailing: true}}
	for name, c := range map[string]struct {
		message  envelope.Envelope
		copy     *follower // nil: the owner is a lone holder
		failure  error     // of the owner's store
		mustWait bool
	}{
		"reply to an entity":       {message: rejection, mustWait: true},
		"reply to a client":        {message: frames, mustWait: true},
		"outcome of a Deliver":     {message: envelope.Envelope{Kind: envelope.Delivered}, mustWait: true},
		"the copy's disk fails":    {message: rejection, copy: failingCopy, mustWait: true},
		"a Deliver, and that disk": {message: envelope.Envelope{Kind: envelope.Delivered}, copy: failingCopy, mustWait: true},
		"the own disk fails":       {message: rejection, failure: errors.New("full")},
		"a reply that is accepted": {message: envelope.NewReply("player/bob", 1, part.Reply{Set: true, Code: protocol.CodeOK})},
	} {
		for way, send := range map[string]func(*Outbox, *Policy){
			"Finish": func(o *Outbox, policy *Policy) {
				o.Route(&c.message)
				o.Finish(policy, o.record.key, new(state.Change))
			},
			"SendAfterCommit": func(o *Outbox, policy *Policy) { o.SendAfterCommit(policy, envelope.NodeID{}, &c.message) },
		} {
			t.Run(name+"/"+way, func(t *testing.T) {
				sent := 0
				ps := NewPartitions(PartitionsOptions{Store: store.InFiles, SendCommitted: func(*envelope.Envelope, envelope.NodeID) { sent++ }})
				ps.SetStoreFailure(c.failure)
				p := &ps.partitions[0]
				p.assignment = shard.Assignment{OwnerTerm: 2, NeedsTwoDisks: true, Replicas: make([]shard.Replica, 3)}
				p.becomeOwner(false)
				if c.copy == nil {
					p.updateLoneState()
				} else {
					p.owner.followers = []*follower{c.copy}
				}
				r := p.addRecord("player/ann")
				r.phase = running
				p.commitChange(r, new(state.Change), whole, false)

				send(&Outbox{partition: p, record: r}, &Policy{Partitions: ps})
				if (sent == 0) != c.mustWait {
					t.Fatalf("%d messages have left before the write; want a wait: %v", sent, c.mustWait)
				}

				ps.handleWriteResult(ps.takeBatchToWrite(0), nil)
				if sent != 1 {
					t.Errorf("%d messages have left after the write, want 1", sent)
				}
			})
		}
	}
}
