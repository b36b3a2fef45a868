package trivia

import (
	"fmt"
	"math"
	"time"

	"gamed/game"
)

// Limits of a show. Pauses are in seconds.
const (
	MaxChoices   = 8
	MaxPause     = 60
	DefaultPause = 3
	MaxPrize     = 1 << 53
)

// Question is one question of a show.
type Question struct {
	Text    string   `msgpack:",required"`
	Choices []string `limit:"2..8"`
	Answer  int      `msgpack:",required"` // index of the right choice, from 0
	Seconds float64  `limit:"0.5..120"`    // how long it is open
}

// Show is what a host sends with open.
type Show struct {
	Questions []Question `limit:"1.."`
	Prize     int64      `msgpack:",required" limit:"0..9007199254740992"` // the winners share it
	Pause     float64    `limit:"0..60"`                                   // seconds between a result and the next question
}

// Payload returns the show as the payload of open.
func (s Show) Payload() game.Payload { return game.Encode(s) }

// ReadShow decodes and checks the payload of open.
func ReadShow(p game.Payload) (Show, error) {
	var list struct{ Questions []game.Payload }
	_ = p.Decode(&list) // the second Decode reports the error
	for i, raw := range list.Questions {
		var q Question
		if err := raw.Decode(&q); err != nil {
			return Show{}, fmt.Errorf("question %d: %w", i+1, err)
		} else if q.Answer < 0 || q.Answer >= len(q.Choices) {
			return Show{}, fmt.Errorf("question %d: answer: want the index of a choice, from 0", i+1)
		}
	}
	s := Show{Pause: DefaultPause}
	err := p.Decode(&s)
	return s, err
}

func seconds(s float64) time.Duration { return time.Duration(math.Round(s*1000)) * time.Millisecond }
