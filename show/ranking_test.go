package show

import (
	"strings"
	"testing"

	"gamed/games/trivia"
)

func TestResults_AreRanked(t *testing.T) {
	const exported = `header
e,Eve,banned,990,0,A,1,5,990,0
d,Dan,watching,0,0,,,,,0
b,"B, b",placed,600,0,A,1,5,600,0
c,Cy,placed,600,0,A,1,5,600,0
a,Ann,winner,900,7,B,1,5,900,0
`
	const want = `header,claim_code,rank,"1. Why? So;'=1"
a,Ann,winner,900,7,B,1,5,900,0,CODE,1,"'@b"
b,"B, b",placed,600,0,A,1,5,600,0,,2,"a"
c,Cy,placed,600,0,A,1,5,600,0,,2,"a"
d,Dan,watching,0,0,,,,,0,,4,
e,Eve,banned,990,0,A,1,5,990,0,,,"a"
`
	var got strings.Builder
	questions := []trivia.Question{{Text: "Why?\nSo;=1", Choices: []string{"a", "@b"}}}
	err := writeRankedResults(&got, exported, questions, map[string]string{"a": "CODE"})
	if err != nil || got.String() != want {
		t.Errorf("writeRankedResults = %v, output:\n%s\nwant:\n%s", err, &got, want)
	}
}
