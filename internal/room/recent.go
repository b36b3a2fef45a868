package room

import (
	"cmp"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/entity/membership"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard/actor"
	"gamed/protocol"
)

// answered is a remembered call of a client that changed something. If the player's owner dies, the next owner may send the call again.
// The room then repeats the first answer instead of executing the call twice.
type answered struct {
	name, session string
	ref           uint64
	order         uint64 // counts the calls that the room has remembered
	sum           uint64 // identifies the call, see actor.Fingerprint
	answer        part.Answer
}

// How many calls are remembered.
const (
	recentCalls = 512     // of each member. forgetStale must come first, at 384 answers: only it knows which old ones the client still lacks
	leastPast   = 64      // of all players who are not members; more if they came lately, see pastCalls
	allCalls    = 1 << 16 // of all members together, so that a busy room does not become too large for a copy
)

// turn is the place of a member's call in the order of all remembered calls. The member may have forgotten the call, or have left.
type turn struct {
	name  string
	order uint64
}

// took notes that a member has remembered a call. If there are too many, the room forgets the oldest one and returns it.
func (r *roster) took(k *answered) (old answered, ok bool) {
	r.turns = append(r.turns, turn{k.name, k.order})
	// at least half of the entries are stale; without this cleanup a single member could occupy 1.5 MB
	if len(r.turns) >= 2*recentCalls*len(r.byName) {
		r.compactTurns()
	}
	if len(r.turns) <= allCalls {
		return old, false
	}

	first := r.turns[0]
	r.turns = r.turns[1:]
	m := r.byName[first.name]
	if m == nil || len(m.recent) == 0 || m.recent[0].order != first.order {
		return old, false
	}

	old = m.recent[0]
	m.recent = slices.Delete(m.recent, 0, 1)
	return old, true
}

// compactTurns removes the turns of forgotten calls.
func (r *roster) compactTurns() {
	r.turns = without(r.turns, func(t turn) bool {
		m := r.byName[t.name]
		if m == nil {
			return true
		}
		_, isKept := slices.BinarySearchFunc(m.recent, t.order, func(k answered, order uint64) int { return cmp.Compare(k.order, order) })
		return !isKept
	})
}

// without is slices.DeleteFunc that also frees the memory.
func without[T any](list []T, isGone func(T) bool) []T {
	return append([]T(nil), slices.DeleteFunc(list, isGone)...)
}

// crowdCalls is the length from which forgetStale does not search a list of the whole room. One client cannot make a list so long.
const crowdCalls = 4096

// forgetStale deletes the answers that a member cannot ask for any more, because the player's entity answers stale_ref itself. Without
// this, a client in many rooms would leave recentCalls answers in each.
func (h *Entity) forgetStale(stale *membership.Stale) {
	r, m := &h.members, h.member(stale.Player, stale.Session)
	if m == nil {
		return
	}

	deleteIfStale := func(k answered) bool {
		isStale := k.name == m.name && (k.session != m.session || k.ref <= stale.UpTo && !slices.Contains(stale.Except, k.ref))
		if isStale {
			h.local.Change.Delete(k.section())
		}
		return isStale
	}

	if stale.HasManyTopics {
		h.trimIfAlone(stale.Player, stale.Session)
	}

	m.recent = without(m.recent, deleteIfStale)
	if len(r.turns) < crowdCalls {
		r.compactTurns()
	}
	if len(r.past.turns) < crowdCalls {
		r.past.removeFunc(deleteIfStale)
	}
}

// answered returns the first answer to a client's call that came again, or a conflict if its ref was used for another call. It returns
// false for a new call.
func (r *roster) answered(name string, e *envelope.Envelope) (part.Answer, bool) {
	if !e.Flags.Has(envelope.FlagClient) || e.Ref == 0 {
		return part.Answer{}, false
	}

	if m := r.byName[name]; m != nil && m.session == e.Session {
		for i := range m.recent {
			if m.recent[i].ref == e.Ref {
				return m.recent[i].again(e), true
			}
		}
	}

	if p := r.past.byID[callID{name: name, session: e.Session, ref: e.Ref}]; p != nil {
		return p.again(e), true
	}
	return part.Answer{}, false
}

// again returns the answer to e, which has the same ref as this call.
func (k *answered) again(e *envelope.Envelope) part.Answer {
	if k.sum != actor.Fingerprint(e.Topic, e.Event, e.Payload) {
		return part.Failed(protocol.CodeConflict, -1, "this ref was used for another call")
	}
	return k.answer
}

// keep remembers the answer to a client's call.
func (h *Entity) keep(now time.Time, name string, e *envelope.Envelope, a part.Answer) {
	a.Payload = a.Payload.Clone()
	h.remembered++
	k := answered{name: strings.Clone(name), session: e.Session, ref: e.Ref, order: h.remembered,
		sum: actor.Fingerprint(e.Topic, e.Event, e.Payload), answer: a}
	m := h.members.byName[name]
	switch {
	case m != nil && m.session == e.Session:
		if len(m.recent) >= recentCalls {
			h.local.Change.Delete(m.recent[0].section())
			m.recent = slices.Delete(m.recent, 0, 1)
		}
		m.recent = append(m.recent, k)
		if old, ok := h.members.took(&k); ok {
			h.local.Change.Delete(old.section())
		}
	case m == nil && e.Session != "": // the player's last call before leaving, or a call of a player who never joined
		k.session = strings.Clone(k.session)
		h.keepPast(now, k)
	default:
		return
	}
	h.putAnswered(&h.local.Change, &k)
}

// keepPast remembers a call of a player who is not a member.
func (h *Entity) keepPast(now time.Time, k answered) { h.deleteCalls(h.members.past.add(&k, now)) }

func (h *Entity) deleteCalls(list []*answered) {
	for _, k := range list {
		h.local.Change.Delete(k.section())
	}
}

// keepCallsOf keeps the calls of a member who is removed while the session goes on. Example: a client sends join, say and leave at once,
// and a node dies with the three answers. All three calls come again.
func (h *Entity) keepCallsOf(now time.Time, m *member) {
	for _, k := range m.recent {
		h.keepPast(now, k)
	}
	m.recent = nil
}

// keepJoinOf remembers the join of a member who leaves. If it came again, the player would be a member again, and stay one: the leave
// behind it is not executed twice. The first answer is not kept, see execute, so this one has only the offset.
func (h *Entity) keepJoinOf(now time.Time, m *member) {
	if m.joinRef == 0 || h.members.past.byID[callID{name: m.name, session: m.session, ref: m.joinRef}] != nil {
		return
	}
	h.remembered++
	k := answered{name: m.name, session: m.session, ref: m.joinRef, order: h.remembered, sum: m.joinSum,
		answer: part.Answer{Set: true, Code: protocol.CodeOK, Payload: part.EmptyMap.WithOffset(m.joined)}}
	h.keepPast(now, k)
	h.putAnswered(&h.local.Change, &k)
}

// owed marks a call that was executed and whose answer is deferred.
const owed protocol.Code = ""

// pay notes the answer to a call that is marked owed. If the answer says that nothing was done, the call is forgotten. It returns false if
// the call changed nothing.
func (h *Entity) pay(to part.ReplyTo, a part.Answer) (changed bool) {
	name, _ := envelope.PlayerOf(to.Key)
	if k := h.members.past.byID[callID{name: name, session: to.Session, ref: to.Ref}]; k != nil && k.answer.Code == owed {
		changed = h.settle(k, a)
		if !changed {
			h.members.past.remove(k)
		}
	}

	if m := h.members.byName[name]; m != nil {
		i := slices.IndexFunc(m.recent, func(k answered) bool {
			return k.ref == to.Ref && k.session == to.Session && k.answer.Code == owed
		})
		if i >= 0 && h.settle(&m.recent[i], a) {
			changed = true
		} else if i >= 0 {
			m.recent = slices.Delete(m.recent, i, i+1)
		}
	}
	return changed
}

// settle sets the answer of a remembered call. It returns false if the answer says that nothing was done. Then the caller has to forget
// the call.
func (h *Entity) settle(k *answered, a part.Answer) bool {
	if a.Code.Class() == protocol.ClassRetry {
		h.local.Change.Delete(k.section())
		return false
	}
	k.answer = a
	k.answer.Payload = a.Payload.Clone()
	h.putAnswered(&h.local.Change, k)
	return true
}

// forget deletes a member and the member's calls from the copy.
func (h *Entity) forget(m *member) {
	h.local.Change.Delete(memberSection + m.name)
	for i := range m.recent {
		h.local.Change.Delete(m.recent[i].section())
	}
}

// section returns the name of a remembered call's section. Names of players and sessions contain no slash.
func (k *answered) section() string {
	return recentSection + k.name + "/" + k.session + "/" + strconv.FormatUint(k.ref, 10)
}

func (k *answered) append(b []byte) []byte {
	b = protocol.AppendUint(protocol.AppendUint(b, k.order), k.sum)
	b = protocol.AppendStr(b, string(k.answer.Code))
	return protocol.AppendBin(b, envelope.AnswerPayload(k.answer))
}

func parseAnswered(name string, b []byte) (k answered, ok bool) {
	parts := strings.Split(name, "/")
	if len(parts) != 3 {
		return k, false
	}

	c := protocol.NewCursor(b)
	ref, err := strconv.ParseUint(parts[2], 10, 64)
	order, ok1 := c.Uint()
	sum, ok4 := c.Uint()
	code, ok2 := c.Text()
	payload, ok3 := c.Text()
	a := envelope.AnswerOf(string(code), append([]byte{}, payload...))
	return answered{name: parts[0], session: parts[1], ref: ref, order: order, sum: sum, answer: a}, err == nil && ok1 && ok2 && ok3 && ok4
}
