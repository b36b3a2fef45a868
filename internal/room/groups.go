package room

import (
	"slices"
	"strings"

	"gamed/internal/base/knob"
	"gamed/internal/base/sched"
	"gamed/internal/entity"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/wire"
)

// A push to a group or to one member names its receivers, and relays know nothing of groups. If they did, one lost message about a change
// of teams would show a player the other team's secrets.

type memberGroup struct {
	size      int
	audiences []audience // caches the group's members by node; nil: not known
}

// audience is some members of a group whose sockets are on one node.
type audience struct {
	node    envelope.NodeID
	members []*member
	names   string // the members' names, separated by spaces
}

// maxAudienceNames is the number of names in one envelope.
var maxAudienceNames = knob.New("room: receivers of one push", 1024, 1)

// Group implements part.Roster.
func (r *roster) Group(player string) string {
	if m := r.byName[player]; m != nil {
		return m.group
	}
	for _, m := range r.removed {
		if m.name == player {
			return m.group
		}
	}
	return ""
}

// GroupLen implements part.Roster.
func (r *roster) GroupLen(group string) int {
	if g := r.groups.Get(group); g != nil {
		return g.size
	}
	return 0
}

// SetGroup implements part.Roster.
func (r *roster) SetGroup(player, group string) bool {
	m := r.byName[player]
	if m == nil || m.group == group {
		return false
	}
	old := m.group
	r.moveToGroup(m, group)
	r.undoLog = append(r.undoLog, func() { r.moveToGroup(m, old) })
	return true
}

func (r *roster) moveToGroup(m *member, group string) {
	r.adjustGroupSize(m.group, -1)
	m.group = group
	r.adjustGroupSize(group, 1)
}

// adjustGroupSize records that a group has delta more members.
func (r *roster) adjustGroupSize(group string, delta int) {
	if group == "" {
		return
	}

	if size := r.GroupLen(group) + delta; size == 0 {
		r.groups.Delete(group)
	} else {
		r.groups.Put(group, &memberGroup{size: size})
	}
}

// groupMembersByNode returns the receivers of a push to a group. The result is cached, because ticks ask for it many times a second.
func (r *roster) groupMembersByNode(group string) []audience {
	g := r.groups.Get(group)
	if g == nil {
		return nil
	}
	if g.audiences == nil {
		g.audiences = splitIntoAudiences(slices.DeleteFunc(slices.Clone(r.order), func(m *member) bool { return m == nil || m.group != group }))
	}
	return g.audiences
}

func splitIntoAudiences(members []*member) (list []audience) {
	byNode := map[envelope.NodeID][]*member{}
	for _, m := range members {
		byNode[m.node] = append(byNode[m.node], m)
	}

	for node, members := range sched.Range(byNode) {
		for page := range slices.Chunk(members, max(maxAudienceNames.Clamp(len(members)), 1)) {
			names := make([]string, len(page))
			for i, m := range page {
				names[i] = m.name
			}
			list = append(list, audience{node: node, members: page, names: strings.Join(names, " ")})
		}
	}
	return list
}

// markMemberGotTargetedPush records that a member was sent a push outside the stream, which is not replayed on resume. The room never
// learns whether the client has read it.
func (r *Entity) markMemberGotTargetedPush(m *member) {
	if !m.gotTargetedPush && r.members.byName[m.name] == m {
		m.gotTargetedPush = true
		r.putMemberSection(m)
	}
}

// markAllGotTargetedPush marks the receivers of a broadcast outside the stream.
func (r *Entity) markAllGotTargetedPush(except string) {
	if r.members.areAllMarked {
		return
	}

	for _, m := range r.members.order {
		if m != nil && m.name != except {
			r.markMemberGotTargetedPush(m)
		}
	}
	excepted := r.members.byName[except]
	r.members.areAllMarked = excepted == nil || excepted.gotTargetedPush
}

// sendPushOutsideStream sends an unnumbered push, which is never replayed, to one member, a group or all members.
func (r *Entity) sendPushOutsideStream(f *part.Effect) {
	from := len(r.local.frames)
	r.local.frames = wire.AppendPush(r.local.frames, r.topic, 0, f.Event, entity.ToMsgpack(f.Payload))
	e := r.relayMessageBuilderAfterFlush().Announce(r.local.frames[from:], f.Name)
	e.SetClass(f.Class, f.Key)

	switch {
	case f.Address.Player != "":
		m := r.members.byName[f.Address.Player]
		if i := slices.IndexFunc(r.members.removed, func(m *member) bool { return m.name == f.Address.Player }); i >= 0 {
			m = r.members.removed[i] // the handler removes the member after this push
		}
		if m == nil || f.Group != "" && f.Group != m.group {
			return
		}
		r.markMemberGotTargetedPush(m)
		if m.isAttached {
			e.SetReceivers(m.name)
			r.sendTargetedPush(m.node, &e, m)
		}
	case f.Group != "":
		for _, a := range r.members.groupMembersByNode(f.Group) {
			for _, m := range a.members {
				r.markMemberGotTargetedPush(m)
			}
			if r.socketsByGateway.Get(a.node) > 0 {
				e.SetReceivers(a.names)
				r.sendTargetedPush(a.node, &e, a.members...)
			}
		}
	default:
		if f.Class != part.ClassDroppable {
			r.markAllGotTargetedPush(f.Name)
		}
		for node := range r.socketsByGateway.Keys() {
			r.sendTargetedPush(node, &e)
		}
	}
}

func (r *Entity) sendTargetedPush(node envelope.NodeID, e *envelope.Envelope, receivers ...*member) {
	if e.Class == part.ClassDroppable {
		r.Outbox.ToNode(node, e)
		return
	}
	r.receipts.send(node, e, receivers...)
}
