package room

import (
	"encoding/hex"
	"slices"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/protocol"
)

// dirt tells which sections a message changed, as far as they are not recorded at once.
type dirt uint8

const (
	dirtyRounds dirt = 1 << iota
	dirtyNotices
)

// The sections of a room's state.
const (
	memberSection = "m/" // + player: see recordMember
	nodesSection  = "n"  // the nodes of members' sockets. Members name their node by its place in this list
	recentSection = "r/" // + player / session / ref: the answer to a client's call
	noticeSection = "x/" // + number: a notice
	lastSection   = "x"  // the number of the last notice
	roundsSection = "c"  // see storedRounds
)

type storedRounds struct {
	Attempt uint64 `msgpack:"attempt"` // the number of the last one
	Rounds  []byte `msgpack:"rounds"`  // the names of those that are being collected, see envelope.Items
}

func (h *Entity) recordMember(m *member) {
	if h.members.known(m.node) {
		h.local.Scratch = h.members.appendNodes(h.local.Scratch[:0])
		h.local.Change.Put(nodesSection, h.local.Scratch)
	}
	h.local.Scratch = m.append(h.local.Scratch[:0], h.members.nodes)
	h.local.Change.Put(memberSection+m.name, h.local.Scratch)
	h.members.sized(m, len(h.local.Scratch))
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
	if m.isNamed {
		flags |= memberNamed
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
	memberNamed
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

	m.conn = number()
	m.joined = number()
	m.seq = number()
	m.since = m.joined

	if since, ok := c.Uint(); ok {
		m.since = since
	}

	flags, _ := c.Uint()
	m.away = flags&memberAway != 0
	m.missed = flags&memberMissed != 0
	m.isNamed = flags&memberNamed != 0

	if len(c.Rest()) > 0 {
		m.group = string(text())
	}
	return m, good
}

// record adds the dirty sections to a change.
func (h *Entity) record(c *state.Change, d dirt) {
	if d&dirtyRounds != 0 {
		stored := storedRounds{Attempt: h.attempt}
		for round := range h.rounds {
			stored.Rounds = envelope.AppendItem(stored.Rounds, round)
		}
		c.Put(roundsSection, envelope.Marshal(&stored))
	}

	if d&dirtyNotices != 0 {
		h.local.Scratch = protocol.AppendUint(h.local.Scratch[:0], h.notices.last)
		c.Put(lastSection, h.local.Scratch)
	}
}

// whole adds the room's whole state to a change.
func (h *Entity) whole(c *state.Change) {
	if h.game != nil {
		h.game.Record(c)
		h.recorded = nil // a node that is being filled gets a later snapshot than the copies have
	}
	if len(h.members.nodes) > 0 {
		h.local.Scratch = h.members.appendNodes(h.local.Scratch[:0])
		c.Put(nodesSection, h.local.Scratch)
	}

	for _, m := range h.members.order {
		if m != nil {
			h.local.Scratch = m.append(h.local.Scratch[:0], h.members.nodes)
			c.Put(memberSection+m.name, h.local.Scratch)
			for i := range m.recent {
				h.putAnswered(c, &m.recent[i])
			}
		}
	}

	for _, k := range h.members.past.byID {
		h.putAnswered(c, k)
	}
	for i := range h.notices.kept {
		h.notices.kept[i].record(c)
	}

	h.stream.Record(c)
	h.entries.Record(c)
	h.record(c, dirtyRounds|dirtyNotices)
	h.Record(c)
}

func (h *Entity) putAnswered(c *state.Change, k *answered) {
	h.local.Scratch = k.append(h.local.Scratch[:0])
	c.Put(k.section(), h.local.Scratch)
}

// Whole implements shard.Entity: it returns the whole state, for the entity that replaces this one after a panic.
// That includes the open calls, which the copies do not need. It returns false if there is no state.
func (h *Entity) Whole(c *state.Change) bool {
	if h.game == nil || h.empty() && h.stream.Offset() == 0 {
		return false
	}
	h.whole(c)
	h.RecordReplacement(c)
	return true
}

// Committed implements shard.Entity: it returns the state that the copies of the room have.
func (h *Entity) Committed(c *state.Change) bool {
	if h.game == nil {
		return false
	}
	h.whole(c)
	return true
}

// IsActive reports whether a room's state has members, or a round that is being collected. Such a room must run without a message.
func IsActive(s state.Sections) bool {
	var stored storedRounds
	hasRounds := s[roundsSection] != nil && envelope.Unmarshal(s[roundsSection], &stored) == nil && len(stored.Rounds) > 0
	return hasRounds || s.HasPrefix(memberSection)
}
