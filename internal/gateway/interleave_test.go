package gateway

import (
	"fmt"
	"slices"
	"testing"

	"gamed/internal/cluster/clock"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/wire"
)

// blockedRig is a client that does not read.
type blockedRig struct{ *rig }

func (blockedRig) IsBlocked() bool { return true }
func (r blockedRig) Interleave()   { r.log = append(r.log, "interleave") }

func (r blockedRig) Push(frames []byte, marks []envelope.Mark) {
	for _, m := range marks {
		r.note(fmt.Sprintf("lane(%s)", m.Topic), frames[m.Start:m.End])
	}
}

// Without its topic, the reply to a second join would overtake the room's pushes, and the client would take them for duplicates.
func TestReply_WaitsInTopicQueue(t *testing.T) {
	r := &rig{t: t, link: 1}
	r.g = New(shard.NewRouter(shard.NodeID{Name: "gateway", Boot: 9}, r, rigMesh{r}), clock.New(), func(shard.NodeID) uint64 { return r.link })
	r.owner(ownerA)
	conn := blockedRig{r}
	r.g.Hello(conn, wire.Hello{})
	r.g.Write(&envelope.Envelope{Conn: 1, Flags: envelope.FlagWelcome})
	r.g.Frames(conn, wire.AppendCall(calls(1, 2), 3, "chat:a", "join", nil))
	r.g.Write(&envelope.Envelope{Conn: 1, Payload: replies(1)})
	r.want("in one room", "a:hello a:1 a:2 a:3 client:1=ok")
	ping := wire.AppendPing(nil, wire.AppendInt(nil, 1))
	r.g.Write(&envelope.Envelope{Conn: 1, Flags: envelope.FlagInterleave, Payload: slices.Concat(replies(3), ping, replies(2))})
	r.want("in two rooms", "interleave lane(chat:a):3=ok lane(echo:):2=ok")
}
