package showfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"io"
	"math/rand/v2"
	"slices"

	"gamed/games/trivia"
)

// jsonShow has the keys of the event open, and those of Open Trivia DB. A file may also be only the list of questions.
type jsonShow struct {
	Questions, Results       []json.RawMessage
	Prize                    int64
	Pause, Delay             float64
	Title, Kind              string
	Lives, Places            int
	Manual, Approval, Export bool
	Pages, Speed             bool
	ResponseCode             int `json:"response_code"`
}

type jsonQuestion struct {
	Text, Picture, Explanation string
	Choices                    []string
	Answer                     *int
	Answers                    []int
	Seconds                    float64
	Poll                       bool
}

// parseJSON is stricter than the server: a misspelt key is an error.
func parseJSON(b []byte) (trivia.Show, error) {
	f := jsonShow{Pause: trivia.DefaultPause}
	var v any = &f
	if bytes.HasPrefix(bytes.TrimSpace(b), []byte("[")) {
		v = &f.Questions
	}
	if offset, err := decodeStrict(b, v); err != nil {
		return trivia.Show{}, fmt.Errorf("line %d: %w", lineNumberAt(b, offset), err)
	}

	s := trivia.Show{Prize: f.Prize, Pause: f.Pause, Title: f.Title, Rules: trivia.Rules{
		Kind: f.Kind, Lives: f.Lives, Places: f.Places, Delay: f.Delay, RewardsSpeed: f.Speed,
		IsManual: f.Manual, NeedsApproval: f.Approval, HasPages: f.Pages, HasExport: f.Export,
	}}
	list := f.Questions
	parse := parseOwnQuestion
	if len(f.Results) > 0 {
		list = f.Results
		parse = parseOpenTriviaQuestion
	}

	at := 0
	for i, raw := range list {
		at += bytes.Index(b[at:], raw)
		q, err := parse(raw)
		if err != nil {
			return s, fmt.Errorf("line %d: question %d: %w", lineNumberAt(b, int64(at)), i+1, err)
		}
		s.Questions = append(s.Questions, q)
		at += len(raw)
	}
	return s, nil
}

// decodeStrict also returns where an error is.
func decodeStrict(b []byte, v any) (offset int64, err error) {
	dec := json.NewDecoder(bytes.NewReader(b))
	dec.DisallowUnknownFields()
	err = dec.Decode(v)
	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		return syntax.Offset, err
	} else if kind, ok := errors.AsType[*json.UnmarshalTypeError](err); ok {
		return kind.Offset, fmt.Errorf("%s: want %s, not %s", bytes.ToLower([]byte(kind.Field)), kind.Type, kind.Value)
	} else if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return int64(len(b)), errors.New(`the file ends too early: want {"questions":[{"text","choices","answer","seconds"}],"prize"}`)
	} else if err == nil && dec.More() {
		err = errors.New("more follows after the end of the show")
	}
	return dec.InputOffset(), err
}

func parseOwnQuestion(raw []byte) (trivia.Question, error) {
	var f jsonQuestion
	if _, err := decodeStrict(raw, &f); err != nil {
		return trivia.Question{}, err
	}

	q := trivia.Question{
		Text: f.Text, Choices: f.Choices, Seconds: cmp.Or(f.Seconds, 10), IsPoll: f.Poll, Picture: f.Picture, Explanation: f.Explanation,
	}
	if f.Answer != nil {
		f.Answers = append(f.Answers, *f.Answer)
	} else if len(f.Answers) == 0 && !f.Poll {
		return q, errors.New("answer is missing: the index of the right choice, from 0")
	}
	return q, setCorrectChoices(&q, f.Answers)
}

// parseOpenTriviaQuestion reads a question in the service's default encoding, which has HTML entities.
func parseOpenTriviaQuestion(raw []byte) (trivia.Question, error) {
	var f struct {
		Type, Question string
		Right          string   `json:"correct_answer"`
		Wrong          []string `json:"incorrect_answers"`
	}

	if err := json.Unmarshal(raw, &f); err != nil || f.Right == "" {
		return trivia.Question{}, errors.New("want question, correct_answer and incorrect_answers")
	}

	correctIndex := rand.IntN(len(f.Wrong) + 1)
	if f.Type == "boolean" && len(f.Wrong) == 1 {
		correctIndex = max(slices.Index([]string{"True", "False"}, f.Right), 0)
	}

	q := trivia.Question{Text: html.UnescapeString(f.Question), Seconds: defaultSeconds}
	for _, choice := range slices.Insert(f.Wrong, correctIndex, f.Right) {
		q.Choices = append(q.Choices, html.UnescapeString(choice))
	}
	return q, setCorrectChoices(&q, []int{correctIndex})
}
