package room

import (
	"slices"
	"strings"

	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/protocol"
)

// A push to a group or to one member names its receivers, and relays know nothing of groups. If they did, one lost message about a change
// of teams would show a player the other team's secrets.

// audience is some members of a group whose sockets are on one node.
type audience struct {
	node    envelope.NodeID
	members []*member
	names   string // theirs, separated by spaces
}

// audiencePage is the number of names in one envelope.
const audiencePage = 1024

// Group implements part.Roster.
func (r *roster) Group(player string) string {
	if m := r.byName[player]; m != nil {
		return m.group
	}
	for _, m := range r.left {
		if m.name == player {
			return m.group
		}
	}
	return ""
}

// GroupLen implements part.Roster.
func (r *roster) GroupLen(group string) int { return r.groups[group] }

// SetGroup implements part.Roster.
func (r *roster) SetGroup(player, group string) bool {
	m := r.byName[player]
	if m == nil || m.group == group {
		return false
	}
	old := m.group
	r.regroup(m, group)
	r.log = append(r.log, func() { r.regroup(m, old) })
	return true
}

func (r *roster) regroup(m *member, group string) {
	r.count(m.group, -1)
	m.group = group
	r.count(group, 1)
}

// count notes that a group has n more members.
func (r *roster) count(group string, n int) {
	if group == "" {
		return
	}
	if r.groups == nil {
		r.groups = map[string]int{}
	}

	r.groups[group] += n
	if r.groups[group] == 0 {
		delete(r.groups, group)
	}
	delete(r.audiences, group)
}

// audienceOf returns the receivers of a push to a group. The result is cached, because ticks ask for it many times a second.
func (r *roster) audienceOf(group string) []audience {
	list, cached := r.audiences[group]
	if cached || r.groups[group] == 0 {
		return list
	}
	list = audiencesOf(slices.DeleteFunc(slices.Clone(r.order), func(m *member) bool { return m == nil || m.group != group }))
	if r.audiences == nil {
		r.audiences = map[string][]audience{}
	}
	r.audiences[group] = list
	return list
}

func audiencesOf(members []*member) (list []audience) {
	byNode := map[envelope.NodeID][]*member{}
	for _, m := range members {
		byNode[m.node] = append(byNode[m.node], m)
	}

	for node, members := range byNode {
		for page := range slices.Chunk(members, audiencePage) {
			names := make([]string, len(page))
			for i, m := range page {
				names[i] = m.name
			}
			list = append(list, audience{node: node, members: page, names: strings.Join(names, " ")})
		}
	}
	return list
}

// noteNamed notes that a member was sent a push that no resume replays. The room never learns whether it has arrived.
func (h *Entity) noteNamed(m *member) {
	if !m.isNamed && h.members.byName[m.name] == m {
		m.isNamed = true
		h.recordMember(m)
	}
}

// announce sends a push outside the stream.
func (h *Entity) announce(f *part.Effect) {
	from := len(h.local.frames)
	h.local.frames = protocol.AppendPush(h.local.frames, h.topic, 0, f.Event, entity.Plain(f.Payload))
	e := h.source().Announce(h.local.frames[from:], f.Name)
	e.SetClass(f.Class, f.Key)

	switch {
	case f.Address.Player != "":
		m := h.members.byName[f.Address.Player]
		if i := slices.IndexFunc(h.members.left, func(m *member) bool { return m.name == f.Address.Player }); i >= 0 {
			m = h.members.left[i] // the handler removes the member after this push
		}
		if m == nil || f.Group != "" && f.Group != m.group {
			return
		}
		h.noteNamed(m)
		if m.attached {
			e.SetReceivers(m.name)
			h.Outbox.ToNode(m.node, &e)
		}

	case f.Group != "":
		for _, a := range h.members.audienceOf(f.Group) {
			for _, m := range a.members {
				h.noteNamed(m)
			}
			if h.nodes[a.node] > 0 {
				e.SetReceivers(a.names)
				h.Outbox.ToNode(a.node, &e)
			}
		}

	default:
		h.toNodes(&e)
	}
}
