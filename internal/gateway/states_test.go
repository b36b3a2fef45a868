package gateway

import (
	"fmt"
	"slices"
	"testing"

	"gamed/internal/cluster/clock"
	"gamed/internal/entity/stream"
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

func (r *slowRelays) attach(topic string, flags envelope.Flags) {
	r.g.WatchRelay(&envelope.Envelope{Kind: envelope.Attach, Flags: flags, Topic: topic, Conn: 1})
}

func newSlowRelays(t *testing.T) *slowRelays {
	t.Helper()
	return newSlowRelaysWith(t, func(*slowRelays) {})
}

// newSlowRelaysWith announces a state for each of the missed topics.
func newSlowRelaysWith(t *testing.T, beforeWelcome func(*slowRelays), missed ...string) *slowRelays {
	t.Helper()
	var welcome wire.Welcome
	for _, topic := range missed {
		welcome.Missed = append(welcome.Missed, wire.Missed{Topic: topic, Missed: true})
	}

	r := &slowRelays{rig: &rig{t: t, link: 1}}
	router := shard.NewRouter(shard.NodeID{Name: "gateway", Boot: 9}, r.rig, rigMesh{r.rig})
	r.g = New(router, clock.New(), func(shard.NodeID) uint64 { return r.link })
	r.g.Relays = r
	r.owner(ownerA)
	r.g.Hello(r, wire.Hello{})
	beforeWelcome(r)
	r.write(envelope.FlagWelcome, "", wire.AppendWelcome(nil, welcome))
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

	r.write(envelope.FlagState, "chat:a", nil)
	r.write(envelope.FlagState, "chat:b", make([]byte, 20<<10))
	r.write(envelope.FlagState, "chat:c", make([]byte, 40<<10))
	want("two states wait for the first", 60)
	r.finish()
	want("a relay has the second", 40)
	r.g.Closed(r, false)
	r.finish()
	if r.withheld != 0 || slices.Contains(r.log, "state:chat:c,first=true") {
		t.Errorf("after the socket has closed it is charged %d bytes, and has sent %v", r.withheld, r.log)
	}
}

// A relay may be seconds behind with a chat. That must not hold back a show, or a reply.
func TestState_OfResumeWaitsForNoRelay(t *testing.T) {
	r := newSlowRelaysWith(t, func(r *slowRelays) { r.attach("chat:a", envelope.FlagHold|envelope.FlagMissed) }, "chat:a", "trivia:b")
	r.write(envelope.FlagState, "chat:a", replies(1))
	r.write(envelope.FlagState, "trivia:b", replies(2))
	r.write(0, "", replies(3))
	r.want("no relay has run", "client:1=ok release:chat:a client:2=ok release:trivia:b client:3=ok")

	r.write(envelope.FlagState, "chat:a", nil)
	r.want("a duplicate", "state:chat:a,first=false")
}

func TestState_GoesToRelayOnceStreamHasBegun(t *testing.T) {
	replay := func(r *slowRelays) { r.attach("chat:a", 0) }
	nothing := func(*slowRelays) {}
	joinInBatch := func(r *slowRelays) {
		r.g.WatchRelay(stream.Source{Topic: "chat:a"}.AttachAll(shard.NodeID{}, map[string]uint64{"ann": 1}, 5))
	}
	for name, c := range map[string]struct{ beforeWelcome, after func(*slowRelays) }{
		"an Attach before WELCOME": {replay, nothing},
		"an Attach after WELCOME":  {nothing, replay},
		"an Attach of several":     {nothing, joinInBatch},
		"the reply to a join":      {nothing, func(r *slowRelays) { r.write(0, "chat:a", nil) }},
	} {
		r := newSlowRelaysWith(t, c.beforeWelcome, "chat:a")
		c.after(r)
		r.log = nil
		r.write(envelope.FlagState, "chat:a", nil)
		r.want(name, "state:chat:a,first=true")
	}
}
