package room

import (
	"encoding/hex"
	"slices"
	"time"

	"gamed/internal/entity/stream"
	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/shard/actor"
	"gamed/internal/state"
	"gamed/protocol"
)

// dirt tells which sections a message changed, as far as they are not recorded at once.
type dirt uint8

const (
	dirtyTimers dirt = 1 << iota
	dirtyCalls
	dirtyRounds
	dirtyNotices
	dirtyTasks
)

// The sections of a room's state.
const (
	gameSection   = "g"  // the game's snapshot
	memberSection = "m/" // + player: see recordMember
	nodesSection  = "n"  // the nodes of members' sockets. Members name their node by its place in this list
	offsetSection = stream.OffsetSection
	pushSection   = stream.PushSection
	timersSection = actor.TimersSection
	callsSection  = "q"  // tags of calls that wait for an answer
	movedSection  = "q/" // only for a replacement on the same worker: those calls that may still be answered
	recentSection = "r/" // + player / session / ref: the answer to a client's call
	noticeSection = "x/" // + number: a notice
	lastSection   = "x"  // the number of the last notice
	roundsSection = "c"  // the last attempt's number, then the rounds that are being collected
)

func (h *Home) recordMember(m *member) {
	if h.members.known(m.node) {
		h.l.scratch = h.members.appendNodes(h.l.scratch[:0])
		h.l.change.Put(nodesSection, h.l.scratch)
	}
	h.l.scratch = m.append(h.l.scratch[:0], h.members.nodes)
	h.l.change.Put(memberSection+m.name, h.l.scratch)
	h.members.sized(m, len(h.l.scratch))
}

// known adds a node to the list if it is not there. fresh says whether it did.
func (r *roster) known(n envelope.NodeID) (fresh bool) {
	if slices.Contains(r.nodes, n) {
		return false
	}
	for i := 0; len(r.nodes) >= manyNodes && i < len(r.nodes); i++ {
		if !slices.ContainsFunc(r.order, func(m *member) bool { return m != nil && m.node == r.nodes[i] }) {
			r.nodes[i] = n
			return true
		}
	}
	r.nodes = append(r.nodes, n)
	return true
}

// manyNodes is the length from which a new node takes the place of one that no member uses. Each restart of a gateway is a new node.
const manyNodes = 32

func (r *roster) appendNodes(b []byte) []byte {
	for _, n := range r.nodes {
		b = protocol.AppendUint(protocol.AppendStr(b, n.Name), n.Boot)
	}
	return b
}

// parseNodes reads what appendNodes wrote, up to the first damage.
func parseNodes(b []byte) (nodes []envelope.NodeID) {
	for c := protocol.NewCursor(b); len(c.Rest()) > 0; {
		name, ok1 := c.Text()
		boot, ok2 := c.Uint()
		if !ok1 || !ok2 {
			break
		}
		nodes = append(nodes, envelope.NodeID{Name: string(name), Boot: boot})
	}
	return nodes
}

// append encodes a member in about 35 bytes, so that a room with a million members fits into what a copy accepts. If the node is not in
// the list, it is written out.
func (m *member) append(b []byte, nodes []envelope.NodeID) []byte {
	if raw, err := hex.DecodeString(m.session); err == nil && len(raw) == 16 {
		b = protocol.AppendBin(b, raw)
	} else {
		b = protocol.AppendStr(b, m.session)
	}
	if i := slices.Index(nodes, m.node); i >= 0 {
		b = protocol.AppendUint(b, uint64(i))
	} else {
		b = protocol.AppendUint(protocol.AppendStr(b, m.node.Name), m.node.Boot)
	}
	b = protocol.AppendUint(b, m.conn)
	b = protocol.AppendUint(b, m.joined)
	b = protocol.AppendUint(b, m.seq)
	var flags uint64
	if m.away {
		flags |= memberAway
	}
	if m.missed {
		flags |= memberMissed
	}
	if m.since != m.joined || flags != 0 {
		b = protocol.AppendUint(b, m.since)
	}
	if flags != 0 {
		b = protocol.AppendUint(b, flags)
	}
	if m.group != "" {
		b = protocol.AppendStr(b, m.group)
	}
	return b
}

// Flags in a member's record.
const (
	memberAway = 1 << iota
	memberMissed
)

func parseMember(name string, b []byte, nodes []envelope.NodeID) (*member, bool) {
	c := protocol.NewCursor(b)
	good := true
	text := func() []byte {
		v, ok := c.Text()
		good = good && ok
		return v
	}
	number := func() uint64 {
		v, ok := c.Uint()
		good = good && ok
		return v
	}
	m := &member{name: name, part: shard.PartitionOf(envelope.PlayerPrefix + name)}
	if raw := c.Peek() == 0xc4; raw {
		m.session = hex.EncodeToString(text())
	} else {
		m.session = string(text())
	}
	if i, ok := c.Uint(); !ok {
		m.node = envelope.NodeID{Name: string(text()), Boot: number()}
	} else if good = good && i < uint64(len(nodes)); good {
		m.node = nodes[i]
	}
	m.conn, m.joined, m.seq = number(), number(), number()
	m.since = m.joined
	if since, ok := c.Uint(); ok {
		m.since = since
	}
	flags, _ := c.Uint()
	if m.away, m.missed = flags&memberAway != 0, flags&memberMissed != 0; len(c.Rest()) > 0 {
		m.group = string(text())
	}
	return m, good
}

// record adds the dirty sections to a change.
func (h *Home) record(c *state.Change, d dirt) {
	if d&dirtyTimers != 0 {
		h.l.scratch = h.timers.Append(h.l.scratch[:0], h.d.Clock)
		c.Put(timersSection, h.l.scratch)
	}
	if d&dirtyCalls != 0 {
		b := h.l.scratch[:0]
		h.eachCall(func(call *asked) {
			if call.arg == nil {
				b = protocol.AppendStr(b, call.tag)
			}
		})
		h.l.scratch = b
		c.Put(callsSection, b)
	}
	if d&dirtyTasks != 0 {
		b := h.l.scratch[:0]
		h.eachCall(func(call *asked) {
			if call.arg != nil {
				b = (&tasks.Kept{Topic: h.topic, Tag: call.tag, Name: call.task, Arg: call.arg}).Append(b)
			}
		})
		h.l.scratch = b
		c.Put(tasks.Section, b)
	}
	if d&dirtyRounds != 0 {
		b := protocol.AppendUint(h.l.scratch[:0], h.attempt)
		for round := range h.rounds {
			b = protocol.AppendStr(b, round)
		}
		h.l.scratch = b
		c.Put(roundsSection, b)
	}
	if d&dirtyNotices != 0 {
		h.l.scratch = protocol.AppendUint(h.l.scratch[:0], h.notices.last)
		c.Put(lastSection, h.l.scratch)
	}
}

// eachCall calls f with the calls and tasks whose outcome the room has not been told.
func (h *Home) eachCall(f func(call *asked)) {
	h.calls.Each(f)
	for i := range h.again {
		f(h.again[i].call)
	}
}

// whole adds the room's whole state to a change.
func (h *Home) whole(c *state.Change) {
	if h.kept {
		c.Put(gameSection, h.snapshot)
	}
	if len(h.members.nodes) > 0 {
		h.l.scratch = h.members.appendNodes(h.l.scratch[:0])
		c.Put(nodesSection, h.l.scratch)
	}
	for _, m := range h.members.order {
		if m != nil {
			h.l.scratch = m.append(h.l.scratch[:0], h.members.nodes)
			c.Put(memberSection+m.name, h.l.scratch)
			h.putAnswered(c, m.recent)
		}
	}
	for _, k := range h.members.past.byID {
		h.l.scratch = k.append(h.l.scratch[:0])
		c.Put(k.section(), h.l.scratch)
	}
	for i := range h.notices.kept {
		h.l.scratch = h.notices.kept[i].append(h.l.scratch[:0])
		c.Put(noticeName(h.notices.kept[i].seq), h.l.scratch)
	}
	h.stream.Record(c)
	h.entries.Record(c)
	h.record(c, dirtyTimers|dirtyCalls|dirtyRounds|dirtyNotices|dirtyTasks)
	h.o.Record(c)
	h.mon.Record(c)
	h.post.Record(c)
}

func (h *Home) putAnswered(c *state.Change, list []answered) {
	for i := range list {
		h.l.scratch = list[i].append(h.l.scratch[:0])
		c.Put(list[i].section(), h.l.scratch)
	}
}

// Whole implements shard.Entity: it returns the whole state, for the entity that replaces this one after a panic.
// That includes the open calls, which the copies do not need. It returns false if there is no state.
func (h *Home) Whole(c *state.Change) bool {
	if h.impl == nil || h.empty() && h.stream.Offset() == 0 {
		return false
	}
	h.whole(c)
	if b := h.appendMoved(nil); len(b) > 0 {
		c.Put(movedSection, b)
	}
	h.mon.Move(c)
	if b := h.q.Append(nil, time.Now()); len(b) > 0 {
		c.Put(actor.QuarantineSection, b)
	}
	return true
}

// Committed returns the state that the copies of the room have, see shard.Committed.
func (h *Home) Committed(c *state.Change) bool {
	if h.impl == nil {
		return false
	}
	h.whole(c)
	return true
}

// Moved implements shard.Entity: another entity continues from this one's state, on this node or on a new owner.
func (h *Home) Moved(*shard.Worker) {
	if h.calls.Len() > 0 {
		h.d.Tasks.Cancel(h.key)
	}
}
