// Package trivia is a live quiz show: a host asks, everybody in the room answers at the same time, and the last players share the prize.
// A player whose answer is wrong or missing is out. Each show has its own topic, "trivia:<show>":
//
//	host:    open {questions, prize, pause}, then start
//	player:  join, then answer {q, choice} after each push question
//	pushes:  question, result, … and at the end winners; each player also gets a verdict after every question
//
// # How the game is split
//
// A player's answer never travels to the room. The player's own part checks it, remembers it and adds it to a tally. So a million answers
// are a million small messages on all nodes. The room only asks the questions, collects the tally of each question when it is closed, and
// sends the result to all.
//
// Four state machines contain the rules. They use neither clock nor messages, so they are easy to test: show (what is asked), stage (how
// far the room is), contestant (how far a player is) and prize (what a winner must still get). The handlers around them only translate.
//
// # Messages between the parts
//
// The room sends its standing to all player parts whenever it changes: the run, the open question, and the right answers so far. A run is
// one show from open to winners. Its number is never used again in the topic. A standing is complete. So a part that gets two standings
// in the wrong order, or one twice, ends in the same state.
//
// The tally rounds are named "<run>/<what>":
//
//   - "1", "2", … for the questions. The slot is the choice. When a player answers and then leaves, the part also counts the choice in
//     slot+8.
//   - "heard1", "heard2", … stay empty. They tell the room of a large show when all parts have a question.
//   - "win" counts the players who are still in at the end.
//   - "paid0", "paid1", … count the winners whose account has the prize.
//
// Only one round is open at a time. Parts add to the newest one that they know. The room collects one paid round after the other until
// all winners have their prize. It also stops when it has not heard of a winner for about a minute: that winner's owner and copy have
// died together.
//
// Before the room collects a round, it tells the parts what they need to know for it. It tells them again before it repeats a collection.
// So a part that a crash set back catches up. The notices final and payout may come several times; their work is done only once.
package trivia

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"gamed/game"
)

// Times of a show.
const (
	grace   = 200 * time.Millisecond // from a question's end until its answers are counted: players get the question a little later than the room sends it
	recount = 5 * time.Second        // a collection without a result is repeated after this time
	payPoll = 200 * time.Millisecond // pause before the room checks whether the winners have their prize; it doubles up to payPollMax
)

const (
	largeShow = 2000            // from so many members on, the room measures how long a question takes to reach them
	maxDelay  = 5 * time.Second // the longest time by which that delays the count
)

const payPollMax = 2 * time.Second

// How long the server keeps the part of a player who has left, and a room that nobody visits any more.
const (
	forgetPart = 10 * time.Minute
	forgetRoom = 7 * 24 * time.Hour
)

// missingPolls is how many paid rounds in a row, about a minute, may pass without a sign of a winner. Then the show ends without that
// winner.
const missingPolls = 32

// The slots of a paid round.
const (
	paidSlot = 0 // winners whose account has the prize
	owedSlot = 1 // winners who still wait for it
)

// forfeit is added to the slot of a choice when its player leaves. The player then does not count as still in.
const forfeit = MaxChoices

// Game returns the game trivia for the server. It pays prizes into accounts of the game bank, so the server must have that, too.
func Game() game.Game {
	return game.Game{
		Name:     "trivia",
		HasTopic: func(id string) bool { return id != "" },
		Player:   func(string) game.Player { return &part{} },
		Room:     func(string) game.Room { return &room{} },
		Words: []game.Word{{Name: "answer", Usage: "<n>", Help: "the n-th choice of the open question, counted from 1",
			Event: "answer", Parse: parseAnswer}},
	}
}

func parseAnswer(args string, mem game.Memory) (game.Payload, error) {
	n, err := strconv.ParseInt(strings.TrimSpace(args), 10, 64)
	if err != nil || n < 1 {
		return nil, errors.New("answer: want the number of a choice, 1 for the first")
	}
	asked := mem.Pushed("question")
	if asked == nil {
		joined := mem.Replied("join").Fields()
		asked = joined.Raw("question")
	}
	f := asked.Fields()
	if !f.Has("q") {
		return nil, errors.New("no question was asked yet")
	}
	return game.NewMap().Int("q", f.Int("q")).Int("choice", n-1).Payload(), f.Err()
}

// standing is what the room tells the player parts about itself.
type standing struct {
	run     int64   // 0: no show was opened yet
	q       int     // the question asked last; 0: none yet
	choices int     // number of choices of that question
	closes  int64   // how long the question is still open, in milliseconds; below 0: closed that long ago
	answers []int64 // the right choices of the questions that have a result
	over    bool
}

// fields adds the standing to a message.
func (s standing) fields(m *game.Map) *game.Map {
	return m.Int("run", s.run).Int("q", int64(s.q)).Int("choices", int64(s.choices)).Int("closes", s.closes).
		Ints("answers", s.answers).Bool("over", s.over)
}

func readStanding(f *game.Fields) standing {
	s := standing{run: f.Int("run"), q: int(f.Int("q")), choices: int(f.Int("choices")), closes: f.Int("closes"), over: f.Bool("over")}
	for _, p := range f.List("answers") {
		r := game.ReadState(p)
		s.answers = append(s.answers, r.Int())
	}
	return s
}

// round returns the name of a tally round.
func round(run int64, what string) string { return strconv.FormatInt(run, 36) + "/" + what }

func questionRound(run int64, q int) string { return round(run, strconv.Itoa(q)) }

func heardRound(run int64, q int) string { return round(run, "heard"+strconv.Itoa(q)) }

func paidRound(run, poll int64) string { return round(run, "paid"+strconv.FormatInt(poll, 10)) }
