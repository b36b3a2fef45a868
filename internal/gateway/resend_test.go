package gateway

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/cluster/clock"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
	"gamed/internal/wire"
)

func TestCall_RetriedAfterMove(t *testing.T) {
	var c openCalls
	now := time.Now()
	c.admitBytes(now, wire.AppendCall(nil, 1, "bank:", "deposit", nil), nil)
	c.markSent(c.collectAll()[0].frames)
	c.detectLoss(now, resend.Path{})
	for i, want := range []bool{false, true, false} {
		after := time.Duration(i+1) * 2 * time.Second
		if late := c.detectLoss(now.Add(after), resend.Path{}); late != want {
			t.Errorf("detectLoss after %v = %v, want %v", after, late, want)
		}
	}
}

// The reply to the first call is lost, and the client goes on. While memory is short, the owner caches it only for 16 more calls.
// If the call is merely deferred, it must not be resent for as long as the client keeps calling.
func TestCall_ResentWhenOvertaken(t *testing.T) {
	var c openCalls
	now := time.Now()
	c.admitBytes(now, calls(1), nil)
	var resentAfter []uint64
	for overtakes := uint64(1); overtakes <= 300; overtakes++ {
		c.admitBytes(now, calls(1+overtakes), nil)
		c.closeAnsweredCalls(replies(1 + overtakes))
		if c.detectLoss(now, resend.Path{}) {
			resentAfter = append(resentAfter, overtakes)
		}
		for _, batch := range c.collectBacklog() {
			if !bytes.Equal(batch.frames, calls(1)) {
				t.Fatalf("after %d later replies the gateway resends %x, want only the first call", overtakes, batch.frames)
			}
			c.markSent(batch.frames)
		}
	}

	if want := []uint64{8, 16, 32, 64}; !slices.Equal(resentAfter, want) {
		t.Errorf("the call is resent after %v later replies, want %v", resentAfter, want)
	}
}

func newWelcomedRig(t *testing.T) *rig {
	r := &rig{t: t, link: 1}
	r.g = New(shard.NewRouter(shard.NodeID{Name: "gateway", Boot: 9}, r, rigMesh{r}), clock.New(), func(shard.NodeID) uint64 { return r.link })
	r.owner(ownerA)
	r.g.Hello(r, wire.Hello{})
	r.g.Write(&envelope.Envelope{Conn: 1, Flags: envelope.FlagWelcome})
	r.want("the login", "a:hello")
	return r
}

func TestCall_FullLaneResendsNothingThatIsQueued(t *testing.T) {
	r := newWelcomedRig(t)
	r.g.Frames(r, calls(1))
	r.isFull = true
	r.g.Frames(r, calls(2))
	r.isFull = false
	r.g.Frames(r, calls(3))
	r.g.Sweep(time.Now())
	r.want("the lane has room again", "a:1 a:2 a:3")
}

func TestGone_IsResentUntilConfirmed(t *testing.T) {
	r := newWelcomedRig(t)
	r.g.Closed(r, false)
	r.g.Sweep(time.Now().Add(timing.Resend))
	r.want("the owner is silent", "a:gone a:gone")
	r.g.Write(new(envelope.NewOut(1, envelope.FlagClose|envelope.FlagConfirm, nil)))
	r.g.Sweep(time.Now().Add(time.Minute))
	r.want("the owner has confirmed", "")
}

// A login whose resume waits in a long queue repeats its HELLO every few seconds. It must not lose its place if one of them meets a full
// lane.
func TestLogin_OutlastsFullLane(t *testing.T) {
	r := &slowRelays{rig: &rig{t: t, link: 1}}
	router := shard.NewRouter(shard.NodeID{Name: "gateway", Boot: 9}, r.rig, rigMesh{r.rig})
	r.g = New(router, clock.New(), func(shard.NodeID) uint64 { return r.link })
	r.owner(ownerA)
	r.g.Hello(r, wire.Hello{})
	r.want("the login", "a:hello")

	r.isFull = true
	dueAt := time.Now().Add(2 * timing.HelloWithoutOwner)
	r.g.Sweep(dueAt)
	r.g.Sweep(dueAt.Add(timing.HelloWithoutOwner))
	r.want("the lane is full", "")
	r.g.Sweep(dueAt.Add(timing.HelloWithoutOwner + time.Millisecond))
	r.want("the lane stays full", "goaway:unavailable")
}
