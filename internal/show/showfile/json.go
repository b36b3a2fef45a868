package showfile

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"

	"gamed/games/trivia"
)

// jsonShow has the keys of trivia's "open" event, and those of Open Trivia DB. A file may also be only the list of questions.
type jsonShow struct {
	Questions, Results       []json.RawMessage
	Prize                    int64
	Pause, Delay             float64
	Title, Kind              string
	Lives, Places            int
	Manual, Approval, Export bool
	Pages, Speed             bool
	Read, Seconds            float64
	Flat, Lobby, Filter      bool
	Shuffle                  bool
	ShuffleChoices           bool `json:"shuffle_choices"`
	Grace                    float64
	AutoClose                bool   `json:"auto_close"`
	BlockedWords             string `json:"blocked_words"`
	ResponseCode             int    `json:"response_code"`
	Logo, Color              string
	HideLeaderboard          bool      `json:"hide_leaderboard"`
	Files                    *struct{} // Load has removed its content
}

type jsonQuestion struct {
	Text        string   `json:"text"`
	Choices     []string `json:"choices"`
	Answer      *int     `json:"answer,omitempty"`
	Answers     []int    `json:"answers,omitempty"`
	Poll        bool     `json:"poll,omitempty"`
	Seconds     float64  `json:"seconds"`
	Picture     string   `json:"picture,omitempty"`
	Alt         string   `json:"alt,omitempty"`
	Explanation string   `json:"explanation,omitempty"`
}

// WriteQuestions writes gamed's own JSON, which Parse reads back unchanged.
func WriteQuestions(w io.Writer, questions []trivia.Question) error {
	list := make([]jsonQuestion, len(questions))
	for i, q := range questions {
		list[i] = jsonQuestion{Text: q.Text, Choices: q.Choices, Answers: q.Right(), Poll: q.IsPoll, Seconds: q.Seconds,
			Picture: q.Picture, Alt: q.Alt, Explanation: q.Explanation}
	}
	encoder := json.NewEncoder(w)
	encoder.SetIndent("", "  ")
	return encoder.Encode(list)
}

// splitPictures removes the pictures from a file that the host's page has downloaded. It leaves any other file as it is.
func splitPictures(content []byte) (rest []byte, pictures map[string][]byte, err error) {
	var outer struct{ Files json.RawMessage }
	if hasFiles := json.Unmarshal(content, &outer) == nil && outer.Files != nil; !hasFiles {
		return content, nil, nil
	}
	if err := json.Unmarshal(outer.Files, &pictures); err != nil {
		return nil, nil, fmt.Errorf("files: want pictures in base64, by name: %w", err)
	}
	if len(pictures) == 0 {
		return content, nil, nil
	}
	return bytes.Replace(content, outer.Files, []byte("{}"), 1), pictures, nil
}

// readJSON reads our own format and that of Open Trivia DB. Ours is written for gamed, so nothing in it is skipped or changed: a mistake
// is an error, and so is a misspelt key.
func (im *importer) readJSON(text string) error {
	s := im.show
	f := jsonShow{Pause: s.Pause, Lobby: s.HasLobby, Filter: s.HasFilter, Read: s.Reading, AutoClose: s.ClosesWhenDone}
	var v any = &f
	if strings.HasPrefix(strings.TrimSpace(text), "[") {
		v = &f.Questions
	}
	if offset, err := decodeStrict([]byte(text), v); err != nil {
		return fmt.Errorf("line %d: %w", lineNumberAt(text, int(offset)), err)
	}

	im.show = trivia.Show{Prize: f.Prize, Pause: f.Pause, Title: f.Title,
		Kind: f.Kind, Lives: f.Lives, Places: f.Places, Delay: f.Delay, RewardsSpeed: f.Speed,
		IsManual: f.Manual, NeedsApproval: f.Approval, HasPages: f.Pages || s.HasPages, HasExport: f.Export,
		IsFlat: f.Flat, HasLobby: f.Lobby, HasFilter: f.Filter, BlockedWords: f.BlockedWords}
	im.show.Pace = trivia.Pace{Reading: f.Read, ClosesWhenDone: f.AutoClose, Shuffles: f.Shuffle, ShufflesChoices: f.ShuffleChoices,
		Grace: f.Grace}
	im.show.Style = trivia.Style{Logo: f.Logo, Color: f.Color, HidesLeaderboard: f.HideLeaderboard}
	im.Seconds = cmp.Or(im.Seconds, f.Seconds)
	if len(f.Questions) > 0 && len(f.Results) > 0 {
		return errors.New(`the file has both "questions" and "results": put all questions into one list`)
	}

	list := slices.Concat(f.Questions, f.Results)
	isOpenTrivia := len(f.Results) > 0 || slices.ContainsFunc(list, isOpenTriviaQuestion)
	line := 1
	for i, raw := range list {
		before, after, _ := strings.Cut(text, string(raw))
		line += strings.Count(before, "\n")
		location := fmt.Sprintf("line %d: question %d", line, i+1)
		line += bytes.Count(raw, []byte("\n"))
		text = after

		if isOpenTrivia {
			im.addQuestion(location, parseOpenTriviaQuestion(raw))
			continue
		}

		q, err := parseOwnQuestion(raw, cmp.Or(im.Seconds, 10))
		if err != nil {
			return fmt.Errorf("%s: %w", location, err)
		}
		if im.Draw > 0 {
			im.bank = append(im.bank, bankEntry{location: location, draft: &draft{Question: q}})
		} else {
			im.show.Questions = append(im.show.Questions, q)
		}
	}
	return nil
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
		err = errors.New("unexpected data after the end of the show")
	}
	return dec.InputOffset(), err
}

func parseOwnQuestion(raw []byte, seconds float64) (trivia.Question, error) {
	var f jsonQuestion
	if _, err := decodeStrict(raw, &f); err != nil {
		return trivia.Question{}, err
	}

	q := trivia.Question{
		Text: f.Text, Choices: f.Choices, Seconds: cmp.Or(f.Seconds, seconds), IsPoll: f.Poll,
		Alt: f.Alt, Picture: f.Picture, Explanation: f.Explanation,
	}
	if f.Answer != nil {
		f.Answers = append(f.Answers, *f.Answer)
	} else if len(f.Answers) == 0 && !f.Poll {
		return q, errors.New("answer is missing: the index of the correct choice, from 0")
	}

	if f.Poll && len(f.Answers) > 0 {
		return q, errors.New("a poll has no correct choice: leave out either poll or answer")
	}
	return q, setCorrectChoices(&q, f.Answers)
}
