// Package trivia is a live quiz show: a host asks, and everybody answers at the same time. The last players, or those with the most points,
// share the prize. docs/shows.md explains it to hosts, and docs/PROTOCOL.md has the events of the topic "trivia:<show>".
//
// An answer never travels to the room. The player's own part (contestant.go) checks it and adds it to a tally. The room (room.go) asks the
// questions, sends the parts its standing, and collects the tallies. So a million answers are a million small messages on all nodes.
// Ranks come from tallies too, and the rows of the export go to rooms of their own (ledger.go).
package trivia

import (
	"embed"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/game"
)

const (
	closeGrace        = 200 * time.Millisecond // players get a question a little later than the room sends it, so the count waits this long
	largeShow         = 2000                   // from so many members on, the room measures how long a question takes to reach them
	maxDelay          = 5 * time.Second        // the longest time by which that delays the count
	payoutPollMin     = 200 * time.Millisecond // until the room checks whether the winners have their prize; it doubles up to payoutPollMax
	payoutPollMax     = 2 * time.Second
	claimEvery        = 5 * time.Second
	tallyTimeout      = 12 * time.Second       // how long a count waits for an island, or for players whose owner and copies are all down
	peekEvery         = 500 * time.Millisecond // for the number of answers on the pages
	strictPartExpiry  = 10 * time.Minute       // after the player has left a strict show
	lenientPartExpiry = 3 * time.Hour          // after the player has left another show, and may come back
	roomExpiry        = 7 * 24 * time.Hour
)

//go:embed page
var page embed.FS

// Game returns the game trivia for the server. It pays prizes into accounts of the game bank, so the server must have that, too.
func Game() game.Game {
	host := game.Role("host")
	show := game.RoomOf(
		game.On("open", (*room).openShow, host),
		game.On("start", (*room).startShow, host),
		game.On("next", (*room).advanceShow, host),
		game.On("pause", (*room).pauseShow, host),
		game.On("resume", (*room).resumeShow, host),
		game.On("close", (*room).closeQuestionEarly, host),
		game.On("skip", (*room).skipQuestion, host),
		game.On("correct", (*room).correctAnswerKey, host),
		game.On("ban", (*room).banPlayer, host),
		game.On("approve", (*room).approveWinners, host),
		game.On("abort", (*room).abortShow, host),
		game.On("give_up", (*room).excludeIsland, host),
		game.Read("status", room.readHostStatus, host),
		game.On("export", (*room).requestExportPage, host),
		game.OnAnswer(rowsRequest, (*room).replyWithExportPage),
		game.Read("stage", room.readStage, game.Anyone),
		game.OnJoin((*room).handleJoin),
		game.OnLeave((*room).updateExpiry),
		game.View(room.buildJoinView),
		game.Brief(standingNotice, room.timestampedStanding),
		game.OnReplay(questionPush, room.refreshReplayedQuestion),
		game.OnReplay(stagePush, room.refreshReplayedStage),
		game.OnTimer("close", (*room).closeQuestion),
		game.OnTimer("next", (*room).askNextOrCountFinalists),
		game.OnTimer("poll", (*room).pollTally),
		game.OnPartialTally(tallyTimeout, (*room).handleTally),
	)

	return game.Branched(game.Game{
		Name:     "trivia",
		HasTopic: func(id string) bool { return id != "" },
		Page:     page,
		Pushes:   game.Pushes{questionPush, resultPush, winnersPush, stagePush},
		Room: func(id string) game.Room {
			if strings.HasPrefix(id, ledgerPrefix) {
				return ledgerRoom(id)
			}
			return show(id)
		},
		Player: game.PlayerOf(
			game.On("answer", (*contestant).handleAnswer, game.Members),
			game.On("nick", (*contestant).setNickname, game.Members),
			game.Read("me", contestant.readOwnStatus, game.Members),
			game.Read("best", contestant.readLeaderboard, game.Members),
			game.OnView((*contestant).syncStandingAndBuildWelcome),
			game.OnLeave((*contestant).handleLeave),
			game.OnNotice(standingNotice, (*contestant).applyStanding),
			game.OnTimer("claim", (*contestant).pollPayoutWhileAway),
			game.Delivered(creditMessage, (*contestant).onPrizeCredited),
			game.Delivered(rowMessage, (*contestant).onExportRowDelivered),
		),
		Words: []game.Word{{Name: "answer", Usage: "<n>", Help: "the n-th choice of the open question, counted from 1",
			Event: "answer", Parse: parseAnswer}},
	})
}

const (
	questionPush   game.Event[asked]     = "question"
	resultPush     game.Event[result]    = "result"
	winnersPush    game.Event[winners]   = "winners"
	stagePush      game.Event[stage]     = "stage"
	verdictPush    game.Event[verdict]   = "verdict"
	standingNotice game.Event[standing]  = "standing"
	creditMessage  game.Event[credit]    = "credit"
	rowMessage     game.Event[row]       = "row"
	rowsRequest    game.Event[rowsQuery] = "rows"
)

// standing is what the player parts must know about the room. They get it in notices, and in the brief (game.Brief) when they catch up.
type standing struct {
	Run            int64
	Seq            int // grows with each standing
	Phase          phase
	Q, Of, Choices int
	Span           time.Duration // the whole time of question Q
	Left           time.Duration // until it closes for a player with the largest delay; negative when it has closed
	Slack          time.Duration // how much longer the room waits, at most, for players who got the question late
	BriefedAt      int64         `msgpack:",omitempty"` // only in a brief: when it was made, in Unix milliseconds of this cluster
	Keys           []byte        // of the questions that have a result, see answerKeyOf
	Gaps           []gap         `msgpack:",omitempty"`
	Banned         banList       `msgpack:",omitempty"`
	Payouts        []payout      `msgpack:",omitempty"`
	Islands        string        `msgpack:",omitempty"` // those that the last count had; the players of the others are out
	IsClosedEarly  bool          `msgpack:",omitempty"`
	IsAtStake      bool          `msgpack:",omitempty"` // there is a prize, and no further question follows
	IsLate         bool          `msgpack:",omitempty"` // only in an answer to one part: its player joined a strict show after the start
	Rules
}

// gap names the players that the count of a question lacks. For them the question is void.
type gap struct {
	Q         int
	Uncounted game.Uncounted
}

// payout says which finalists of a run have won.
type payout struct {
	Run, Share int64
	Cutoff     int32 // the lowest score that wins. Before the approval: that may still win
	IsApproved bool
	Banned     banList
	Uncounted  game.Uncounted // they have no share, because the prize was divided without them
}

// banList has names, each followed by a space. Every part decodes it with every notice, which is cheaper for one text than for a list.
type banList string

const maxBans = 100

func (b banList) contains(player string) bool { return b != "" && slices.Contains(b.names(), player) }

func (b banList) names() []string { return strings.Fields(string(b)) }

// A run has these tally rounds:
//   - One for each question. The slot is the choice. A player who answers and then forfeits also counts in the slot choice+MaxChoices.
//   - "in" has the scores of the members who are still in. Without points all scores are 0.
//   - "win" has the same at the end.
//   - "owed" counts the finalists whose prize is not settled, and the rows on their way to a ledger.
func roundName(run int64, name string) string { return strconv.FormatInt(run, 36) + "/" + name }

// The slots of the round "owed".
const (
	prizeSlot = iota
	rowSlot
)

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
	return game.Encode(choice{Q: seen.Question.Q, Choice: n - 1}), nil
}
