//go:build integration

package node

import (
	"sync/atomic"
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// deposit deposits 1 and returns the reply.
func (r *raw) deposit(ref uint64) wire.Reply {
	r.t.Helper()
	got, _ := r.call(ref, "bank:", "deposit", wire.AppendInt(wire.AppendStr(wire.AppendMap(nil, 1), "amount"), 1))
	return got
}

// The gateway rejects a call, and the client retries it much later. The call must still be executed.
func TestCall_RejectedAtGatewayIsNeverStale(t *testing.T) {
	t.Parallel()
	for story, refuse := range map[string]func(t *testing.T, n *running, r *raw){
		"its player's worker is busy": func(t *testing.T, n *running, r *raw) {
			release := make(chan struct{})
			isWaiting := new(atomic.Bool)
			if err := n.core.Workers.WithEntity(playerKey("ann"), func(*shard.Worker, shard.Entity) {
				isWaiting.Store(true)
				<-release
			}); err != nil {
				t.Fatal(err)
			}

			fill := envelope.Envelope{Kind: envelope.Cast, Key: playerKey("ann"), Partition: shard.PartitionOf(playerKey("ann")), Topic: "echo:"}
			testkit.Await(t, "the worker to block", isWaiting.Load)
			for n.core.Workers.Post(&fill) == nil { // until the mailbox is full
			}

			for ref := uint64(1); ref <= 3; ref++ {
				if got := r.deposit(ref); got.Status != protocol.CodeBusy {
					t.Fatalf("reply with a full mailbox = %+v, want busy", got)
				}
			}

			close(release)
			testkit.Await(t, "the mailbox to accept messages", func() bool { return n.core.Workers.Post(&fill) == nil })
		},
	} {
		t.Run(story, func(t *testing.T) {
			n := start(t, "a", nil)
			testkit.Await(t, "the node to be ready", func() bool { ok, _ := n.Ready(); return ok })
			r := rawDial(t, n, wire.Hello{Name: "ann"})
			refuse(t, n, r)
			for ref := uint64(10); ref < 300; ref++ {
				if got := r.deposit(ref); got.Status != protocol.CodeOK && got.Status != protocol.CodeBusy {
					t.Fatalf("reply to a later call = %+v, want ok or busy", got)
				}
			}
			for ref := uint64(1); ref <= 3; ref++ {
				if got := r.deposit(ref); got.Status != protocol.CodeOK {
					t.Errorf("reply to the retry = %+v, want ok", got)
				}
			}
		})
	}
}
