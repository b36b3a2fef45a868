package trivia

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"

	"gamed/game"
)

// Limits of a show. Pauses are in seconds.
const (
	MaxChoices   = 8
	DefaultPause = 3
)

// The kinds of show.
const (
	Elimination = "elimination" // a wrong or missing answer costs a life, and the last players share the prize
	Points      = "points"      // a correct answer earns from 1,000 points (instant) down to 500 (at the deadline)
)

// Question is one question of a show.
type Question struct {
	Text    string   `msgpack:",required"`
	Choices []string `limit:"2..8"`
	Answer  int      `msgpack:",optional"` // index of the correct choice, from 0
	Seconds float64  `limit:"0.5..120"`    // how long it is open

	Answers     []int  `msgpack:",omitempty"`                // instead of Answer: each of these choices is correct
	IsPoll      bool   `msgpack:"poll,omitempty"`            // no choice is correct or wrong
	Picture     string `msgpack:",omitempty" limit:"..2000"` // a URL
	Alt         string `msgpack:",omitempty" limit:"..500"`  // describes the picture to players who cannot see it
	Explanation string `msgpack:",omitempty" limit:"..2000"` // shown with the result
}

// Show is the payload of the host's event "open".
type Show struct {
	Questions []Question `limit:"1.."`
	Prize     int64      `msgpack:",required" limit:"0..9007199254740992"` // the winners share it
	Pause     float64    `limit:"0..60"`                                   // seconds between a result and the next question
	Title     string     `msgpack:",omitempty" limit:"..200"`
	Rules
	Pace
	Access
	Style
}

// Rules are the options of a show. The zero value is an elimination without extra lives.
type Rules struct {
	Kind   string  `msgpack:",omitempty"`               // "" is Elimination
	Lives  int     `msgpack:",omitempty" limit:"0..99"` // in an elimination: the number of extra lives
	Places int     `msgpack:",omitempty" limit:"0..50"` // with points: how many top players share the prize; 0 means 1
	Delay  float64 `msgpack:",omitempty" limit:"0..60"` // seconds by which a player's video may be late

	RewardsSpeed  bool `msgpack:"speed,omitempty"`    // score by speed despite a Delay, which a cheater can exploit
	IsManual      bool `msgpack:"manual,omitempty"`   // the host calls next after each result
	NeedsApproval bool `msgpack:"approval,omitempty"` // the prize is paid when the host has called approve
	HasPages      bool `msgpack:"pages,omitempty"`    // the room pushes the event "stage", which the web pages need
	HasExport     bool `msgpack:"export,omitempty"`   // the players' answers are kept for export
	IsFlat        bool `msgpack:"flat,omitempty"`     // every correct answer gives 1,000 points
	HasLobby      bool `msgpack:"lobby,omitempty"`    // the room lists the newest names, namesakes get tags, and winners get claim codes
	HasFilter     bool `msgpack:"filter,omitempty"`   // nicknames with common insults are rejected

	BlockedWords string `msgpack:",omitempty" limit:"..500"` // comma-separated words to reject too; "*word*" also matches inside a word
}

// requiresFullAttendance reports whether the show is "strict": a player who comes after the start only watches. Otherwise only the missed
// questions count against a player.
func (r Rules) requiresFullAttendance() bool { return r.Kind != Points && r.Lives == 0 && !r.HasPages }

func (r Rules) hasFlatPoints() bool {
	return r.Kind == Points && (r.IsFlat || r.Delay > 0 && !r.RewardsSpeed)
}

// pointsForAnswer returns the points for a correct answer, given the time it took and the question's time limit.
func (r Rules) pointsForAnswer(took, span time.Duration) int32 {
	switch {
	case r.Kind != Points:
		return 0
	case r.hasFlatPoints():
		return 1000
	}
	return int32(1000 - 500*took/max(span, 1))
}

// Payload returns the show as the payload of the event "open".
func (s Show) Payload() game.Payload { return game.Encode(s) }

// ReadShow decodes and checks the payload of the event "open".
func ReadShow(p game.Payload) (Show, error) {
	var list struct {
		Questions []game.Payload
		Grace     *float64 // an explicit 0 must not select the default
	}
	_ = p.Decode(&list) // the second Decode reports the error
	for i, raw := range list.Questions {
		if err := CheckQuestion(raw); err != nil {
			return Show{}, fmt.Errorf("question %d: %w", i+1, err)
		}
	}

	s := Show{Pause: DefaultPause}
	switch err := p.Decode(&s); {
	case err != nil:
		return s, err
	case s.Kind != "" && s.Kind != Elimination && s.Kind != Points:
		return s, fmt.Errorf("kind %.20q: want %s or %s", s.Kind, Elimination, Points)
	case s.Kind == Points && s.Lives > 0:
		return s, errors.New("lives: a show with points eliminates nobody, so it cannot have lives: remove lives, or change kind")
	case s.Kind != Points && s.RewardsSpeed:
		return s, errors.New(`speed: only a show with points rewards fast answers: set "kind" to "points", or remove "speed"`)
	case s.IsFlat && s.RewardsSpeed:
		return s, errors.New(`speed: cannot be combined with "flat", which gives all correct answers the same points: remove one of the two`)
	case list.Grace != nil && !isValidGrace(*list.Grace):
		return s, fmt.Errorf("grace is %v: want 0.3 to 2 seconds", s.Grace)
	case s.Reading > 0 && !s.HasPages:
		return s, errors.New(`read: only the web pages show a question before its choices: set "pages", or remove "read"`)
	case s.Kind != Points && s.Places > 0:
		return s, errors.New(`places: only a show with points ranks its winners: set "kind" to "points", or remove "places"`)
	}

	err := cmp.Or(s.validate(), s.checkColor())
	return s, err
}

// CheckQuestion validates an encoded question.
func CheckQuestion(raw game.Payload) error {
	var q Question
	var explicit struct{ Answer *int }
	if err := errors.Join(raw.Decode(&q), raw.Decode(&explicit)); err != nil {
		return err
	}
	if explicit.Answer == nil && len(q.Answers) == 0 && !q.IsPoll {
		return errors.New("answer is missing: the index of the correct choice, from 0")
	}
	_, err := answerKeyOf(q.Right(), len(q.Choices))
	return err
}

// Right returns the correct choices.
func (q Question) Right() []int {
	switch {
	case q.IsPoll:
		return nil
	case len(q.Answers) > 0:
		return q.Answers
	}
	return []int{q.Answer}
}

// answerKeyOf returns an answer key: a bit for each correct choice. A question with the key 0 counts for nobody.
func answerKeyOf(right []int, choices int) (key byte, err error) {
	for _, choice := range right {
		if choice < 0 || choice >= choices {
			return 0, errors.New("answer: want the index of a choice, from 0")
		}
		key |= 1 << choice
	}
	return key, nil
}

func seconds(s float64) time.Duration { return time.Duration(math.Round(s*1000)) * time.Millisecond }
