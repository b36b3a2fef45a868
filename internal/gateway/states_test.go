package gateway

import (
	"fmt"
	"testing"

	"gamed/internal/cluster/clock"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

// slowRelays are relays that write a state only when the test says so.
type slowRelays struct {
	*rig
	finish func()
}

func (r *slowRelays) ReleaseStream(_ uint64, topic string, _ uint64) {
	r.log = append(r.log, "release:"+topic)
}

func (r *slowRelays) InsertState(state *envelope.Envelope, isFirst bool, done func()) {
	r.log = append(r.log, fmt.Sprint("state:", state.Topic, ",first=", isFirst))
	r.finish = done
}

func (r *slowRelays) Goaway(code protocol.Code, _ string, _ int64) {
	r.log = append(r.log, "goaway:"+string(code))
}

func (r *slowRelays) write(flags envelope.Flags, topic string, frames []byte) {
	e := envelope.NewOut(1, flags, frames)
	e.OpenTopic(topic, 0)
	r.g.Write(&e)
	clear(frames) // the caller reuses its buffer
}

func newSlowRelays(t *testing.T) *slowRelays {
	t.Helper()
	r := &slowRelays{rig: &rig{t: t, link: 1}}
	router := shard.NewRouter(shard.NodeID{Name: "gateway", Boot: 9}, r.rig, rigMesh{r.rig})
	r.g = New(router, clock.New(), func(shard.NodeID) uint64 { return r.link })
	r.g.Relays = r
	r.owner(ownerA)
	r.g.Hello(r, wire.Hello{})
	r.write(envelope.FlagWelcome, "", nil)
	r.g.Frames(r, calls(1, 2, 3))
	r.log = nil
	return r
}

func TestState_IsNotOvertaken(t *testing.T) {
	r := newSlowRelays(t)
	r.write(envelope.FlagState, "chat:a", nil)
	r.write(0, "chat:c", replies(1))
	r.write(envelope.FlagState, "chat:b", nil)
	r.write(0, "", replies(2))
	r.want("the first state is with its relay", "state:chat:a,first=true")

	r.finish()
	r.want("the first state is written", "client:1=ok release:chat:c state:chat:b,first=true")
	r.finish()
	r.write(0, "", replies(3))
	r.write(envelope.FlagState, "chat:a", nil)
	r.want("both states are written", "client:2=ok client:3=ok state:chat:a,first=false")
}

func TestState_BoundsWhatWaitsForIt(t *testing.T) {
	r := newSlowRelays(t)
	r.write(envelope.FlagState, "chat:a", nil)
	for range 2 {
		r.write(0, "", make([]byte, maxBytesBehindState/2))
	}
	r.want("the relay is stuck", "state:chat:a,first=true goaway:unavailable")
}

func TestState_ChargesWhatWaitsToConnection(t *testing.T) {
	r := newSlowRelays(t)
	want := func(when string, kib int) {
		t.Helper()
		if r.withheld>>10 != kib {
			t.Errorf("%s: the connection is charged %d bytes, want %d KiB", when, r.withheld, kib)
		}
	}

	r.write(envelope.FlagState, "chat:a", make([]byte, 10<<10))
	r.write(envelope.FlagState, "chat:b", make([]byte, 20<<10))
	r.write(envelope.FlagState, "chat:c", make([]byte, 40<<10))
	want("three states wait", 70)
	r.finish()
	want("the first is written", 60)
	r.g.Closed(r, false)
	want("the socket has closed, and a relay has the second", 20)
	r.finish()
	if r.withheld != 0 {
		t.Errorf("at the end the connection is charged %d bytes", r.withheld)
	}
}
