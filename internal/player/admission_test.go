package player

import (
	"testing"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/wire"
	"gamed/protocol"
)

func TestAdmission_ChecksLoadThenAccessThenTarget(t *testing.T) {
	run(t, func(t *testing.T, r *rig) {
		hello := envelope.NewHello(ann, far, 1, "", wire.Hello{})
		hello.SetIdentity(part.Identity{Topics: "solo:"})
		r.sayHello(hello)
		r.conn(1)

		wantCode(t, r.call(1, 1, "unknown:", "get", nil), protocol.CodeForbidden)
		wantCode(t, r.call(1, 2, "worker:", "get", nil), protocol.CodeForbidden)
		r.entity(func(_ *shard.Worker, p *Entity) {
			if p.findPart("worker:") != nil {
				t.Error("a forbidden call created a part")
			}
		})

		var deferred frames
		for i := range uint64(MaxOpenCalls) {
			deferred = deferred.call(10+i, "solo:", "wait", nil)
		}
		r.send(1, deferred)
		wantCode(t, r.call(1, 100, "unknown:", "get", nil), protocol.CodeBusy)
	})
}
