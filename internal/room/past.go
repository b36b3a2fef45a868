package room

import "time"

// callID identifies a client's call. The ref alone does not, because refs count within a session.
type callID struct {
	name, session string
	ref           uint64
}

// pastCalls remembers calls of players who are not members. Examples: the call that ended a membership, and the calls of a show's host,
// who never joined. The zero value is empty.
//
// A call comes again if the player's or the room's owner dies before the answer was out. It comes while its client still waits, that is
// within a short time. So the number of remembered calls depends on how many came in that time. In a quiet room the last leastPast calls
// stay.
type pastCalls struct {
	byID  map[callID]*answered
	turns []pastCall // oldest first
}

type pastCall struct {
	*answered
	at time.Time // when it was remembered; after a restore: when this owner began
}

// pastFor is how long a call is remembered at least, unless there are more than allCalls. A client's call may be open for 10 s. It takes
// the player's owner some more seconds to find out that the room has another owner.
const pastFor = 30 * time.Second

func (k *answered) id() callID { return callID{name: k.name, session: k.session, ref: k.ref} }

// add remembers a call, and returns those that are forgotten for it.
func (p *pastCalls) add(k *answered, now time.Time) (forgotten []*answered) {
	if p.byID == nil {
		p.byID = map[callID]*answered{}
	}
	p.byID[k.id()] = k
	p.turns = append(p.turns, pastCall{k, now})
	return p.trim(now.Add(-pastFor), leastPast)
}

// trim forgets the calls from before a time, and returns them. The last least calls stay.
func (p *pastCalls) trim(before time.Time, least int) (forgotten []*answered) {
	for len(p.turns) > allCalls || len(p.turns) > least && p.turns[0].at.Before(before) {
		old := p.turns[0].answered
		p.turns[0] = pastCall{}
		p.turns = p.turns[1:]
		if p.byID[old.id()] == old { // otherwise it was removed before
			delete(p.byID, old.id())
			forgotten = append(forgotten, old)
		}
	}
	return forgotten
}

func (p *pastCalls) remove(k *answered) { delete(p.byID, k.id()) }

// removeFunc removes calls. It builds the map anew, because a map never shrinks.
func (p *pastCalls) removeFunc(isGone func(answered) bool) {
	p.turns = without(p.turns, func(t pastCall) bool { return p.byID[t.id()] != t.answered || isGone(*t.answered) })
	p.byID = make(map[callID]*answered, len(p.turns))
	for _, t := range p.turns {
		p.byID[t.id()] = t.answered
	}
}
