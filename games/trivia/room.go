package trivia

import (
	"strconv"
	"time"

	"gamed/game"
	"gamed/protocol"
)

type phase int

const (
	lobby    phase = iota
	asking         // a question is open
	counting       // its tally is being collected
	showing        // its result is announced
	judging        // the winners are being counted
	paying
	over
)

// phaseNames are the phases as clients see them.
var phaseNames = [...]string{"lobby", "question", "question", "result", "result", "result", "over"}

type room struct {
	Run         int64 // identifies a show from open to winners; 0: none was opened
	Phase       phase
	Q, Of       int // the question asked last, from 1, and the number of questions
	Question    Question
	Closes      time.Time
	Answers     []int
	Alive       int64
	Prize       int64
	Winners     winners
	Pause, Poll time.Duration
}

type asked struct {
	Q, Of   int
	Text    string
	Choices []string
	Left    time.Duration `msgpack:"closes_in_ms"`
}

type result struct {
	Q, Answer int
	Counts    []int64
	Alive     int64
}

type winners struct {
	Count, Share int64
	Names        []string
}

// questions is a table, so that a join does not encode the whole show.
func questions(c *game.RoomContext) game.Table[Question] {
	return game.TableOf[Question](c, "questions")
}

func (r room) isRunning() bool { return r.Phase != lobby && r.Phase != over }

func (r *room) open(c *game.RoomContext, in game.Payload) (out struct{ Questions int }, err error) {
	show, err := ReadShow(in)
	if err != nil {
		return out, err
	}
	if r.isRunning() {
		return out, game.Refuse(protocol.CodeConflict, "a show is under way")
	}
	*r = room{Run: max(r.Run+1, c.Now().UnixNano()), Of: len(show.Questions), Prize: show.Prize, Pause: seconds(show.Pause), Poll: payPoll}
	for i, q := range show.Questions {
		questions(c).Put(strconv.Itoa(i+1), q)
	}
	r.enter(c, lobby)
	out.Questions = r.Of
	return out, nil
}

func (r *room) start(c *game.RoomContext, _ game.None) (game.None, error) {
	if r.Phase != lobby || r.Run == 0 {
		return game.None{}, game.Refuse(protocol.CodeConflict, "there is no show in the lobby: open one")
	}
	r.ask(c)
	return game.None{}, nil
}

// enter begins a phase and tells the player parts.
func (r *room) enter(c *game.RoomContext, p phase) {
	r.Phase = p
	standingNotice.Notify(c, r.standing(c))
	r.setExpiry(c)
}

func (r *room) ask(c *game.RoomContext) {
	r.Q++
	r.Question, _ = questions(c).Get(strconv.Itoa(r.Q))
	open := seconds(r.Question.Seconds)
	r.Closes = c.Now().Add(open)
	r.enter(c, asking)
	questionPush.Broadcast(c, r.asked(c))
	if c.Len() >= largeShow { // busy nodes need longer than grace. The result of Peek shows when all parts have the question
		c.Peek(round(r.Run, strconv.Itoa(r.Q)))
		open += maxDelay
	}
	c.After("close", open+grace)
}

func (r *room) close(c *game.RoomContext) {
	r.Phase = counting
	c.Collect(round(r.Run, strconv.Itoa(r.Q)))
}

func (r *room) next(c *game.RoomContext) {
	if r.Alive > 0 && r.Q < r.Of {
		r.ask(c)
		return
	}
	r.enter(c, judging)
	c.Collect(round(r.Run, "win"))
}

func (r *room) poll(c *game.RoomContext) { c.Peek(round(r.Run, "owed")) }

func (r *room) tallied(c *game.RoomContext, t game.Tally) {
	switch {
	case t.Round == round(r.Run, "win"):
		r.Winners = winners{Count: t.Slots[0], Names: t.Names}
		if r.Winners.Count > 0 {
			r.Winners.Share = r.Prize / r.Winners.Count
		}
		r.enter(c, paying)
		r.awaitPayments(c, r.Winners.Share > 0)
	case t.Round == round(r.Run, "owed"):
		r.awaitPayments(c, t.Slots[0] > 0)
	case t.IsFinal:
		right := r.Question.Answer
		r.Answers, r.Alive = append(r.Answers, right), t.Slots[right]-t.Slots[right+MaxChoices]
		resultPush.Broadcast(c, result{r.Q, right, t.Slots[:len(r.Question.Choices)], r.Alive})
		r.enter(c, showing)
		c.After("next", r.Pause)
	case r.Phase == asking && t.Round == round(r.Run, strconv.Itoa(r.Q)): // the question's time counts from now
		c.After("close", min(seconds(r.Question.Seconds), r.Closes.Sub(c.Now())+maxDelay)+grace)
	}
}

// awaitPayments announces the winners when their accounts have the prize.
func (r *room) awaitPayments(c *game.RoomContext, isOwed bool) {
	if isOwed {
		c.After("poll", r.Poll)
		r.Poll = min(2*r.Poll, payPollMax)
		return
	}
	winnersPush.Broadcast(c, r.Winners)
	r.enter(c, over)
}

// join puts a player who comes after the start into the group of this run's latecomers.
func (r *room) join(c *game.RoomContext, _ game.None) error {
	if r.Q > 0 {
		c.SetGroup(c.Player(), round(r.Run, "late"))
	}
	r.setExpiry(c)
	return nil
}

// setExpiry keeps the room while it has members or a show is running.
func (r *room) setExpiry(c *game.RoomContext) {
	switch {
	case r.Run == 0: // there is no state to forget
	case c.Len() == 0 && !r.isRunning():
		c.ExpireAfter(forgetRoom)
	case c.Len() <= 1:
		c.ExpireAfter(0)
	}
}

// view is what the room tells the part of a player who joins.
type view struct {
	Standing standing
	Players  int
	Question *asked
	Offset   uint64
}

func (r room) view(c *game.RoomContext) view {
	v := view{Standing: r.standing(c), Players: c.Len(), Offset: c.Offset()}
	if r.Phase == asking {
		v.Question = new(r.asked(c))
	}
	return v
}

func (r room) standing(c *game.RoomContext) standing {
	left, isLate := max(r.Closes.Sub(c.Now()), 0), c.Group(c.Player()) == round(r.Run, "late")
	return standing{r.Run, r.Phase, r.Q, len(r.Question.Choices), left, r.Answers, r.Winners.Share, isLate}
}

func (r room) asked(c *game.RoomContext) asked {
	return asked{r.Q, r.Of, r.Question.Text, r.Question.Choices, max(r.Closes.Sub(c.Now()), 0)}
}

// replay gives a reconnecting client the time that is left now. Only the newest push can be an open question.
func (r room) replay(c *game.RoomContext, old asked, isNewest bool) asked {
	if isNewest {
		return r.asked(c)
	}
	old.Left = 0
	return old
}
