package relay

import (
	"strings"
	"time"

	"gamed/internal/base/sched"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/shard/resend"
)

// A room sends a roll call, the list of its members' sockets, when it and its relays may disagree on who is a member.

// absentMember is a member's socket that the room lists but the relay does not have.
type absentMember struct {
	topic, name string
	conn        uint64
}

// closedSockets holds, by topic, the closed sockets that a room may still list. See [Relays.TakeClosed].
type closedSockets map[string]stream.MemberConns

func (c *closedSockets) add(topic, member string, conn uint64) {
	if *c == nil {
		*c = closedSockets{}
	}
	if (*c)[topic] == nil {
		(*c)[topic] = stream.MemberConns{}
	}
	(*c)[topic][member] = conn
}

func (c *closedSockets) remove(topic, member string, conn uint64) {
	if conns := (*c)[topic]; conns[member] == conn {
		delete(conns, member)
	}
}

// reconcileMembers compares a page of the room's member list with the members that the relay has.
func (r *relayWorker) reconcileMembers(source stream.Source, page *stream.RollCall) {
	topic := source.Topic
	rl := r.topics[source.Topic]
	named := page.Conns
	if page.AreNew {
		for name, conn := range sched.Range(named) {
			r.attachMember(new(source.Attach(name, conn, page.Offset, nil, envelope.FlagHold)))
		}
		return
	}

	// The room lists no member on this node, and its offset is behind the relay's. So the room's stream has restarted.
	if rl != nil && len(named) == 0 && page.Offset < rl.deliveredOffset && page.After == "" {
		rl.disconnectAllAfterStreamReset()
	}

	if rl != nil {
		for name, sub := range sched.Range(rl.members) {
			if name <= page.After || page.UpTo != "" && name > page.UpTo || named[name] == sub.conn {
				continue
			}
			// The room does not list this socket. Its next owner may attach the member again, and must then replay no push twice.
			r.detachMember(topic, name, sub.conn)
		}
	}

	for name, conn := range sched.Range(named) {
		isOpen := r.relays.lookup(conn) != nil
		if !isOpen && page.IsAudit {
			r.relays.sendToRoom(topic, &stream.AskAttach{Member: name, Node: r.relays.router.Self(), Conn: conn, IsClosed: true})
		}
		if isOpen && (rl == nil || rl.members[name] == nil) {
			r.absent[absentMember{topic: strings.Clone(topic), name: name, conn: conn}] = true
			r.attachRequest.Stop()
		}
	}
}

// requestAttachOfMissingMembers asks the rooms to attach the members that they list but the relay does not have. It repeats each request
// until the member is attached, or the room says that the player is not a member.
func (r *relayWorker) requestAttachOfMissingMembers() {
	path := r.relays.Sender.ToAll(envelope.AskAttach)
	if len(r.absent) == 0 || r.attachRequest.IsSet() && !r.attachRequest.IsDue(time.Now(), path) {
		return
	}

	r.attachRequest.Sent(time.Now(), resend.Urgent, path)
	for sub := range sched.Range(r.absent) {
		if r.relays.lookup(sub.conn) == nil {
			delete(r.absent, sub)
			continue
		}
		r.relays.sendToRoom(sub.topic, &stream.AskAttach{Member: sub.name, Node: r.relays.router.Self(), Conn: sub.conn})
	}
}
