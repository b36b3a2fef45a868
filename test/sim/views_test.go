package sim

import (
	"fmt"
	"maps"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/base/knob"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
)

const muralRoom = "mural:1"

// mural is a room whose whole state is synchronized.
type mural struct {
	Tiles map[string]int `json:"tiles"`
}

type stroke struct{ First, Count, Colour int }

var muralGame = game.Game{Name: "mural", Room: game.RoomOf(
	game.Sync(func(m mural, _ *game.RoomContext) mural { return m }),
	game.On("paint", func(m *mural, _ *game.RoomContext, s stroke) (game.None, error) {
		if m.Tiles == nil {
			m.Tiles = map[string]int{}
		}
		for i := range s.Count {
			m.Tiles[fmt.Sprint("t", s.First+i)] = s.Colour
		}
		return game.None{}, nil
	}),
	game.On("read", func(m *mural, _ *game.RoomContext, _ game.None) (mural, error) { return *m, nil }),
)}

// viewer is an honest member of the mural, whose link is sometimes too slow for its view.
type viewer struct {
	*phone
	mirror   delta.Mirror
	isMember bool
	isBehind bool
}

func (w *world) addViewer(name string) *viewer {
	v := &viewer{phone: w.addPhone(name, muralRoom, 0)}
	v.onPush = func(push wire.Push) {
		if string(push.Event) != delta.Event {
			return
		}
		if _, err := v.mirror.Take(push.Payload); err != nil {
			v.call(delta.Event, nil, ignoreReply)
		}
	}
	w.actors = append(w.actors, func() {
		if v.conn != nil {
			v.conn.isBlocked = v.isBehind
		}
	})
	return v
}

func (v *viewer) joinOrLeave() {
	event := "join"
	if v.isMember {
		event = "leave"
	}
	v.isMember = !v.isMember
	v.mirror = delta.Mirror{}
	v.w.logf("%s: %s", v.name, event)
	v.w.callAll(event, nil, v.phone)
}

// TestSimViews lets members join, leave, reconnect and fall behind while a view of several steps changes, and while messages are lost.
func TestSimViews(t *testing.T) {
	seeds(t, 2, 4, func(w *world) {
		r := w.rnd
		w.games = []game.Game{muralGame}
		for _, b := range knob.All() {
			if b.Name == "delta: bytes in a push" || b.Name == "room: bytes in a step of a view" {
				w.setBound(b, pick(r, b.Min, 64))
			}
		}
		w.buildCluster(pick(r, 2, 3), 1, true, pick(r, kinds...))

		painter := w.addPhone("painter", muralRoom, 0)
		w.callAll("join", nil, painter)
		w.callAll("paint", stroke{Count: 20}, painter)
		var viewers []*viewer
		for i := range 4 {
			viewers = append(viewers, w.addViewer(fmt.Sprint("v", i)))
		}

		for range 60 {
			switch v, action := pick(r, viewers...), r.IntN(20); {
			case action < 7:
				v.joinOrLeave()
			case action < 12:
				v.isBehind = !v.isBehind
				w.logf("%s is behind: %t", v.name, v.isBehind)
			case action < 17:
				w.callAll("paint", stroke{First: r.IntN(20), Count: 1 + r.IntN(10), Colour: r.IntN(100)}, painter)
			case action < 19:
				v.disconnect(0)
			default:
				w.makeFaults([]string{"move A", "lose A B", "clog A"}, 1)
				w.do("mend")
				w.settle()
			}

			w.run(time.Duration(r.IntN(100))*time.Millisecond, nil)
			if r.IntN(2) == 0 {
				w.checkViews(painter, viewers)
			}
		}

		for _, v := range viewers {
			v.isBehind = false
		}
		w.checkViews(painter, viewers)
	})
}

// checkViews checks that each member who is not behind ends with the room's view, however long the others stay behind.
func (w *world) checkViews(reader *phone, viewers []*viewer) {
	var want mural
	if err := w.callAll("read", nil, reader)[0].Decode(&want); err != nil {
		w.fail("decoding the mural: %v", err)
	}

	w.awaitEach(agreementTime, func() (stale []string) {
		for _, v := range viewers {
			var got mural
			isCurrent := v.mirror.HasView() && part.Payload(v.mirror.View()).Decode(&got) == nil && maps.Equal(got.Tiles, want.Tiles)
			if v.isMember && !v.isBehind && !isCurrent {
				stale = append(stale, fmt.Sprintf("views: %s is not behind, and does not have the room's view", v.name))
			}
		}
		return stale
	})
}
