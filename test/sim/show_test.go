package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	gameclient "gamed/client"
	"gamed/game"
	"gamed/game/crowd"
	"gamed/internal/base/timing"
	"gamed/internal/entity/stoppage"
	"gamed/internal/loadtest/check"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

const (
	showQuestions = 2
	showCheaters  = 3
	questionTime  = 3 * time.Second
	gracePeriod   = 2 * time.Second
)

// liveShow is a quiz with honest players, liars and cheaters. Choice 0 is correct. The load tool's checker judges the outcome.
// The checks in this file add limits on times, which only a simulation knows exactly.
type liveShow struct {
	w         *world
	record    *check.ShowRecord // of the current run
	host      *phone
	players   []*contestant
	questions [showQuestions + 1]askedQuestion // by number
	outages   time.Duration                    // an upper bound for the injected faults so far
	outageEnd time.Duration                    // when the clock stops waiting for those whom the last fault has disconnected
	isOver    bool
}

type askedQuestion struct {
	openedAt, resultAt time.Duration // when the first client saw them
	hasCounts          bool          // the checker gets its result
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

	record     *check.BotRecord
	hasSeenEnd bool
	ownOffset  uint64 // of the player's own stream, before this run
	balance    int64  // before this run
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
	IsStopped  bool   `msgpack:"stopped"`
	Phase      string `msgpack:"phase"`
	Question   *shown `msgpack:"question"`
	Answer     *int   `msgpack:"answer"`
}

// No fault is injected, so no stoppage may be announced, and cheaters can gain only lag.
func TestSimShow_Cheaters(t *testing.T) { seeds(t, 2, 1, func(w *world) { w.playShow(0) }) }

func TestSimShow_CheatersAndFaults(t *testing.T) {
	seeds(t, 3, 1, func(w *world) { w.playShow(1 + w.rnd.IntN(2)) })
}

// Slow links explain many seconds. Without them, the checker finds a result that is 2 s late.
func TestSimShow_ResultsAreOnTime(t *testing.T) {
	seeds(t, 1, 10, func(w *world) { w.playShowWith(0, 0) })
}

func (w *world) playShow(faults int) {
	w.playShowWith(faults, time.Duration([]int{0, 0, 30, 70, 140}[w.rnd.IntN(5)])*time.Millisecond)
}

func (w *world) playShowWith(faults int, linkDelay time.Duration) {
	w.minDelay = linkDelay
	w.buildCluster(3, 0, true, []string{"files", "database+dirs"}[w.rnd.IntN(2)])
	w.mayMakeNodeOld()
	w.actors = append(w.actors, w.dismissPlayersWithoutLease)

	s := &liveShow{w: w, host: w.addPhone("host", pick(w.rnd, "trivia:live", "trivia:live..3"), 0)}
	hasRulings := w.rnd.IntN(2) == 0
	s.openRun(hasRulings)
	s.addAudience()
	s.playRun(hasRulings, faults)

	for _, c := range s.players {
		clear(c.presses[:]) // a liar may still be waiting to press
	}
	s.openRun(!hasRulings)
	s.playRun(!hasRulings, faults)
}

func (s *liveShow) playRun(hasRulings bool, faults int) {
	w := s.w
	s.isOver = false
	s.record.HasPromptNodes = faults == 0 && w.minDelay == 0
	w.callAll("join", nil, s.phones()...)
	w.run(time.Second+s.probeTime(), nil) // a power cut may undo the last second, and a show that had not begun
	clear(s.questions[:])
	s.outages = max(s.outageEnd-w.now(), 0) // a cheater who stays away stretches the last run's outage into this one
	for _, c := range s.players {
		c.beginRecord()
	}

	w.callAll("start", nil, s.host)
	if hasRulings {
		w.startScript(s.lead)
	}
	if faults > 0 { // they may overlap every answer, and then no call shows the checker how slow the network is
		before := w.began.Add(-time.Minute)
		s.record.LagSamples = append(s.record.LagSamples, check.Span{From: before, To: before.Add(s.probeTime())})
	}
	for range faults {
		w.run(w.randomDuration(12*time.Second), nil)
		s.injectFault(!hasRulings) // a power cut may undo a ruling, which this host would not notice
	}

	isWatching := func(c *contestant) bool { return !c.hasSeenEnd || len(c.open) > 0 }
	if !w.run(2*time.Minute, func() bool { return !slices.ContainsFunc(s.players, isWatching) }) {
		w.fail("the show has not ended after two minutes")
	}
	s.isOver = true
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

// addAudience adds seven honest players and three liars. One of each is always wrong.
func (s *liveShow) addAudience() {
	w := s.w
	for i := range 10 {
		name := fmt.Sprint("fan", i)
		latency := time.Duration([]int{0, 50, 300}[i%3]) * time.Millisecond
		c := &contestant{phone: w.addPhone(name, branchOf(s.host.topic, name), latency), show: s, isLiar: i >= 6 && i < 9, choice: i / 8}
		c.onPush = c.handlePush
		c.beginRecord()
		s.players = append(s.players, c)
		w.actors = append(w.actors, c.pressIfDue)
	}

	for i := range showCheaters {
		name := fmt.Sprint("cheater", i)
		s.addCheater(name, branchOf(s.host.topic, name))
	}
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
func (s *liveShow) injectFault(mayCutPower bool) {
	w := s.w
	length := w.randomDuration(8 * time.Second)
	const recovery = 10 * time.Second // to detect it, elect a leader and take over
	s.outages += length + recovery + timing.ReturnTimeout

	menu := []string{"kill A", "kill A dark", "stop A", "pause A " + length.String(), "split A|B,C", "lose A B", "cut A B"}
	if mayCutPower {
		menu = append(menu, "cut-power", "cut-power")
	}
	order := w.rnd.Perm(3)
	names := strings.NewReplacer("A", fmt.Sprint(order[0]+1), "B", fmt.Sprint(order[1]+1), "C", fmt.Sprint(order[2]+1))
	fault := names.Replace(pick(w.rnd, menu...))
	s.record.HasPowerCut = s.record.HasPowerCut || fault == "cut-power"
	s.record.Faults = cmp.Or(s.record.Faults, &check.Span{From: time.Now()})
	w.do(fault)
	w.run(length, nil)
	w.do("mend")
	w.settle()
	s.record.Faults.To = time.Now()
	s.outageEnd = w.now() + timing.ReturnTimeout
}

// probeTime bounds one probe: the room's commit, a flush of the stores, and a round trip to a node.
func (s *liveShow) probeTime() time.Duration { return 6*(s.w.minDelay+s.w.slow) + 200*time.Millisecond }

func (c *contestant) handlePush(raw wire.Push) {
	c.recordPush(raw)
	event := string(raw.Event)
	var push shown
	if err := part.Payload(raw.Payload).Decode(&push); err != nil {
		c.w.fail("decoding push %s: %v", event, err)
	}

	s := c.show
	c.hasSeenEnd = c.hasSeenEnd || push.Phase == "over"
	if push.IsStopped && s.outages == 0 {
		c.w.fail("%s was notified of a stoppage without a fault", c.name)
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
	if press.at != 0 || c.record.RemovedAfter > 0 {
		return
	}

	asked := &c.show.questions[question.Q]
	asked.openedAt = cmp.Or(asked.openedAt, w.now()-c.latency)
	left := time.Duration(question.ClosesInMS) * time.Millisecond
	press.took = min(w.randomDuration(questionTime*3/2), left) // a third press in the last moment
	if c.isLiar {
		press.took = questionTime + w.randomDuration(2*gracePeriod+4*c.show.probeTime())
	} else if left < questionTime-c.show.probeTime()-c.timeOnLostSocket(asked) {
		w.fail("%s gets question %d with only %v left", c.name, question.Q, left)
	}
	press.at = w.now() + press.took
	c.record.Turns[question.Q-1] = check.Turn{Choices: []int64{int64(c.choice)}, Planned: press.took, Offered: left, IsPressed: true}
	w.logf("%s sees question %d with %v left, and presses after %v", c.name, question.Q, left, press.took)
}

// timeOnLostSocket returns how long a question was on its way when its socket closed. The servers were healthy then, so the clock has run.
func (c *contestant) timeOnLostSocket(asked *askedQuestion) time.Duration {
	return min(max(c.lostFramesAt-asked.openedAt, 0), c.latency)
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
		c.call("answer", sent, func(code protocol.Code, reply part.Payload) {
			fields := reply.Fields()
			c.record.Answers = append(c.record.Answers, check.Answer{Q: q, Choice: int64(c.choice), Sent: c.w.began.Add(press.at),
				Done: time.Now(), Code: string(code), Got: fields.Int("choice"), GotQ: int(fields.Int("q"))})
			c.checkReply(q, code)
		})
	}
}

func (c *contestant) checkReply(q int, code protocol.Code) {
	s, press := c.show, &c.presses[q]
	c.w.logf("%s: answer %d is %s", c.name, q, code)
	press.isAccepted = code == protocol.CodeOK
	switch resultAt := s.questions[q].resultAt; {
	case code == protocol.CodeOut && c.choice != 0: // the checker knows whether the player is eliminated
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

	asked.resultAt = sentAt
	took, stopped := sentAt-asked.openedAt, time.Duration(result.StoppageMS)*time.Millisecond
	s.w.logf("question %d has its result after %v, with %v of stoppage time", result.Q, took, stopped)
	if stopped > s.outages+2*s.probeTime() {
		s.w.fail("question %d: stoppage time = %v, want at most %v", result.Q, stopped, s.outages+2*s.probeTime())
	}
	// Four probes until the closing time. Then barriers, the sum, the ranking, and each of those two on its way through the lead.
	if took > questionTime+gracePeriod+s.outages+12*s.probeTime() {
		s.w.fail("question %d took %v, more than its time limit, grace period and outages allow", result.Q, took)
	}
}

func (c *contestant) beginRecord() {
	c.record = &check.BotRecord{Name: c.name, Branch: c.topic, Joined: c.offsets[c.topic], Turns: make([]check.Turn, showQuestions)}
	c.ownOffset = c.offsets[""]
	c.hasSeenEnd = false
	c.sessions = 1
	c.retries = 0
	clear(c.presses[:])
}

// recordPush records a push as the checker expects it: all branches have the lead's topic, and the own stream begins with the run.
func (c *contestant) recordPush(raw wire.Push) {
	push := gameclient.Push{Offset: raw.Offset, Event: string(raw.Event), Payload: raw.Payload}
	if len(raw.Topic) > 0 {
		push.Topic = c.show.host.topic
	} else if push.Offset > 0 {
		push.Offset -= c.ownOffset
	}
	c.record.Pushes = append(c.record.Pushes, check.Received{Push: push, At: time.Now().Add(-c.latency)})

	var state struct{ Stage struct{ Result game.Payload } }
	_ = game.Payload(raw.Payload).Decode(&state)                                    // handlePush reports an error
	if result := state.Stage.Result; len(result) > 0 && c.show.record.HasPowerCut { // that may have lost the push of the result
		c.recordPush(wire.Push{Topic: raw.Topic, Event: []byte("result"), Payload: result})
	}
	if fields := push.Payload.Fields(); push.Event == "result" {
		c.show.questions[fields.Int("q")].hasCounts = true
	}
}

// completeRecord reads the player's outcome, and adds the player to the show's record.
func (c *contestant) completeRecord(s *script) {
	reply, code := s.request(c.phone, c.topic, "me", nil)
	r, me := c.record, reply.Fields()
	r.Role, r.Points, r.HasStatus = me.Text("role"), me.Int("points"), code == protocol.CodeOK
	if me.IntOr("excused", 0) > 0 {
		c.w.fail("%s was excused from a question, want no excused players", c.name)
	}

	reply, code = s.request(c.phone, "bank:", "balance", nil)
	account := reply.Fields()
	r.Balance, r.HasBalance = account.Int("balance")-c.balance, code == protocol.CodeOK
	c.balance += r.Balance
	r.Sessions = c.sessions

	show := c.show.record
	if c.isLiar {
		show.Cheaters = append(show.Cheaters, c.liarRecord())
		return
	}
	for i := range r.Turns {
		r.Turns[i].GeneratorLag = c.unnoticedDelay()
	}
	for _, a := range r.Answers {
		sample := check.Span{From: a.Sent, To: a.Done}
		if show.HasPromptNodes { // the phone's own network does not delay the room's probes
			sample = check.Span{From: a.Sent.Add(c.latency), To: a.Done.Add(-c.latency)}
		}
		show.LagSamples = append(show.LagSamples, sample)
	}
	show.Bots = append(show.Bots, r)
}

func (c *contestant) liarRecord() *check.CheaterRecord {
	r := &check.CheaterRecord{Name: c.name, Branch: c.topic, Role: c.record.Role, Points: c.record.Points, Balance: c.record.Balance}
	for i, press := range c.presses[1:] {
		r.Answers = append(r.Answers,
			check.CheaterAnswer{Q: i + 1, Choice: int64(c.choice), Sent: c.w.began.Add(press.at), IsStored: press.isAccepted})
	}
	return r
}

// unnoticedDelay returns how much time may count against an answer because the delay is too short to be noticed. After a retry, the trip
// to the failed node and the time there may count too.
func (c *contestant) unnoticedDelay() time.Duration {
	delay := max(2*c.latency+stoppage.FineInterval+stoppage.Tolerance-crowd.NetworkAllowance, 0)
	if c.retries > 0 {
		delay += time.Second + 2*c.latency + c.show.probeTime()
	}
	return delay
}
