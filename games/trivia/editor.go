package trivia

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"

	"gamed/game"
	"gamed/protocol"
	"gamed/protocol/payload"
)

// This file has the events of the editor on the host's page.

// Limits of Preparation.Warnings.
const (
	MaxWarnings     = 100
	MaxWarningBytes = 400
)

const questionsPerPage = 50 // a reply is limited to 4,090 values

// Preparation is the payload of prepare. It tells the host's page how to open the next show.
type Preparation struct {
	Settings game.Payload `msgpack:",omitempty"`                // a Show, whose questions are ignored; none: those of the last open
	Seconds  float64      `msgpack:",omitempty" limit:"0..120"` // for questions without a time limit; 0: the default
	Warnings []string     `msgpack:",omitempty" limit:"..100"`  // about the import of the open show's questions
	Source   string       `msgpack:",omitempty" limit:"..64"`   // a hash of the last command's file and flags; "": unchanged
}

func preparations(c *game.RoomContext) game.Table[Preparation] {
	return game.TableOf[Preparation](c, "preparation")
}

// ReadSettings is [ReadShow] for a show that has no questions yet.
func ReadSettings(p game.Payload) (Show, error) {
	fields := map[string]game.Payload{}
	if err := p.Decode(&fields); err != nil {
		return Show{}, err
	}

	fields["questions"] = game.Encode([]Question{{Text: "?", Choices: []string{"a", "b"}, Seconds: 1}})
	show, err := ReadShow(game.Encode(fields))
	show.Questions = nil
	return show, err
}

// prepareShow also claims an unused show name for the caller and the hosts in the settings.
func (r *room) prepareShow(c *game.RoomContext, in Preparation) (none game.None, _ error) {
	if slices.ContainsFunc(in.Warnings, func(text string) bool { return len(text) > MaxWarningBytes }) {
		return none, fmt.Errorf("warnings: want at most %d bytes in each", MaxWarningBytes)
	}

	old, _ := preparations(c).Get("")
	in.Source = cmp.Or(in.Source, old.Source)
	if len(in.Settings) == 0 {
		in.Settings = old.Settings
	} else {
		settings, err := ReadSettings(in.Settings)
		if err = cmp.Or(err, c.CheckPrize(settings.Prize)); err != nil {
			return none, err
		}
		in.Settings = settings.Payload()
		r.claimUnopenedShow(c, settings)
	}

	preparations(c).Put("", in)
	r.expireIfUnopened(c)
	return none, nil
}

func (r *room) claimUnopenedShow(c *game.RoomContext, settings Show) {
	r.Owner = cmp.Or(r.Owner, c.Player())
	if r.Run == 0 && r.Owner == c.Player() {
		r.Title = settings.Title
		r.Access = settings.Access
	}
}

func (r *room) expireIfUnopened(c *game.RoomContext) {
	if r.Run == 0 {
		c.ExpireAfter(roomExpiry)
	}
}

// rememberSettings lets the next show begin with the options of this one.
func rememberSettings(c *game.RoomContext, show Show) {
	show.Questions = nil
	old, _ := preparations(c).Get("")
	preparations(c).Put("", Preparation{Settings: show.Payload(), Seconds: old.Seconds, Source: old.Source})
}

func (r room) listQuestions(c *game.RoomContext) []Question {
	list := make([]Question, r.Of)
	for i := range list {
		list[i], _ = questions(c).Get(strconv.Itoa(i + 1))
	}
	return list
}

type questionsRequest struct {
	After int `msgpack:",optional" limit:"0.."` // number of questions to skip
}

type questionsPage struct {
	Preparation
	Version   string
	Of        int
	Questions []Question
}

// questionsVersion identifies the current list of questions. It changes whenever a show is opened or a question is edited.
func (r room) questionsVersion() string { return r.tallyRoundName(strconv.Itoa(r.Edits)) }

func (r room) readQuestions(c *game.RoomContext, in questionsRequest) (questionsPage, error) {
	if err := r.checkHost(c); err != nil {
		return questionsPage{}, err
	}

	preparation, _ := preparations(c).Get("")
	list := firstN(questionsPerPage, r.listQuestions(c)[min(in.After, r.Of):])
	return questionsPage{Preparation: preparation, Version: r.questionsVersion(), Of: r.Of, Questions: list}, nil
}

type questionEdit struct {
	Version  string       // the version that the host sees, so that a double click cannot remove two questions
	Q        int          `limit:"1.."`          // one past the last question appends a new one
	Question game.Payload `msgpack:",omitempty"` // none: question Q is removed
}

// editQuestion changes a question that has not been asked. The parts learn the new number of questions when the room next publishes its
// standing.
func (r *room) editQuestion(c *game.RoomContext, in questionEdit) (none game.None, _ error) {
	c.Audit("question %d", in.Q)
	switch {
	case r.Run == 0 || r.Phase >= judging || r.IsFinishing:
		return none, game.Refuse(protocol.CodeConflict, "no question will be asked any more: open a show")
	case in.Version != r.questionsVersion():
		return none, game.Refuse(protocol.CodeConflict, "the questions have changed meanwhile: look at them again")
	case in.Q <= r.Q:
		return none, game.Refuse(protocol.CodeTooLate, "question %d has been asked", in.Q)
	}

	list, err := in.applyTo(r.listQuestions(c))
	if err != nil {
		return none, err
	}
	for q := in.Q; q <= len(list); q++ {
		questions(c).Put(strconv.Itoa(q), list[q-1])
	}

	if r.Phase == lobby { // a running show must not wait for the store
		c.Durable()
	}
	r.Edits++
	r.Of = len(list)
	r.Asked.Of = r.Of
	r.broadcastStage(c)
	return none, nil
}

func (e questionEdit) applyTo(list []Question) ([]Question, error) {
	isRemoval := len(e.Question) == 0
	switch {
	case e.Q > len(list)+1, isRemoval && e.Q > len(list):
		return nil, fmt.Errorf("q: the question number is out of range: the show has %d questions", len(list))
	case isRemoval && len(list) == 1:
		return nil, game.Refuse(protocol.CodeConflict, "a show needs a question: add another one first")
	case isRemoval:
		return slices.Delete(list, e.Q-1, e.Q), nil
	}

	var question Question
	if err := cmp.Or(CheckQuestion(e.Question), e.Question.Decode(&question)); err != nil {
		return nil, err
	}

	list = setAt(list, e.Q-1, question)
	if all := game.Encode(list); len(all) > protocol.MaxFrameIn || payload.Payload(all).Check() != nil {
		return nil, game.Refuse(protocol.CodeConflict, "the show is full: remove or shorten a question")
	}
	return list, nil
}
