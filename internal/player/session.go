package player

import (
	"slices"
	"time"

	"gamed/internal/entity"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
	"gamed/protocol"
)

// session is a player's conversation with the cluster. It outlives sockets: without a socket it stays for SessionTTL.
type session struct {
	id      string // see newSessionID
	node    envelope.NodeID
	conn    uint64 // the number of the connection on node; 0: the client has no socket
	text    bool   // the client speaks JSON or words
	passes  uint8  // counts the calls that are sent to rooms, so that a retry has another number. After 255 comes 1
	role    string
	began   uint64         // the position of the player's own stream when the session began
	parting stream.Parting // from the own stream
	// the highest ref that the client used in an earlier, lost session. Calls up to it are refused: they may have been executed
	lost    uint64
	attempt uint64    // how many connections the client has tried, by its own count; 0: it does not count, or did not name this session
	since   time.Time // when the HELLO of conn came, as far as this node knows
	opened  time.Time // when the socket of conn was opened
	expires time.Time
	dropped int64 // when the last socket ended, in Unix milliseconds of the cluster's clock; 0: unknown
	answers answers
	open    []openCall
	trail   trail
	rooms   time.Time // when to check the calls that rooms have, or that wait for a room's owner; zero: there are none
	topics  []string
	states  uint64    // how often a topic's state was requested, see askState
	resume  *resume   // set while rooms still have to say what the client missed
	unseen  time.Time // set while the gateway has not said which pushes of the own stream the socket has: when to ask again
}

// resume collects the answers of the rooms. WELCOME is sent when all have answered.
type resume struct {
	from   uint64 // the client has the own stream up to this offset
	left   int
	seen   []protocol.Seen
	missed []protocol.Missed
	until  time.Time // rooms that cannot be reached are asked again until then
}

func (s *session) findOpen(ref uint64) int {
	return slices.IndexFunc(s.open, func(o openCall) bool { return o.ref == ref })
}

func (s *session) isOpen(ref uint64) bool { return s.findOpen(ref) >= 0 }

// closeCall removes a call from the open ones.
func (s *session) closeCall(ref uint64) (o openCall, ok bool) {
	i := s.findOpen(ref)
	if i < 0 {
		return o, false
	}
	o = s.open[i]
	s.open = slices.Delete(s.open, i, i+1)
	if len(s.open) == 0 {
		s.open = nil // most sessions have no open call for most of their time
	}
	return o, true
}

func (s *session) in(topic string) bool { return s != nil && slices.Contains(s.topics, topic) }

// hello begins a session, or resumes the one that the client names.
func (p *Entity) hello(w *shard.Worker, e *envelope.Envelope) {
	h, _ := protocol.ParseHello(e.Payload) // the gateway made it. If it is damaged, the client simply named nothing
	if p.refusesReplaced(e) || p.late(e, &h) || p.ask(w, e, &h) {
		return
	}
	s := p.session

	// the gateway sent the same HELLO again, because the player has a new owner or the answer is late
	again := s != nil && s.conn != 0 && p.current(e)
	if again && p.isResuming() {
		return
	}
	if !again {
		defer p.tookOver(w, e)
	}

	resumed := s != nil && (e.Session == s.id || e.Session == protocol.LastSession)
	if s != nil && s.conn != 0 && !again {
		p.send(envelope.FlagClose, protocol.AppendGoaway(nil,
			protocol.Goaway{Code: protocol.CodeReplaced, Reason: "the player said hello on another connection", RetryMS: -1}))
		s.conn = 0
	}

	if !resumed && !again {
		id := p.nextSessionID(w, e)
		if s != nil {
			p.end(w, part.DownEnded)
		}
		s = &session{id: id, began: p.own.Offset()}
		if e.Session != protocol.LastSession { // the client asks for the last session when it was restarted. Then it sends no old calls again
			s.lost = h.Ref
			s.answers.begun(h.Ref)
		}
		p.session = s
		p.deps.Metrics.sessions.Add(1)
	}

	wasText := s.text
	s.node = p.gateway(e)
	s.conn = e.Conn
	s.text = e.Flags.Has(envelope.FlagText)
	s.role = e.Role
	s.expires = time.Time{}

	if !again {
		s.open = slices.DeleteFunc(s.open, func(o openCall) bool { return o.state != "" }) // a state for the old socket is too old for this one
		s.since = w.Now()
		s.opened = openedAt(w.Now(), e)
		s.attempt = 0
		if e.Session == s.id {
			s.attempt = h.Attempt
		}
	}

	p.dirty |= dirtySession
	if wasText && !s.text {
		s.answers.normalize()
	}

	s.unseen = time.Time{}
	s.resume = &resume{seen: h.Seen, from: s.began, until: w.Now().Add(helloWait)}
	if !resumed {
		p.welcome(w, false)
		if !again {
			p.greet(w, true)
		}
		return
	}

	if from, named := seenOf(h.Seen, ""); named {
		s.resume.from = from
	}
	for _, topic := range s.topics {
		s.resume.left++
		p.askRoom(w, topic)
	}
	if s.resume.left == 0 {
		p.welcome(w, true)
	}
}

// isResuming reports whether the rooms' answers to a resume can still come. To ask again would discard them. When 10,000 members of a
// dead gateway resume at once, answers take longer than the pause between two HELLOs, and no resume would ever end.
func (p *Entity) isResuming() bool {
	lost := p.session.resume == nil
	p.EachCall(func(c *entity.Call, isOpen bool) {
		if r, ok := c.Errand.(*resuming); ok && isOpen {
			lost = lost || r.isCurrent() && r.link != p.deps.Link(c.To)
		}
	})
	return !lost
}

// replayBytes bounds what the rooms of a session may replay, because the connection keeps it in memory until WELCOME. It is enough for the
// whole histories of ten rooms. If the session has more rooms, each gets an equal share.
const replayBytes = 10 * stream.MaxBytes

// askRoom asks a room to continue its stream at the session's present connection.
func (p *Entity) askRoom(w *shard.Worker, topic string) {
	s := p.session
	m := membership.Resume{Session: s.id, Node: s.node, Conn: s.conn}
	if offset, named := seenOf(s.resume.seen, topic); named {
		m.Seen = &offset
	}
	if n := len(s.topics); n*stream.MaxBytes > replayBytes {
		m.MaxReplay = replayBytes / n
	}

	errand := &resuming{player: p, resume: s.resume}
	call := &entity.Call{Topic: topic, Errand: errand}
	if !p.Send(call, membership.NewCall(p.Key, topic, &m, helloWait), w.Now().Add(helloWait)) {
		p.RetryAt(w.Now().Add(resumeEvery), call)
	}
	errand.link = p.deps.Link(call.To)
}

// resumed handles a room's answer to a resume.
func (p *Entity) resumed(w *shard.Worker, call *entity.Call, a part.Answer, hasMissed bool) {
	r := p.session.resume
	switch left := r.until.Sub(w.Now()); {
	case a.Code == protocol.CodeOK:
		r.missed = append(r.missed, protocol.Missed{Topic: call.Topic, Missed: hasMissed})
	case a.Code == protocol.CodeNotFound: // the room does not have the player as a member any more
		p.leave(w.Now(), call.Topic)
		p.notifyLeft(w, call.Topic)
		r.missed = append(r.missed, protocol.Missed{Topic: call.Topic, Missed: true})
	case left > resumeEvery:
		pause := helloWait - left // it doubles each time, because each refusal makes a busy room slower
		// If the room is not busy, its owner has probably died, and the next one should be found soon.
		if a.Code != protocol.CodeBusy {
			pause /= 8
		}
		p.RetryAt(w.Now().Add(min(max(resumeEvery, pause), left)), call)
		return

	default:
		p.send(envelope.FlagClose, protocol.AppendGoaway(nil,
			protocol.Goaway{Code: protocol.CodeUnavailable, Reason: "topic " + call.Topic + " cannot be reached", RetryMS: 1000}))
		p.cut(w)
		return
	}

	r.left--
	if r.left == 0 {
		p.welcome(w, true)
	}
}

// cut notes that the session has no socket any more. It tells the rooms that want to know.
func (p *Entity) cut(w *shard.Worker) {
	s := p.session
	for _, topic := range s.topics {
		if p.roomHears(topic) {
			p.Outbox.Route(envelope.Pack(envelope.RoomKey(topic), &membership.Dropped{Player: p.Key, Session: s.id, Node: s.node, Conn: s.conn}))
		}
	}

	s.conn = 0
	s.resume = nil
	s.unseen = time.Time{}
	s.expires, s.dropped = w.Now().Add(p.deps.SessionTTL), p.deps.Clock.Of(w.Now()).UnixMilli()
	p.dirty |= dirtySession
}

// roomHears reports whether the room of a topic wants to know when members' sockets end or come back.
func (p *Entity) roomHears(topic string) bool {
	name, id, _ := protocol.SplitTopic(topic)
	g := p.deps.Games[name]
	if g == nil || g.Room == nil || p.local.deafRooms[topic] {
		return false
	}

	_, hears := g.Room(id).(part.Connected)
	if len(p.local.deafRooms) >= maxTopics {
		clear(p.local.deafRooms)
	}

	p.local.deafRooms[topic] = !hears
	return hears
}

// welcome sends WELCOME to the session's connection, and then the pushes of the own stream that the client missed. If the client missed
// more of a topic than the room's history has, it also gets the topic's state.
func (p *Entity) welcome(w *shard.Worker, resumed bool) {
	s := p.session
	from := s.resume.from
	all := s.resume.missed

	frames, missed := p.own.Since(from)
	if s.parting.IsUndone(from) || missed {
		frames = nil
		missed = true
		from = p.own.Offset()
	}

	if resumed {
		all = append([]protocol.Missed{{Topic: "", Missed: missed}}, all...)
	}

	f := protocol.AppendWelcome(nil, protocol.Welcome{Player: p.Name(), Session: s.id, Node: s.node.Name, Resumed: resumed,
		Missed: all, Degraded: p.deps.Degraded(), HeartbeatMS: p.deps.HeartbeatMS, Limits: p.deps.Limits,
		Ref: s.answers.highest, SessionMS: p.deps.SessionTTL.Milliseconds()})
	s.resume = nil
	e := envelope.NewOut(s.conn, envelope.FlagWelcome, f)
	e.Key = p.Key
	e.Offset = from

	if len(s.topics) > 1 {
		e.Flags |= envelope.FlagInterleave
	}

	p.Outbox.ToNode(s.node, &e)
	p.live(frames)
	for _, m := range all {
		if m.Missed && m.Topic != "" {
			p.askState(w, m.Topic)
		}
	}
}

// gone handles the end of the client's socket, or the client's BYE.
func (p *Entity) gone(w *shard.Worker, e *envelope.Envelope) {
	bye := e.Flags.Has(envelope.FlagBye)
	if i := p.askedOf(e); i >= 0 {
		if !bye {
			p.asked = slices.Delete(p.asked, i, i+1)
			return
		}
		a := &p.asked[i] // a client that says BYE is surely there, so no question to its gateway is needed: the session that ends is its own
		a.hello.Ref = a.first
		a.hello.Flags = a.hello.Flags | envelope.FlagConfirm
		p.hello(w, a.hello)
		p.flush() // the answers to the calls before BYE
	}

	if bye { // closes the connection after the answers that are on their way
		p.sendTo(p.gateway(e), e.Conn, envelope.FlagClose, nil)
	}

	s := p.session
	if s == nil || !p.current(e) {
		return
	}
	for _, a := range p.asked { // the old connection is gone, so these can take over as soon as their gateways confirm them
		p.question(w, a.node, a.conn, 0)
	}
	if !bye {
		p.cut(w)
		return
	}

	s.conn = 0
	p.end(w, part.DownEnded)
}

// end ends the session and leaves its topics. The player's watchers get the reason.
func (p *Entity) end(w *shard.Worker, why part.DownReason) {
	s := p.session
	p.ReportEnd(why)
	topics := s.topics
	s.topics = nil

	for _, topic := range topics {
		p.unindex(topic)
		p.noteLeft(w.Now(), topic)
		p.tellLeft(w, topic, s.id)
	}

	for i := range s.open { // an open call may be a join that the room has executed already
		if r := s.open[i].room; r != nil && !slices.Contains(topics, r.topic) {
			p.tellLeft(w, r.topic, s.id)
		}
	}

	for _, topic := range topics {
		p.notifyLeft(w, topic)
	}

	p.session = nil
	p.dirty |= dirtySession
	p.endAnswers(s)
	p.deps.Metrics.sessions.Add(-1)
	p.greet(w, false)
}

// greet tells the parts that implement part.Greeter that a session has begun or ended.
func (p *Entity) greet(w *shard.Worker, isOnline bool) {
	if p.local.greeters == nil {
		p.local.greeters = greeters(p.deps.Games)
	}
	for _, topic := range p.local.greeters {
		entity.Invoke(&p.Runtime, w, p.PartOf(topic), func(g part.Greeter, c *part.Context) { g.Session(c, isOnline) })
	}
}

// greeters returns the topics whose player parts implement part.Greeter, sorted.
func greeters(games map[string]*part.Game) []string {
	topics := []string{}
	for name, g := range games {
		if g.Player == nil {
			continue
		}
		if _, ok := g.Player("").(part.Greeter); ok {
			topics = append(topics, name+":")
		}
	}

	slices.Sort(topics)
	return topics
}

// Status is what an operator sees of a player.
type Status struct {
	Gateway  string
	Session  string // the first 6 characters of its id
	Refs     []uint64
	Commands []string // see trail.lines
	Topics   []string
	Live     bool // the player has a session
}

// Status describes the player for an operator.
func (p *Entity) Status() Status {
	s := p.session
	if s == nil {
		return Status{}
	}
	st := Status{Live: true, Session: s.id[:6], Refs: s.answers.last(8), Commands: s.trail.lines(), Topics: append([]string{}, s.topics...)}
	if s.conn != 0 {
		st.Gateway = s.node.Name
	}
	return st
}

// Kick ends the session and closes its socket. It returns false when the player has no session.
func (p *Entity) Kick(w *shard.Worker, reason string) bool {
	if p.session == nil {
		return false
	}

	p.start()
	if p.session.conn != 0 {
		p.send(envelope.FlagClose, protocol.AppendGoaway(nil, protocol.Goaway{Code: protocol.CodeKicked, Reason: reason, RetryMS: -1}))
	}

	p.session.conn = 0
	p.end(w, part.DownClosed)
	p.finish(w)
	return true
}

// expire fails the client's calls that were open for too long, and ends a session whose client stayed away for SessionTTL.
func (p *Entity) expire(w *shard.Worker) {
	s, now := p.session, w.Now()
	if s == nil {
		return
	}

	for i := 0; i < len(s.open); {
		if o := s.open[i]; !o.deadline.After(now) {
			p.fail(o.ref, protocol.CodeUnavailable, 100*time.Millisecond, "no answer within 10 s")
			continue // settle removed the call from s.open
		}
		i++
	}

	if !s.rooms.IsZero() && !s.rooms.After(now) {
		p.passAgain(w)
	}

	if s.conn == 0 && !s.expires.IsZero() && !s.expires.After(now) {
		if p.outOfSight(s.node) {
			s.expires = now.Add(p.deps.SessionTTL)
			return
		}
		p.end(w, part.DownEnded)
	}
}

// outOfSight reports whether a gateway cannot be reached but may be playing on, on the other side of a split. The client's socket may still
// be open there, so the session must not expire until the gateway is back, or known to be dead.
func (p *Entity) outOfSight(gateway envelope.NodeID) bool {
	return p.deps.PlaysCutOff && slices.Contains(p.deps.Replica.Router.Table().Missing, shard.Missing{ID: gateway})
}

func (p *Entity) sessionDeadline() (at time.Time, ok bool) {
	s := p.session
	if s == nil {
		return at, false
	}
	if s.conn == 0 {
		at = s.expires
		ok = true
	}

	for _, o := range s.open {
		if !ok || o.deadline.Before(at) {
			at = o.deadline
			ok = true
		}
	}

	if !s.rooms.IsZero() && (!ok || s.rooms.Before(at)) {
		at = s.rooms
		ok = true
	}
	return at, ok
}
