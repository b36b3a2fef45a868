package player

import "gamed/protocol"

// appendMoved encodes the open calls of the player's game parts, with their references, when the entity is replaced on its worker. The
// answers are sent to the player's key, so the new entity gets them.
func (p *Entity) appendMoved(b []byte) []byte {
	p.calls.Each(func(call *pending) {
		if call.resume != nil || call.left != "" || call.task != "" { // the new entity tells rooms again; tasks end with the old one
			return
		}
		for _, s := range []string{call.topic, call.tag, call.to.Name} {
			b = protocol.AppendStr(b, s)
		}
		b = protocol.AppendUint(protocol.AppendUint(b, call.to.Boot), call.ref)
	})
	return b
}

// parseMoved reads what appendMoved wrote, up to the first damage.
func parseMoved(b []byte) (open []*pending) {
	for c := protocol.NewCursor(b); len(c.Rest()) > 0; {
		call, good := &pending{}, true
		for _, s := range []*string{&call.topic, &call.tag, &call.to.Name} {
			v, ok := c.Text()
			*s, good = string(v), good && ok
		}
		boot, ok1 := c.Uint()
		ref, ok2 := c.Uint()
		if !good || !ok1 || !ok2 {
			break
		}
		call.to.Boot, call.ref = boot, ref
		open = append(open, call)
	}
	return open
}
