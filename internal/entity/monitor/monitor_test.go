package monitor

import (
	"fmt"
	"testing"
	"time"

	"go.uber.org/goleak"

	"gamed/internal/envelope"
	"gamed/internal/envelope/envelopetest"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
	"gamed/internal/store/state"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// sections returns the state of an entity that watches bob under these refs, for the part x:.
func sections(refs ...uint64) state.Sections {
	var s Set
	var c state.Change
	for _, ref := range refs {
		s.Watch(&c, shard.Empty(), "x:", &part.Effect{Kind: part.EffectWatch, Ref: ref, Address: part.Address{Player: "bob"}})
	}
	return c.Sections()
}

func TestWatchers_AreBoundedAndExpire(t *testing.T) {
	var s Set
	now := time.Now()
	ask := func(i int) part.DownReason {
		a, ok := s.HandleWatch(now, &Watch{Watcher: fmt.Sprint("player/p", i), Ref: 1}, 7, "")
		if !ok {
			t.Fatal("HandleWatch returned no reply")
		}
		return a.Reason
	}

	for i := range maxWatchers {
		if reason := ask(i); reason != "" {
			t.Fatalf("watcher %d: Reason = %q, want none", i, reason)
		}
	}

	if reason := ask(maxWatchers); reason != part.DownBusy {
		t.Errorf("Reason beyond maxWatchers = %q, want DownBusy", reason)
	}

	now = now.Add(watcherTTL / 2)
	ask(0) // renews the first watch
	now = now.Add(watcherTTL/2 + time.Second)
	if reason := ask(maxWatchers); reason != "" || len(s.watchers) != 2 {
		t.Errorf("after all but one expired: Reason = %q, watchers = %d; want none and 2", reason, len(s.watchers))
	}
}

func TestLoad_CountsCorruptWatches(t *testing.T) {
	all := sections(1)
	for name, b := range all {
		all[name] = b[:len(b)-1]
	}
	if s, bad := Load(time.Now(), all); bad != 1 || s != nil {
		t.Errorf("Load: corrupt = %d, set = %+v; want 1 and nil", bad, s)
	}
}

// outbox collects the messages that are sent to nodes.
type outbox []*envelope.Envelope

func (o *outbox) Route(e *envelope.Envelope) { *o = append(*o, e) }

func (o *outbox) ToNode(n envelope.NodeID, e *envelope.Envelope) {
	e.Node = n
	*o = append(*o, e)
}

// only is a table that never changes.
type only struct{ t *shard.Table }

func (o only) Table() *shard.Table { return o.t }

// A watch of a worker survives a failover. The new owner probes the same incarnation of the worker until the part is notified.
func TestMonitor_Worker(t *testing.T) {
	now := time.Now()
	node := envelope.NodeID{Name: "n1", Boot: 3}
	table := shard.Empty()
	table.Nodes = []shard.NodeID{node}
	var s Set
	var c state.Change
	var out outbox
	s.Watch(&c, table, "x:", &part.Effect{Kind: part.EffectWatchWorker, Ref: 1, Name: "n1", Worker: 2})

	asked := func(s *Set, life uint64) {
		t.Helper()
		out = nil
		s.SendDueProbes(&c, now, only{table}, "player/ann", &out, resend.Sender{})
		want := WatchWorker{Watch{Watcher: "player/ann", Ref: 1, Life: life}, 2}
		if len(out) != 1 || out[0].Node != node || envelopetest.As[WatchWorker](out[0]) != want {
			t.Fatalf("probes = %+v, want only %+v", out, want)
		}
	}

	asked(&s, 0)
	s.HandleDown(&c, now, only{table}, &Down{Ref: 1, Life: 4})
	next, _ := Load(now, c.Sections())
	next.TableChanged(&c, table)
	asked(next, 4)
	next.HandleDown(&c, now, only{table}, &Down{Ref: 1, Life: 4, Reason: part.DownCrashed})

	want := part.Down{Monitor: 1, Node: "n1", Worker: 2, Reason: part.DownCrashed}
	scope, d, ok := next.TakeDue(&c, now)
	if !ok || d != want {
		t.Fatalf("TakeDue = %+v, want %+v", d, want)
	}

	next.Requeue(&c, scope, d, now)
	last, _ := Load(now, c.Sections())
	if _, d, _ = last.TakeDue(&c, now); d != want {
		t.Errorf("TakeDue after Requeue and Load = %+v, want %+v", d, want)
	}

	s.Unwatch(&c, "player/ann", "x:", 1, &out)
	if stop := out[len(out)-1]; !envelopetest.As[WatchWorker](stop).Watch.IsOver || stop.Node != node {
		t.Errorf("Unwatch sent %+v, want IsOver to node %v", stop, node)
	}
	if _, d, _ = last.TakeDue(&c, now); d.Monitor != 0 {
		t.Errorf("second TakeDue = %+v, want nothing", d)
	}
}
