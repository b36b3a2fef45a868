package sim

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/cespare/xxhash/v2"

	"gamed/game"
	"gamed/games/trivia"
	"gamed/internal/branch"
	"gamed/internal/entity/stoppage"
	"gamed/internal/part"
	"gamed/protocol"
)

const (
	showQuestions = 2
	questionTime  = 3 * time.Second
	gracePeriod   = 2 * time.Second
)

// liveShow is a quiz with honest players, liars and cheaters. Choice 0 is correct. Its checks use only what the clients see and the
// faults that the test has injected.
type liveShow struct {
	w         *world
	kind      string
	host      *phone
	players   []*contestant
	questions [showQuestions + 1]askedQuestion // by number
	outages   time.Duration                    // an upper bound for the injected faults so far
	isOver    bool
}

type askedQuestion struct {
	openedAt, resultAt time.Duration // when the first client saw them
	counts             []int
}

type answer struct {
	Q, Choice int
	TookMS    int64 `msgpack:"took_ms"`
}

// contestant plays as the page does. A liar presses at any time, also after the result, and claims that it took no time.
type contestant struct {
	*phone
	show    *liveShow
	isLiar  bool
	choice  int
	presses [showQuestions + 1]press
}

type press struct {
	took, at   time.Duration // at is 0 until the question has appeared
	isSent     bool
	isAccepted bool
}

// shown has the fields of the pushes that the checks need.
type shown struct {
	Q          int    `msgpack:"q"`
	ClosesInMS int64  `msgpack:"closes_in_ms"`
	StoppageMS int64  `msgpack:"stoppage_ms"`
	Counts     []int  `msgpack:"counts"`
	IsStopped  bool   `msgpack:"stopped"`
	Phase      string `msgpack:"phase"`
	Question   *shown `msgpack:"question"`
	Stage      *shown `msgpack:"stage"` // only in "state"
	Result     *shown `msgpack:"result"`
	Answer     *int   `msgpack:"answer"`
}

// No fault is injected, so no stoppage may be announced, and cheaters can gain only lag.
func TestSimShow_Cheaters(t *testing.T) { seeds(t, 6, 1, func(w *world) { w.playShow(0) }) }

func TestSimShow_CheatersAndFaults(t *testing.T) {
	seeds(t, 6, 1, func(w *world) { w.playShow(1 + w.rnd.IntN(2)) })
}

func (w *world) playShow(faults int) {
	w.minDelay = time.Duration([]int{0, 0, 30, 70, 140}[w.rnd.IntN(5)]) * time.Millisecond
	w.buildCluster(3, 0, true, []string{"files", "database+dirs"}[w.rnd.IntN(2)])
	w.actors = append(w.actors, w.dismissPlayersWithoutLease)

	s := w.openShow([]string{trivia.Points, trivia.Elimination}[w.rnd.IntN(2)], []string{"trivia:live", "trivia:live..3"}[w.rnd.IntN(2)])
	w.callAll("start", nil, s.host)
	for range faults {
		w.run(w.randomDuration(10*time.Second), nil)
		s.injectFault()
	}

	if !w.run(2*time.Minute, func() bool { return s.isOver }) {
		w.fail("the show has not ended after two minutes")
	}
	s.checkOutcome()
}

func (w *world) randomDuration(limit time.Duration) time.Duration {
	return time.Duration(w.rnd.Int64N(int64(limit))).Truncate(step)
}

// dismissPlayersWithoutLease models what package node does on the minority side of a network partition.
func (w *world) dismissPlayersWithoutLease() {
	for _, n := range w.slots {
		if late := w.now() - max(n.lease, n.wakes) - time.Second; n.runs() && late >= 0 && late < step {
			n.core.Gateway.GoawayAll(protocol.CodeUnavailable, "no majority", 0)
		}
	}
}

func (w *world) openShow(kind, topic string) *liveShow {
	w.logf("%s in %s, %v between the nodes", kind, topic, w.minDelay)
	s := &liveShow{w: w, kind: kind, host: w.addPhone("host", topic, 0)}
	question := trivia.Question{Text: "?", Choices: []string{"a", "b", "c"}, Seconds: questionTime.Seconds()}
	w.callAll("open", trivia.Show{Questions: []trivia.Question{question, question}, Pause: 0.5,
		Rules: trivia.Rules{Kind: kind, HasPages: true}}, s.host)

	for i := range 9 {
		latency := time.Duration([]int{0, 50, 300}[i%3]) * time.Millisecond
		c := &contestant{phone: w.addPhone(fmt.Sprint("fan", i), topic, latency), show: s, isLiar: i >= 6, choice: i / 8}
		c.onPush = c.handlePush
		s.players = append(s.players, c)
		w.actors = append(w.actors, c.pressIfDue)
	}

	phones := s.phones()
	for i := range 3 {
		phones = append(phones, &phone{name: fmt.Sprint("cheater", i), topic: topic})
	}
	for _, p := range phones {
		if location, hasBranches := branch.ParseTopic(topic); hasBranches {
			p.topic = fmt.Sprint(topic, ".", xxhash.Sum64String(p.name)%uint64(location.Branches))
		}
	}

	w.callAll("join", nil, s.phones()...)
	for _, p := range phones[len(s.players):] {
		s.addCheater(p.name, p.topic)
	}
	w.run(time.Second, nil) // a power cut may undo the last second, and a show that had not begun
	return s
}

func (s *liveShow) phones() (list []*phone) {
	for _, c := range s.players {
		list = append(list, c.phone)
	}
	return list
}

func (s *liveShow) latestQuestion() (latest int) {
	for q := range s.questions {
		if s.questions[q].openedAt > 0 {
			latest = q
		}
	}
	return latest
}

// injectFault injects one fault, and repairs it a few seconds later.
func (s *liveShow) injectFault() {
	w := s.w
	length := w.randomDuration(8 * time.Second)
	const recovery = 10 * time.Second // to detect it, elect a leader and take over
	s.outages += length + recovery + stoppage.ReturnTimeout

	menu := []string{"kill A", "kill A dark", "stop A", "pause A " + length.String(), "split A|B,C", "lose A B", "cut A B", "cut-power"}
	order := w.rnd.Perm(3)
	names := strings.NewReplacer("A", fmt.Sprint(order[0]+1), "B", fmt.Sprint(order[1]+1), "C", fmt.Sprint(order[2]+1))
	w.do(names.Replace(menu[w.rnd.IntN(len(menu))]))
	w.run(length, nil)
	w.do("mend")
	w.settle()
}

// probeTime bounds one probe: the room's commit, a flush of the stores, and a round trip to a node.
func (s *liveShow) probeTime() time.Duration { return 6*(s.w.minDelay+s.w.slow) + 200*time.Millisecond }

func (c *contestant) handlePush(event string, payload part.Payload) {
	var push shown
	if err := payload.Decode(&push); err != nil {
		c.w.fail("decoding push %s: %v", event, err)
	}

	s := c.show
	s.isOver = s.isOver || push.Phase == "over"
	if push.IsStopped && s.outages == 0 {
		c.w.fail("%s was notified of a stoppage without a fault", c.name)
	}

	if stage := push.Stage; stage != nil && stage.Result != nil { // a power cut may have lost the push of the result
		s.questions[stage.Result.Q].counts = stage.Result.Counts
	}

	switch {
	case event == "question":
		c.seeQuestion(&push)
	case event == "result":
		s.checkResult(&push, c.w.now()-c.latency)
	case event == "state" && push.Question != nil:
		c.seeQuestion(push.Question)
		if press := &c.presses[push.Question.Q]; push.Answer == nil && press.isSent { // a power cut may have undone it
			press.isSent, press.isAccepted = false, false
		}
	}
}

func (c *contestant) seeQuestion(question *shown) {
	w, press := c.w, &c.presses[question.Q]
	if press.at != 0 {
		return
	}

	asked := &c.show.questions[question.Q]
	asked.openedAt = cmp.Or(asked.openedAt, w.now()-c.latency)
	left := time.Duration(question.ClosesInMS) * time.Millisecond
	press.took = min(w.randomDuration(questionTime*3/2), left) // a third press in the last moment
	if c.isLiar {
		press.took = questionTime + w.randomDuration(2*gracePeriod+4*c.show.probeTime())
	} else if left < questionTime-c.show.probeTime() {
		w.fail("%s gets question %d with only %v left", c.name, question.Q, left)
	}
	press.at = w.now() + press.took
	w.logf("%s sees question %d with %v left, and presses after %v", c.name, question.Q, left, press.took)
}

func (c *contestant) pressIfDue() {
	for q := range c.presses {
		press := &c.presses[q]
		if press.at == 0 || press.isSent || c.w.now() < press.at {
			continue
		}

		press.isSent = true
		sent := answer{Q: q, Choice: c.choice}
		if !c.isLiar {
			sent.TookMS = press.took.Milliseconds()
		}
		c.call("answer", sent, func(code protocol.Code, _ part.Payload) { c.checkReply(q, code) })
	}
}

func (c *contestant) checkReply(q int, code protocol.Code) {
	s, press := c.show, &c.presses[q]
	c.w.logf("%s: answer %d is %s", c.name, q, code)
	press.isAccepted = code == protocol.CodeOK
	switch resultAt := s.questions[q].resultAt; {
	case !press.isAccepted && !c.isLiar:
		c.w.fail("%s: timely answer to question %d returned %s, want ok", c.name, q, code)
	case !press.isAccepted:
	case resultAt != 0 && resultAt < press.at:
		c.w.fail("%s: answer to question %d was accepted after the result, want it rejected", c.name, q)
	case press.took > questionTime+gracePeriod+s.outages+4*s.probeTime():
		c.w.fail("%s: answer to question %d was accepted after %v, want it rejected as late", c.name, q, press.took)
	}
}

func (s *liveShow) checkResult(result *shown, sentAt time.Duration) {
	asked := &s.questions[result.Q]
	if asked.resultAt != 0 {
		return
	}

	asked.resultAt, asked.counts = sentAt, result.Counts
	took, stopped := sentAt-asked.openedAt, time.Duration(result.StoppageMS)*time.Millisecond
	s.w.logf("question %d has its result after %v, with %v of stoppage time", result.Q, took, stopped)
	if stopped > s.outages+2*s.probeTime() {
		s.w.fail("question %d: stoppage time = %v, want at most %v", result.Q, stopped, s.outages+2*s.probeTime())
	}
	// Four probes until the cut-off. Then barriers, the sum, the ranking, and each of those two on its way through the lead.
	if took > questionTime+gracePeriod+s.outages+12*s.probeTime() {
		s.w.fail("question %d took %v, more than its time limit, grace period and outages allow", result.Q, took)
	}
}

func (s *liveShow) checkOutcome() {
	replies := s.w.callAll("me", nil, s.phones()...)
	if s.w.failed {
		return
	}

	var accepted [showQuestions + 1][2]int
	for i, c := range s.players {
		c.checkStanding(replies[i])
		for q, press := range c.presses {
			if press.isAccepted {
				accepted[q][c.choice]++
			}
		}
	}

	for q := 1; q <= showQuestions; q++ {
		if counts := s.questions[q].counts; len(counts) < 2 || [2]int(counts) != accepted[q] {
			s.w.fail("question %d: counts = %v, want the accepted answers %v", q, counts, accepted[q])
		}
	}
}

func (c *contestant) checkStanding(me part.Payload) {
	fields := me.Fields()
	role, points := fields.Text("role"), fields.Int("points")
	isElimination := c.show.kind == trivia.Elimination
	switch {
	case fields.IntOr("excused", 0) > 0:
		c.w.fail("%s was excused from a question, want no excused players", c.name)
	case c.choice != 0 && (points > 0 || role == "winner"):
		c.w.fail("%s answered incorrectly: role = %s, points = %d; want no win and 0 points", c.name, role, points)
	case c.isLiar:
	case isElimination && role != "winner":
		c.w.fail("%s answered correctly: role = %s, want winner", c.name, role)
	case !isElimination && points < c.leastPoints():
		c.w.fail("%s has %d points, want at least %d", c.name, points, c.leastPoints())
	}
}

// leastPoints returns the points on perfect servers, minus those for a delay that is too short to be noticed. After a retry, the trip to
// the failed node and the time there may count too.
func (c *contestant) leastPoints() (points int64) {
	unnoticed := stoppage.FineInterval + stoppage.Tolerance
	for _, press := range c.presses[1:] {
		counted := press.took + max(2*c.latency+unnoticed-game.NetworkAllowance, 0)
		if c.retries > 0 {
			counted += time.Second + 2*c.latency + c.show.probeTime()
		}
		points += 1000 - int64(500*min(counted, questionTime)/questionTime)
	}
	return points
}
