package showfile

import (
	"testing"

	"gamed/games/trivia"
)

func TestDefaultTimeAndDescriptions(t *testing.T) {
	for text, seconds := range map[string]float64{
		"Question,A,B,Correct,Time,Picture,Picture description\nx?,y,z,A,,x.png,A bird\n": 45,
		"Question,A,B,Correct,Time,Picture,Alt text\nx?,y,z,A,20,x.png,A bird\n":          20,
		`[html]x?<img src\="x.png" alt\="A bird">{T}`:                                     45,
		`[{"text":"x?","choices":["a","b"],"answer":1,"picture":"x.png","alt":"A bird"}]`: 45,
	} {
		s, warnings, err := Defaults{Seconds: 45, IsForHall: true}.Parse([]byte(text), "")
		if err != nil || len(warnings) > 0 {
			t.Fatalf("Parse(%q): warnings = %v, error = %v; want none", text, warnings, err)
		}
		if q := s.Questions[0]; q.Seconds != seconds || q.Alt != "A bird" || s.Reading != HallReading || !s.HasLobby {
			t.Errorf("Parse(%q) = %+v, want %v seconds, the alt text and the hall defaults", text, s, seconds)
		}
	}
}

func TestDefaults_OverriddenByFile(t *testing.T) {
	const text = `{"read":0,"auto_close":false,"filter":false,"shuffle":true,"shuffle_choices":true,"flat":true,"blocked_words":"troll",
		"seconds":7,"questions":[{"text":"x?","choices":["a","b"],"answer":1}]}`
	s, _, err := Defaults{IsForHall: true}.Parse([]byte(text), "")
	rules := trivia.Rules{HasPages: true, HasLobby: true, IsFlat: true, BlockedWords: "troll"}
	if err != nil || s.Rules != rules || s.Pace != (trivia.Pace{Shuffles: true, ShufflesChoices: true}) || s.Questions[0].Seconds != 7 {
		t.Errorf("Parse = %+v, %v; want the file's settings to override the defaults", s, err)
	}
}
