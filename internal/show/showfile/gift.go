package showfile

import (
	"cmp"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// In Moodle's GIFT format, a backslash escapes the next character. While a question is parsed, the escape sequences are replaced by Unicode
// noncharacters, which are reserved for such internal use.
var (
	hideEscapes = strings.NewReplacer(`\\`, "\ufdd0", `\~`, "\ufdd1", `\=`, "\ufdd2", `\#`, "\ufdd3", `\{`, "\ufdd4", `\}`, "\ufdd5",
		`\:`, "\ufdd6", `\n`, "\ufdd7")
	restoreEscapes = strings.NewReplacer("\ufdd0", `\`, "\ufdd1", "~", "\ufdd2", "=", "\ufdd3", "#", "\ufdd4", "{",
		"\ufdd5", "}", "\ufdd6", ":", "\ufdd7", "\n")

	giftQuestion    = regexp.MustCompile(`(?s)^\s*(?:::(.*?)::)?([^{}]*)\{([^{}]*)\}([^{}]*)$`)
	giftFormat      = regexp.MustCompile(`^\s*\[(html|moodle|plain|markdown)\]`)
	giftWeight      = regexp.MustCompile(`^\s*%(-?\d+(?:[.,]\d+)?)%`)
	giftMarker      = regexp.MustCompile(`[=~]`)
	giftLineMarker  = regexp.MustCompile(`(?m)^[ \t]*[=~]`)
	giftInlineWrong = regexp.MustCompile(`\S[ \t]+~`)

	markdownMark = regexp.MustCompile("[*_`]|\\]\\(")
	certainHTML  = regexp.MustCompile(`(?i)</[a-z]\w*>|<br\s*/?>|<img\s[^>]*src|` + htmlEntity.String())
)

// readGIFT reads items that empty lines separate. Files that people write by hand also have empty lines between the choices, or none
// before the next title.
func (im *importer) readGIFT(text string) {
	var item []string
	var d *draft
	begin := 0
	openBraces := 0
	hasBraces := false
	endItem := func() {
		if len(item) > 0 {
			d.parseGIFTQuestion(strings.Join(item, "\n"))
			im.addQuestion(lineLocation(begin), d)
		}
		item = nil
		openBraces = 0
		hasBraces = false
	}

	followsEmptyLine := false
	for i, line := range strings.Split(hideEscapes.Replace(text), "\n") {
		trimmed := strings.TrimSpace(line)
		if trimmed == "" {
			followsEmptyLine = true
			continue
		}

		continuesChoices := openBraces > 0 && strings.ContainsAny(trimmed[:1], "=~#}")
		beginsTitle := hasBraces && strings.HasPrefix(trimmed, "::")
		if followsEmptyLine && !continuesChoices || beginsTitle {
			endItem()
		}
		followsEmptyLine = false

		if strings.HasPrefix(trimmed, "//") || strings.HasPrefix(trimmed, "$CATEGORY:") {
			if len(item) > 0 && !hasBraces {
				d.noteChange("%.40q is a comment, and is left out of the text", restoreEscapes.Replace(trimmed))
			}
			continue
		}

		if len(item) == 0 {
			d = newDraft()
			begin = i + 1
		}
		item = append(item, line)
		openBraces += strings.Count(line, "{") - strings.Count(line, "}")
		hasBraces = hasBraces || strings.Contains(line, "{")
	}
	endItem()
}

func (d *draft) parseGIFTQuestion(item string) {
	m := giftQuestion.FindStringSubmatch(item)
	if m == nil {
		d.markUnplayable(`want a question with one pair of braces, such as: Two and two? {=4 ~5}. Write other braces as \{ and \}`)
		return
	}

	title := m[1]
	format, text := cutGIFTFormat(m[2], "moodle")
	choices, explanation, _ := strings.Cut(m[3], "####")
	after := m[4]
	if rest, _ := new(findings).convertHTML(after); rest != "" {
		text += "_____"
	}

	var pictures []htmlPicture
	d.Text, pictures = d.convertGIFTText(text+after, format)
	d.Text = cmp.Or(d.Text, strings.TrimSpace(restoreEscapes.Replace(title)))
	d.setGIFTPicture(pictures)

	d.Explanation, pictures = d.convertGIFTText(explanation, format)
	if len(pictures) > 0 {
		d.noteChange("the picture in the explanation is left out")
	}

	d.parseGIFTChoices(strings.TrimSpace(choices), format)
}

func (d *draft) setGIFTPicture(pictures []htmlPicture) {
	switch {
	case len(pictures) == 0:
	case len(pictures) > 1:
		d.markUnplayable("it has %d pictures, and a question can show one", len(pictures))
	case pictures[0].address == "" || strings.HasPrefix(pictures[0].address, "@@PLUGINFILE@@"):
		d.markUnplayable("Moodle has not exported the picture %.60q: give its address, or a file beside the questions", pictures[0].address)
	default:
		d.Picture = pictures[0].address
		d.Alt = pictures[0].alt
	}
}

func (d *draft) parseGIFTChoices(choices, format string) {
	word, feedback, _ := strings.Cut(choices, "#")
	switch strings.ToUpper(strings.TrimSpace(word)) {
	case "T", "TRUE":
		choices = "=True ~False"
	case "F", "FALSE":
		choices = "~True =False"
	default:
		feedback = ""
	}
	if feedback != "" {
		d.noteChange("the feedback after # is left out: only what follows #### is shown")
	}

	if !strings.Contains(choices, "~") || !strings.ContainsAny(choices[:1], "=~") {
		d.markUnplayable("players can only choose: want a multiple-choice or a true-false question, such as {=4 ~5} or {TRUE}")
		return
	}

	var weights []float64
	for _, choice := range d.splitGIFTChoices(choices) {
		weights = append(weights, d.addGIFTChoice(choice, format))
	}

	// If one choice gives full credit, those with partial credit are near misses. Otherwise the author wants several choices at once.
	hasFullCredit := slices.Max(weights) >= 100
	for i, weight := range weights {
		isPartial := weight > 0 && weight < 100
		if weight >= 100 || isPartial && !hasFullCredit {
			d.correct = append(d.correct, i)
		}
		if isPartial && hasFullCredit {
			d.noteChange("%.40q counts as wrong: there is no partial credit", d.Choices[i])
		} else if isPartial {
			d.noteChange(anyOneIsRight)
		}
	}
}

// splitGIFTChoices returns the choices, each with its = or ~. Authors forget the backslash in "~x = 5", and Moodle then makes "5" a right
// choice. If each choice has its own line, the lines show what was meant.
func (d *draft) splitGIFTChoices(choices string) []string {
	starts := giftMarker.FindAllStringIndex(choices, -1)
	lineStarts := giftLineMarker.FindAllStringIndex(choices, -1)
	if len(lineStarts) > 1 && len(lineStarts) < len(starts) && !giftInlineWrong.MatchString(choices) {
		d.noteChange(`= or ~ in the middle of a line is read as text: write \= and \~, or put each choice on its own line`)
		starts = lineStarts
	} else if marks := strings.Count(choices, "="); marks > 1 {
		d.noteChange(`each of the %d signs = begins a correct choice: write \= for one that is a part of the text`, marks)
	} else if len(lineStarts) > 1 && len(lineStarts) < len(starts) {
		d.noteChange(`~ in the middle of a line begins a choice: write \~ for one that is a part of the text`)
	}

	var list []string
	for i, start := range starts {
		end := len(choices)
		if i+1 < len(starts) {
			end = starts[i+1][0]
		}
		list = append(list, strings.TrimSpace(choices[start[0]:end]))
	}
	return list
}

// addGIFTChoice adds a choice such as "~%50%Mars#Almost", and returns its credit in percent.
func (d *draft) addGIFTChoice(choice, format string) (weight float64) {
	if choice[0] == '=' {
		weight = 100
	}
	choice = choice[1:]
	if m := giftWeight.FindStringSubmatch(choice); m != nil {
		weight, _ = strconv.ParseFloat(strings.Replace(m[1], ",", ".", 1), 64)
		choice = choice[len(m[0]):]
	}

	choice, _, hasFeedback := strings.Cut(choice, "#")
	if hasFeedback {
		d.noteChange(`the feedback after # is left out: write \# for a # that is a part of a choice`)
	}

	text, pictures := d.convertGIFTText(choice, format)
	if len(pictures) > 0 {
		d.markUnplayable("a choice has a picture, and choices can show only text")
	}
	d.Choices = append(d.Choices, text)
	return weight
}

// cutGIFTFormat removes a format marker such as [html] from the beginning of a text. Without a marker, the format is fallback.
func cutGIFTFormat(text, fallback string) (format, rest string) {
	if m := giftFormat.FindStringSubmatch(text); m != nil {
		return m[1], text[len(m[0]):]
	}
	return fallback, text
}

// convertGIFTText returns what players see of a text, and its pictures. A text without a marker such as [html] has the format of its
// question.
func (d *draft) convertGIFTText(text, questionFormat string) (plain string, pictures []htmlPicture) {
	format, text := cutGIFTFormat(text, questionFormat)
	text = strings.TrimSpace(restoreEscapes.Replace(text))
	switch {
	case format == "html":
		return d.convertHTML(text)
	case format == "moodle" && certainHTML.MatchString(text):
		d.noteChange("text without a format marker is read as HTML: begin it with [html] to confirm that, or with [plain] to show the tags")
		return d.convertHTML(strings.ReplaceAll(text, "\n", "<br>"))
	case format == "markdown" && markdownMark.MatchString(text):
		d.noteChange("players see Markdown as it is written")
	}
	return text, nil
}
