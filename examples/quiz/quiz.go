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
		game.OnTally((*match).count),
		game.OnQueryResult(pointsQuery, (*match).rank),
		game.Standing(func(m match, _ *game.RoomContext) match { return m }),
		game.Sync(match.view),
	),
	PlayerParts: game.EndWithRoom,
	Player: game.PlayerOf(
		game.On("rename", (*contestant).rename, game.Members),
		game.On("answer", (*contestant).answer, game.Members),
		game.Read("score", contestant.readScore, game.Members),
		game.OnQuery(pointsQuery, contestant.report),
		game.DerivedPushes(contestant.pushScore),
	),
}

func main() {
	gamed.MainWith(gamed.Options{Games: []game.Game{quiz}, Extensions: []gamed.Extension{loadcmd.New(crowd)}})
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
	Best     []game.Scored
	Ranking  game.Ranking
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
	round := c.NewRound()
	round.Open(answerTime)
	m.Round = round.Name()
	m.Question = len(m.Results)
	m.enter(c, asking)
	m.peek(c)
}

func (m *match) enter(c *game.RoomContext, next phase) {
	m.Phase = next
	c.PublishStanding()
}

func (m *match) peek(c *game.RoomContext) {
	if m.Phase == asking {
		c.Round(m.Round).Peek()
		c.After("peek", time.Second)
	}
}

type progress struct {
	Answers int64
	Seconds int
}

// count handles the tally of a question. The correct answer leaves the room only now, when no node accepts an answer any more.
func (m *match) count(c *game.RoomContext, t game.Tally) {
	if !t.IsFinal {
		broadcastProgress(c, t)
		return
	}

	q := questions[m.Question]
	m.Results = append(m.Results, result{Round: t.Round, Correct: q.Correct, Points: q.Points, Counts: [choices]int64(t.Slots[:])})
	m.enter(c, ranking)
	c.Query(pointsQuery, game.None{})
}

func broadcastProgress(c *game.RoomContext, t game.Tally) {
	status := c.Round(t.Round).Status()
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
func (m *match) rank(c *game.RoomContext, _ game.None, sum game.QueryResult) {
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
	Best    []game.Scored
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
	m := game.ReadStanding[match](c)
	if in.Round != m.Round && c.CatchUp() {
		return game.None{}, nil // the server runs this call again with the current standing
	}
	if _, hasAnswered := p.Choices[in.Round]; hasAnswered {
		return game.None{}, game.Refuse(protocol.CodeConflict, "you have answered this question")
	}
	if m.Phase != asking || in.Round != m.Round || !c.Round(m.Round).Add(in.Choice, 1) {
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

func (p contestant) report(c *game.PlayerContext, _ game.None, sum game.Accumulator) {
	sum.AddScore(p.points(game.ReadStanding[match](c)), p.Nickname)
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
	return p.score(game.ReadStanding[match](c)), nil
}

func (p contestant) pushScore(c *game.PlayerContext, _, now *match) {
	if now.Phase == showing || now.Phase == over {
		c.Push(scorePush, p.score(now))
	}
}
