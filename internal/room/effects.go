package room

import (
	"encoding/binary"
	"slices"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/internal/state"
	"gamed/protocol"
)

// moves names the players who joined and left last.
type moves struct{ joined, left string }

// host is the room as its entity.Runtime sees it.
type host struct{ home *Entity }

var noTopic = part.Failed(protocol.CodeNotFound, -1, "no such topic")

// Part implements entity.Host. "" is the scope of the room's timers and monitors.
func (o host) Part(topic string) (*entity.Part, *part.Answer) {
	if h := o.home; h.game != nil && (topic == "" || topic == h.topic) {
		return h.game, nil
	}
	return nil, &noTopic
}

// Prepare implements entity.Host.
func (o host) Prepare(_ *shard.Worker, f *part.Frame) {
	h := o.home
	h.members.begin(nil)
	f.Offset = h.stream.Offset()
	f.Roster = &h.members
	f.Entries = &h.entries
}

// Undo implements entity.Host.
func (o host) Undo() {
	o.home.members.undo()
	o.home.entries.Undo()
}

// Execute implements entity.Host.
func (o host) Execute(w *shard.Worker, _ *entity.Part, e *part.Effect) bool {
	switch h := o.home; e.Kind { // the runtime executes the others, or only players have them
	case part.EffectJoined:
		h.join(w.Now(), e.Name)
		h.moves.joined = e.Name
	case part.EffectLeft:
		h.remove(w.Now(), e.Name)
	case part.EffectBroadcast:
		h.broadcast(w, e.Event, e.Payload)
	case part.EffectSkip:
		h.stream.Skip(&h.local.Change)
		h.toNodes(new(h.source().Skip(h.stream.Offset())))
		h.confirmAt(w.Now().Add(confirmAfter))
	case part.EffectAnnounce:
		h.announce(e)
	case part.EffectGroup:
		if m := h.members.byName[e.Name]; m != nil {
			h.recordMember(m)
		}
	case part.EffectShare:
		h.share(w.Now(), e.Payload)
	case part.EffectNotify:
		h.notify(w.Now(), e.Event, e.Payload)
	case part.EffectCollect:
		h.collect(w, e.Name)
	case part.EffectAnswer:
		h.answerLater(e.To, e.Answer)
	default:
		return false
	}
	return true
}

// Address implements entity.Host.
func (host) Address(*envelope.Envelope) {}

// Deleted implements entity.Host. Only the position of the stream stays.
func (o host) Deleted(w *shard.Worker, _ *entity.Part) {
	h := o.home
	h.sendViews(w) // the members see how it ended
	h.entries.Reset(&h.local.Change)
	h.putOut(w.Now())
	h.commitAt = time.Time{}
	h.rounds = nil
	h.dirty |= dirtyRounds
}

// Life implements entity.Host. A life gets its number when the first watcher asks.
func (o host) Life(isWatched bool) uint64 {
	h := o.home
	isAlive := h.Monitors.Lives()
	if isWatched {
		isAlive = h.there()
	}
	if isAlive {
		return h.EnsureMonitors().Life(&h.local.Change)
	}
	return 0
}

// Record implements entity.Host.
func (o host) Record(c *state.Change) { o.home.whole(c) }

// remove finishes the end of a membership that the handler has asked for.
func (h *Entity) remove(now time.Time, name string) {
	m := h.members.gone(name)
	if m == nil {
		return
	}

	isCaller := h.members.caller() == name
	h.keepCallsOf(now, m)
	if isCaller {
		h.keepJoinOf(now, m)
	}

	h.leave(m, !isCaller)
	h.moves.left = name
}

// join gives a new member the stream from here on.
func (h *Entity) join(now time.Time, name string) {
	for {
		old := h.members.gone(name) // the player was a member in an earlier session, or left and joined again in the same handler
		if old == nil {
			break
		}
		h.detach(old)
		h.forget(old)
	}

	if m := h.members.byName[name]; m != nil {
		hold := envelope.Flags(0)
		if h.answers {
			hold = envelope.FlagHold
		}
		h.attach(name, nil, hold)
		h.shareWith(now, m.part)
		h.recordMember(m)
	}
}

// leave ends a member's stream. tell is set when the player's entity does not know yet that the membership ended.
func (h *Entity) leave(m *member, tell bool) {
	h.detach(m)
	h.forget(m)
	h.views.hasChanged = h.views.isSynced
	if tell {
		h.Outbox.Route(envelope.Pack(envelope.PlayerPrefix+m.name, &membership.Removed{Topic: h.topic, Session: m.session}))
	}
}

func (h *Entity) broadcast(w *shard.Worker, event string, payload part.Payload) {
	frame := protocol.AppendPush(nil, h.topic, h.stream.Offset()+1, event, entity.Plain(payload))
	h.stream.Push(&h.local.Change, frame)
	h.deps.Metrics.Broadcasts.Inc()
	h.toNodes(new(h.source().Push(h.stream.Offset(), frame)))
	h.confirmAt(w.Now().Add(confirmAfter))
}

// confirmAfter is the time between a push and the message that tells the relays the stream's position. If the last push was lost, no later
// push shows the gap; this message does.
const confirmAfter = time.Second

func (h *Entity) confirmAt(at time.Time) {
	if h.confirm.IsZero() || at.Before(h.confirm) {
		h.confirm = at
	}
}

// toNodes sends to every node that has members' sockets.
func (h *Entity) toNodes(e *envelope.Envelope) {
	for n := range h.nodes {
		h.Outbox.ToNode(n, e)
	}
}

// attach tells the relay on the member's gateway to give the stream from here on to the member's socket, after the frames in replay. hold
// is 0 or envelope.FlagHold.
func (h *Entity) attach(name string, replay [][]byte, hold envelope.Flags) {
	m := h.members.byName[name]
	if m == nil || m.conn == 0 {
		return
	}

	if replay == nil {
		m.joined = h.stream.Offset()
		m.since = h.stream.Offset()
		m.missed = false
	}

	if m.missed {
		hold = envelope.FlagHold | envelope.FlagMissed
	}
	if !m.attached {
		h.countSocket(m)
	}

	h.forgetView(m)
	if replay != nil && m.isNamed && !m.missed {
		h.views.resumed = append(h.views.resumed, m)
	}
	if h.rush.unattached != nil && replay == nil && hold == envelope.FlagHold {
		h.rush.attachLater(m)
		return
	}

	var b []byte
	for _, f := range replay {
		b = append(b, f...)
	}
	h.Outbox.ToNode(m.node, new(h.source().Attach(m.name, m.conn, h.stream.Offset(), b, hold)))
}

// countSocket notes that a member's socket gets the stream.
func (h *Entity) countSocket(m *member) {
	if h.nodes == nil {
		h.nodes = map[envelope.NodeID]int{}
	}
	m.attached = true
	h.nodes[m.node]++
	delete(h.members.audiences, m.group)
}

// Refused handles an envelope that could not be sent. An Attach or Detach is sent again soon. A relay that did not get a push is soon told
// the stream's position, and asks for the push.
func (h *Entity) Refused(w *shard.Worker, e *envelope.Envelope) {
	h.deps.Metrics.Lost.Inc()
	switch e.Kind {
	case envelope.Push, envelope.Position, envelope.Skip:
		if e.Offset != 0 {
			h.confirmAt(w.Now().Add(lateEvery))
		} else if e.Class == part.ClassKept {
			h.pauseViews(w.Now(), e.Receivers())
		}

	case envelope.RollCall:
		envelope.Open(e, func(page *stream.RollCall) { h.rollRefused(e.Node, page) })
	case envelope.Attach:
		replayed := uint64(0)
		for b := e.Payload; len(b) >= protocol.LengthSize; replayed++ {
			b = b[min(len(b), protocol.LengthSize+int(binary.BigEndian.Uint32(b))):]
		}
		h.late = append(h.late, late{name: e.Member(), conn: e.Conn, from: e.Offset - min(e.Offset, replayed)})

	case envelope.Detach:
		if l := (late{name: e.Member(), conn: e.Conn, left: e.Node}); !slices.Contains(h.late, l) {
			h.late = append(h.late, l)
		}
	default:
	}
	h.arm(w)
}

// late is a member whose gateway could not be told a change yet. Either the member's socket gets the stream from an offset on, or it gets
// the stream no more.
type late struct {
	name string
	conn uint64
	from uint64
	left envelope.NodeID // the gateway of a socket that gets the stream no more; zero: the socket is to get it
	roll envelope.NodeID // not zero: no member, but a gateway whose roll call met a full queue
}

// lateEvery is the pause between two tries to tell the gateways of late members.
const lateEvery = 200 * time.Millisecond

func (h *Entity) attachLate(w *shard.Worker) {
	list := h.late
	h.late = nil
	for _, l := range list {
		if !l.roll.IsZero() {
			h.callRoll(func(n envelope.NodeID) bool { return n == l.roll })
			continue
		}

		m := h.members.byName[l.name]
		here := m != nil && m.conn == l.conn
		if !l.left.IsZero() && !here && h.deps.Replica.Router.Table().Has(l.left) {
			h.detachFrom(l.left, l.name, l.conn)
		}
		if !l.left.IsZero() || !here {
			continue
		}

		frames, missed := h.stream.Since(l.from)
		if missed { // the history does not reach so far: the client has to resume, and learns that it missed something
			goaway := protocol.Goaway{Code: protocol.CodeUnavailable, Reason: "pushes of " + h.topic + " were lost on the way"}
			h.Outbox.ToNode(m.node, new(envelope.NewOut(m.conn, envelope.FlagClose, protocol.AppendGoaway(nil, goaway))))
			continue
		}
		h.attach(l.name, append([][]byte{}, h.renewed(w, frames, l.from)...), 0)
	}
}

func (h *Entity) detach(m *member) {
	if !m.attached {
		return
	}
	m.attached = false
	h.nodes[m.node]--
	if h.nodes[m.node] == 0 {
		delete(h.nodes, m.node)
	}
	h.detachFrom(m.node, m.name, m.conn)
}

func (h *Entity) detachFrom(node envelope.NodeID, name string, conn uint64) {
	h.Outbox.ToNode(node, new(h.source().Detach(name, node, conn)))
}

// sessionEnded removes a player whose session has ended.
func (h *Entity) sessionEnded(w *shard.Worker, player, session string) {
	if m := h.member(player, session); m != nil {
		h.members.begin(nil)
		h.members.drop(m)
		h.leave(m, false)
		h.tellLeft(w, m)
	}
}

// tellLeft tells the room that a membership ended.
func (h *Entity) tellLeft(w *shard.Worker, m *member) {
	entity.Invoke(&h.Runtime, w, h.game, func(r part.Leaver, c *part.Context) {
		h.members.left = append(h.members.left, m) // so that the game can ask for the group
		r.Left(c, m.name)
	})
}

// dropped tells the room that a member's socket ended, unless the member has another one by now.
func (h *Entity) dropped(w *shard.Worker, gone *membership.Dropped) {
	m := h.member(gone.Player, gone.Session)
	if m == nil || m.away {
		return
	}
	if m.node != gone.Node || m.conn != gone.Conn && m.conn != 0 {
		return
	}

	told := entity.Invoke(&h.Runtime, w, h.game, func(r part.Connected, c *part.Context) { r.Connected(c, m.name, false) })
	if h.members.byName[m.name] == m && told {
		m.away = true
		h.recordMember(m)
	}
}

// resume continues a member's stream at another connection.
func (h *Entity) resume(w *shard.Worker, e *envelope.Envelope, ask *membership.Resume) {
	m := h.member(e.From, ask.Session)
	if m == nil {
		h.Outbox.Route(new(e.Reply(part.Failed(protocol.CodeNotFound, -1, "no member"))))
		return
	}
	r := e.Reply(part.Answer{Set: true, Code: protocol.CodeOK})

	// the player may have another socket by now
	r.Conn = ask.Conn
	r.Node = ask.Node

	// A gateway repeats HELLO until WELCOME comes. The socket keeps its stream then, and the answer stays the same. Otherwise a state
	// could overtake pushes that are on their way. If the first Attach was lost, the roll call repairs that.
	if m.attached && m.conn == ask.Conn && m.node == ask.Node {
		if m.missed {
			r.Flags = envelope.FlagMissed
		}
		h.Outbox.Route(&r)
		return
	}

	h.detach(m)
	back := m.away
	m.node = ask.Node
	m.conn = ask.Conn
	m.since = h.stream.Offset()
	m.away = false

	replay := [][]byte{} // not nil, because attach takes nil for a join
	missed := ask.Seen == nil || m.parting.IsUndone(*ask.Seen) || m.isNamed && h.isViewFiltered()
	if !missed {
		from := max(*ask.Seen, m.joined)
		var frames [][]byte
		if frames, missed = h.stream.Since(from); ask.MaxReplay > 0 && bytesOf(frames) > ask.MaxReplay {
			frames = nil
			missed = true
		}
		if !missed {
			m.since = from
		}
		replay = append(replay, h.renewed(w, frames, from)...)
	}

	m.missed = missed
	if missed { // the player's entity requests the topic's state and sends it
		r.Flags = envelope.FlagMissed
	}

	h.recordMember(m)
	h.attach(m.name, replay, 0)
	h.Outbox.Route(&r)
	if back {
		entity.Invoke(&h.Runtime, w, h.game, func(r part.Connected, c *part.Context) { r.Connected(c, m.name, true) })
	}
}

// isViewFiltered reports whether the game's player part has a word in the answer to join. Then the room cannot push "state" by itself.
func (h *Entity) isViewFiltered() bool {
	_, id, _ := protocol.SplitTopic(h.topic)
	if create := h.game.Game().Player; create != nil {
		joiner, ok := create(id).(part.Joiner)
		return ok && joiner.SeesView()
	}
	return false
}

func bytesOf(frames [][]byte) (size int) {
	for _, f := range frames {
		size += len(f)
	}
	return size
}

// resync sends a relay the pushes after an offset, as far as the history reaches. If the node has no members' sockets any more, its relay
// has missed that. It is told to forget those that it has.
func (h *Entity) resync(w *shard.Worker, node envelope.NodeID, after uint64) {
	if h.nodes[node] == 0 {
		h.Outbox.ToNode(node, h.source().RollCall(node, &stream.RollCall{Offset: h.stream.Offset()}))
		return
	}

	frames, missed := h.stream.Since(after)
	from := h.stream.Offset() - uint64(len(frames))
	if missed {
		frames, from = nil, h.stream.Offset()
	}

	frames = h.renewed(w, frames, from)
	h.Outbox.ToNode(node, new(h.source().Skip(from)))
	for i, f := range frames {
		h.Outbox.ToNode(node, new(h.source().Push(from+uint64(i)+1, f)))
	}
}

// CloseRoom ends every membership. Operators ask for it.
func (h *Entity) CloseRoom(w *shard.Worker) {
	h.start()
	defer h.finish(w)
	for _, m := range h.putOut(w.Now()) {
		h.tellLeft(w, m)
	}
	h.ReportEnd(part.DownClosed)
}

// putOut ends every membership and returns the former members.
func (h *Entity) putOut(now time.Time) []*member {
	h.members.begin(nil)
	h.members.compact()
	all := slices.Clone(h.members.order)
	for _, m := range all {
		h.members.drop(m)
		h.keepCallsOf(now, m)
		h.leave(m, true)
	}
	return all
}
