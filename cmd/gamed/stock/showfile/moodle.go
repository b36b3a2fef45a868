package showfile

import (
	"errors"
	"fmt"
	"html"
	"regexp"
	"strconv"
	"strings"

	"gamed/games/trivia"
)

var aikenChoice = regexp.MustCompile(`^([A-Z])[.)]\s+(.*)`)

// parseAiken reads questions that have a line of text, lines such as "A. Mars" and a line such as "ANSWER: A".
func parseAiken(text string) (list []trivia.Question, _ error) {
	q := trivia.Question{}
	begin := 0
	for i, line := range strings.Split(text, "\n") {
		line = strings.TrimSpace(line)
		answer, isAnswer := strings.CutPrefix(line, "ANSWER:")
		next := string(rune('A' + len(q.Choices)))
		switch m := aikenChoice.FindStringSubmatch(line); {
		case line == "":
		case isAnswer:
			answer = strings.TrimSpace(answer)
			if len(answer) != 1 || answer < "A" || answer >= next {
				return nil, fmt.Errorf("line %d: ANSWER: %q is not the letter of a choice", i+1, answer)
			}
			if err := setCorrectChoices(&q, []int{int(answer[0] - 'A')}); err != nil {
				return nil, fmt.Errorf("line %d: %w", begin, err)
			}
			list = append(list, q)
			q = trivia.Question{}
		case q.Text == "":
			q = trivia.Question{Text: line, Seconds: defaultSeconds}
			begin = i + 1
		case m != nil && m[1] == next:
			q.Choices = append(q.Choices, m[2])
		default:
			return nil, fmt.Errorf(`line %d: want the choice "%s. …" or "ANSWER: …"`, i+1, next)
		}
	}

	if q.Text != "" {
		return nil, fmt.Errorf(`line %d: this question has no line "ANSWER: …"`, begin)
	}
	return list, nil
}

// In GIFT a backslash takes the meaning from the next character. While a question is parsed, such characters are replaced by some that
// Unicode reserves for that purpose.
var (
	hideEscapes = strings.NewReplacer(`\\`, "\ufdd0", `\~`, "\ufdd1", `\=`, "\ufdd2", `\#`, "\ufdd3", `\{`, "\ufdd4", `\}`, "\ufdd5",
		`\:`, "\ufdd6", `\n`, " ")
	restoreEscapes = strings.NewReplacer("\ufdd0", `\`, "\ufdd1", "~", "\ufdd2", "=", "\ufdd3", "#", "\ufdd4", "{",
		"\ufdd5", "}", "\ufdd6", ":")

	giftQuestion = regexp.MustCompile(`^\s*(?:::.*?::)?\s*(?:\[(html|moodle|plain|markdown)\])?([^{}]*)\{([^{}]*)\}([^{}]*)$`)
	giftChoice   = regexp.MustCompile(`([=~])\s*(?:%(-?[\d.]+)%)?([^=~#]*)(?:#[^=~]*)?`)
	htmlTag      = regexp.MustCompile(`<[^>]*>`)
)

// parseGIFT reads questions that empty lines separate.
func parseGIFT(text string) (list []trivia.Question, _ error) {
	block := ""
	begin := 0
	for i, line := range strings.Split(text+"\n", "\n") {
		line = strings.TrimSpace(line)
		switch {
		case strings.HasPrefix(line, "//") || strings.HasPrefix(line, "$CATEGORY:"):
		case len(block) > maxShowBytes:
			return nil, fmt.Errorf("line %d: want an empty line after each question", begin)
		case line != "":
			if block == "" {
				begin = i + 1
			}
			block += line + " "
		case block != "":
			q, err := parseGIFTQuestion(hideEscapes.Replace(block))
			if err != nil {
				return nil, fmt.Errorf("line %d: %w", begin, err)
			}
			list = append(list, q)
			block = ""
		}
	}
	return list, nil
}

func parseGIFTQuestion(block string) (trivia.Question, error) {
	m := giftQuestion.FindStringSubmatch(block)
	if m == nil {
		return trivia.Question{}, errors.New("want a question with one pair of braces, such as: Two and two? {=4 ~5}")
	}

	plain := func(s string) string {
		s = restoreEscapes.Replace(s)
		if m[1] == "html" {
			s = html.UnescapeString(htmlTag.ReplaceAllString(s, ""))
		}
		return strings.TrimSpace(s)
	}

	choices, explanation, _ := strings.Cut(m[3], "####")
	q := trivia.Question{Text: plain(m[2]), Explanation: plain(explanation), Seconds: defaultSeconds}
	if plain(m[4]) != "" {
		q.Text = plain(m[2] + "_____" + m[4])
	}

	switch word, _, _ := strings.Cut(choices, "#"); strings.TrimSpace(word) {
	case "T", "TRUE":
		choices = "=True ~False"
	case "F", "FALSE":
		choices = "~True =False"
	}

	if !strings.Contains(choices, "~") {
		return q, errors.New("players can only choose: want a multiple-choice or a true-false question")
	}

	var right []int
	for i, c := range giftChoice.FindAllStringSubmatch(choices, -1) {
		if weight, _ := strconv.ParseFloat(c[2], 64); weight > 0 || c[1] == "=" {
			right = append(right, i)
		}
		q.Choices = append(q.Choices, plain(c[3]))
	}
	return q, setCorrectChoices(&q, right)
}
