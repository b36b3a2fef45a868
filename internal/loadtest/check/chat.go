package check

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"gamed/client"
)

// ChatRecord is everything that the players saw in a chat scenario.
type ChatRecord struct {
	Talkers []*TalkerRecord
	Lossy   []Span // when changes that are not durable may be lost
}

// Span is the time between two moments.
type Span struct{ From, To time.Time }

// TalkerRecord is what one player said and heard.
type TalkerRecord struct {
	Name, Room  string
	Joined      bool
	Said        []Saying
	Heard       []Heard // in the order in which it arrived
	Gaps        []client.Gap
	Connections []Connection

	Sessions   uint64   // sessions begun
	Duplicates uint64   // duplicate pushes
	Ended      []string // why the server ended sessions
}

// Saying is one message of a player. Messages are numbers that count up.
type Saying struct {
	N            int
	Acknowledged bool
	Offset       uint64 // the offset in the reply
	Repeated     bool   // an earlier attempt had an unknown outcome, so the message may be in the stream twice
	Sent, Done   time.Time
}

// Heard is a push of the room's stream, or a marker that has Start or Missed set.
type Heard struct {
	Offset uint64
	From   string
	N      int
	At     time.Time
	Start  bool // not a push: the player joined here, and what follows has higher offsets
	Missed bool // not a push: after a resume the server said that pushes are missing
}

// messageID identifies a message by its speaker and number.
type messageID struct {
	from   string
	number int
}

// JudgeChat lists every guarantee that was violated in a chat scenario. It uses only what the players saw, as recorded in r. Messages that
// were sent during a period in r.Lossy may be missing, together with their offsets. Nothing else may be missing.
func JudgeChat(r *ChatRecord) []Violation {
	j := &chatJudge{ChatRecord: r}
	rooms := map[string][]*TalkerRecord{}
	for _, t := range r.Talkers {
		if !t.Joined {
			j.Add(LoginFailed, "%s could not join %s", t.Name, t.Room)
			continue
		}
		rooms[t.Room] = append(rooms[t.Room], t)
		j.checkSession(t)
		j.checkStreamOffsets(t)
	}

	for name, members := range rooms {
		j.checkRoomMessages(name, members)
	}
	return j.List()
}

type chatJudge struct {
	*ChatRecord
	Findings
}

// overlapsLossyPeriod reports whether changes may be lost at some time between from and to.
func (j *chatJudge) overlapsLossyPeriod(from, to time.Time) bool {
	return slices.ContainsFunc(j.Lossy, func(s Span) bool { return !from.After(s.To) && !to.Before(s.From) })
}

func (j *chatJudge) checkSession(t *TalkerRecord) {
	if len(j.Lossy) == 0 {
		if t.Sessions > 1 {
			j.Add(SessionLost, "%s had %d sessions", t.Name, t.Sessions)
		}
		for _, why := range t.Ended {
			j.Add(SessionLost, "the session of %s was ended: %s", t.Name, why)
		}
	}

	if t.Duplicates > 0 && len(j.Lossy) == 0 {
		j.addCases(StreamDoubled, int64(t.Duplicates), "%s got %d pushes twice", t.Name, t.Duplicates)
	}

	for _, s := range t.Said {
		if !s.Acknowledged {
			j.Add(CallUnanswered, "%s: message %d was never acknowledged", t.Name, s.N)
		}
	}
}

// checkStreamOffsets checks the offsets that one player got.
func (j *chatJudge) checkStreamOffsets(t *TalkerRecord) {
	for _, g := range t.Gaps {
		if len(j.Lossy) == 0 {
			j.addCases(StreamGap, int64(g.To-g.From+1), "%s, %s: the client reported a gap at offsets %d to %d", t.Name, t.Room, g.From, g.To)
		}
	}

	next := uint64(0)
	known := false
	for i, h := range t.Heard {
		switch {
		case h.Start:
			next = h.Offset + 1
			known = true
			continue
		case h.Missed:
			known = false
			continue
		case !known:
		case j.overlapsLossyPeriod(t.Heard[max(i-1, 0)].At, h.At):
		case h.Offset > next:
			j.addCases(StreamGap, int64(h.Offset-next), "%s, %s: offsets %d to %d are missing", t.Name, t.Room, next, h.Offset-1)
		case h.Offset < next:
			j.Add(StreamDoubled, "%s, %s: offset %d arrived after %d", t.Name, t.Room, h.Offset, next-1)
		}

		next = h.Offset + 1
		known = true
	}
}

// checkRoomMessages checks what all members of a room heard.
func (j *chatJudge) checkRoomMessages(room string, members []*TalkerRecord) {
	type firstHeard struct {
		messageID
		by string
	}
	at := map[uint64]firstHeard{}
	heard := map[messageID][]uint64{}
	heardLate := map[messageID]bool{} // heard during a Lossy period, even if sent before it
	for _, t := range members {
		for _, h := range t.Heard {
			if h.Start || h.Missed {
				continue
			}

			w := messageID{h.From, h.N}
			if j.overlapsLossyPeriod(h.At, h.At) {
				heardLate[w] = true
				continue
			}

			if seen, known := at[h.Offset]; !known {
				at[h.Offset] = firstHeard{w, t.Name}
			} else if seen.messageID != w {
				j.Add(StreamDiffers, "%s, offset %d: %s received %v, %s received %v", room, h.Offset, seen.by, seen.messageID, t.Name, w)
			}

			if !slices.Contains(heard[w], h.Offset) {
				heard[w] = append(heard[w], h.Offset)
			}
		}
	}

	for _, t := range members {
		last := uint64(0)
		for i, s := range t.Said {
			if j.overlapsLossyPeriod(s.Sent, s.Done) || !s.Acknowledged && s.Done.IsZero() && j.overlapsLossyPeriod(s.Sent, time.Now()) {
				continue
			}

			offsets := heard[messageID{t.Name, s.N}]
			switch {
			case s.Acknowledged && len(offsets) == 0 && !heardLate[messageID{t.Name, s.N}]:
				j.Add(SayLost, "%s, %s: message %d was acknowledged at offset %d (%s), but nobody received it; the sender got %s", room,
					t.Name, s.N, s.Offset, s.Done.Format(timeFormat), t.describeStreamAround(s.Done))
				continue
			case len(offsets) == 0:
				continue
			case len(offsets) > 1 && !s.Repeated:
				j.Add(SayDoubled, "%s, %s: message %d was received at offsets %v", room, t.Name, s.N, offsets)
			}

			if s.Acknowledged && !slices.Contains(offsets, s.Offset) {
				j.Add(ReplyWrong, "%s, %s: message %d was acknowledged at offset %d, but received at %v", room, t.Name, s.N, s.Offset, offsets)
			}
			if first := slices.Min(offsets); first <= last {
				j.Add(SayReordered, "%s, %s: message %d has offset %d, the earlier message %d has %d", room, t.Name, s.N, first, t.Said[i-1].N, last)
			}
			last = max(last, slices.Max(offsets))
		}
		j.checkLastMessagesHeard(room, t, members)
	}
}

// checkLastMessagesHeard checks that a member heard the last message of every other member. Then the room works again for all.
func (j *chatJudge) checkLastMessagesHeard(room string, t *TalkerRecord, members []*TalkerRecord) {
	for _, other := range members {
		n := len(other.Said)
		if n == 0 || !other.Said[n-1].Acknowledged {
			continue
		}
		if final := &other.Said[n-1]; !t.HasHeard(other.Name, final) {
			j.Add(StreamGap, "%s: %s did not receive the last message of %s, number %d", room, t.Name, other.Name, final.N)
		}
	}
}

// HasHeard reports whether a player heard a message, or got a snapshot of the room that is newer than the message.
func (t *TalkerRecord) HasHeard(from string, s *Saying) bool {
	return slices.ContainsFunc(t.Heard, func(h Heard) bool {
		return !h.Start && !h.Missed && h.From == from && h.N == s.N || h.Start && h.Offset >= s.Offset && h.At.After(s.Sent)
	})
}

// describeStreamAround lists the last three pushes and markers that a player got before a moment, and the first three after it.
func (t *TalkerRecord) describeStreamAround(at time.Time) string {
	next := slices.IndexFunc(t.Heard, func(h Heard) bool { return h.At.After(at) })
	if next < 0 {
		next = len(t.Heard)
	}

	var items []string
	for _, h := range t.Heard[max(next-3, 0):min(next+3, len(t.Heard))] {
		what := fmt.Sprint("push ", h.Offset)
		if h.Start {
			what = fmt.Sprint("the state at ", h.Offset)
		} else if h.Missed {
			what = "missed"
		}
		items = append(items, what+" ("+h.At.Format(timeFormat)+")")
	}
	return strings.Join(items, ", ")
}

// timeFormat is the format of times in reports.
const timeFormat = "15:04:05.000"
