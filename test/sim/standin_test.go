package sim

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"gamed/internal/entity/outcome"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/protocol"
)

// standInScene is a cluster of three with one copy. If all nodes are cut off, roomNode keeps the room and stands in for the player,
// and playerNode keeps the player and has no room to ask.
type standInScene struct {
	roomNode, playerNode *node
	player               string
}

func (w *world) buildStandInScene() (s standInScene) {
	w.buildCluster(3, 1, false, "files")
	room := envelope.RoomKey(shopRoom)
	s.roomNode = w.ownerOf(room)
	isCopyOf := func(n *node, key string) bool {
		return slices.Contains(n.machine.Table().CopiesOf(shard.PartitionOf(key)), n.id)
	}
	s.playerNode = slices.DeleteFunc(w.nodesExcept(s.roomNode), func(n *node) bool { return isCopyOf(n, room) })[0]

	s.player = w.nameOwnedBy("ann", s.playerNode)
	for !isCopyOf(s.roomNode, envelope.PlayerPrefix+s.player) {
		s.player = w.nameOwnedBy(s.player+"y", s.playerNode)
	}
	return s
}

// The room executes a call whose reply is lost in the split. The stand-in fetches that reply for the client. When the network has healed,
// the player's owner sends the call again, so the room must still have its outcome.
func TestSimPartition_StandInAcknowledgesNoInheritedCall(t *testing.T) {
	for name, changesNode := range map[string]bool{"the client is on the room's node": false, "the client moves there": true} {
		t.Run(name, func(t *testing.T) {
			seeds(t, 6, 20, func(w *world) {
				s := w.buildStandInScene()
				p := w.addPhone(s.player, shopRoom, 0)
				p.connect(map[bool]*node{false: s.roomNode, true: s.playerNode}[changesNode])
				w.callAll("list", nil, p)
				w.run(5*time.Second, nil)

				var got protocol.Code
				p.call("wish", named{"vase"}, func(code protocol.Code, _ part.Payload) { got = code })
				w.run(time.Second, func() bool { _, hasRun := w.bids.Load("vase"); return hasRun })
				w.do("reset 1|2|3")
				if changesNode {
					p.disconnect(0)
					p.connect(s.roomNode)
				}
				w.run(20*time.Second, nil)
				if got != protocol.CodeOK {
					w.fail("the stand-in returned %q, want ok", got)
				}

				w.do("mend")
				w.run(20*time.Second, nil)
				if n := bytes.Count(w.callAll("list", nil, p)[0], []byte("vase")); n > 1 {
					w.fail("the call has taken effect %d times", n)
				}
			})
		})
	}
}

// A stand-in has to acknowledge the calls that began with it. Otherwise the room would soon be busy.
func TestSimPartition_StandInKeepsPlaying(t *testing.T) {
	seeds(t, 1, 5, func(w *world) {
		s := w.buildStandInScene()
		p := w.addPhone(s.player, shopRoom, 0)
		p.connect(s.roomNode)
		w.callAll("list", nil, p)
		w.do("reset 1|2|3")
		w.run(10*time.Second, nil)

		for i := 0; i < outcome.MaxPerCaller.Value()+10 && !w.failed; i++ {
			w.callAll("wish", named{""}, p)
		}
	})
}
