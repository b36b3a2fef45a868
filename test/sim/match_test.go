package sim

import (
	"bytes"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"gamed/game"
	"gamed/internal/base/sched"
	"gamed/internal/base/timing"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/store/state"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
	"gamed/protocol"
	"gamed/test/sim/swarm"
)

// opening is a way in which players get a room.
type opening string

const (
	byName       opening = "plain"
	withBranches opening = "branched"
	byLobby      opening = "find"
	byCode       opening = "create"
	byMatchmaker opening = "queue"
)

// match is the life of one room of the swarm game: new players open it, call random verbs, check the effects, and leave.
type match struct {
	*tournament
	*script
	rnd     *rand.Rand
	number  int
	opening opening
	room    string // the topic of the room or its lead
	round   string
	members []*member
	visitor *phone
	calls   []int  // the acknowledged calls that the room's ledger must have
	ending  string // the name of the last verb

}

// member is a player who stays until the end of a match.
type member struct {
	*phone
	since    time.Duration // when its match began
	calls    []int         // the acknowledged calls that the player part's ledger must have
	promised []promise
	notes    map[swarm.Note]bool
	stateAt  int64 // View.At of the last "state"
	standing int   // from the last derived push
	mirror   delta.Mirror
}

// promise is a push that an acknowledged call has sent.
type promise struct {
	verb string
	note swarm.Note
	at   int64
}

func playerName(match, seat int) string { return fmt.Sprintf("m%d-%d", match, seat) }

func (m *match) play() {
	for seat := range 2 + m.rnd.IntN(4) {
		m.addMember(playerName(m.number, seat), pick(m.rnd, 0, 0, 30*time.Millisecond))
	}

	if m.open() {
		m.w.logf("match %d begins in %s", m.number, m.room)
		m.visitor = m.w.addPhone(fmt.Sprint(swarm.VisitorPrefix, m.number), m.members[0].topic, 0)
		for range 10 + m.rnd.IntN(40) {
			m.act()
			m.sleep(pick(m.rnd, 0, 0, step, m.thinkTime))
		}
		m.awaitReplies()
		m.visitor.leave(m.rnd.IntN(2) == 0)
		m.audit()
		m.end()
	}

	for _, p := range m.members {
		p.leave(m.rnd.IntN(2) == 0)
	}
}

func (m *match) addMember(name string, latency time.Duration) *member {
	p := &member{phone: m.w.addPhone(name, "", latency), since: m.w.now(), notes: map[swarm.Note]bool{}}
	p.onPush = p.handlePush
	m.members = append(m.members, p)
	return p
}

// endSession ends a player's session by a new login, and that one by BYE. A fault may lose the BYE.
func (m *match) endSession(player string) {
	again := m.w.addPhone(player, swarm.Profile+":", 0)
	m.request(again, again.topic, "echo", nil)
	again.leave(true)
}

// request makes a call, and waits for its final reply.
func (s *script) request(p *phone, topic, event string, payload any) (reply part.Payload, code protocol.Code) {
	p.callTopic(topic, event, payload, func(c protocol.Code, r part.Payload) { reply, code = r, c })
	s.await(fmt.Sprintf("the reply to %s in %s for %s", event, topic, p.name), func() bool { return code != "" })
	return reply, code
}

func (m *match) awaitReplies() {
	for _, p := range append(m.phones(), m.visitor) {
		m.await("the replies for "+p.name, func() bool { return len(p.open) == 0 })
	}
}

func (m *match) phones() (list []*phone) {
	for _, p := range m.members {
		list = append(list, p.phone)
	}
	return list
}

func (m *match) names() (list []string) {
	for _, p := range m.members {
		list = append(list, p.name)
	}
	return list
}

// shortestReservation is how long a room that a lobby has opened waits for its first player.
const shortestReservation = 10 * time.Second

// open gets a room, and lets all members join it. It returns false if they came too late.
func (m *match) open() bool {
	began := m.w.now()
	m.room = m.findRoom()
	for _, p := range m.members {
		p.topic = m.room
		if m.opening == withBranches {
			p.topic = branchOf(m.room, p.name)
		}

		reply, code := m.request(p.phone, p.topic, "join", nil)
		if code != protocol.CodeOK {
			if isLate := !m.hasOwnName() && m.w.now()-began > shortestReservation; !isLate {
				m.failUnlessForked("%s: join of %q returned %s: %q", p.name, p.topic, code, reply)
			}
			return false
		}
	}
	return true
}

func (m *match) hasOwnName() bool { return m.opening == byName || m.opening == withBranches }

func namedRoom(match int) string { return fmt.Sprint(swarm.Named, ":m", match) }

func (m *match) findRoom() (topic string) {
	first := m.members[0]
	switch m.opening {
	case byName:
		return namedRoom(m.number)
	case withBranches:
		return fmt.Sprint(namedRoom(m.number), "..", 1+m.rnd.IntN(3))
	case byMatchmaker:
		for _, p := range m.members {
			m.request(p.phone, swarm.Matched+":", "queue", struct{ Party []string }{Party: m.names()})
		}
		m.await("the match of "+first.name, func() bool { return first.topic != "" || first.missedOwnAt != 0 || m.isForked() })
		return first.topic
	default:
		labels := game.Labels{"match": fmt.Sprint(m.number)}
		reply, _ := m.request(first.phone, swarm.Lobby+":", string(m.opening), struct{ Labels game.Labels }{Labels: labels})
		fields := reply.Fields()
		return fields.Text("topic")
	}
}

// isForked reports whether the match may have lost an acknowledged change.
func (m *match) isForked() bool { return m.w.hasForkSince(m.members[0].since) }

// failUnlessForked is for promises that hold only while no acknowledged change may have been lost.
func (m *match) failUnlessForked(format string, args ...any) {
	if !m.isForked() {
		m.w.fail("match %d: %s", m.number, fmt.Sprintf(format, args...))
	}
}

func ignoreReply(protocol.Code, part.Payload) {}

// act makes one random move, without waiting for its reply.
func (m *match) act() {
	p := pick(m.rnd, m.members...)
	switch m.rnd.IntN(16) {
	case 0:
		m.visitor.call(pick(m.rnd, "join", "join", "leave"), struct{ Spectator bool }{Spectator: m.rnd.IntN(2) == 0}, ignoreReply)
	case 1:
		for i := range 4 {
			p.cast(m.room, "input", swarm.Note{Index: i})
		}
	case 2:
		if m.hasReconnects {
			p.disconnect(pick(m.rnd, 0, 0, time.Second))
		}
	default:
		m.callVerb(p, pick(m.rnd, m.verbs...))
	}
}

// nextNumber returns the number of a match that begins soon. Asking its players creates entities without state.
func (m *match) nextNumber() int { return len(m.matches) + m.rnd.IntN(2) }

func (m *match) callVerb(p *member, verb swarm.Verb) {
	hasLobby := m.opening == byLobby || m.opening == byCode
	if verb.Place == swarm.InPlainRoom && m.opening == withBranches || verb.Place == swarm.InLobbyRoom && !hasLobby {
		return
	}

	m.lastCall++
	other := pick(m.rnd, m.members...)
	call := swarm.Call{ID: m.lastCall, Verb: verb.Name, Players: m.names(), Other: game.Address{Player: other.name, Topic: other.topic},
		Room: m.room, Visitor: m.visitor.name, Round: m.round, Count: pick(m.rnd, 1, 1, 2, 6),
		Stranger: game.Address{Player: playerName(m.nextNumber(), m.rnd.IntN(3)), Topic: namedRoom(m.number)}}
	topic := m.room
	if verb.Place == swarm.InPlayer || verb.Place == swarm.InBranch {
		topic = p.topic
	}

	made := m.w.now()
	p.callTopic(topic, verb.Place.Event(), call, func(code protocol.Code, reply part.Payload) {
		var receipt swarm.Receipt
		if code != protocol.CodeOK || reply.Decode(&receipt) != nil {
			m.failUnlessForked("%s: call %d, %s in %s, returned %s: %q", p.name, call.ID, verb.Name, topic, code, reply)
			return
		}
		m.w.reached[verbName(verb)] = true
		m.recordCall(p, verb, call, receipt)
		if verb.Name == "Durable" {
			m.checkCallIsDurable(p, verb.Place, call.ID, made)
		}
	})
}

func (m *match) checkCallIsDurable(caller *member, place swarm.Place, id int, made time.Duration) {
	key, section := envelope.RoomKey(m.room), state.RoomPartSection
	if place == swarm.InPlayer {
		key, section = envelope.PlayerPrefix+caller.name, state.PlayerPartPrefix+caller.topic
	}
	mark := swarm.DurableMark(id)
	m.w.checkDurable(key, mark, made, func(s state.Sections) bool { return bytes.Contains(s[section], []byte(mark)) })
}

func verbName(v swarm.Verb) string { return fmt.Sprintf("verb: %s (%s)", v.Name, v.Place.Event()) }

func (m *match) recordCall(caller *member, verb swarm.Verb, call swarm.Call, receipt swarm.Receipt) {
	switch verb.Place {
	case swarm.InPlayer:
		caller.calls = append(caller.calls, call.ID)
	case swarm.InBranch:
	default:
		m.calls = append(m.calls, call.ID)
	}
	if verb.Name == "Round" {
		m.round = fmt.Sprint(call.ID)
	}

	for _, p := range m.members {
		for i := 0; i < call.Count && slices.Contains(receipt.Receivers, p.name); i++ {
			p.promised = append(p.promised, promise{verb: verb.Name, note: swarm.Note{ID: call.ID, Index: i}, at: receipt.At})
		}
	}
}

func (p *member) handlePush(push wire.Push) {
	p.checkOffset(push)
	fields := part.Payload(push.Payload).Fields()
	switch string(push.Event) {
	case "matched":
		p.topic = fields.Text("topic")
	case "state":
		p.stateAt = fields.Int("at")
	case "standing":
		p.standing = int(fields.Int("calls"))
	case delta.Event:
		if _, err := p.mirror.Take(push.Payload); err != nil {
			p.call(delta.Event, nil, ignoreReply)
		}
	case string(swarm.NotePush):
		p.notes[swarm.Note{ID: int(fields.Int("id")), Index: int(fields.Int("index"))}] = true
	}
}

// checkOffset checks that the room's stream has no gap and no duplicate on the first socket, also where "state" is inserted.
func (p *member) checkOffset(push wire.Push) {
	want, hasJoined := p.offsets[p.topic]
	if string(push.Event) != "state" {
		want++
	}
	isChecked := hasJoined && p.sockets == 1 && !p.w.hasForkSince(p.since-staleTime)
	if isChecked && string(push.Topic) == p.topic && push.Offset != 0 && push.Offset != want {
		p.w.fail("%s got %s with offset %d, want %d", p.name, push.Event, push.Offset, want)
	}
}

// audit checks the invariant on effects: each one arrives, or its sender, its receiver or gamed check is told.
func (m *match) audit() {
	began, fewest := m.w.now(), math.MaxInt
	for pause := 250 * time.Millisecond; ; pause = min(2*pause, 8*time.Second) {
		m.endSession(m.visitor.name)
		m.sleep(pause)
		missing := m.missingEffects()
		if len(missing) == 0 || m.isStopped {
			return
		}
		if len(missing) < fewest { // with small bounds, a dozen scans of a room with branches take minutes
			began, fewest = m.w.now(), len(missing)
		}
		if m.hasTimedOut(began) {
			for _, what := range missing {
				m.w.fail("match %d in %s: %s", m.number, m.room, what)
			}
			return
		}
	}
}

// readLedger repeats a read that may be stale, because a live node may have been declared dead (limit 5 of promises.md).
func (m *match) readLedger(p *phone, topic, event string) (ledger swarm.Ledger) {
	began := m.w.now()
	reply, code := m.request(p, topic, event, nil)
	if m.w.guesses.overlap(span{from: began, until: m.w.now()}) && !m.isStopped {
		m.sleep(timing.Lease)
		return m.readLedger(p, topic, event)
	}

	if code != protocol.CodeOK || reply.Decode(&ledger) != nil {
		m.failUnlessForked("%s: %s returned %s: %q", p.name, event, code, reply)
	}
	return ledger
}

// missingEffects describes what has not arrived so far.
func (m *match) missingEffects() (missing []string) {
	room := m.readLedger(m.members[0].phone, m.room, "room_ledger")
	missing = m.checkLedger(envelope.RoomKey(m.room), room, m.calls)
	sent, received, votes := room.Sent, room.Received, map[string]int64{}
	for _, p := range m.members {
		ledger := m.readLedger(p.phone, p.topic, "player_ledger")
		missing = append(missing, m.checkLedger(envelope.PlayerPrefix+p.name, ledger, p.calls)...)
		if m.isForked() {
			continue
		}

		missing = append(missing, p.missingPushes(room, ledger)...)
		sent, received = append(sent, ledger.Sent...), append(received, ledger.Received...)
		for round, n := range ledger.Votes {
			votes[round] += n
		}
	}
	if m.isForked() {
		return missing
	}

	for _, note := range sent {
		if !slices.Contains(received, note) {
			missing = append(missing, fmt.Sprintf("Deliver %v was confirmed, but not executed", note))
		}
	}
	for round, sum := range sched.Range(room.Votes) {
		if sum != votes[round] {
			missing = append(missing, fmt.Sprintf("the tally of round %s is %d, but the players have added %d", round, sum, votes[round]))
		}
	}
	return missing
}

func (m *match) checkLedger(key string, ledger swarm.Ledger, acknowledged []int) (missing []string) {
	for _, fault := range ledger.Faults {
		m.failUnlessForked("%s: %s", key, fault)
	}
	for _, id := range acknowledged {
		if !slices.Contains(ledger.Executed, id) {
			m.failUnlessForked("%s has lost the acknowledged call %d", key, id)
		}
	}

	for effect := range sched.Range(ledger.Pending) {
		missing = append(missing, fmt.Sprintf("%s still waits for %s", key, effect))
	}
	if ledger.DeadLetters > 0 && !m.w.isReported(key) {
		missing = append(missing, key+" has a dead letter that gamed check does not know")
	}
	return missing
}

// isReported reports whether gamed check names an entity.
func (w *world) isReported(key string) bool {
	return slices.ContainsFunc(w.slots, func(n *node) bool {
		_, hasProblem := n.core.Problems.Current(func(string) bool { return true })[key]
		return hasProblem
	})
}

func (p *member) missingPushes(room, own swarm.Ledger) (missing []string) {
	for _, promised := range p.promised {
		toldAt := p.stateAt
		if promised.verb == "Push" {
			toldAt = p.missedOwnAt
		}
		if !p.notes[promised.note] && toldAt < promised.at {
			missing = append(missing, fmt.Sprintf("%s has lost the push of %s %v", p.name, promised.verb, promised.note))
		}
	}

	compare := func(what string, got, want int) {
		if got != want {
			missing = append(missing, fmt.Sprintf("%s has a stale %s: %d, want %d", p.name, what, got, want))
		}
	}
	synced := part.Payload(p.mirror.View()).Fields()
	compare("Sync", int(synced.Int("calls")), len(room.Executed))
	compare("OnStanding", own.Standing, room.Standing)
	compare("DerivedPushes", p.standing, room.Standing)
	compare("Mirrored", own.Mirrored, room.Mirrored)
	return missing
}

// end closes the room, sets a distant timer, or just abandons it.
func (m *match) end() {
	if m.rnd.IntN(3) > 0 {
		verb := pick(m.rnd, m.endings...)
		m.ending = verb.Name
		m.callVerb(m.members[0], verb)
		m.awaitReplies()
	}
}
