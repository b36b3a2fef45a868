// Package trivia is a live quiz show: a host asks, everybody answers at the same time, and the last players share the prize. A player
// whose answer is wrong or missing is out. docs/PROTOCOL.md has the events of the topic "trivia:<show>".
//
// An answer never travels to the room. The player's own part (contestant.go) checks it and adds it to a tally. The room (room.go) asks the
// questions, tells the parts its standing, and collects the tallies. So a million answers are a million small messages on all nodes.
package trivia

import (
	"errors"
	"strconv"
	"strings"
	"time"

	"gamed/game"
)

const (
	grace      = 200 * time.Millisecond // players get a question a little later than the room sends it, so the count waits this long
	largeShow  = 2000                   // from so many members on, the room measures how long a question takes to reach them
	maxDelay   = 5 * time.Second        // the longest time by which that delays the count
	payPoll    = 200 * time.Millisecond // until the room checks whether the winners have their prize; it doubles up to payPollMax
	payPollMax = 2 * time.Second
	claimEvery = 5 * time.Second
	forgetPart = 10 * time.Minute // after the player has left
	forgetRoom = 7 * 24 * time.Hour
)

// Game returns the game trivia for the server. It pays prizes into accounts of the game bank, so the server must have that, too.
func Game() game.Game {
	return game.Game{
		Name:     "trivia",
		HasTopic: func(id string) bool { return id != "" },
		Pushes:   game.Pushes{questionPush, resultPush, winnersPush},
		Room: game.RoomOf(
			game.On("open", (*room).open, game.Role("host")),
			game.On("start", (*room).start, game.Role("host")),
			game.OnJoin((*room).join),
			game.OnLeave((*room).setExpiry),
			game.View(room.view),
			game.Brief(standingNotice, room.standing),
			game.OnReplay(questionPush, room.replay),
			game.OnTimer("close", (*room).close),
			game.OnTimer("next", (*room).next),
			game.OnTimer("poll", (*room).poll),
			game.OnTally((*room).tallied),
		),
		Player: game.PlayerOf(
			game.On("answer", (*contestant).answer, game.Members),
			game.OnView((*contestant).joined),
			game.OnLeave((*contestant).leave),
			game.OnNotice(standingNotice, (*contestant).hear),
			game.OnTimer("claim", (*contestant).claim),
			game.Delivered(creditMessage, (*contestant).credited),
		),
		Words: []game.Word{{Name: "answer", Usage: "<n>", Help: "the n-th choice of the open question, counted from 1",
			Event: "answer", Parse: parseAnswer}},
	}
}

const (
	questionPush   game.Event[asked]    = "question"
	resultPush     game.Event[result]   = "result"
	winnersPush    game.Event[winners]  = "winners"
	verdictPush    game.Event[verdict]  = "verdict"
	standingNotice game.Event[standing] = "standing"
	creditMessage  game.Event[credit]   = "credit"
)

// standing is what the player parts must know about the room.
type standing struct {
	Run        int64
	Phase      phase
	Q, Choices int
	Left       time.Duration // until question Q closes
	Answers    []int         // the right choices of the questions that have a result
	Share      int64
	IsLate     bool // only in an answer to one part: its player joined after the start
}

// A run has these tally rounds:
//   - One for each question. The slot is the choice. A player who answers and then leaves also counts in the slot choice+MaxChoices.
//   - "win" counts the players who are still in at the end.
//   - "owed" counts the winners whose account does not have the prize yet.
func round(run int64, name string) string { return strconv.FormatInt(run, 36) + "/" + name }

func parseAnswer(args string, mem game.Memory) (game.Payload, error) {
	n, err := strconv.Atoi(strings.TrimSpace(args))
	if err != nil || n < 1 {
		return nil, errors.New("answer: want the number of a choice, 1 for the first")
	}
	var seen struct{ Question asked }
	err = errors.Join(mem.Replied("join").Decode(&seen), mem.Pushed("question").Decode(&seen.Question))
	if err != nil || seen.Question.Q == 0 {
		return nil, errors.New("no question was asked yet")
	}
	return game.Encode(choice{seen.Question.Q, n - 1}), nil
}
