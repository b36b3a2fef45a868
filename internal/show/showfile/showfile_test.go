package showfile

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"

	"gamed/games/trivia"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// parse reads the answer numbers of a template as 1-based, as the commands do.
var parse = Defaults{OnTemplate: func(*ReadingError) {}}.Parse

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

// formats are files that are read without a warning.
var formats = map[string]string{
	`{"questions":[` + good + `],"prize":7,"pause":0,"kind":"points"}`: `x? ["a" "b"] [1] 2.5`,
	`[{"text":"x?","choices":["a","b"],"answers":[0,1]}]`:              `x? ["a" "b"] [0 1] 10`,
	`[{"text":"y {=1}","choices":["a","b"],"poll":true}]`:              `y {=1} ["a" "b"] [] 10`,

	"\ufeff" + header + "\"One, \"\"two\"\"?\",a,,c,d,5,\"1,4\"\r\n,,,\nLike it?,yes,no,,,,Poll\n": `One, "two"? ["a" "c" "d"] [0 2] 5` +
		"\n" + `Like it? ["yes" "no"] [] 20`,
	"Question;Answer 1;Answer 2;Correct;Picture;Explanation\nपानी?;1,5;2;b;x.png;so\n": `पानी? ["1,5" "2"] [1] 20 x.pngso`,
	"Quiz, part 1\rQuestion\tA\tB\tC\tAnswer\r2³?\t\t6\t8\tOption C":                   `2³? ["6" "8"] [1] 20`,
	header + "\"Two\r\nlines?\", \"a, b\",c,,,30 sec,2.0":                              "Two\nlines? [\"a, b\" \"c\"] [1] 30",
	header + "Bird?,Newt,Wren,,,,wren":                                                 `Bird? ["Newt" "Wren"] [1] 20`,
	header + "1+1?,2,1,,,,1\n2+2?,3,4,,,,2":                                            "1+1? [\"2\" \"1\"] [0] 20\n2+2? [\"3\" \"4\"] [1] 20",
	header + "x?,a,b,,,,1\nCorrect,Answer 1,Answer 2,Question\n2,c,d,y?":               "x? [\"a\" \"b\"] [0] 20\ny? [\"c\" \"d\"] [1] 20",

	quizizzHeader + "\"Text of the question\n(required)\",Question Type,Text for option 1,,,,,,\n" +
		"Bird?,Multiple Choice,Newt,Wren,,2,45,b.png,It flies\nTea?,Poll,yes,no,,,,,": `Bird? ["Newt" "Wren"] [1] 45 b.pngIt flies` +
		"\n" + `Tea? ["yes" "no"] [] 20`,
	"\"A\nTemplate\",,\nQuestion #,Question Text,Answer 1,\"Answer 2\n(Optional)\",Correct Answer(s)\n1,x?,a,b,2\n2": `x? ["a" "b"] [1] 20`,

	`{"response_code":0,"results":[{"type":"boolean","category":"x","question":"It&#039;s &quot;so&quot;?","correct_answer":"False",
	"incorrect_answers":["True"]}]}`: `It's "so"? ["True" "False"] [1] 20`,
	openTrivia("Is a&copy=2 100%25?"):       `Is a&copy=2 100%25? ["True" "False"] [0] 20`,
	openTrivia("Is%202%C2%B3%2B1%20odd%3F"): `Is 2³+1 odd? ["True" "False"] [0] 20`,
	openTrivia("Is+2%2B1+odd%3F"):           `Is 2+1 odd? ["True" "False"] [0] 20`,
	openTrivia("Ice+is+cold."):              `Ice is cold. ["True" "False"] [0] 20`,
	openTrivia("1+1=2"):                     `1+1=2 ["True" "False"] [0] 20`,

	`[{"question":"SXMgaWNlIGNvbGQ/","correct_answer":"VHJ1ZQ==","incorrect_answers":["RmFsc2U="]}]`: `Is ice cold? ["True" "False"] [0] 20`,

	"A. Lincoln was?\nA. tall\nB) short\nANSWER: A\n\r\nNext?\n  f {=1}\na. x\nb. y\nAnswer: b": `A. Lincoln was? ["tall" "short"] [0] 20` +
		"\nNext?\n  f {=1} [\"x\" \"y\"] [1] 20",

	"// note\n$CATEGORY: a\n\n::Q1:: 1\\=1? {T}\n::Q2::[html]<p>Even &amp; small?</p>{\n=2\n\n~%-100%3\n####only 2}\n\n" +
		"The sun {~sets =rises} in the east.": "1=1? [\"True\" \"False\"] [0] 20\nEven & small? [\"2\" \"3\"] [0] 20 only 2\n" +
		`The sun _____ in the east. ["sets" "rises"] [1] 20`,
	"[html]<p>Tag?</p>{=[moodle]Wren ~[plain]<b> ~x<y}":              `Tag? ["Wren" "<b>" "x<y"] [0] 20`,
	"[html]10<sup>-3</sup> l of H<sub>2</sub>O?{=2<SUP>n</SUP> ~6}":  `10⁻³ l of H₂O? ["2ⁿ" "6"] [0] 20`,
	`[html]2<span style\="vertical-align\: super">3</span>?{=8 ~23}`: `2³? ["8" "23"] [0] 20`,
	`[html]Bird?{=Wren ~Owl}<img src\="https\://example.com/b.png">`: `Bird? ["Wren" "Owl"] [0] 20 https://example.com/b.png`,
	"One\\ntwo\n  three{=a ~b}":                                      "One\ntwo\n  three [\"a\" \"b\"] [0] 20",
	"::Is ice cold?::{true}":                                         `Is ice cold? ["True" "False"] [0] 20`,

	"[html]<p>1<br>2</p> <p>3\n4</p><ol><li>a<li>b</ol><pre>if x:\n  y</pre>{T}": "1\n2\n3 4\n1. a\n2. b\nif x:\n  y" +
		` ["True" "False"] [0] 20`,
}

const quizizzHeader = "Question Text,Question Type,Option 1,Option 2,Option 3,Correct Answer,Time in seconds,Image Link," +
	"Answer explanation\n"

func openTrivia(question string) string {
	return `[{"question":"` + question + `","correct_answer":"True","incorrect_answers":["False"]}]`
}

func TestFormats(t *testing.T) {
	for text, want := range formats {
		if s, warnings, err := parse([]byte(text), ""); err != nil || summary(s) != want || len(warnings) > 0 {
			t.Errorf("%s\ngot %s, %v, %v\nwant %s", text, summary(s), warnings, err, want)
		}
	}
}

// checkImport checks that file yields the questions in want, and one warning for each prefix.
func checkImport(t *testing.T, file []byte, want string, prefixes ...string) {
	t.Helper()
	s, warnings, err := parse(file, "")
	begins := func(w Warning, prefix string) bool { return strings.HasPrefix(w.String(), prefix) }
	if err != nil || summary(s) != want || !slices.EqualFunc(warnings, prefixes, begins) {
		t.Errorf("%.200q\ngot %s, %q, %v\nwant %s, %q", file, summary(s), warnings, err, want, prefixes)
	}
}

func TestImport_ListsChanges(t *testing.T) {
	const ab = ` ["a" "b"] [0] 20`
	for _, c := range [][3]string{
		{header + "x?,a,b,,,240,1", `x? ["a" "b"] [0] 120`, `line 2: changed: the time limit is 120 s instead of "240"`},
		{header + "x?,a,b,,,NaN,1", "x?" + ab, `line 2: changed: the time limit is 20 s instead of "NaN"`},
		{header + "x?,a,b,,,,1,", "x?" + ab, "line 2: changed: the line has 8 cells"},
		{header + "2<sup>3</sup>?,a,b,,,,1", "2³?" + ab, `line 2: changed: "<sup>3</sup>" is written as "³"`},
		{header + "$$x^2$$?,a,b,,,,1", "$$x^2$$?" + ab, `line 2: changed: players see "$$x^2$$" as it is written`},
		{header + "caf\ufffd?,a,b,,,,1", "caf\ufffd?" + ab, "line 2: changed: \"caf\ufffd?\" has a damaged character"},
		{header + "x?,a,a,,,,1", `x? ["a" "a"] [0] 20`, `line 2: changed: players see the choice "a" twice`},
		{header + "x?,a1,b1,,,,B\ny?,7,8,,,,8", `x? ["a1" "b1"] [1] 20` + "\n" + `y? ["7" "8"] [1] 20`, `line 2: changed: correct answer "B"`},
		{"Question,A,B,Correct,Time (min)\nx?,a,b,A,2", "x?" + ab, `line 1: skipped: the column "Time (min)"`},
		{"Question,Question,A,B,Correct\nx?,y?,a,b,A", "x?" + ab, `line 1: skipped: the column "Question"`},
		{"Question,A,B,,Correct\nx?,a,b,c,A", "x?" + ab, `line 2: changed: "c" is left out`},
		{"y?,a,b,,,,1\n" + header + "x?,a,b,,,,1", "x?" + ab, "line 1: skipped: this row is above the header"},
		{quizizzHeader + `x?,Checkbox,a,b,c,"1,2"`, `x? ["a" "b" "c"] [0 1] 20`, "line 2: changed: players pick one"},
		{quizizzHeader + "x?,Riddle,a,b,,1", "x?" + ab, `line 2: changed: the type "Riddle" is unknown`},
		{quizizzHeader + "x?,Poll,a,b,,1", `x? ["a" "b"] [] 20`, `line 2: changed: correct answer "1" is left out`},
		{quizizzHeader + "x?,,a,b,,1,,," + strings.Repeat("x", 2001), "x?" + ab, "line 2: changed: the explanation is left out"},

		{"[html]2<sup>1/2</sup>?{=a ~b}", "2^(1/2)?" + ab, `line 1: changed: superscript or subscript is written as "^(1/2)"`},
		{"2<sup>3</sup>?{=a ~b}", "2³?" + ab, "line 1: changed: text without a format marker is read as HTML"},
		{"[html]<u>x</u> y?{=a ~b}", "x y?" + ab, "line 1: changed: bold, italic"},
		{"[html]List<String>?{=a ~b}", "List<String>?" + ab, `line 1: changed: players see "<String>"`},
		{`[html]<a href="u">x</a>?{=a ~b}`, "x?" + ab, `line 1: changed: the link to "u"`},
		{"[html]<table><tr><td>1<td>2<tr><td>3</table>{=a ~b}", "| 1 | 2\n| 3" + ab, "line 1: changed: a table"},
		{"[markdown]**x**?{=a ~b}", "**x**?" + ab, "line 1: changed: players see Markdown"},
		{"x?\n// y\n{=a ~b}", "x?" + ab, `line 1: changed: "// y" is a comment`},
		{"x?{=a# ~b}", "x?" + ab, "line 1: changed: the feedback after #"},
		{"x?{=a ~%50%b}", "x?" + ab, `line 1: changed: "b" counts as wrong`},
		{"x?{~%50%a ~%50%b ~c}", `x? ["a" "b" "c"] [0 1] 20`, "line 1: changed: players pick one"},
		{"x?{\n=x = 1\n~x = 2\n}", `x? ["x = 1" "x = 2"] [0] 20`, "line 1: changed: = or ~ in the middle of a line"},
		{"x?{=a ~b=c}", `x? ["a" "b" "c"] [0 2] 20`, "line 1: changed: each of the 2 signs"},

		{"x?\nA. a\nmore\nB. b\nANSWER: A", `x? ["a\nmore" "b"] [0] 20`, `line 1: changed: "more" is read as a part of choice A`},
		{"Quiz\n\nx?\nA. a\nB. b\nANSWER: A", "Quiz\n\nx?" + ab, "line 1: changed: all paragraphs"},
		{openTrivia(`x?","image":"b.png`), `x? ["True" "False"] [0] 20`, `line 1: question 1: changed: "image" is left out`},
	} {
		checkImport(t, []byte(c[0]), c[1], c[2])
	}
}

func TestImport_KeepsPlayableRest(t *testing.T) {
	const row, gift, aiken = "\nok?,a,b,,,,1", "\n\nok?{=a ~b}", "\nok?\nA. a\nB. b\nANSWER: A"
	for text, want := range map[string]string{
		header + "\"two\nlines\",a,b,,,5," + row:                "line 2: skipped: no answer is marked",
		header + "x?,a,b,c,d,5,2,4" + row:                       "line 2: skipped: the line has 8 cells",
		header + "x?,a,b,,,5,3" + row:                           `line 2: skipped: correct answer "3"`,
		header + strings.Repeat("x", 70000) + ",a,b,,,,1" + row: "line 2: skipped: the question has 700",

		quizizzHeader + "x?,Fill-in-the-Blank,a,b,,1\nok?,,a,b,,1": "line 2: skipped: players can only choose",

		"Question,Correct,A,B,C,D,E,F,G,H,Answer 9\nx?,A,a,b,c,d,e,f,g,h,i\nok?,A,a,b": "line 2: skipped: choices: want 2 to 8",

		"\nWho? {=Grant =Ulysses}" + gift:                  "line 2: skipped: players can only choose",
		"How many? {#3:2 ~#no}" + gift:                     "line 1: skipped: players can only choose",
		"Match {=a -> 1 =b -> 2}" + gift:                   "line 1: skipped: players can only choose",
		"Write. {}" + gift:                                 "line 1: skipped: players can only choose",
		"Good luck!" + gift:                                "line 1: skipped: want a question with one pair of braces",
		"x? {=a ~b" + gift:                                 "line 1: skipped: want a question with one pair of braces",
		"x? {=~5 ~6}" + gift:                               "line 1: skipped: choice 1 is empty",
		"[html]x?<audio src=a></audio>{T}" + gift:          "line 1: skipped: it has <audio>",
		"[html]x?<img src=a><img src=b>{T}" + gift:         "line 1: skipped: it has 2 pictures",
		`[html]x?{=a<img src\=a> ~b}` + gift:               "line 1: skipped: a choice has a picture",
		"[html]x?<img src=@@PLUGINFILE@@/a.png>{T}" + gift: "line 1: skipped: Moodle has not exported the picture",

		"x?\nA. a\nC. c\nANSWER: A" + aiken: `line 1: skipped: want the choice "B. …"`,
		"x?\nA. a\nB. b\nANSWER: C" + aiken: "line 1: skipped: ANSWER",
		"x?\nA. a\nB. b" + aiken:            "line 1: skipped: this question has no line",
	} {
		checkImport(t, []byte(text), `ok? ["a" "b"] [0] 20`, want)
	}

	list := "[\n{\"question\":\"x\"}," + openTrivia("ok?")[1:]
	checkImport(t, []byte(list), `ok? ["True" "False"] [0] 20`, "line 2: question 1: skipped: want question")
}

func TestOpenTrivia_PreservesCorrectAnswer(t *testing.T) {
	const question = `{"question":"Which%3F","correct_answer":"A%20wren","incorrect_answers":["Newt","Toad"]}`
	s, _, err := parse([]byte("["+strings.Repeat(question+",", 50)+question+"]"), "")
	testkit.Must(t, err)
	for _, q := range s.Questions {
		if len(q.Choices) != 3 || q.Choices[q.Answer] != "A wren" {
			t.Fatalf("question = %+v, want 3 choices and the correct answer \"A wren\"", q)
		}
	}
}

// Short questions reach the limit of values first, and long ones that of bytes.
func TestImport_LongFileFillsShow(t *testing.T) {
	for _, text := range []string{"x?", strings.Repeat("x", 500)} {
		s, warnings, err := parse([]byte(header+strings.Repeat(text+",a,b,c,d,,\"1,2\"\n", 1000)), "")
		want := fmt.Sprintf("line %d: skipped: everything from here on, because the show is full", len(s.Questions)+2)
		if err != nil || len(s.Questions) < 100 || len(warnings) != 1 || !strings.HasPrefix(warnings[0].String(), want) {
			t.Errorf("Parse = %d questions, %v, %v; want at least 100 and the warning %q", len(s.Questions), warnings, err, want)
		}

		s.Title = strings.Repeat("x", 200)
		s.Hosts = []string{"ann", "host"}
		testkit.Must(t, Check(s))
	}
}

func TestImport_WarningsExplainEmptyResult(t *testing.T) {
	_, warnings, err := parse([]byte(strings.Repeat("Write. {}\n\n", 2*maxWarnings)), ".gift")
	if !errors.Is(err, errNoQuestions) || len(warnings) != maxWarnings+1 {
		t.Errorf("Parse = %d warnings, %v; want %d, errNoQuestions", len(warnings), err, maxWarnings+1)
	}
}

func TestImport_ErrorsNameLine(t *testing.T) {
	for text, want := range map[string]string{
		``:                   "ends too early",
		`{"questions":[`:     "ends too early",
		"{\n\"questions\":x": "line 2",
		`{"questions":[]}`:   "questions",
		`{"questoins":[]}`:   `unknown field "questoins"`,
		"[\n{\"text\":5}]":   "line 2: question 1: text: want string, not number",
		`[` + good + `] []`:  "unexpected data",

		"[" + good + ",\n" + `{"text":"","choices":["a","b"],"answer":0}]`:               "line 2: question 2: text is missing",
		`[{"text":"x","choices":["a","b"]}]`:                                             "question 1: answer is missing",
		`[{"text":"x","choices":["a"],"answer":0}]`:                                      "question 1: choices: want 2 to 8",
		`[{"text":"x","choices":["a","b"],"answer":2}]`:                                  "question 1: answer",
		`[{"text":"x","choices":["a","b"],"answer":0,"seconds":121}]`:                    "question 1: seconds",
		`{"questions":[` + good + `],"prize":-1}`:                                        "prize",
		`{"questions":[` + good + `],"pause":61}`:                                        "pause",
		`{"questions":[` + good + `],"kind":"race"}`:                                     "kind",
		`[` + strings.Repeat(good+",", 2000) + good + `]`:                                "use fewer questions",
		`[{"text":"` + strings.Repeat("x", 70000) + `","choices":["a","b"],"answer":0}]`: "use fewer questions",

		`[{"text":"x","choices":["a","b"],"answer":0,"poll":true}]`: "a poll has no correct choice",
		`{"questions":[` + good + `],"results":[{}]}`:               "both",

		"x?,a,b,c,d,5,1":                    "line 1: want a header",
		header + "caf\xe9?,a,b,,,5,1":       "line 2: this is not UTF-8",
		"PK\x03\x04 and nothing":            "not an XLSX",
		strings.Repeat(",", maxTextBytes+1): "the limit is 2 MiB",
		strings.Repeat("a,", maxCells+1):    "more than 100000 cells",
	} {
		if s, _, err := parse([]byte(text), ""); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "\n") {
			t.Errorf("Parse(%.80q) = %.80v, %v; want a one-line error with %q", text, s, err, want)
		}
	}

	if _, err := Load("missing.csv", nil); !os.IsNotExist(err) && !strings.Contains(fmt.Sprint(err), "missing.csv") {
		t.Errorf("the error does not name the file: %v", err)
	}
}

func TestImport_READMEExample(t *testing.T) {
	file, err := Load("../../../examples/questions.csv", nil)
	testkit.Must(t, err)
	if s, warnings, err := (Defaults{}).Parse(file.Content, file.Ext); err != nil || len(warnings) > 0 || len(s.Questions) != 5 {
		t.Errorf("Parse = %s, %v, %v; want 5 questions and no warnings", summary(s), warnings, err)
	}
}

func FuzzParse(base *testing.F) {
	f := tier.NewFuzzer(base)
	for text := range formats {
		f.Add([]byte(text))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if s, _, err := parse(b, ""); err == nil && len(s.Questions) == 0 {
			t.Error("Parse returned no questions and no error")
		}
	})
}
