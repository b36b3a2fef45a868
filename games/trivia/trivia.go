// Package trivia is a live quiz show: a host asks, and everybody answers at the same time. The last players standing, or those with the
// most points, share the prize. docs/guides/shows.md explains it to hosts, and README.md lists the events of the topic "trivia:<show>".
//
// An answer never travels to the room. The player's own part (contestant.go) checks it and adds it to a tally. The room (room.go) asks the
// questions, publishes its standing to the parts, and collects the tallies. So a million answers are a million small messages on all nodes.
// The server closes a question, by a clock that stops during server faults (crowd.Round.Open). A part stores only its choices and times.
// Points and lives are derived from those and the standing (score.go), and the room reads ranks, names and the export with queries.
package trivia

import (
	"cmp"
	"embed"
	"errors"
	"io/fs"
	"strconv"
	"strings"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

const (
	maxExcused    = 2                      // a player whom faults left out of more questions cannot win an elimination
	longStoppage  = time.Minute            // after a longer outage the show pauses, and the host decides
	tallyTimeout  = 12 * time.Second       // how long a tally waits for another cluster, or for players whose replicas are all down
	peekEvery     = 500 * time.Millisecond // how often the room polls the number of answers, for the pages
	payoutPollMin = 200 * time.Millisecond // initial interval for polling the payouts; it backs off exponentially to payoutPollMax
	payoutPollMax = 2 * time.Second
	payoutTimeout = time.Minute   // after this, the winners are announced even if some prizes are still unpaid
	partExpiry    = 3 * time.Hour // after a player has left who cannot win any more
	roomExpiry    = 7 * 24 * time.Hour
)

//go:embed page
var page embed.FS

// Options configure the game. Package show adds the game together with its routes and commands.
type Options struct {
	// Prizes is the topic whose player part gets a winner's [Credit], in the message "credit". The default is "bank:". A prize that is
	// rejected, or whose game is not on the server, becomes a dead letter.
	Prizes string

	// HasPages makes the game serve its web pages. They need the routes of package show for QR codes, pictures and imports, so it is package
	// show that sets this option.
	HasPages bool

	// HasPINs gives each show with pages a PIN. The server needs the routes of package show for that.
	HasPINs bool
}

// Game is [New] without options, and so without pages.
func Game() game.Game { return New(Options{}) }

// New returns the trivia game. It panics if Prizes is not a valid topic.
func New(opt Options) game.Game {
	opt.Prizes = cmp.Or(opt.Prizes, "bank:")
	if !protocol.ValidTopic(opt.Prizes) {
		panic("trivia: Prizes is " + strconv.Quote(opt.Prizes) + `: want a topic such as "wallet:"`)
	}
	prizesGame, _, _ := strings.Cut(opt.Prizes, ":")

	var pages fs.FS
	if opt.HasPages {
		pages = page
	}

	show := game.RoomOf(
		onHost("open", opt.openShow),
		onHost("prepare", (*room).prepareShow),
		onHost("edit", (*room).editQuestion),
		game.Read("questions", room.readQuestions, game.Role("host")),
		onHost("upload", (*room).uploadChunk),
		game.OnDelivered(chunkMessage, (*room).acknowledgeChunk),
		game.OnDelivered(pinMessage, (*room).acceptPINOrRetry),
		onHost("start", (*room).startShow),
		onHost("next", (*room).advanceShow),
		onHost("pause", (*room).pauseShow),
		onHost("resume", (*room).resumeShow),
		onHost("close", (*room).closeQuestionEarly),
		onHost("skip", (*room).skipQuestion),
		onHost("correct", (*room).correctAnswerKey),
		onHost("ban", (*room).banPlayer),
		onHost("unban", (*room).unbanPlayer),
		onHost("banned", (*room).listBannedPlayers),
		onHost("rename", (*room).renamePlayer),
		onHost("lock", (*room).lockShow),
		onHost("style", (*room).setStyle),
		onHost("search", (*room).searchPlayers),
		crowd.OnQueryResult(searchQuery, (*room).replyWithMatches),
		onHost("finish", (*room).finishEarly),
		onHost("approve", (*room).approveWinners),
		onHost("abort", (*room).abortShow),
		onHost("give_up", (*room).excludeIsland),
		game.Read("status", room.readHostStatus, game.Role("host")),
		onHost("export", (*room).requestExportPage),
		crowd.OnQueryResult(rowsQuery, (*room).replyWithExportPage),
		crowd.OnQueryResult(scoresQuery, (*room).handleScores),
		crowd.OnQueryResult(namesQuery, (*room).handleNames),
		crowd.OnQueryResult(progressQuery, (*room).handleProgress),
		game.Read("stage", room.readStage, game.Anyone),
		game.OnDeliver(forgetMessage, (*room).forgetSender),
		game.OnDeliver(withheldMessage, (*room).handleWithheldShare),
		game.OnJoin((*room).handleJoin),
		game.OnLeave((*room).updateExpiry),
		game.View(room.buildJoinView),
		crowd.Standing(room.buildStanding),
		game.OnReplay(questionPush, room.refreshReplayedQuestion),
		game.OnReplay(stagePush, room.refreshReplayedStage),
		game.OnTimer("next", (*room).askNextOrCountFinalists),
		game.OnTimer("poll", (*room).pollTally),
		game.OnTimer("overdue", (*room).pauseIfOverdue),
		game.OnTimer("names", (*room).pollNames),
		crowd.OnTally((*room).handleTally, crowd.Timeout(tallyTimeout)),
		crowd.OnStoppage((*room).handleStoppage),
		game.Waits(room.describeWait),
		game.Upgrade(1, (*room).upgradeFromV1),
		crowd.Prize(room.largestPrize),
		crowd.LastPayout(room.lastPayout),
	)

	return crowd.Branched(game.Game{
		Name:     "trivia",
		HasTopic: func(id string) bool { return id != "" },
		Page:     pages,
		Guests:   []string{"join", "answer", "nick", "me", "best", "stage"},
		Needs:    []string{prizesGame},
		Pushes:   game.Pushes{questionPush, resultPush, winnersPush, stagePush},
		Room: func(id string) game.Room {
			switch {
			case strings.HasPrefix(id, ledgerPrefix):
				return ledgerRoom(id)
			case strings.HasPrefix(id, filePrefix):
				return fileRoom(id)
			case strings.HasPrefix(id, pinPrefix):
				return pinRoom(id)
			}
			return show(id)
		},
		PlayerParts: game.OutliveRoom,
		Player: game.PlayerOf(
			game.On("answer", (*contestant).handleAnswer, game.Members),
			game.On("nick", (*contestant).setNickname, game.Members),
			game.Read("me", contestant.readOwnStatus, game.Members),
			game.Read("best", contestant.readLeaderboard, game.Members),
			game.OnView(func(p *contestant, c *game.PlayerContext, v view) welcome {
				return p.enterAndBuildWelcome(c, v, opt.Prizes)
			}),
			game.OnClose((*contestant).withdrawNameIfErased),
			game.OnLeave((*contestant).handleLeave),
			crowd.OnStanding(func(p *contestant, c *game.PlayerContext, s *standing) { p.applyStanding(c, s, opt.Prizes) }),
			crowd.DerivedPushes(contestant.pushNews),
			crowd.OnQuery(scoresQuery, contestant.addScore),
			crowd.OnQuery(namesQuery, contestant.addName),
			crowd.OnQuery(progressQuery, contestant.addProgress),
			crowd.OnQuery(rowsQuery, contestant.addRow),
			crowd.OnQuery(searchQuery, contestant.addMatch),
			game.InPlay(func(p contestant) bool { return !p.IsJudged }), // eliminated players too: the clock waits for all members
			game.OnDelivered(creditMessage, (*contestant).onPrizeCredited),
			game.OnDelivered(withheldMessage, (*contestant).onWithholdingReported),
			game.Upgrade(1, (*contestant).upgradeFromV1),
		),
		TextCommands: []game.TextCommand{{Name: "answer", Usage: "<n>", Help: "the n-th choice of the open question, counted from 1",
			Event: "answer", Parse: parseAnswer}},
	})
}

const (
	questionPush  game.Event[asked]      = "question"
	resultPush    game.Event[result]     = "result"
	winnersPush   game.Event[winners]    = "winners"
	stagePush     game.Event[stage]      = "stage"
	verdictPush   game.Event[verdict]    = "verdict"
	mePush        game.Event[pushedSelf] = "me"
	creditMessage game.Event[Credit]     = "credit"

	scoresQuery   game.Event[int]         = "scores"   // the argument is room.RankedSeq
	namesQuery    game.Event[int64]       = "names"    // the argument is the run
	progressQuery game.Event[string]      = "progress" // the argument is the question's round
	rowsQuery     game.Event[pageRequest] = "rows"
	searchQuery   game.Event[search]      = "matches"
)

// standing is what the player parts must know about the room.
type standing struct {
	Run            int64
	At             int64 `msgpack:",omitempty"` // the server's time of the last result, see views.go
	Seq            int   // when the phase began, in Unix milliseconds on the clock of Run
	Phase          phase
	Q, Of, Choices int
	OpenedAt       int64  // of question Q, in Unix milliseconds; 0: it is not open
	Keys           []byte // the answer keys of the closed questions, see answerKeyOf
	Spans          durations
	Stoppages      durations `msgpack:",omitempty"`
	Gaps           gaps      `msgpack:",omitempty"`
	Banned         banList   `msgpack:",omitempty"`
	Payouts        []payout  `msgpack:",omitempty"`
	IsAtStake      bool      `msgpack:",omitempty"` // there is a prize, and no further question follows
	Gate           gate
	Renames        renameList `msgpack:",omitempty"`
	IsLocked       bool       `msgpack:",omitempty"`
	Board          *board     `msgpack:",omitempty"` // nil while there is none, or the host hides it
	Recounts       int        `msgpack:",omitempty"` // how often the count of the finalists was repeated

	Closings    durations     `msgpack:",omitempty"` // from the first gap on: when each question was counted, since the run opened
	ClockOffset time.Duration `msgpack:",omitempty"` // from the clock of Run to that of the player parts
	announced
	Rules
}

// announced describes the results that the audience has been told.
type announced struct {
	Results    int    `msgpack:",omitempty"` // how often the room has pushed a result, including corrections
	ShownKeys  []byte `msgpack:",omitempty"` // the answer keys as of the last push
	CorrectedQ int    `msgpack:",omitempty"` // the question of the last result, if the host has corrected it
	RankedSeq  int    `msgpack:",omitempty"` // a leaderboard with a lower Seq is outdated
}

// durations has one duration for each question. It may be shorter than the list of questions: the missing entries count as 0.
type durations []time.Duration

func (d durations) ofQuestion(q int) time.Duration {
	if q < 1 || q > len(d) {
		return 0
	}
	return d[q-1]
}

// gaps lists the players whom a fault has left out of the questions' tallies. They are excused: these questions do not count for them.
type gaps []gap

// gap describes which players are missing from the tally of question Q. Its list of counted clusters, Uncounted.Islands, also applies to
// the later questions, up to the next gap.
type gap struct {
	Q         int
	Uncounted crowd.Uncounted
}

func (list gaps) ofQuestion(q int) (u crowd.Uncounted) {
	for _, g := range list {
		if g.Q == q {
			return g.Uncounted
		} else if g.Q < q {
			u.Islands = g.Uncounted.Islands
		}
	}
	return u
}

// banList has names, each followed by a space.
type banList string

const maxBans = 100

func (b banList) contains(player string) bool {
	return b != "" && (strings.HasPrefix(string(b), player+" ") || strings.Contains(string(b), " "+player+" "))
}

func (b banList) without(player string) banList {
	return banList(strings.Replace(" "+string(b), " "+player+" ", " ", 1)[1:])
}

func (b banList) names() []string { return strings.Fields(string(b)) }

// roundName returns the name of a crowd.Round. A run, one show from opening to payout, has these rounds:
//   - One for each question. It has a counter (slot) for each choice.
//   - "win" has the scores of the finalists. Without points all scores are 0. Recounts are "win1", "win2" and so on.
//   - "owed" counts the finalists whose prize is not settled.
func roundName(run int64, name string) string { return strconv.FormatInt(run, 36) + "/" + name }

// The slots of the round "owed".
const (
	prizeSlot   = iota
	_           // version 0.1 has counted rows here
	refusedSlot // prizes that have become dead letters
)

func parseAnswer(args string, mem game.TextHistory) (game.Payload, error) {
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
