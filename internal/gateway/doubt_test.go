package gateway

import (
	"testing"
	"time"

	"gamed/internal/cluster/clock"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// A node whose lease has ended still forwards calls, until it has the table of a node that is cut off.
func TestDoubt_CoversCallsWithoutLease(t *testing.T) {
	r := &rig{t: t, link: 1}
	g := New(shard.NewRouter(shard.NodeID{Name: "gateway", Boot: 9}, r, rigMesh{r}), clock.New(), func(shard.NodeID) uint64 { return r.link })
	g.HasMajority = func(time.Time) bool { return false }
	r.g = g
	r.owner(ownerA)
	g.Hello(r, wire.Hello{})
	g.Write(&envelope.Envelope{Conn: 1, Flags: envelope.FlagWelcome})
	g.Frames(r, calls(1))
	r.want("the lease has ended", "a:hello a:1")

	cutOff := &shard.Table{Term: g.router.Table().Term, Nodes: []shard.NodeID{ownerB}, IsCutOff: true}
	g.router.Install(cutOff)
	g.Frames(r, calls(2))
	r.log = nil
	for ref := uint64(1); ref <= 2; ref++ {
		g.Write(&envelope.Envelope{Conn: 1, Payload: wire.AppendReplyError(nil, ref, protocol.CodeInvalid, "", 0)})
	}
	r.want("the node is cut off", "client:1=unavailable client:2=invalid")
}
