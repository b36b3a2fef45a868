package room

import (
	"slices"
	"time"

	"gamed/internal/entity/part"
	"gamed/protocol"
)

// appendMoved encodes the room's open calls, with their references, when the entity is replaced on its worker. The answers are sent to the
// room's key, so the new entity gets them.
func (h *Home) appendMoved(b []byte) []byte {
	h.calls.Each(func(call *asked) {
		if call.task != "" { // tasks end with the old entity
			return
		}
		b = protocol.AppendStr(protocol.AppendStr(b, call.tag), call.to.Name)
		b = protocol.AppendUint(protocol.AppendUint(b, call.to.Boot), call.ref)
	})
	return b
}

// parseMoved reads what appendMoved wrote, up to the first damage.
func parseMoved(b []byte) (open []*asked) {
	for c := protocol.NewCursor(b); len(c.Rest()) > 0; {
		tag, ok1 := c.Text()
		name, ok2 := c.Text()
		boot, ok3 := c.Uint()
		ref, ok4 := c.Uint()
		if !ok1 || !ok2 || !ok3 || !ok4 {
			break
		}
		call := &asked{tag: string(tag), ref: ref}
		call.to.Name, call.to.Boot = string(name), boot
		open = append(open, call)
	}
	return open
}

// restoreCalls loads the calls that waited for an answer. After a replacement on this worker the answers still come. After a change of
// owner they may be lost, so the calls fail at once.
func (h *Home) restoreCalls(now time.Time, b, moved []byte) {
	open := parseMoved(moved)
	for c := protocol.NewCursor(b); len(c.Rest()) > 0; {
		tag, ok := c.Text()
		if !ok {
			break
		}
		i := slices.IndexFunc(open, func(o *asked) bool { return o.tag == string(tag) })
		if i >= 0 && h.calls.Resume(open[i].ref, open[i], now.Add(part.CallTimeout)) {
			open = slices.Delete(open, i, i+1)
			continue
		}
		h.again = append(h.again, later{now, &asked{tag: string(tag)}})
	}
}
