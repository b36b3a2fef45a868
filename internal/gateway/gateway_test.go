package gateway

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/cluster/clock"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// rig is the test harness: a gateway with one client. It fakes the client's connection and the mesh.
type rig struct {
	Conn
	shard.Local
	t    *testing.T
	g    *Gateway
	link uint64   // 0 means that the link is down
	log  []string // what was sent, to nodes and to the client

	isFull   bool          // the lane
	paused   time.Duration // how long the client's bytes have waited in the kernel
	received uint64        // the time in the last HELLO
	withheld int           // the bytes that the connection is charged
}

func (*rig) ID() uint64               { return 1 }
func (*rig) Player() string           { return "ann" }
func (*rig) Identity() part.Identity  { return part.Identity{} }
func (*rig) Role() string             { return "" }
func (*rig) Text() bool               { return false }
func (*rig) Age() time.Duration       { return 0 }
func (r *rig) Silence() time.Duration { return r.paused }
func (*rig) Welcome([]byte)           {}
func (r *rig) Send(b []byte)          { r.note("client", b) }

func (r *rig) ChargeWithheld(before, now int) { r.withheld += now - before }

func (r *rig) SetInPlay(isInPlay bool) {
	r.log = append(r.log, fmt.Sprint("client:in_play=", isInPlay))
}

func (r *rig) note(to string, frames []byte) {
	for f, rest := envelope.CutFrame(frames); f != nil; f, rest = envelope.CutFrame(rest) {
		if reply, ok := wire.ParseReply(f[4:]); ok {
			r.log = append(r.log, fmt.Sprint(to, ":", reply.Ref, "=", reply.Status))
		} else if ref, ok := wire.CallRef(f[4:]); ok {
			r.log = append(r.log, fmt.Sprint(to, ":", ref))
		}
	}
}

type rigMesh struct{ *rig }

func (r rigMesh) Send(to shard.NodeID, e *envelope.Envelope) error {
	switch {
	case r.link == 0:
		return shard.ErrNoLink
	case r.isFull:
		return shard.ErrBusy
	case e.Kind == envelope.Gone:
		r.log = append(r.log, to.Name+":gone")
	case e.Kind == envelope.Hello:
		r.log = append(r.log, to.Name+":hello")
		r.received = e.Received
	default:
		r.note(to.Name, e.Payload)
	}
	return nil
}

func (r *rig) owner(id shard.NodeID) {
	t := &shard.Table{Term: r.g.router.Table().Term + 1, Nodes: []shard.NodeID{id}}
	t.PartitionTerm[shard.PartitionOf("player/ann")] = t.Term
	t.OwnerTerm = t.Term
	r.g.router.Install(t)
}

func (r *rig) want(why, sent string) {
	r.t.Helper()
	if got := strings.Join(r.log, " "); got != sent {
		r.t.Fatalf("%s: sent %q, want %q", why, got, sent)
	}
	r.log = nil
}

func TestOpenCalls_FollowRouteChanges(t *testing.T) {
	r := &rig{t: t, link: 1}
	g := New(shard.NewRouter(shard.NodeID{Name: "gateway", Boot: 9}, r, rigMesh{r}), clock.New(), func(shard.NodeID) uint64 { return r.link })
	r.g = g
	g.Hello(r, wire.Hello{})
	g.Frames(r, calls(1))
	r.want("no owner yet", "")
	r.owner(ownerA)
	g.Sweep(time.Now())
	r.want("the first owner", "a:hello a:1")
	g.Sweep(time.Now().Add(timing.Resend + time.Millisecond))
	r.want("HELLO has no reply", "a:hello a:1")
	g.Write(&envelope.Envelope{Conn: 1, Flags: envelope.FlagWelcome})
	g.Frames(r, calls(0, 2))
	g.Sweep(time.Now())
	g.Sweep(time.Now().Add(timing.CallResend + time.Millisecond))
	r.want("the owner is silent", "a:0 a:2 a:1 a:2")
	r.owner(ownerB)
	g.Frames(r, calls(3))
	r.want("a call comes before the gateway is told of the table", "b:1 b:2 b:3")
	g.Write(&envelope.Envelope{Conn: 1, Payload: replies(1, 1)})
	r.want("both owners reply", "client:1=ok")
	r.owner(ownerB)
	g.Sweep(time.Now())
	r.want("the same owner with a new term", "b:2 b:3")
	r.link++
	g.Frames(r, calls(4))
	r.want("a new link", "b:2 b:3 b:4")
	r.link = 0
	g.Frames(r, wire.AppendReplyError(nil, 5, protocol.CodeRateLimited, "", 1))
	g.Sweep(time.Now().Add(timing.CallTimeout + time.Millisecond))
	g.Write(&envelope.Envelope{Conn: 1, Payload: replies(2)})
	r.want("no link, then a late reply", "client:2=unavailable client:3=unavailable client:4=unavailable")
	r.link = 3
	g.Frames(r, calls(6))
	r.want("the calls keep their order, and the owner learns which refs may be retried",
		"b:5=rate_limited b:2=unavailable b:3=unavailable b:4=unavailable b:3 b:4 b:6")
	g.Write(&envelope.Envelope{Conn: 1, Payload: replies(3, 4)})
	r.want("nobody waits for these replies", "")
	back, _, _ := shard.Refuse(&envelope.Envelope{Kind: envelope.Frames, Conn: 1, Payload: calls(6)}, shard.ErrBusy)
	g.Write(&back)
	g.Frames(r, calls(7))
	r.want("the owner's node has rejected a call", "client:6=busy b:6=busy b:7")
	r.link++
	g.Sweep(time.Now())
	g.Write(&envelope.Envelope{Conn: 1, Payload: wire.AppendReplyError(nil, 7, protocol.CodeBusy, "", 0)})
	g.Frames(r, calls(7))
	r.want("the entity has rejected a duplicate call", "b:7 client:7=unavailable b:7")
}

func TestWrite_PromisesHeartbeatsBeforeReply(t *testing.T) {
	r := &rig{t: t, link: 1}
	g := New(shard.NewRouter(shard.NodeID{Name: "gateway", Boot: 9}, r, rigMesh{r}), clock.New(), func(shard.NodeID) uint64 { return r.link })
	r.g = g
	r.owner(ownerA)
	g.Hello(r, wire.Hello{})
	g.Write(&envelope.Envelope{Conn: 1, Flags: envelope.FlagWelcome})
	g.Frames(r, calls(1))

	g.Write(&envelope.Envelope{Conn: 1, Flags: envelope.FlagInPlay, Payload: replies(1)})
	r.want("a join puts the player in play", "a:hello a:1 client:in_play=true client:1=ok")
}

// The status unavailable is not final. Call 1 keeps its place before call 2, and the client's retry is coalesced with it.
func TestCall_RetryIsCoalesced(t *testing.T) {
	r := &rig{t: t, link: 1}
	g := New(shard.NewRouter(shard.NodeID{Name: "gateway", Boot: 9}, r, rigMesh{r}), clock.New(), func(shard.NodeID) uint64 { return r.link })
	r.g = g
	r.owner(ownerA)
	g.Hello(r, wire.Hello{})
	g.Write(&envelope.Envelope{Conn: 1, Flags: envelope.FlagWelcome})
	g.Frames(r, calls(1))
	late := time.Now().Add(timing.CallTimeout + time.Millisecond)
	g.Sweep(late)
	r.want("the owner is silent", "a:hello a:1 client:1=unavailable")
	if len(g.OldestOpenCalls(func(string) bool { return true })) != 1 {
		t.Error("OldestOpenCalls omits the timed-out call within timing.RetryGrace")
	}

	g.Sweep(late.Add(timing.RetryGrace + time.Millisecond))
	if len(g.OldestOpenCalls(func(string) bool { return true })) != 0 {
		t.Error("OldestOpenCalls still has the timed-out call after timing.RetryGrace")
	}

	r.owner(ownerB)
	g.Frames(r, calls(2))
	r.want("the next owner", "b:1=unavailable b:1 b:2")
	g.Frames(r, calls(1))
	g.Write(&envelope.Envelope{Conn: 1, Payload: replies(1, 2, 1)})
	r.want("the client retries its call", "client:1=ok client:2=ok")
}

// Without an owner the oldest call fails after timing.CallWithoutOwner. If a younger one went on waiting, it would pass the client's retry
// of the oldest.
func TestOpenCalls_TimeOutWithOldest(t *testing.T) {
	r := &rig{t: t}
	r.g = New(shard.NewRouter(shard.NodeID{Name: "gateway", Boot: 9}, r, rigMesh{r}), clock.New(), func(shard.NodeID) uint64 { return r.link })
	r.g.Hello(r, wire.Hello{})
	now := time.Now()
	sock := r.g.findSocket(r.ID())
	sock.calls.admitBytes(now.Add(-timing.CallWithoutOwner), calls(1), nil)
	sock.calls.admitBytes(now, calls(2), nil)
	r.g.Sweep(now)
	r.want("before the timeout", "")
	r.g.Sweep(now.Add(time.Millisecond))
	r.want("after the timeout", "client:1=unavailable client:2=unavailable")
}

// A client gave up on a paused gateway, and logged in elsewhere. Its first HELLO must not pass for the later login.
func TestLogin_TimedFromArrival(t *testing.T) {
	r := &rig{t: t, link: 1, paused: time.Hour}
	r.g = New(shard.NewRouter(shard.NodeID{Name: "gateway", Boot: 9}, r, rigMesh{r}), clock.New(), func(shard.NodeID) uint64 { return r.link })
	r.owner(ownerA)
	r.g.Hello(r, wire.Hello{})
	if age := time.Since(time.UnixMilli(int64(r.received))); age < time.Hour || age > 2*time.Hour {
		t.Errorf("login age = %v, want about 1h", age)
	}
}
