package showfile

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"gamed/games/trivia"
	"gamed/internal/testkit"
)

func TestReading_IsOneForTheWholeTable(t *testing.T) {
	const plain, template = "question,answer1,answer2,answer3,correct\n", "Question,Answer 1,Answer 2,Answer 3,Correct answer\n"
	for _, c := range []struct {
		name, file string
		chosen     Reading
		want       string // the correct answers, or what the host is asked
	}{
		{name: "from 0", file: plain + "?,x,y,z,1\n?,x,y,z,0", want: "y x"},
		{name: "from 1", file: plain + "?,x,y,z,1\n?,x,y,z,3", want: "x z"},
		{name: "texts", file: plain + "?,2,1,3,2\n?,x,y,z,z", want: "2 z"},
		{name: "letters", file: plain + "?,x,y,z,B", want: "y"},
		{name: "two fit", file: plain + "?,x,y,z,1\n?,x,y,z,2", want: "from-1=x from-0=y"},
		{name: "number or text", file: template + "?,3,4,5,3", want: "from-1=5 text=3"},
		{name: "letter or text", file: plain + "?,C,D,A,A", want: "from-1=C text=A"},
		{name: "letters and numbers", file: template + "?,x,y,z,B\n?,2,3,1,2", want: "from-1=3 from-0=1 text=2"},
		{name: "letters and a last number", file: plain + "?,x,y,z,B\n?,3,4,5,3", want: "from-1=5 text=3"},
		{name: "letters and numbers as text", file: plain + "?,x,y,z,B\n?,2,3,1,2\n?,x,y,z,1", chosen: AsText, want: "y 2"},
		{name: "letters and a vitamin", file: plain + "?,x,y,z,B\n?,C,D,A,A", want: "y C"},
		{name: "contradiction", file: plain + "?,x,y,z,0\n?,x,y,z,3\n?,x,y,z,2", want: "from-1=y from-0=z"},
		{name: "template", file: template + "?,x,y,z,1", want: "noted x"},
		{name: "template with 0", file: template + "?,x,y,z,1\n?,x,y,z,0", want: "from-1=x from-0=y"},
		{name: "chosen", file: plain + "?,x,y,z,0\n?,x,y,z,3\n?,x,y,z,2", chosen: FromZero, want: "x z"},
		{name: "headings from 0", file: "question,option0,option1,option2,correct\n?,x,y,z,0", want: ""},
	} {
		var got []string
		s, _, err := Defaults{Reading: c.chosen, OnTemplate: func(*ReadingError) { got = append(got, "noted") }}.Parse([]byte(c.file), "")
		for _, q := range s.Questions {
			got = append(got, q.Choices[q.Answer])
		}
		if doubt, ok := errors.AsType[*ReadingError](err); ok {
			for _, candidate := range doubt.Candidates {
				got = append(got, string(candidate.Reading)+"="+candidate.Answer)
			}
		}
		if strings.Join(got, " ") != c.want {
			t.Errorf("%s: got %q, %v, want %q", c.name, got, err, c.want)
		}
	}
}

func TestDraw_ReachesTheWholeBank(t *testing.T) {
	var rows, items []string
	for i := range 1000 {
		rows = append(rows, fmt.Sprintf("%03d,x,y,,,,2", i))
		items = append(items, fmt.Sprintf(`{"text":"%03d","choices":["x","y"],"answer":1}`, i))
	}
	for _, file := range []string{header + strings.Join(rows, "\n"), "[" + strings.Join(items, ",") + "]"} {
		s, warnings, err := Defaults{Draw: 60}.Parse([]byte(file), "")
		testkit.Must(t, err)
		if len(s.Questions) != 60 || len(warnings) > 0 || s.Questions[59].Text < "500" {
			t.Errorf("got %s, %v, want 60 questions, some from the second half", summary(s), warnings)
		}
		if _, _, err := (Defaults{Draw: 1001}).Parse([]byte(file), ""); err == nil {
			t.Error("drawing 1,001 of 1,000 questions succeeded, want an error")
		}
	}
}

func TestWriteQuestions_RoundTrips(t *testing.T) {
	want := []trivia.Question{
		{Text: " 2<sup>3</sup>\n\"?", Choices: []string{"0", "8", "=8"}, Answers: []int{1, 2}, Seconds: 0.5, Explanation: "é"},
		{Text: "Tea?", Choices: []string{"yes", "no"}, IsPoll: true, Seconds: 9, Picture: "a.png", Alt: "a cup"},
		{Text: "Bird?", Choices: []string{"Newt", "Wren"}, Answer: 1, Seconds: 20},
	}
	var file bytes.Buffer
	testkit.Must(t, WriteQuestions(&file, want))
	if s, _, err := parse(file.Bytes(), ""); err != nil || !reflect.DeepEqual(s.Questions, want) {
		t.Errorf("got %+v, %v, want %+v", s.Questions, err, want)
	}
}
