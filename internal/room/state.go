package room

import (
	"encoding/hex"
	"slices"

	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store/state"
	"gamed/internal/wire"
)

// dirtyFlags records which sections a message changed, except those that are written immediately.
type dirtyFlags uint8

const (
	dirtyRounds dirtyFlags = 1 << iota
	dirtyStanding
	dirtyClock
)

func (r *Entity) putMemberSection(m *member) {
	if r.members.addNodeIfNew(m.node) {
		r.putGatewaysSection()
	}
	r.local.Scratch = m.appendEncoded(r.local.Scratch[:0], r.members.nodes)
	r.local.Change.Put(state.MemberPrefix+m.name, r.local.Scratch)
	r.members.updateMemberSize(m, len(r.local.Scratch))
}

func (r *Entity) putGatewaysSection() {
	r.members.historyTerm = r.HistoryTerm()
	r.local.Scratch = r.members.appendEncodedNodes(r.local.Scratch[:0])
	r.local.Change.Put(state.GatewaysSection, r.local.Scratch)
}

// addNodeIfNew adds a node to the list if it is not there. wasAdded says whether it did.
func (r *roster) addNodeIfNew(n envelope.NodeID) (wasAdded bool) {
	if slices.Contains(r.nodes, n) {
		return false
	}

	for i := 0; len(r.nodes) >= nodeSlotReuseThreshold && i < len(r.nodes); i++ {
		if !slices.ContainsFunc(r.order, func(m *member) bool { return m != nil && m.node == r.nodes[i] }) {
			r.nodes[i] = n
			return true
		}
	}

	r.nodes = append(r.nodes, n)
	return true
}

// nodeSlotReuseThreshold is the length of roster.nodes from which a new node replaces an entry that no member uses. Otherwise the list
// would keep growing, because a gateway counts as a new node after each restart.
const nodeSlotReuseThreshold = 32

func (r *roster) appendEncodedNodes(b []byte) []byte {
	for _, n := range r.nodes {
		b = wire.AppendUint(wire.AppendStr(b, n.Name), n.Boot)
	}
	if r.historyTerm != 0 {
		b = wire.AppendUint(b, r.historyTerm)
	}
	return b
}

// parseNodes reads what appendEncodedNodes wrote, up to the first corrupt entry. historyTerm is 0 in a record of 0.4.0.
func parseNodes(b []byte) (nodes []envelope.NodeID, historyTerm uint64) {
	for c := wire.NewCursor(b); len(c.Rest()) > 0; {
		if term, isLast := c.Uint(); isLast {
			return nodes, term
		}
		name, ok1 := c.Text()
		boot, ok2 := c.Uint()
		if !ok1 || !ok2 {
			break
		}
		nodes = append(nodes, envelope.NodeID{Name: string(name), Boot: boot})
	}
	return nodes, 0
}

// appendEncoded encodes a member in about 35 bytes, so that a room with a million members fits into the largest state that a replica
// accepts. The member's node is encoded as its index in nodes or, if it is not there, in full.
func (m *member) appendEncoded(b []byte, nodes []envelope.NodeID) []byte {
	if raw, err := hex.DecodeString(m.session); err == nil && len(raw) == 16 {
		b = wire.AppendBin(b, raw)
	} else {
		b = wire.AppendStr(b, m.session)
	}

	if i := slices.Index(nodes, m.node); i >= 0 {
		b = wire.AppendUint(b, uint64(i))
	} else {
		b = wire.AppendUint(wire.AppendStr(b, m.node.Name), m.node.Boot)
	}

	b = wire.AppendUint(b, m.conn)
	b = wire.AppendUint(b, m.joinOffset)
	b = wire.AppendUint(b, m.seq)
	b = wire.AppendUint(b, m.joinRef)
	var flags uint64
	if m.isAwayForGame { // if the game is behind, the audit repairs that for the next owner
		flags |= memberAway
	}
	if m.hasMissed {
		flags |= memberMissed
	}
	if m.gotTargetedPush {
		flags |= memberGotTargetedPush
	}
	if m.attachOffset != m.joinOffset || flags != 0 {
		b = wire.AppendUint(b, m.attachOffset)
	}
	if flags != 0 {
		b = wire.AppendUint(b, flags)
	}
	if m.group != "" {
		b = wire.AppendStr(b, m.group)
	}
	return b
}

// Flags in a member's record.
const (
	memberAway = 1 << iota
	memberMissed
	memberGotTargetedPush
)

func parseMember(name string, b []byte, nodes []envelope.NodeID) (m *member, hasDetachPoint, good bool) {
	c := wire.NewCursor(b)
	good = true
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

	m = &member{name: name, partition: shard.PartitionOf(envelope.PlayerPrefix + name)}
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
	m.joinOffset = number()
	m.seq = number()
	m.joinRef = number()
	m.attachOffset = m.joinOffset

	if since, ok := c.Uint(); ok {
		m.attachOffset = since
	}

	flags, _ := c.Uint()
	if flags&memberAway != 0 {
		m.presence = longAway
		m.isAwayForGame = true
	}
	m.hasMissed = flags&memberMissed != 0
	m.gotTargetedPush = flags&memberGotTargetedPush != 0

	if len(c.Rest()) > 0 {
		m.group = string(text())
	}
	_, hasDetachPoint = stream.ReadDetachPoint(&c)
	return m, hasDetachPoint, good
}

// putDirtySections adds the dirty sections to a change.
func (r *Entity) putDirtySections(c *state.Change, d dirtyFlags) {
	if d&dirtyRounds != 0 {
		c.Put(state.RoundsSection, r.collector.encode())
	}

	if d&dirtyClock != 0 && r.clock != nil {
		c.Put(state.ClockSection, r.clock.encode())
	}

	if d&dirtyStanding != 0 {
		r.local.Scratch = wire.AppendUint(r.local.Scratch[:0], r.standing.number)
		c.Put(state.LastStandingSection, r.local.Scratch)
	}
}

// putAllSections adds the room's whole state to a change.
func (r *Entity) putAllSections(c *state.Change) {
	if r.game != nil {
		r.game.Record(c)
		r.replicatedSnapshot = nil // a node that is catching up gets a later snapshot than the copies have
	}
	if len(r.members.nodes) > 0 {
		r.local.Scratch = r.members.appendEncodedNodes(r.local.Scratch[:0])
		c.Put(state.GatewaysSection, r.local.Scratch)
	}

	for _, m := range r.members.order {
		if m != nil {
			r.local.Scratch = m.appendEncoded(r.local.Scratch[:0], r.members.nodes)
			c.Put(state.MemberPrefix+m.name, r.local.Scratch)
		}
	}

	r.incarnation.record(c)
	r.removals.record(c)
	r.stream.Record(c)
	r.entries.Record(c)
	r.putDirtySections(c, dirtyRounds|dirtyStanding|dirtyClock)
	r.Record(c)
}

// Snapshot implements shard.Entity: it writes the whole state to c, for the entity that replaces this one after a panic. It returns false
// if there is no state.
func (r *Entity) Snapshot(c *state.Change) bool {
	if r.game == nil || r.hasNothingToReplicate() && r.stream.Offset() == 0 {
		return false
	}
	r.putAllSections(c)
	r.RecordReplacement(c)
	return true
}

// SnapshotCommitted implements shard.Entity: it writes to c the state that the room's replicas have.
func (r *Entity) SnapshotCommitted(c *state.Change) bool {
	if r.game == nil {
		return false
	}
	r.putAllSections(c)
	return true
}

// IsActive reports whether a room's saved state has members, unconfirmed removals of members, countdowns, or a round that is being
// collected. Such a room must be loaded and run even if no message arrives for it. So must a room with a timer and a standing, because its
// former members may not have persisted their reaction to that standing.
func IsActive(s state.Sections) bool {
	var stored storedRounds
	hasRounds := s[state.RoundsSection] != nil && envelope.Unmarshal(s[state.RoundsSection], &stored) == nil &&
		len(stored.Requests)+len(stored.RequestsV2) > 0
	hasMemberships := s.HasPrefix(state.MemberPrefix) || s.HasPrefix(state.RemovalPrefix)
	lastStanding := wire.NewCursor(s[state.LastStandingSection])
	standing, _ := lastStanding.Uint()
	isFollowed := standing != 0 && len(s[state.TimersSection]) > 0
	return hasRounds || hasStoredCountdowns(s[state.ClockSection]) || hasMemberships || isFollowed
}
