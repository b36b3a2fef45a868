// Command quiz is a server for a quiz with a crowd: questions, points, a leaderboard and a rematch. docs/guides/crowd-quiz.md explains it.
//
// The room asks the questions, and handles no answer. Each player part stores its own answers, and derives its points from the standing.
package main

import (
	"embed"
	"maps"
	"slices"
	"time"

	"gamed"
	"gamed/game"
	"gamed/game/crowd"
	"gamed/loadtest/loadcmd"
	"gamed/protocol"
)

const (
	answerTime = 10 * time.Second
	resultTime = 3 * time.Second
	boardSize  = 10
	choices    = 4
)

type question struct {
	Text    string
	Choices [choices]string
	Correct int
	Points  int32
}

var questions = []question{
	{Text: "Which planet is the largest?", Choices: [...]string{"Mars", "Jupiter", "Saturn", "Venus"}, Correct: 1, Points: 100},
	{Text: "How many edges has a cube?", Choices: [...]string{"6", "8", "10", "12"}, Correct: 3, Points: 200},
	{Text: "Which metal has the symbol Sn?", Choices: [...]string{"Tin", "Silver", "Zinc", "Lead"}, Correct: 0, Points: 400},
}

const (
	progressPush game.Event[progress]  = "progress"
	scorePush    game.Event[score]     = "score"
	pointsQuery  game.Event[game.None] = "points"
)

//go:embed page
var page embed.FS

var quiz = game.Game{
	Name:   "quiz",
	Page:   page,
	Guests: []string{"join", "rename", "answer", "score"},
	Pushes: game.Pushes{progressPush, scorePush},
	Room: game.RoomOf(
		game.On("start", (*match).start, game.Role("host")),
		game.OnTimer("ask", (*match).ask),
		game.OnTimer("peek", (*match).peek),
		crowd.OnTally((*match).count),
		crowd.OnQueryResult(pointsQuery, (*match).rank),
		crowd.Standing(func(m match, _ *game.RoomContext) match { return m }),
		game.Sync(match.view),
	),
	PlayerParts: game.EndWithRoom,
	Player: game.PlayerOf(
		game.On("rename", (*contestant).rename, game.Members),
		game.On("answer", (*contestant).answer, game.Members),
		game.Read("score", contestant.readScore, game.Members),
		crowd.OnQuery(pointsQuery, contestant.report),
		crowd.DerivedPushes(contestant.pushScore),
	),
}

func main() {
	gamed.MainWith(gamed.Options{Games: []game.Game{quiz}, Extensions: []gamed.Extension{loadcmd.New(fullHouse)}})
}

type phase string

const (
	waiting phase = ""
	asking  phase = "asking"
	ranking phase = "ranking"
	showing phase = "showing"
	over    phase = "over"
)

// match is the room's state, and also its standing.
type match struct {
	Phase    phase
	Question int    // the index of the question that was asked last
	Round    string // the round that counts its answers
	Results  []result
	Best     []crowd.Scored
	Ranking  crowd.Ranking
}

// result describes a question that has closed.
type result struct {
	Round   string
	Correct int
	Points  int32
	Counts  [choices]int64
}

// start begins a match or a rematch. Its rounds get new names, so earlier answers do not count, and no player part has to be reset.
func (m *match) start(c *game.RoomContext, _ game.None) (game.None, error) {
	if m.Phase != waiting && m.Phase != over {
		return game.None{}, game.Refuse(protocol.CodeConflict, "a match is running")
	}

	*m = match{}
	m.ask(c)
	c.ExpireAfter(24 * time.Hour)
	return game.None{}, nil
}

func (m *match) ask(c *game.RoomContext) {
	round := crowd.NewRound(c)
	round.Open(answerTime)
	m.Round = round.Name()
	m.Question = len(m.Results)
	m.enter(c, asking)
	m.peek(c)
}

func (m *match) enter(c *game.RoomContext, next phase) {
	m.Phase = next
	crowd.PublishStanding(c)
}

func (m *match) peek(c *game.RoomContext) {
	if m.Phase == asking {
		crowd.RoundOf(c, m.Round).Peek()
		c.After("peek", time.Second)
	}
}

type progress struct {
	Answers int64
	Seconds int
}

// count handles the tally of a question. The correct answer leaves the room only now, when no node accepts an answer any more.
func (m *match) count(c *game.RoomContext, t crowd.Tally) {
	if !t.IsFinal {
		broadcastProgress(c, t)
		return
	}

	q := questions[m.Question]
	m.Results = append(m.Results, result{Round: t.Round, Correct: q.Correct, Points: q.Points, Counts: [choices]int64(t.Slots[:])})
	m.enter(c, ranking)
	crowd.Query(c, pointsQuery, game.None{})
}

func broadcastProgress(c *game.RoomContext, t crowd.Tally) {
	status := crowd.RoundOf(c, t.Round).Status()
	if !status.IsOpen { // the final tally has overtaken this peek
		return
	}

	now := progress{Seconds: int(max(status.Left, 0).Round(time.Second).Seconds())}
	for _, count := range t.Slots {
		now.Answers += count
	}
	c.Broadcast(progressPush, now, game.Droppable())
}

// rank stores the leaderboard, and schedules the next question.
func (m *match) rank(c *game.RoomContext, _ game.None, sum crowd.QueryResult) {
	m.Best = sum.Best[:min(len(sum.Best), boardSize)]
	m.Ranking = sum.Ranking
	if len(m.Results) == len(questions) {
		m.enter(c, over)
		return
	}

	m.enter(c, showing)
	c.AfterPlay("ask", resultTime)
}

// view is what all clients see.
type view struct {
	Phase   phase
	Round   string
	Text    string
	Choices []string
	Results []result
	Best    []crowd.Scored
}

func (m match) view(*game.RoomContext) view {
	if m.Phase == waiting {
		return view{}
	}
	q := questions[m.Question]
	return view{Phase: m.Phase, Round: m.Round, Text: q.Text, Choices: q.Choices[:], Results: m.Results, Best: m.Best}
}

// contestant is the state of a player part.
type contestant struct {
	Nickname string
	Choices  map[string]int // by round
}

type renaming struct {
	Nickname string `limit:"1..60"` // in bytes
}

func (p *contestant) rename(_ *game.PlayerContext, in renaming) (game.None, error) {
	p.Nickname = in.Nickname
	return game.None{}, nil
}

type answer struct {
	Round  string
	Choice int `limit:"0..3"`
}

func (p *contestant) answer(c *game.PlayerContext, in answer) (game.None, error) {
	m := crowd.ReadStanding[match](c)
	if in.Round != m.Round && crowd.CatchUp(c) {
		return game.None{}, nil // the server runs this call again with the current standing
	}
	if _, hasAnswered := p.Choices[in.Round]; hasAnswered {
		return game.None{}, game.Refuse(protocol.CodeConflict, "you have answered this question")
	}
	if m.Phase != asking || in.Round != m.Round || !crowd.Add(c, m.Round, in.Choice, 1) {
		return game.None{}, game.Refuse(protocol.CodeTooLate, "this question is not open")
	}

	maps.DeleteFunc(p.Choices, func(round string, _ int) bool { // the answers of earlier matches would pile up
		return !slices.ContainsFunc(m.Results, func(r result) bool { return r.Round == round })
	})
	p.Choices[in.Round] = in.Choice
	return game.None{}, nil
}

func (p contestant) points(m *match) (points int32) {
	for _, r := range m.Results {
		if choice, hasAnswered := p.Choices[r.Round]; hasAnswered && choice == r.Correct {
			points += r.Points
		}
	}
	return points
}

func (p contestant) report(c *game.PlayerContext, _ game.None, sum crowd.Accumulator) {
	sum.AddScore(p.points(crowd.ReadStanding[match](c)), p.Nickname)
}

// score is a player's own result. Players with equal points share a rank.
type score struct {
	Round  string
	Points int32
	Rank   int
}

func (p contestant) score(m *match) score {
	points := p.points(m)
	return score{Round: m.Round, Points: points, Rank: m.Ranking.Above(points) + 1}
}

// readScore serves a page that has been reloaded, and so has missed the last push.
func (p contestant) readScore(c *game.PlayerContext, _ game.None) (score, error) {
	return p.score(crowd.ReadStanding[match](c)), nil
}

func (p contestant) pushScore(c *game.PlayerContext, _, now *match) {
	if now.Phase == showing || now.Phase == over {
		c.Push(scorePush, p.score(now))
	}
}
