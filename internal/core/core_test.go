package core

import (
	"log/slog"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/base/wait"
	"gamed/internal/cluster/clock"
	"gamed/internal/cluster/consensus"
	"gamed/internal/envelope"
	"gamed/internal/gateway"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// fakeCluster records the refs of the calls that are sent to other nodes, and the replies to their calls.
type fakeCluster struct {
	Cluster
	linkMu         sync.Mutex // the core's prober calls Link too
	link, nextLink uint64     // nextLink replaces link right after the next call of Link
	refs           []uint64
	replies        chan protocol.Code
	hellos         chan struct{} // if not nil, sending a HELLO blocks until the test takes it
}

func (*fakeCluster) Self() shard.NodeID { return shard.NodeID{Name: "gateway", Boot: 1} }

func (*fakeCluster) Submit(consensus.Event) {}

func (f *fakeCluster) Link(shard.NodeID) (link uint64) {
	f.linkMu.Lock()
	defer f.linkMu.Unlock()
	link, f.link = f.link, f.nextLink
	return link
}

func (f *fakeCluster) Send(_ shard.NodeID, e *envelope.Envelope) error {
	if e.Kind == envelope.Frames {
		ref, _ := wire.Ref(e.Payload[wire.LengthSize:], wire.KindCall)
		f.refs = append(f.refs, ref)
	}
	if e.Kind == envelope.Hello && f.hellos != nil {
		f.hellos <- struct{}{}
	}
	if e.Kind == envelope.Out {
		reply, _ := wire.ParseReply(e.Payload[wire.LengthSize:])
		f.replies <- reply.Status
	}
	return nil
}

// slowConn is a client's connection. Send blocks until the test takes the frames.
type slowConn struct {
	gateway.Conn
	frames chan []byte
}

func (slowConn) ID() uint64              { return 1 }
func (slowConn) Player() string          { return "ann" }
func (slowConn) Identity() part.Identity { return part.Identity{} }
func (slowConn) Role() string            { return "" }
func (slowConn) Text() bool              { return false }
func (slowConn) Age() time.Duration      { return 0 }
func (slowConn) Silence() time.Duration  { return 0 }
func (c slowConn) Send(b []byte)         { c.frames <- b }

// newGateway returns a core with one client, and a first table for it, in which another node owns everything.
func newGateway(t *testing.T, cluster *fakeCluster) (*Core, slowConn, *shard.Table) {
	t.Helper()
	c := New(Options{Cluster: cluster, Clock: clock.New(), Workers: shard.Options{Workers: 1}, Log: slog.New(slog.DiscardHandler),
		Registerer: prometheus.NewRegistry()})
	var running sync.WaitGroup
	running.Go(func() { c.Run(t.Context()) })
	t.Cleanup(func() { running.Wait(); c.Close() })
	conn := slowConn{frames: make(chan []byte)}
	c.Gateway.Hello(conn, wire.Hello{})
	table := shard.TableOf(1, shard.NodeID{Name: "owner", Boot: 2})
	table.Members = append(table.Members, shard.Member{ID: 2, Node: cluster.Self()})
	return c, conn, table
}

// Rule 5: the link is replaced just after the gateway has looked at it. Call 1 may be lost, so call 2 must not be the first on the new
// link.
func TestCall_StaysOrderedOnNewLink(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		cluster := &fakeCluster{link: 1, nextLink: 1}
		c, conn, table := newGateway(t, cluster)
		c.Install(table.Seal())
		synctest.Wait() // for the resync after the table, which uses the fake cluster too
		c.Gateway.Frames(conn, wire.AppendCall(nil, 1, "bank:", "deposit", part.EmptyMap))
		time.Sleep(time.Millisecond) // calls of different ages get an envelope each
		cluster.nextLink = 2
		cluster.refs = nil
		c.Gateway.Frames(conn, wire.AppendCall(nil, 2, "bank:", "deposit", part.EmptyMap))
		c.Linked("owner")
		synctest.Wait()
		if !slices.Equal(cluster.refs, []uint64{1, 2}) {
			t.Errorf("the new link carried calls %v, want 1 and 2", cluster.refs)
		}
	})
}

// The goroutine that installs tables also renews the lease, so it must not write to all sockets.
func TestInstall_DoesNotBlockOnSockets(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		c, conn, table := newGateway(t, &fakeCluster{})
		table.Members = append(table.Members, shard.Member{ID: 3, Node: shard.NodeID{Name: "silent", Boot: 3}, Presence: shard.Silent})
		installed := make(chan bool, 1)
		go func() { c.Install(table.Seal()); installed <- true }()
		synctest.Wait()

		if len(installed) == 0 {
			t.Error("Install blocked on a slow socket")
		}

		select {
		case frame := <-conn.frames:
			if want := wire.AppendPush(nil, "", 0, "degraded", part.NewMap().Bool("on", true).Payload()); !slices.Equal(frame, want) {
				t.Errorf("the client got %q, want %q", frame, want)
			}
		default:
			t.Error("the client received no degraded push")
		}
	})
}

// Resending for all sockets takes seconds on a busy node. The caller of Install and Linked must go on renewing the lease meanwhile.
func TestResync_DoesNotBlockConsensus(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		cluster := &fakeCluster{hellos: make(chan struct{})}
		c, _, table := newGateway(t, cluster)
		check := func(name string, notify func()) {
			cluster.link++
			cluster.nextLink++
			returned := make(chan bool, 1)
			go func() { notify(); returned <- true }()
			synctest.Wait()
			if len(returned) == 0 {
				t.Errorf("%s blocked while a HELLO was being resent", name)
			}

			select {
			case <-cluster.hellos:
			default:
				t.Errorf("the pending HELLO was not resent at once after %s", name)
			}
			synctest.Wait()
		}
		check("Install", func() { c.Install(table.Seal()) })
		check("Linked", func() { c.Linked("owner") })
	})
}

// The push "degraded" waits for a failover, but not for a worker that never finishes.
func TestTakeover_HasPriority(t *testing.T) {
	for built, want := range map[time.Duration]time.Duration{100 * time.Millisecond: 200 * time.Millisecond, time.Hour: maxFailover} {
		tier.InFakeTime(t, func(t *testing.T) {
			c, conn, _ := newGateway(t, &fakeCluster{})
			began := time.Now()
			done := c.beginFailoverGracePeriod(2)
			done()
			defer time.AfterFunc(built, done).Stop()
			c.setDegraded(true)
			<-conn.frames
			if time.Since(began) != want {
				t.Errorf("takeover of %v: push delay = %v, want %v", built, time.Since(began), want)
			}
			<-conn.frames // the next tick finds that nothing is missing
		})
	}
}

// A call names a term that this node does not know, and that table never comes. The first tick after 4 s rejects the call.
func TestMessage_AheadOfTableHeldFourSeconds(t *testing.T) {
	tier.InFakeTime(t, func(t *testing.T) {
		cluster := &fakeCluster{replies: make(chan protocol.Code, 1)}
		c, _, table := newGateway(t, cluster)
		c.Install(table.Seal())
		began := time.Now()
		c.Receive(table.Nodes[0], &envelope.Envelope{Kind: envelope.Frames, Key: "player/bob", Conn: 7, Term: table.Term + 1,
			Payload: wire.AppendCall(nil, 1, "bank:", "deposit", part.EmptyMap)})

		select {
		case code := <-cluster.replies:
			if kept := time.Since(began); code != protocol.CodeUnavailable || kept < 4*time.Second || kept > 4*time.Second+wait.Tick {
				t.Errorf("reply = %s after %v, want unavailable after 4 s", code, kept)
			}
		case <-time.After(time.Minute):
			t.Error("the call has no reply after a minute")
		}

		synctest.Wait()
		if c.early.bytes.Load() != 0 {
			t.Errorf("buffered bytes after the rejection = %d, want 0", c.early.bytes.Load())
		}
	})
}

func TestResync_ChecksSocketsOfPartitionsThatStartFromTheStore(t *testing.T) {
	self := shard.NodeID{Name: "a", Boot: 1}
	old := shard.TableOf(1, self)
	next := *old
	next.Term++
	next.Assignments[7].StartTerm = next.Term
	if got := partitionsThatMayHaveLostSockets(old, &next, self); !got.Has(7) || got.Has(8) {
		t.Errorf("partitions 7 and 8 are checked = %v, %v; want true, false", got.Has(7), got.Has(8))
	}
}

func TestResync_ChecksAllSocketsAfterSkippedTable(t *testing.T) {
	self := shard.NodeID{Name: "a", Boot: 1}
	next := *shard.TableOf(3, self)
	next.Assignments[7].Replicas = nil
	if got := partitionsThatMayHaveLostSockets(shard.TableOf(1, self), next.Seal(), self); got.Len() != shard.Partitions {
		t.Errorf("after a skipped table, %d partitions are checked, want all", got.Len())
	}
}
