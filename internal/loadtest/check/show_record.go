package check

import (
	"time"

	"gamed/client"
	"gamed/internal/loadtest/report/measure"
	"gamed/protocol"
)

// ShowRecord is everything that the players saw in a show.
type ShowRecord struct {
	Topic string
	Show  Show // the show as the host opened it
	Bots  []*BotRecord
	Ended bool    // every bot got the winners
	Kill  *Killed // nil: no node was killed
	// HasPowerCut means that all replicas of some partitions died, and these partitions restarted from the store. That may roll back the last
	// second, so pushes may be missing or come again, and new sessions may be lost. It excuses nothing else.
	HasPowerCut bool
	// FollowsPowerCut means that there was one in an earlier show of this room. A member of that time may get "state" instead of a replay
	// once more, and the push offset_reset.
	FollowsPowerCut bool
	Resumes         int // how often the host resumed the show after a long outage had paused it
	// Stopped contains the nodes that were paused for a while.
	Stopped []string
	// Late is how late the load generators woke up for scheduled calls. When they are late, the times in the record are late too.
	Late   measure.Latency
	Export *Export // nil: the host has not asked for it

	// HasExactTimes means that the record comes from a simulation. Even a press in the last moment must then count, and only
	// Turn.GeneratorLag may cost points.
	HasExactTimes bool
	// HasPromptNodes means that the simulation has no faults and fast links. A result may then hardly be late.
	HasPromptNodes bool

	Cheaters   []*CheaterRecord // they are not among Bots
	Faults     *Span            // from the first injected fault until the cluster had recovered from the last; nil: there was none
	LagSamples []Span           // calls of honest players, from when each was due until its reply; only in a show with cheaters
}

// Killed describes the killed node.
type Killed struct {
	Node     string    `json:"node"`
	Question int       `json:"question"`
	At       time.Time `json:"at"`
	Home     bool      `json:"home"` // the node owned the show's room
}

// BotRecord is what one player sent and received.
type BotRecord struct {
	Name    string
	Nick    string // "": the player has not entered one
	Problem string // why the player could not take part; "": it did
	Branch  string // the name of the player's island, if any, and the topic that it joined
	Joined  uint64 // offset of the stream when the player joined
	Pushes  []Received
	Answers []Answer
	Turns   []Turn // one for each question of the show, also for those that the player never saw

	Connections  []Connection
	RemovedAfter int // the host removed the player after the result of this question; 0: never

	Sessions   uint64 // sessions begun; more than one means that one was lost
	Duplicates uint64 // duplicate pushes
	Ended      string // why the server ended the session; "": it did not

	Balance    int64
	HasBalance bool

	// What the event "me" said at the end.
	HasStatus bool
	Role      string
	Points    int64
	Excused   int // number of questions

	OnKilled    bool // the player was connected to the killed node
	Unprobed    bool // the player did not measure Recovered, see maxProbes
	Reconnected time.Duration
	Recovered   time.Duration // from the kill until a call succeeded that was begun after it; 0: never, or there was no kill

	PausedInRecovery time.Duration // the part of Recovered in which the player's generator stood still
}

// The roles of the finalists after a show.
const (
	roleWinner = "winner"
	rolePlaced = "placed"
)

// Turn is what a player who is not eliminated plans to do in one question, and what happened. Times count from when the question appeared.
type Turn struct {
	Choices []int64       // what the player presses first: nothing, one choice, or two at the same moment
	Planned time.Duration // how long the player needs

	Offered   time.Duration // how long the countdown ran; 0: the player never saw the question open
	IsPressed bool
	Took      time.Duration // until the press, or until the player found the question closed; above Planned if the generator was late
	// GeneratorLag is how long the question and the answer may have waited inside the generator, unseen by the player and by the server.
	GeneratorLag time.Duration
}

// pressTime returns when the player pressed, or would have.
func (t Turn) pressTime() time.Duration { return max(t.Took, t.Planned) }

// connectedNodeAt returns the node that the bot was connected to at a time.
func (b *BotRecord) connectedNodeAt(then time.Time) (node string) {
	for _, c := range b.Connections {
		if !c.At.After(then) {
			node = c.Node
		}
	}
	return node
}

// RecordKillImpact adds how the kill of a node affected the player.
func (b *BotRecord) RecordKillImpact(k *Killed) {
	b.OnKilled = b.connectedNodeAt(k.At) == k.Node
	for _, c := range b.Connections {
		if b.OnKilled && b.Reconnected == 0 && c.Resumed && c.At.After(k.At) {
			b.Reconnected = c.At.Sub(k.At)
		}
	}
}

// Received is a push and the time when it arrived.
type Received struct {
	client.Push
	At time.Time
}

// Unknown is the code of a call whose outcome is unknown.
const Unknown = "unknown"

// Answer is one attempt to answer a question.
type Answer struct {
	Q      int
	Choice int64
	Sent   time.Time
	Done   time.Time
	Code   string // "ok", the server's code, or Unknown
	Got    int64  // with ok: the choice that counts
	GotQ   int
	Err    string
}

// isInDoubt reports whether the answer may or may not count. A gateway returns unavailable after 10 s, even if a slow owner has the answer.
func (a *Answer) isInDoubt() bool {
	return a.Code == Unknown || a.Code == string(protocol.CodeUnavailable)
}

// Stoppage says how much a question was delayed by server outages and lag. Times are in ms.
type Stoppage struct {
	Question int   `json:"q"`
	Stopped  int64 `json:"stoppage_ms"` // the stoppage time, as the result reports it
	Longer   int64 `json:"longer_ms"`   // from the first player who got the question to the first who got the result, less the question's time
}

// Stoppages returns an entry for each question whose opening and result a player has heard.
func (r *ShowRecord) Stoppages() (list []Stoppage) {
	timings := r.timings()
	for q := 1; q <= len(r.Show.Questions); q++ {
		if t, isKnown := timings[q]; isKnown {
			longer := t.closed.Sub(t.opened) - r.questionTime(q)
			list = append(list, Stoppage{Question: q, Stopped: t.stoppage.Milliseconds(), Longer: max(longer.Milliseconds(), 0)})
		}
	}
	return list
}

// timings returns the questions whose opening and result a player has received, by number.
func (r *ShowRecord) timings() map[int]questionTiming {
	type key struct {
		event    string
		question int
	}
	first := map[key]Received{}
	for _, b := range r.Bots {
		for _, v := range b.Pushes {
			if v.Topic != r.Topic || v.Event == "stage" {
				continue
			}
			f := v.Payload.Fields()
			k := key{v.Event, int(f.IntOr("q", 0))}
			if seen, known := first[k]; !known || v.At.Before(seen.At) {
				first[k] = v
			}
		}
	}

	timings := map[int]questionTiming{}
	var previous time.Time // a fault may delay a question's push, but the question has not opened before the previous result
	for q := 1; q <= len(r.Show.Questions); q++ {
		question, wasAsked := first[key{"question", q}]
		result, hasResult := first[key{"result", q}]
		if wasAsked && hasResult {
			f := result.Payload.Fields()
			t := questionTiming{opened: question.At, closed: result.At, stoppage: time.Duration(f.IntOr("stoppage_ms", 0)) * time.Millisecond}
			t.outage, t.probe = r.explainDelay(Span{From: previous, To: result.At})
			timings[q] = t
			previous = result.At
		}
	}
	return timings
}

// Summary returns what the players heard: the number of questions, the winners, and how far apart two players get the same push.
func (r *ShowRecord) Summary() (questions int, winners, share int64, spread measure.Latency) {
	type key struct { // after a power cut, 0.5.0 may give an offset to two pushes
		event  string
		offset uint64
	}
	spans := map[key]*Span{}
	for _, b := range r.Bots {
		for _, v := range b.Pushes {
			if v.Topic != r.Topic || v.Event == "state" {
				continue
			}

			k := key{v.Event, v.Offset}
			s := spans[k]
			if s == nil {
				s = &Span{v.At, v.At}
				spans[k] = s
				switch t := decodeShowPush(v.Event, v.Payload); v.Event {
				case "result":
					questions = max(questions, int(t.question))
				case "winners":
					winners = t.count
					share = t.share
				}
			}

			if v.At.Before(s.From) {
				s.From = v.At
			}
			if v.At.After(s.To) {
				s.To = v.At
			}
		}
	}

	spreads := measure.NewHistogram()
	for _, s := range spans {
		spreads.Add(s.To.Sub(s.From))
	}
	return questions, winners, share, spreads.Latency()
}

// Finale returns the time from the first player who got the last result to the last player who got the winners. It includes the pause
// after that result, and is 0 if nobody got these pushes.
func (r *ShowRecord) Finale() (took time.Duration) {
	var lastResult time.Time
	for _, t := range r.timings() {
		if t.closed.After(lastResult) {
			lastResult = t.closed
		}
	}

	for _, b := range r.Bots {
		for _, v := range b.Pushes {
			if v.Event == "winners" && !lastResult.IsZero() {
				took = max(took, v.At.Sub(lastResult))
			}
		}
	}
	return took
}

// Show is what the checker knows of a show. It is not the game's own type, so that a server with a load test does not link the game.
type Show struct {
	Questions   []Question
	Prize       int64
	Grace       time.Duration
	HasPages    bool // the room pushes stages
	IsForPoints bool // otherwise it is an elimination
	Places      int  // with points: how many top players share the prize
}

// Question is one question of a show.
type Question struct {
	Text    string
	Choices []string
	Answer  int     // index of the correct choice, from 0, or Void
	Seconds float64 // how long it is open

	Retracted []int // earlier values of Answer, which the host has replaced before the next question
}
