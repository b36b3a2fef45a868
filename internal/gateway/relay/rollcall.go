package relay

import (
	"maps"
	"slices"
	"strings"
	"time"

	"gamed/internal/envelope"
	"gamed/protocol"
)

// A home calls the roll when it and its relays may disagree on who is a member; see package relay.

// absent is a socket that is a member's according to the home, and that the relay does not have.
type absent struct {
	topic, name string
	conn        uint64
}

// roll compares a page of the roll call with the members that the relay has.
func (r *writer) roll(e *envelope.Envelope) {
	rl, named := r.topics[e.Topic], map[string]uint64{}
	for c := protocol.NewCursor(e.Payload); len(c.Rest()) > 0; {
		name, ok1 := c.Text()
		conn, ok2 := c.Uint()
		if !ok1 || !ok2 {
			return
		}
		named[string(name)] = conn
	}
	// no socket here is a member's, and the home's stream is behind the one that the relay knows
	if rl != nil && len(named) == 0 && e.Offset < rl.last && e.From == "" {
		rl.beganAnew()
	}
	if rl != nil {
		for _, name := range slices.Collect(maps.Keys(rl.members)) {
			a := rl.members[name]
			if name <= e.From || e.Event != "" && name > e.Event || named[name] == a.conn {
				continue
			}
			// the next home may attach it again, and must replay nothing twice
			r.detach(&envelope.Envelope{Topic: rl.topic, From: name, Conn: a.conn})
		}
	}
	for name, conn := range named {
		if r.all.lookup(conn) != nil && (rl == nil || rl.members[name] == nil) {
			r.absent[absent{strings.Clone(e.Topic), name, conn}] = true
		}
	}
	r.askedRoll = time.Time{}
}

// askForAbsent asks the homes for absent members until they are attached, or the home says that they are no members.
func (r *writer) askForAbsent() {
	if len(r.absent) == 0 || time.Since(r.askedRoll) < askEvery {
		return
	}
	r.askedRoll = time.Now()
	for a := range r.absent {
		if r.all.lookup(a.conn) == nil {
			delete(r.absent, a)
			continue
		}
		e := envelope.Envelope{Kind: envelope.Cast, Key: envelope.RoomKey(a.topic), Topic: a.topic, Flags: envelope.FlagResync,
			From: envelope.PlayerPrefix + a.name,
			Conn: a.conn, Node: r.all.router.Self()}
		if err := r.all.router.Route(&e); err != nil {
			r.all.lost()
		}
	}
}
