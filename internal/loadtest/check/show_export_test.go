package check

import (
	"slices"
	"strings"
	"testing"

	"gamed/internal/part"
)

func violatedKinds(r *ShowRecord) (list []Kind) {
	for _, v := range JudgeShow(r).Violations {
		list = append(list, v.Kind)
	}
	return list
}

func TestJudgeShow_ChecksExport(t *testing.T) {
	const exact = "player,nickname,points,prize,q1_answer,q2_answer\n" +
		"ann,Otter,0,50,B,A\nbob,,0,50,B,A\ncid,,0,0,B,B\ndan,,0,0,A,\neve,,0,0,,\n"
	for name, edit := range map[string][2]string{
		"exact":           {},
		"empty":           {exact, ""},
		"missing row":     {"eve,,0,0,,\n", ""},
		"repeated row":    {"eve", "dan,,0,0,A,\neve"},
		"missing column":  {"prize", "share"},
		"wrong nickname":  {"Otter", "Lynx"},
		"wrong points":    {"cid,,0", "cid,,1"},
		"wrong prize":     {"50", "0"},
		"wrong answer":    {"B,B", "B,A"},
		"invented answer": {"0,A,", "0,A,A"},
	} {
		r := perfectShow()
		r.Bots[0].Nick = "Otter"
		r.Export = &Export{CSV: strings.Replace(exact, edit[0], edit[1], 1)}
		want := []Kind{ExportWrong}
		if name == "exact" {
			want = nil
		}
		if got := violatedKinds(r); !slices.Equal(got, want) {
			t.Errorf("%s: violations = %v, want %v", name, got, want)
		}
	}
}

func TestJudgeShow_ChecksStages(t *testing.T) {
	for _, c := range []struct {
		hasPages bool
		share    int64
		want     []Kind
	}{
		{hasPages: true, share: 50},
		{hasPages: true, share: 49, want: []Kind{EventWrong}},
		{hasPages: false, share: 50, want: []Kind{EventWrong}},
	} {
		r := perfectShow()
		r.Show.HasPages = c.hasPages
		f := &forge{r: r, room: r.Bots[0].Pushes[index(r.Bots[0], "winners", 0)].Offset}
		f.tell("stage", part.NewMap().Int("q", 2).Text("phase", "over").Raw("winners", winners(2, c.share, "ann", "bob").Payload()))
		if got := violatedKinds(r); !slices.Equal(got, c.want) {
			t.Errorf("%+v: violations = %v, want %v", c, got, c.want)
		}
	}
}
