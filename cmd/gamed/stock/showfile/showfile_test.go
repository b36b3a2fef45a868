package showfile

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/xuri/excelize/v2"

	"gamed/games/trivia"
)

func summary(s trivia.Show) string {
	var lines []string
	for _, q := range s.Questions {
		line := fmt.Sprintf("%s %q %v %v %s%s", q.Text, q.Choices, q.Right(), q.Seconds, q.Picture, q.Explanation)
		lines = append(lines, strings.TrimSpace(line))
	}
	return strings.Join(lines, "\n")
}

const (
	good   = `{"text":"x?","choices":["a","b"],"answer":1,"seconds":2.5}`
	header = "Question,Answer 1,Answer 2,Answer 3,Answer 4,Time limit,Correct answer\n"
)

var formats = map[string]string{
	`{"questions":[` + good + `],"prize":7,"pause":0,"kind":"points"}`: `x? ["a" "b"] [1] 2.5`,
	`[{"text":"x?","choices":["a","b"],"answers":[0,1]}]`:              `x? ["a" "b"] [0 1] 10`,
	`[{"text":"y","choices":["a","b"],"poll":true}]`:                   `y ["a" "b"] [] 10`,

	"\ufeff" + header + "\"One, \"\"two\"\"?\",a,,c,d,5,\"1,4\"\r\n,,,\nLike it?,yes,no,,,,Poll\n": `One, "two"? ["a" "c" "d"] [0 2] 5` +
		"\n" + `Like it? ["yes" "no"] [] 20`,
	"Question;Answer 1;Answer 2;Correct;Picture;Explanation\nपानी?;1,5;2;b;x.png;so\n": `पानी? ["1,5" "2"] [1] 20 x.pngso`,

	`{"response_code":0,"results":[{"type":"boolean","category":"x","question":"It&#039;s &quot;so&quot;?","correct_answer":"False",
	"incorrect_answers":["True"]}]}`: `It's "so"? ["True" "False"] [1] 20`,

	"A. Lincoln was?\nA. tall\nB) short\nANSWER: A\n\r\nNext?\nA. x\nB. y\nANSWER: B": `A. Lincoln was? ["tall" "short"] [0] 20` +
		"\nNext? [\"x\" \"y\"] [1] 20",

	"// note\n$CATEGORY: a\n\n::Q1:: 1\\=1? {T}\n\n::Q2::[html]<p>Even &amp; small?</p>{\n~%50%2 #yes\n~%-100%3\n~%50%4\n####both}\n\n" +
		"The sun {~sets =rises} in the east.": "1=1? [\"True\" \"False\"] [0] 20\nEven & small? [\"2\" \"3\" \"4\"] [0 2] 20 both\n" +
		`The sun _____ in the east. ["sets" "rises"] [1] 20`,
}

func TestFormats(t *testing.T) {
	for text, want := range formats {
		if s, err := Parse([]byte(text), ""); err != nil || summary(s) != want {
			t.Errorf("%s\ngot %s, %v\nwant %s", text, summary(s), err, want)
		}
	}
}

func TestKahootsTemplate(t *testing.T) {
	f := excelize.NewFile()
	for row, cells := range map[int][]any{
		2: {"", "Quiz template"},
		3: {"", "Questions have a limit of 120 characters"},
		8: {"", "Question - max 120 characters", "Answer 1 - max 75 characters", "Answer 2", "Answer 3", "Answer 4",
			"Time limit (sec)", "Correct answer(s)"},
		9:  {1, "Seven times six?", 42, 48, nil, nil, 30, 1},
		10: {2},
	} {
		if err := f.SetSheetRow("Sheet1", fmt.Sprint("A", row), &cells); err != nil {
			t.Fatal(err)
		}
	}

	file := filepath.Join(t.TempDir(), "quiz.xlsx")
	read := func() (trivia.Show, error) {
		if err := f.SaveAs(file); err != nil {
			t.Fatal(err)
		}
		return Read(file, nil)
	}

	if s, err := read(); err != nil || summary(s) != `Seven times six? ["42" "48"] [0] 30` {
		t.Errorf("%s, %v", summary(s), err)
	}

	_ = f.SetCellValue("Sheet1", "H9", 3)
	if _, err := read(); err == nil || !strings.HasPrefix(err.Error(), file+`: row 9: correct answer "3"`) {
		t.Error(err)
	}
}

func TestErrorsNameTheLine(t *testing.T) {
	for text, want := range map[string]string{
		``:                   "ends too early",
		`{"questions":[`:     "ends too early",
		"{\n\"questions\":x": "line 2",
		`{"questions":[]}`:   "questions",
		`{"questoins":[]}`:   `unknown field "questoins"`,
		"[\n{\"text\":5}]":   "line 2: question 1: text: want string, not number",
		`[` + good + `] []`:  "more follows",

		"[" + good + ",\n" + `{"text":"","choices":["a","b"],"answer":0}]`:               "line 2: question 2: text is missing",
		`[{"text":"x","choices":["a","b"]}]`:                                             "question 1: answer is missing",
		`[{"text":"x","choices":["a"],"answer":0}]`:                                      "question 1: choices: want 2 to 8",
		`[{"text":"x","choices":["a","b"],"answer":2}]`:                                  "question 1: answer",
		`[{"text":"x","choices":["a","b"],"answer":0,"seconds":121}]`:                    "question 1: seconds",
		`{"questions":[` + good + `],"prize":-1}`:                                        "prize",
		`{"questions":[` + good + `],"pause":61}`:                                        "pause",
		`{"questions":[` + good + `],"kind":"race"}`:                                     "kind",
		`[` + strings.Repeat(good+",", 2000) + good + `]`:                                "take fewer questions",
		`[{"text":"` + strings.Repeat("x", 70000) + `","choices":["a","b"],"answer":0}]`: "take fewer questions",

		"x?,a,b,c,d,5,1": "line 1: want a header",
		header + "\"two\nlines\",a,b,,,5,1\nx?,a,b,,,5,": "line 4: no answer is marked",
		header + "x?,a,b,,,soon,1":                       `line 2: time limit "soon"`,
		header + "x?,a,b,,,NaN,1":                        "line 2: seconds",
		header + "a 5\" disk?,a,b,,,5,1":                 "line 2: bare \"",
		header + "caf\xe9?,a,b,,,5,1":                    "line 2: this is not UTF-8",
		"x?\nA. a\nC. c\nANSWER: A":                      `line 3: want the choice "B. …"`,
		"x?\nA. a\nB. b\nANSWER: C":                      "line 4: ANSWER",
		"x?\nA. a\nB. b\nANSWER: A\ny?\nA. a":            "line 5: this question has no",
		"a {T}\n\n\nWho? {=Grant =Ulysses}":              "line 4: players can only choose",
		"PK\x03\x04 and nothing":                         "no XLSX",
		"{\"results\":[\n{\"question\":\"x\"}]}":         "line 2: question 1: want",
	} {
		if s, err := Parse([]byte(text), ""); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("%.80q: %.80v, %v, want %q", text, s, err, want)
		}
	}

	if _, err := Read("missing.csv", nil); !os.IsNotExist(err) && !strings.Contains(fmt.Sprint(err), "missing.csv") {
		t.Errorf("the error does not name the file: %v", err)
	}
}

func TestTheExampleOfTheREADME(t *testing.T) {
	if s, err := Read("../../../../examples/questions.csv", nil); err != nil || len(s.Questions) != 5 {
		t.Errorf("%s, %v", summary(s), err)
	}
}

func FuzzParse(f *testing.F) {
	for text := range formats {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, err := Parse(b, ""); err == nil && len(s.Questions) == 0 {
			t.Error("a show without questions")
		}
	})
}
