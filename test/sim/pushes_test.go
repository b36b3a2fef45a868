package sim

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
	"gamed/test/sim/swarm"
)

// pushWays lists every way to push that is not droppable: a verb, and the event that members get.
var pushWays = []struct{ verb, event string }{
	{verb: "Broadcast", event: string(swarm.NotePush)},
	{verb: "BroadcastCorked", event: string(swarm.NotePush)},
	{verb: "To", event: string(swarm.NotePush)},
	{verb: "Send", event: string(swarm.NotePush)},
	{verb: "Push", event: string(swarm.NotePush)},
	{verb: "Audit", event: delta.Event}, // it only changes the view of Sync
	{verb: "PublishStanding", event: "standing"},
	{verb: "Except", event: string(swarm.NotePush)},
	{verb: "Latest", event: string(swarm.NotePush)},
}

// pushLosses lists every way to lose a push. Each function loses pushes that contain the marker, and reports whether it has found any.
var pushLosses = []struct {
	name string
	lose func(w *world, marker []byte) bool
}{
	{name: "queue", lose: (*world).loseInFullLane},
	{name: "link", lose: func(w *world, marker []byte) bool { return w.loseInFlight(marker, "lose A B") }},
	{name: "crash", lose: func(w *world, marker []byte) bool { return w.loseInFlight(marker, "kill A") }},
	{name: "resume", lose: (*world).loseWithSocket},
}

// Each member gets a lost push after all, or "state". Every push has a new room, because the repair of one would hide the loss of another.
func TestSimPush_SurvivesLoss(t *testing.T) {
	for _, loss := range pushLosses {
		for _, how := range []opening{byName, byLobby} { // with and without OnView
			t.Run(fmt.Sprint(loss.name, "/", how), func(t *testing.T) {
				seeds(t, 1, 20, func(w *world) {
					drill := w.newDrill("memory")
					for _, way := range pushWays {
						m := drill.seatMatch(how, w.slots...)
						w.run(500*time.Millisecond, nil)
						drill.lastCall = len(m.members)*(m.number+1) - 1 // with the next ID, the group of To has all members
						m.callVerb(m.members[0], verbsNamed(way.verb)[0])
						if !loss.lose(w, wire.AppendStr(nil, way.event)) {
							w.fail("the scenario has lost no push of %s", way.verb)
						}
						m.runScript(func() {
							m.awaitReplies()
							m.awaitEffects(10 * time.Second)
						})
						for _, p := range m.members {
							p.leave(true)
						}
						w.settle()
					}
				})
			})
		}
	}
}

// carriesPush leaves out replication, which has the frames of a stream too.
func carriesPush(e *envelope.Envelope, marker []byte) bool {
	return e.Kind != envelope.Replicate && bytes.Contains(e.Payload, marker)
}

func (w *world) loseInFullLane(marker []byte) (hasLost bool) {
	w.rejects = func(e *envelope.Envelope) bool {
		hasLost = hasLost || carriesPush(e, marker)
		return carriesPush(e, marker)
	}
	w.run(500*time.Millisecond, nil)
	w.rejects = nil
	return hasLost
}

// loseInFlight injects a fault when a push is on a link. A stands for the sender, and B for the receiver.
func (w *world) loseInFlight(marker []byte, fault string) bool {
	return w.run(time.Second, func() (hasLost bool) {
		for _, l := range w.links {
			for i := range l.ends {
				if to := &l.ends[i]; !to.closed && to.awaitsPush(marker) {
					to.data = nil
					w.do(strings.NewReplacer("A", to.other.node.id.Name[1:], "B", to.node.id.Name[1:]).Replace(fault))
					hasLost = true
					if to.other.node.dead { // a second node would not be killed, so its intact link must lose nothing
						return true
					}
				}
			}
		}
		return hasLost
	})
}

func (e *end) awaitsPush(marker []byte) bool {
	for _, f := range e.data {
		var message envelope.Envelope
		if message.Decode(f.encoded) == nil && carriesPush(&message, marker) {
			return true
		}
	}
	return false
}

// loseWithSocket closes the sockets to which a node has written a push, before their phones have read it.
func (w *world) loseWithSocket(marker []byte) (hasLost bool) {
	for _, p := range w.phones {
		p.ignoresInput = true
	}
	w.run(500*time.Millisecond, nil)
	for _, p := range w.phones {
		p.ignoresInput = false
		if p.conn != nil && bytes.Contains(p.conn.frames, marker) {
			p.disconnect(100 * time.Millisecond)
			hasLost = true
		}
	}
	return hasLost
}
