package branch

import (
	"maps"
	"slices"
	"time"

	"gamed/internal/part"
	"gamed/protocol"
)

// report adds a report to a follower's feed.
func (r *Room) report(c *part.Context, m report) {
	r.Told = r.members(c)
	m.Members = r.Told
	r.Reports.add(c, encode(&m))
	c.Changed()
}

// reported takes a follower's report.
func (r *Room) reported(c *part.Context, from string, m report) error {
	p := r.Followers[from]
	p.Members = max(m.Members, 0)
	if p.Origin == 0 { // a branch that is back counts again. An island does when the game says so
		p.IsOut = false
	}

	switch {
	case m.Sum != nil:
		r.addSum(c, from, m.Sum)
	case m.Answer != nil:
		r.answered(c, m.Answer)
	case m.Letter != nil && m.Letter.Number != 0 && m.Letter.Number <= p.Letter: // a power cut has set the follower's feed back
	case m.Letter != nil:
		p.Letter = max(p.Letter, m.Letter.Number)
		return r.passUp(c, m.Letter)
	}
	return nil
}

// passUp sends a message of Deliver on to the lead. For its sender it is delivered from now on.
func (r *Room) passUp(c *part.Context, l *letter) error {
	if l.IsDurable { // only then does the number survive a power cut
		l.Number = max(r.Letter+1, c.At.UnixNano()) // so the numbers also rise after this room has expired
		r.Letter = l.Number
		c.Durable()
	}

	switch {
	case r.isLead(): // as a message of its own, so that a refusal or a panic makes a dead letter and does not stop the feed
		c.Deliver(c.Me, letterEvent, encode(l))
	case len(l.Payload) > part.MaxDelivery/2:
		return refusal{protocol.CodeInvalid, "a message to a room with branches may have 32 KiB"}
	case len(r.Reports.IDs) >= maxChunks:
		return refusal{protocol.CodeBusy, "too many messages wait for the lead"}
	default:
		r.report(c, report{Letter: l})
	}
	return nil
}

// openLetter gives the game a message of Deliver that was sent to a follower.
func (r *Room) openLetter(c *part.Context, m *part.Message) error {
	l, err := decode[letter](m.Payload)
	if err == nil {
		c.Message = &part.Message{Event: l.Event, Payload: l.Payload, From: l.From, Once: true}
		r.run(c, func() { r.RoomPart.Call(c, c.Message) })
	}
	return err
}

// openQuestion is a question of the lead to a part on an island.
type openQuestion struct {
	Tag    []byte
	Until  time.Time
	Answer *answer `msgpack:",omitempty"` // it is on its way to the game
}

// answered takes the first answer to a question. The game gets it in a message of its own, like a letter.
func (r *Room) answered(c *part.Context, a *answer) {
	if q, isOpen := r.Questions[a.ID]; isOpen && q.Answer == nil {
		r.Questions[a.ID] = openQuestion{Tag: q.Tag, Until: q.Until, Answer: a}
		c.Deliver(c.Me, answerEvent, encode(&answer{ID: a.ID})) // a whole answer may be too long for Deliver
	}
}

func (r *Room) openAnswer(c *part.Context, m *part.Message) error {
	a, err := decode[answer](m.Payload)
	if q := r.Questions[a.ID]; q.Answer != nil {
		c.Message = nil // an answer has none
		r.run(c, func() { r.RoomPart.Answered(c, string(q.Tag), q.Answer.Code, q.Answer.Payload) })
		c.Message, c.Outcome().IsUnknown = m, false
	}
	return err
}

func (r *Room) expireQuestions(c *part.Context) {
	for _, id := range slices.Sorted(maps.Keys(r.Questions)) {
		if r.Questions[id].Until.Before(c.At) {
			r.answered(c, &answer{
				ID:      id,
				Code:    protocol.CodeUnavailable,
				Payload: part.NewMap().Text("message", "the island does not answer").Payload(),
			})
		}
	}
}

// Audience is the roster that the game sees. It counts the members of all branches, and has only those of this room.
type Audience struct {
	part.Roster
	room    *Room
	cluster part.Cluster
}

// Len implements part.Roster.
func (a *Audience) Len() int { return max(a.room.Audience, a.Roster.Len()) }

// Lag is the time by which the game's clock is behind the cluster's here.
func (a *Audience) Lag() time.Duration { return a.room.Lag }

// Islands returns this cluster, and on the lead the islands after it.
func (a *Audience) Islands(now time.Time) []part.Island {
	own := part.Island{Seen: now, IsCounted: true}
	own.Name, _ = a.cluster.Island()
	for _, p := range a.room.Followers {
		if p.Origin == 0 {
			own.Players = own.Players + p.Members
			own.Delay = max(own.Delay, p.Delay)
		}
	}
	return append([]part.Island{own}, a.room.islands()...)
}

// Count decides whether counts wait for an island and have its sum. It returns false if there is no such island.
func (a *Audience) Count(name string, isCounted bool) bool {
	p := a.room.Followers[name]
	if p == nil || p.Origin == 0 {
		return false
	}
	p.IsOut = !isCounted
	return true
}

func (r *Room) islands() (list []part.Island) {
	for _, name := range slices.Sorted(maps.Keys(r.Followers)) {
		if p := r.Followers[name]; p.Origin != 0 {
			list = append(list, island(name, p))
		}
	}
	return list
}

func island(name string, p *peer) part.Island {
	return part.Island{Name: name, Players: p.Members, Delay: p.Delay, Seen: p.Seen, IsCounted: !p.IsOut}
}

// Status implements part.Watched.
func (r *Room) Status() part.Status {
	if r.place.isBranch() {
		return part.Status{}
	}
	return part.Status{Members: r.Audience, WaitingSince: r.WaitingSince, WaitsFor: r.WaitsFor, Islands: r.islands()}
}
