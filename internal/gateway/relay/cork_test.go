package relay

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/wire"
)

func pushOfClass(offset uint64, class part.Class) *envelope.Envelope {
	e := stream.Source{Topic: topic}.Push(offset, wire.AppendPush(nil, topic, offset, "said", nil))
	e.Class = class
	return &e
}

func TestCork_TimesOut(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		ann := g.attach("ann", 1, 0)
		for offset := uint64(1); offset <= 2; offset++ {
			leaver := g.attach("bob", 1+offset, offset-1)
			g.relays.Handle(pushOfClass(offset, part.ClassCorked))
			g.relays.Handle(new(stream.Source{Topic: topic}.Detach("bob", far, 1+offset)))
			ann.want()
			time.Sleep(300*time.Millisecond - maxCoalesceWaits*coalesceDelay)
			ann.want(offset)
			leaver.want(offset)
		}
	})
}

func TestCork_DelaysNoOtherPush(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		ann := g.attach("ann", 1, 0)
		bundle := pushOfClass(1, part.ClassKept)
		bundle.Bundle(pushOfClass(2, part.ClassCorked))
		g.relays.Handle(bundle)
		ann.want(1, 2)

		ahead := g.attach("bob", 2, 3)
		g.relays.Handle(pushOfClass(3, part.ClassCorked))
		ann.want()
		g.push(4)
		ann.want(3, 4)
		ahead.want(4)
	})
}

func TestCork_CrowdSharesFramesAtOnce(t *testing.T) {
	relayed(t, func(t *testing.T, g *gate) {
		var all []*socket
		for i := range uint64(largeRoomMembers.Value()) {
			all = append(all, g.attach(fmt.Sprint("p", i), i+1, 0))
		}
		g.relays.Handle(pushOfClass(1, part.ClassCorked))
		synctest.Wait()
		if first, second := all[0].corked.Load(), all[1].corked.Load(); first == nil || first != second {
			t.Errorf("two sockets hold the frames %p and %p, want the same", first, second)
		}
		time.Sleep(corkTimeout)
		for _, s := range all {
			s.want(1)
		}
	})
}
