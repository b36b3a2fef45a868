package relay

import (
	"strings"
	"time"

	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
)

// A home calls the roll when it and its relays may disagree on who is a member; see package relay.

// absent is a socket that is a member's according to the home, and that the relay does not have.
type absent struct {
	topic, name string
	conn        uint64
}

// roll compares a page of the roll call with the members that the relay has.
func (r *writer) roll(home stream.Source, page *stream.RollCall) {
	topic := home.Topic
	rl := r.topics[home.Topic]
	named := page.Conns
	if page.AreNew {
		for name, conn := range named {
			r.attach(new(home.Attach(name, conn, page.Offset, nil, envelope.FlagHold)))
		}
		return
	}

	// no socket here is a member's, and the home's stream is behind the one that the relay knows
	if rl != nil && len(named) == 0 && page.Offset < rl.last && page.After == "" {
		rl.beganAnew()
	}

	if rl != nil {
		for name, a := range rl.members {
			if name <= page.After || page.UpTo != "" && name > page.UpTo || named[name] == a.conn {
				continue
			}
			// the next home may attach it again, and must replay nothing twice
			r.detach(topic, name, a.conn)
		}
	}

	for name, conn := range named {
		if r.all.lookup(conn) != nil && (rl == nil || rl.members[name] == nil) {
			r.absent[absent{topic: strings.Clone(topic), name: name, conn: conn}] = true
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
		r.all.askRoom(a.topic, &stream.AskAttach{Member: a.name, Node: r.all.router.Self(), Conn: a.conn})
	}
}
