package showfile

import (
	"regexp"
	"strings"
)

var (
	aikenChoice = regexp.MustCompile(`^\s*([A-Za-z])[.)](?:\s+(.*))?$`)
	aikenAnswer = regexp.MustCompile(`(?i)^\s*ANSWER\s*:(.*)`)
)

// readAiken reads questions that have a text, lines such as "A. Mars" and a line such as "ANSWER: A".
func (im *importer) readAiken(text string) {
	lines := strings.Split(text, "\n")
	for i := 0; i < len(lines); {
		if strings.TrimSpace(lines[i]) == "" {
			i++
			continue
		}

		d, length := parseAikenQuestion(lines[i:])
		d.convertAllScriptTags()
		im.addQuestion(lineLocation(i+1), d)
		i += length
	}
}

// parseAikenQuestion reads the question that begins in the first line. It also returns how many lines the question has.
func parseAikenQuestion(lines []string) (*draft, int) {
	d := newDraft()
	textEnd := 1
	for textEnd < len(lines) && aikenChoiceIndex(lines[textEnd]) != 0 && !aikenAnswer.MatchString(lines[textEnd]) {
		textEnd++
	}

	d.Text = strings.TrimSpace(strings.Join(lines[:textEnd], "\n"))
	if strings.Contains(d.Text, "\n\n") {
		d.noteChange("all paragraphs before the first choice are the question: %.40q", d.Text)
	}

	i := textEnd
	for ; i < len(lines); i++ {
		line := strings.TrimSpace(lines[i])
		next := len(d.Choices)
		if m := aikenAnswer.FindStringSubmatch(line); m != nil {
			d.setAikenAnswer(strings.TrimSpace(m[1]))
			return d, i + 1
		}

		isWrapped := i+1 < len(lines) && (aikenChoiceIndex(lines[i+1]) == next || aikenAnswer.MatchString(lines[i+1]))
		if index := aikenChoiceIndex(line); index == next {
			d.Choices = append(d.Choices, aikenChoice.FindStringSubmatch(line)[2])
		} else if index >= 0 {
			d.markUnplayable(`want the choice "%c. …" instead of %.40q`, 'A'+next, line)
		} else if line != "" && isWrapped {
			d.Choices[next-1] += "\n" + line
			d.noteChange("%.40q is read as a part of choice %c", line, 'A'+next-1)
		} else if line != "" {
			break // the next question begins
		}
	}

	d.markUnplayable(`this question has no line "ANSWER: …" after its choices`)
	return d, i
}

// aikenChoiceIndex returns 0 for a line such as "A. Mars", and -1 for a line that is no choice.
func aikenChoiceIndex(line string) int {
	if m := aikenChoice.FindStringSubmatch(line); m != nil {
		return int(strings.ToUpper(m[1])[0] - 'A')
	}
	return -1
}

func (d *draft) setAikenAnswer(letters string) {
	for letter := range strings.FieldsFuncSeq(strings.ToUpper(letters), isListSeparator) {
		index := int(letter[0]) - 'A'
		if len(letter) != 1 || index < 0 || index >= len(d.Choices) {
			d.markUnplayable("ANSWER: %.40q is not the letter of a choice", letters)
			return
		}
		d.correct = append(d.correct, index)
	}
}
