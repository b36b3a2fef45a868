package player

import (
	"slices"
	"strings"

	"gamed/internal/base/sched"
	"gamed/internal/envelope"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// closedRooms holds the final pushes of the rooms that have closed during a session, oldest first, for a client that was disconnected then
// and resumes; see membership.Removed.
type closedRooms []closedRoom

type closedRoom struct{ topic, frames string }

const maxClosedRooms = 4

func (list *closedRooms) add(c *state.Change, topic, frames string) {
	list.deleteIf(c, func(f closedRoom) bool { return f.topic == topic })
	if frames == "" {
		return
	}
	if len(*list) >= maxClosedRooms {
		oldest := (*list)[0]
		list.deleteIf(c, func(f closedRoom) bool { return f.topic == oldest.topic })
	}
	*list = append(*list, closedRoom{topic: topic, frames: frames})
	c.Put(state.FinalPushesPrefix+topic, []byte(frames))
}

func (list *closedRooms) deleteIf(c *state.Change, matches func(closedRoom) bool) {
	*list = slices.DeleteFunc(*list, func(f closedRoom) bool {
		if matches(f) {
			c.Delete(state.FinalPushesPrefix + f.topic)
		}
		return matches(f)
	})
}

// replay returns the final pushes of closed rooms that a resuming client has missed. ended lists the rooms whose end the client is about to
// learn. The pushes of other rooms are deleted.
func (list *closedRooms) replay(c *state.Change, ended []string, seen []wire.Seen) (frames []byte) {
	list.deleteIf(c, func(f closedRoom) bool { return !slices.Contains(ended, f.topic) })
	for _, f := range *list {
		offset, _ := seenOffset(seen, f.topic)
		for frame, rest := envelope.CutFrame([]byte(f.frames)); frame != nil; frame, rest = envelope.CutFrame(rest) {
			push, _ := wire.ParsePush(frame[wire.LengthSize:])
			if push.Offset > offset || push.Offset == 0 || string(push.Event) == stateEvent {
				frames = append(frames, frame...)
			}
		}
	}
	return frames
}

func (list closedRooms) record(c *state.Change) {
	for _, f := range list {
		c.Put(state.FinalPushesPrefix+f.topic, []byte(f.frames))
	}
}

func loadClosedRooms(sections state.Sections) (list closedRooms) {
	for name, frames := range sched.Range(sections) {
		if topic, ok := strings.CutPrefix(name, state.FinalPushesPrefix); ok {
			list = append(list, closedRoom{topic: topic, frames: string(frames)})
		}
	}
	return list
}
