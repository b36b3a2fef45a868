package showfile

import (
	"encoding/base64"
	"encoding/json"
	"html"
	"maps"
	"math/rand/v2"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"unicode/utf8"
)

var (
	openTriviaKeys = []string{"type", "difficulty", "category", "id", "question", "correct_answer", "incorrect_answers"}

	// formEncoded matches a text in the service's legacy encoding, which has + for a space. "2+2" alone is a sum.
	formEncoded = regexp.MustCompile(`^[\w.%+-]*(%[0-9A-Fa-f]{2}|[A-Za-z]{2}\+\w)[\w.%+-]*$`)
)

func isOpenTriviaQuestion(raw json.RawMessage) bool {
	var f struct {
		Wrong json.RawMessage `json:"incorrect_answers"`
	}
	return json.Unmarshal(raw, &f) == nil && f.Wrong != nil
}

// parseOpenTriviaQuestion puts the right choice at a random place, because the format lists it apart from the others.
func parseOpenTriviaQuestion(raw []byte) *draft {
	var f struct {
		Question string
		Right    string   `json:"correct_answer"`
		Wrong    []string `json:"incorrect_answers"`
	}

	d := newDraft()
	if err := json.Unmarshal(raw, &f); err != nil || f.Right == "" {
		d.markUnplayable("want question, correct_answer and incorrect_answers, with texts in quotes")
		return d
	}

	var keys map[string]json.RawMessage
	_ = json.Unmarshal(raw, &keys) // it is an object: see above
	for _, key := range slices.Sorted(maps.Keys(keys)) {
		if !slices.Contains(openTriviaKeys, strings.ToLower(key)) {
			d.noteChange("%.40q is left out: Open Trivia DB has no such key", key)
		}
	}

	texts := append([]string{f.Question, f.Right}, f.Wrong...)
	decode := detectOpenTriviaEncoding(texts)
	for i, text := range texts {
		decoded, err := decode(text)
		if err != nil || !utf8.ValidString(decoded) {
			d.markUnplayable("%.40q is not encoded like the rest of its question: download the file again", text)
		}
		texts[i] = d.convertScriptTags(strings.TrimSpace(decoded))
	}

	right, wrong := texts[1], texts[2:]
	index := rand.IntN(len(wrong) + 1)
	if fixed := slices.Index([]string{"True", "False"}, right); fixed >= 0 && len(wrong) == 1 {
		index = fixed
	}

	d.Text = texts[0]
	d.Choices = slices.Insert(wrong, index, right)
	d.correct = []int{index}
	return d
}

// detectOpenTriviaEncoding returns the decoder for the texts of one question, which begin with the question itself. The service has four
// encodings, and a file does not say which one it has. Only the default, HTML entities, leaves spaces in a text.
func detectOpenTriviaEncoding(texts []string) func(string) (string, error) {
	all := strings.Join(texts, "")
	isNotBase64 := func(text string) bool {
		decoded, err := decodeBase64(text)
		return err != nil || !utf8.ValidString(decoded)
	}

	switch {
	case strings.Contains(all, " "):
		return decodeEntities
	case !slices.ContainsFunc(texts, isNotBase64):
		return decodeBase64
	case strings.Contains(all, "%20"):
		return url.PathUnescape
	case formEncoded.MatchString(texts[0]):
		return url.QueryUnescape
	}
	return decodeEntities
}

func decodeBase64(text string) (string, error) {
	b, err := base64.StdEncoding.DecodeString(text)
	return string(b), err
}

// decodeEntities decodes only entities with a semicolon. html.UnescapeString alone would turn "a=1&copy=2" into "a=1©=2".
func decodeEntities(text string) (string, error) {
	return htmlEntity.ReplaceAllStringFunc(text, html.UnescapeString), nil
}
