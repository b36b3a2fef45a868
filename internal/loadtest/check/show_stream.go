package check

import (
	"fmt"
	"maps"
	"slices"

	"gamed/client"
	"gamed/internal/wire"
)

// showPush is a decoded push of the room's stream.
type showPush struct {
	event     string
	question  int64
	of        int64
	text      string
	choices   []string
	answer    int64
	counts    []int64
	alive     int64
	uncounted int64
	count     int64
	share     int64
	names     []string
	phase     string // set for the event "stage", which tells the pages what to show
	repeats   string // the result or the winners that a stage shows, formatted with fmt.Sprint
	err       error
}

// repeatedInPhase maps a phase of the show to the earlier push whose content the "stage" push of that phase repeats.
var repeatedInPhase = map[string]string{"result": "result", "over": "winners"}

func decodeShowPush(event string, p client.Payload) *showPush {
	f := p.Fields()
	t := &showPush{event: event}
	switch event {
	case "question":
		t.question = f.Int("q")
		t.of = f.Int("of")
		t.text = f.Text("text")
		t.err = f.Raw("choices").Decode(&t.choices)
		if ms := f.Int("closes_in_ms"); ms < 0 {
			t.err = fmt.Errorf("closes_in_ms is %d", ms)
		}
	case "result":
		t.question = f.Int("q")
		t.answer = f.Int("answer")
		t.alive = f.Int("alive")
		t.uncounted = f.IntOr("uncounted", 0)
		t.err = f.Raw("counts").Decode(&t.counts)
	case "winners":
		t.count = f.Int("count")
		t.share = f.Int("share")
		t.err = f.Raw("names").Decode(&t.names)
	case "stage":
		t.question = f.Int("q")
		t.phase = f.Text("phase")
		if repeated, ok := repeatedInPhase[t.phase]; ok {
			t.repeats = fmt.Sprint(*decodeShowPush(repeated, f.Raw(repeated)))
		}
	default:
		t.err = fmt.Errorf("unknown event %q", event)
	}

	if t.err == nil {
		t.err = f.Err()
	}
	return t
}

// checkAndMergeStreams checks the offsets in each player's streams, and that all players got the same pushes. From that it builds the
// room's stream.
func (j *showJudge) checkAndMergeStreams() {
	type first struct {
		*showPush
		key, by string
		payload client.Payload
	}

	room := map[uint64]first{}
	behind := j.offsetsLostByBranch()
	for _, p := range j.players {
		next := map[string]uint64{"": 1, j.Topic: p.Joined + 1}
		maySkip := j.FollowsPowerCut
		for _, v := range p.Pushes {
			want, known := next[v.Topic]
			if maySkip && v.Topic == j.Topic && v.Event == "state" && v.Offset >= want {
				maySkip = false
				next[v.Topic] = v.Offset + 1
			}
			if j.FollowsPowerCut && v.Topic == "" && v.Event == wire.EventOffsetReset {
				want = v.Offset
			}
			if v.Offset == 0 || !known || v.Event == "state" { // "state" repeats an offset; the next push reveals any gap
				continue
			}

			switch {
			case v.Offset > want:
				j.addCases(StreamGap, int64(v.Offset-want), "%s, topic %q: offsets %d to %d are missing", p.Name, v.Topic, want, v.Offset-1)
			case v.Offset < want:
				j.Add(StreamDoubled, "%s, topic %q: offset %d arrived after %d", p.Name, v.Topic, v.Offset, want-1)
			}

			next[v.Topic] = max(want, v.Offset+1)
			if v.Topic != j.Topic {
				continue
			}
			v.Offset += behind[p.Branch]
			if seen, ok := room[v.Offset]; ok && seen.event == v.Event && slices.Equal(seen.payload, v.Payload) {
				continue // decoding a million equal pushes would take seconds
			}

			t := decodeShowPush(v.Event, v.Payload)
			key := fmt.Sprint(*t)
			if seen, ok := room[v.Offset]; !ok {
				room[v.Offset] = first{showPush: t, key: key, by: p.Name, payload: v.Payload}
			} else if seen.key != key {
				j.Add(StreamDiffers, "offset %d: %s got %s, %s got %s", v.Offset, seen.by, seen.key, p.Name, key)
			}
		}
	}

	offsets := slices.Sorted(maps.Keys(room))
	for _, o := range offsets {
		j.stream = append(j.stream, room[o].showPush)
	}

	for _, p := range j.players {
		if n := len(offsets); n > 0 && !slices.ContainsFunc(p.Pushes,
			func(v Received) bool { return v.Topic == j.Topic && v.Offset+behind[p.Branch] == offsets[n-1] }) {
			j.Add(StreamGap, "%s did not get the last push, %d", p.Name, offsets[n-1])
		}
	}
}

// offsetsLostByBranch returns how far each branch's offsets are behind the highest. Each branch numbers its own pushes, and after a power
// cut in an earlier show, each has jumped by a different distance.
func (j *showJudge) offsetsLostByBranch() map[string]uint64 {
	if !j.FollowsPowerCut {
		return nil
	}

	var highest uint64
	offsets := map[string]uint64{}
	for _, p := range j.players {
		if i := slices.IndexFunc(p.Pushes, func(v Received) bool { return v.Event == "winners" }); i >= 0 {
			offsets[p.Branch] = p.Pushes[i].Offset
			highest = max(highest, p.Pushes[i].Offset)
		}
	}
	for branch, offset := range offsets {
		offsets[branch] = highest - offset
	}
	return offsets
}

// checkEventSequence checks the order and content of the room's stream: question and result in turn, then winners.
func (j *showJudge) checkEventSequence() {
	q := 0
	open := false
	repeats := 0      // of the last result
	var last showPush // the last push other than "stage"
	for _, t := range j.stream {
		if t.event != "stage" {
			last = *t
		}

		n := int64(len(j.Show.Questions))
		switch {
		case t.err != nil:
			j.Add(EventWrong, "%s: %v", t.event, t.err)
		case t.event == "stage" && j.Show.HasPages:
			if t.repeats != "" && t.repeats != fmt.Sprint(last) {
				j.Add(EventWrong, "a stage shows %s after the push %v", t.repeats, last)
			}
		case j.winnersPush != nil:
			j.Add(EventWrong, "%s after winners", t.event)
		case t.event == "question" && !open && int(t.question) == q+1 && t.question <= n && t.of == n:
			q++
			open = true
			j.results = append(j.results, nil)
			j.checkQuestionContent(t)
		case t.event == "question" && open && int(t.question) == q: // the question is repeated with a later deadline
			j.checkQuestionContent(t)
		case t.event == "result" && open && int(t.question) == q:
			open = false
			repeats = 0
			j.checkAndKeepResult(t)
		case t.event == "result" && q > 0 && int(t.question) == q && repeats < j.rulingsOn(q):
			repeats++
			j.checkAndKeepResult(t)
		case t.event == "winners" && !open:
			j.winnersPush = t
		default:
			j.Add(EventWrong, "%s %d out of order after question %d", t.event, t.question, q)
		}
	}

	if open {
		j.Add(EventWrong, "question %d has no result", q)
	}

	switch {
	case j.winnersPush == nil:
		j.Add(EventWrong, "the winners push is missing")
	case q < len(j.Show.Questions) && (q == 0 || j.results[q-1] == nil || j.results[q-1].alive > 0):
		j.Add(EventWrong, "the show ended after question %d of %d with players remaining", q, len(j.Show.Questions))
	}
}

func (j *showJudge) checkQuestionContent(t *showPush) {
	if s := j.Show.Questions[t.question-1]; s.Text != t.text || !slices.Equal(s.Choices, t.choices) {
		j.Add(EventWrong, "question %d is %q with %q", t.question, t.text, t.choices)
	}
}

func (j *showJudge) checkAndKeepResult(t *showPush) {
	if s := j.Show.Questions[t.question-1]; !s.wasAnnounced(t.answer) || len(t.counts) != len(s.Choices) {
		j.Add(EventWrong, "result of question %d: answer %d, %d counts", t.question, t.answer, len(t.counts))
		return
	}
	j.results[t.question-1] = t
}

// checkPushesAcrossPowerCut checks the room's pushes without their offsets and order, which a restart from the store may change. A result
// and the winners may come twice, but must say the same: players have seen them.
func (j *showJudge) checkPushesAcrossPowerCut() {
	isChecked := map[string]bool{}   // by payload
	earlier := map[string]showPush{} // by event and question
	for _, p := range j.players {
		for _, v := range p.Pushes {
			if v.Topic != j.Topic || v.Event == "state" || isChecked[string(v.Payload)] {
				continue
			}

			isChecked[string(v.Payload)] = true
			t := decodeShowPush(v.Event, v.Payload)
			if t.event == "stage" && t.err == nil && j.Show.HasPages {
				continue // one question has several different "stage" pushes
			}

			name := fmt.Sprint(t.event, " ", t.question)
			if before, known := earlier[name]; known && !j.isRepetition(before, *t) {
				j.Add(StreamDiffers, "%s was %v, and %s got %v", name, before, p.Name, *t)
			}
			earlier[name] = *t
			j.checkAndKeepPush(t)
		}
	}
}

// isRepetition reports whether two pushes say the same. A show for points counts latecomers, and a cheater may come between the two.
func (j *showJudge) isRepetition(a, b showPush) bool {
	if j.Show.IsForPoints && max(a.alive-b.alive, b.alive-a.alive) <= int64(len(j.Cheaters)) {
		b.alive = a.alive
	}
	return fmt.Sprint(a) == fmt.Sprint(b)
}

func (j *showJudge) checkAndKeepPush(t *showPush) {
	switch {
	case t.err != nil:
		j.Add(EventWrong, "%s: %v", t.event, t.err)
		return
	case t.event == "winners":
		j.winnersPush = t
		return
	case t.question < 1 || t.question > int64(len(j.Show.Questions)):
		j.Add(EventWrong, "%s %d: the show has no such question", t.event, t.question)
		return
	}

	j.results = append(j.results, make([]*showPush, max(int(t.question)-len(j.results), 0))...)
	if t.event == "question" {
		j.checkQuestionContent(t)
	} else {
		j.checkAndKeepResult(t)
	}
}
