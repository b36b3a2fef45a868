package trivia

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/internal/base/timing"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

const (
	phoneStep    = 100 * time.Millisecond // phones read and press at multiples of it
	sweptSeconds = 4                      // of each question
	sweptPause   = 1.2
	// sweptOpening is when the second and last question opens if there is no fault. The payout follows its pause.
	sweptOpening = 5500 * time.Millisecond
)

// fault is a fault of the servers as the room and the phones see it. Its times count from its beginning.
type fault struct {
	name        string
	hitsAll     bool          // affects all phones instead of half of them
	stall       time.Duration // how long a node replies to no probe
	outage      time.Duration // how long the phones can neither send nor receive
	endsSockets bool
	socketsEnd  time.Duration // when the servers notice that the sockets have closed
	movesParts  bool          // at the end of the stall, the room and the affected players fail over
	repeats     int           // how often the fault recurs, each time one phoneStep after the outage
}

var sweptFaults = []fault{
	{name: "a silent machine", stall: 5 * time.Second, outage: 6500 * time.Millisecond, endsSockets: true, socketsEnd: 5 * time.Second,
		movesParts: true},
	{name: "a short pause", stall: 800 * time.Millisecond, outage: 800 * time.Millisecond},
	{name: "a pause", stall: 4 * time.Second, outage: 4500 * time.Millisecond, endsSockets: true, socketsEnd: 4 * time.Second},
	{name: "a long pause", hitsAll: true, stall: 70 * time.Second, outage: 73 * time.Second, endsSockets: true, socketsEnd: 70 * time.Second},
	{name: "a kill", stall: 300 * time.Millisecond, outage: 1500 * time.Millisecond, endsSockets: true, movesParts: true},
	{name: "a drain", outage: 2 * time.Second, endsSockets: true, movesParts: true},
	{name: "a split", stall: 4 * time.Second, outage: 7 * time.Second, endsSockets: true, socketsEnd: 3 * time.Second, movesParts: true},
	{name: "a lost majority", hitsAll: true, stall: 12 * time.Second, outage: 14 * time.Second, endsSockets: true,
		socketsEnd: 3 * time.Second},
	{name: "a restart of the only node", hitsAll: true, stall: 8 * time.Second, outage: 10 * time.Second, endsSockets: true, movesParts: true},
	{name: "a restart of all", hitsAll: true, stall: 20 * time.Second, outage: 30 * time.Second, endsSockets: true, movesParts: true},
	{name: "saturated nodes", hitsAll: true, stall: 700 * time.Millisecond, outage: 700 * time.Millisecond, repeats: 20},
}

// habit is what a player does in the last question. All answer the first one correctly.
type habit struct {
	name        string
	after       time.Duration // from when the question appears to the press
	isWrong     bool
	isIdle      bool
	usesResult  bool // sends the correct answer after the result has revealed it
	wantsPoints int32
}

var habits = []habit{
	{name: "early", after: 200 * time.Millisecond, wantsPoints: 2 * 975},
	{name: "middle", after: 2 * time.Second, wantsPoints: 2 * 750},
	{name: "last", after: 3800 * time.Millisecond, wantsPoints: 2 * 525},
	{name: "wrong", after: time.Second, isWrong: true, wantsPoints: 875},
	{name: "idle", after: time.Second, isIdle: true, wantsPoints: 875},
	{name: "cheat", after: time.Second, isIdle: true, usesResult: true, wantsPoints: 875},
}

// phone plays as the page does. Its countdown and its player go on during an outage, and it buffers an answer until it can send it.
type phone struct {
	*gametest.Player
	habit
	isHit    bool
	question int
	shownAt  time.Time
	closesAt time.Time
	unsent   []choice
}

func (p *phone) readPushes(now time.Time) {
	p.Resume()
	for _, push := range p.Pushes() {
		switch push.Event {
		case "question":
			p.question = int(push.Int("q"))
			p.shownAt = now
			p.closesAt = now.Add(time.Duration(push.Int("closes_in_ms")) * time.Millisecond)
		case "result":
			if p.usesResult && push.Int("q") == 2 {
				p.unsent = append(p.unsent, choice{Q: 2, Choice: int(push.Int("answer")), TookMS: new(0.0)})
			}
		}
	}
}

func (p *phone) pressIfDue(now time.Time) {
	isLast := p.question == 2
	isDue := p.question > 0 && !now.Before(p.shownAt.Add(p.after))
	if !isDue || now.After(p.closesAt) || isLast && p.isIdle {
		return
	}

	pressed := choice{Q: p.question, TookMS: new(float64(p.after.Milliseconds()))}
	if isLast && p.isWrong {
		pressed.Choice = 1
	}
	p.unsent = append(p.unsent, pressed)
	p.question = 0
}

func (p *phone) sendAnswers() {
	for _, answer := range p.unsent {
		p.Call(friday, "answer", answer) // the outcome of the show is checked, not the reply
	}
	p.unsent = nil
}

// sweptShow is a show of two questions with a fault.
type sweptShow struct {
	hall
	phones []*phone
	fault  fault
}

func startSweptShow(t *testing.T, kind string, f fault) *sweptShow {
	question := Question{Text: "?", Choices: []string{"right", "wrong"}, Seconds: sweptSeconds}
	show := Show{Questions: []Question{question, question}, Prize: 1200, Pause: sweptPause, Kind: kind}
	show.Grace = three.Grace
	if kind == Points {
		show.Places = 4
	}

	s := &sweptShow{hall: open(t, show), fault: f}
	for _, side := range []string{"hit", "other"} {
		for _, h := range habits {
			name := h.name + "-" + side
			s.join(name)
			s.phones = append(s.phones, &phone{Player: s.Player(name), habit: h, isHit: f.hitsAll || side == "hit"})
		}
	}

	s.start()
	return s
}

// applyFault simulates the fault at this age, which is negative before it starts. It reports whether the phones have an outage.
func (s *sweptShow) applyFault(age time.Duration) (hasOutage bool) {
	f := s.fault
	period := f.outage + phoneStep
	if age < 0 || age >= period*time.Duration(1+f.repeats) {
		return false
	}

	age %= period
	if age == 0 {
		s.Stall(f.stall)
	}

	// One step before the stall ends, so that the first reply to a probe reflects the whole fault.
	isSocketsEnd := f.endsSockets && age == max(min(f.socketsEnd, f.stall-phoneStep), 0)
	isMove := f.movesParts && age == max(f.stall-phoneStep, 0)
	for _, p := range s.phones {
		if p.isHit && isSocketsEnd {
			s.LoseSockets(p.Name())
		}
		if p.isHit && isMove {
			s.Crash(part0(p.Name()))
		}
	}
	if isMove {
		s.Crash(room0)
	}
	return age < f.outage
}

// playToEnd plays the show with its fault at faultAt. The host resumes the show if it has paused.
func (s *sweptShow) playToEnd(faultAt time.Duration) {
	s.t.Helper()
	for elapsed := time.Duration(0); elapsed < 3*time.Minute; elapsed += phoneStep {
		hasOutage := s.applyFault(elapsed - faultAt)
		for _, p := range s.phones {
			isConnected := !hasOutage || !p.isHit
			if isConnected {
				p.readPushes(s.Now())
			}
			p.pressIfDue(s.Now())
			if isConnected {
				p.sendAnswers()
			}
		}

		if !hasOutage && elapsed%time.Second == 0 {
			stage := s.does("stage", "{}")
			if stage.Text("phase") == "over" {
				return
			} else if stage.Bool("paused") {
				s.does("resume", "{}")
			}
		}
		s.Advance(phoneStep)
	}
	s.t.Fatalf("timed out waiting for the show to end; status: %s", s.does("status", "{}"))
}

// findUnfairness compares each player's role, points and prize with what the player's habit earns.
func (s *sweptShow) findUnfairness(kind string) (findings []string) {
	const tolerance = 2 * 500 * crowd.NetworkAllowance / (sweptSeconds * time.Second) // points, in two questions
	for _, p := range s.phones {
		want := self{Role: "eliminated"}
		switch isRight := !p.isWrong && !p.isIdle; {
		case kind == Elimination && isRight:
			want = self{Role: "winner", Prize: 1200 / 6}
		case kind == Points && isRight && p.name != "last":
			want = self{Role: "winner", Prize: 1200 / 4, Points: p.wantsPoints}
		case kind == Points:
			want = self{Role: "placed", Points: p.wantsPoints}
		}

		var got self
		if err := p.OK(friday, "me", nil).Payload.Decode(&got); err != nil {
			s.t.Fatal(err)
		}

		prize := p.OK("bank:", "balance", nil).Int("balance")
		hasItsPoints := got.Points <= want.Points && got.Points >= want.Points-int32(tolerance)
		if got.Role != want.Role || prize != want.Prize || !hasItsPoints {
			findings = append(findings, fmt.Sprintf("%s is %s with %d points and %d coins, want %s with %d and %d",
				p.Name(), got.Role, got.Points, prize, want.Role, want.Points, want.Prize))
		}
	}
	return findings
}

// Each fault begins at each half second, from before the last question until the prize is paid. Every player must end as without a fault:
// those who pressed in time keep lives, points and prize. A wrong or missing answer, or one after the result, gains nothing.
func TestFairness_HoldsUnderFaults(t *testing.T) {
	const (
		step  = 500 * time.Millisecond
		first = sweptOpening - time.Second
		last  = sweptOpening + sweptSeconds*time.Second + 2*time.Second
	)
	stride := tier.Pick(7, 1, 1)

	for i, f := range append([]fault{{name: "no fault"}}, sweptFaults...) {
		t.Run(f.name, func(t *testing.T) {
			for _, kind := range []string{Elimination, Points} {
				for at := first + time.Duration(i%stride)*step; at <= last; at += time.Duration(stride) * step {
					show := startSweptShow(t, kind, f)
					show.playToEnd(at)
					if findings := show.findUnfairness(kind); len(findings) > 0 {
						t.Errorf("%s, %v after the opening:\n%s", kind, at-sweptOpening, strings.Join(findings, "\n"))
					}
				}
			}
		})
	}
}

func TestClock_ClientCannotStopIt(t *testing.T) {
	h := open(t, with(Rules{Kind: Points, HasPages: true}), "ann", "dropper", "quitter", "flapper", "liar")
	h.start()
	h.Player("dropper").Drop()
	h.Player("quitter").End()

	for i := range 100 {
		h.Player("flapper").Drop()
		h.Advance(phoneStep / 2)
		h.Player("flapper").Cast(friday, []string{"leave", "join"}[i%2], nil)
		h.Advance(phoneStep / 2)
		if i == 49 {
			h.Player("liar").OK(friday, "answer", choice{Q: 1, Choice: 1, TookMS: new(-1e9), Delay: time.Hour})
		}
	}

	h.Advance(crowd.NetworkAllowance)
	if result := h.last("ann", "result"); result.Has("stoppage_ms") {
		t.Errorf("result = %s, want no stoppage_ms", result)
	}
	h.me("liar", `"points":765`) // the answer counts as taking 5 s minus the network allowance
}

// A player who is disconnected by a server fault and never reconnects makes the others wait once.
func TestStoppage_WaitForPlayerIsBounded(t *testing.T) {
	h := open(t, three, "ann", "gone")
	h.start()
	h.answer("ann", 1, 1)
	h.LoseSockets("gone")
	h.Advance(10*time.Second + timing.ReturnTimeout)
	h.status(`"phase":"question"`)
	h.Advance(time.Second)
	h.has(h.last("ann", "result"), `"alive":1`, `"stoppage_ms":15`)

	h.pause()
	h.result()
	if result := h.last("ann", "result"); result.Int("q") != 2 || result.Has("stoppage_ms") {
		t.Errorf("result = %s, want question 2 without stoppage_ms", result)
	}
}

func TestStoppage_WaitsWhilePlayersReturn(t *testing.T) {
	names := strings.Fields("a b c d e f g h")
	h := open(t, three, names...)
	h.start()
	h.LoseSockets(names...)
	for _, name := range names[:3] {
		h.Advance(9 * time.Second)
		h.Player(name).Resume()
	}
	h.Advance(9 * time.Second)
	h.status(`"returning":5`)

	h.Player("a").Drop() // a player counts once
	h.Player("a").Resume()
	h.Advance(2 * time.Second)
	h.status(`"given_up":5`)
}

func TestStoppage_LateQuestionUsesStoppedClock(t *testing.T) {
	h := open(t, with(Rules{HasPages: true, HasExport: true}), "ann", "bob")
	h.start()
	h.Advance(2 * time.Second)
	h.Stall(20 * time.Second)
	h.Advance(19 * time.Second)
	h.has(h.last("ann", "stage"), `"stopped":true`)
	h.has(h.Player("bob").OK(friday, "join", nil), `"closes_in_ms":8000`)
	h.does("close", "{}") // the others have had the whole time, so it shortens nothing
	h.has(h.Player("bob").OK(friday, "join", nil), `"closes_in_ms":8000`)

	h.Advance(5 * time.Second)
	if stage := h.last("ann", "stage"); stage.Has("stopped") {
		t.Errorf("stage after the stoppage = %s, want no key stopped", stage)
	}

	h.Advance(time.Minute)
	stoppageMS := h.does("status", "{}").Ints("stoppages_ms")[0]
	row := h.exported()["ann"]
	if stoppageMS < 20_000 || stoppageMS > 23_000 || !strings.HasSuffix(row, fmt.Sprintf(",%d,0,0", stoppageMS)) {
		t.Errorf("stoppage = %d ms, exported row = %s; want 20 to 23 s, and the same value in the row", stoppageMS, row)
	}
}

func TestStoppage_NoQuestionOpens(t *testing.T) {
	h := open(t, with(Rules{IsManual: true}), "ann")
	isQuestion := func(p gametest.Push) bool { return p.Event == "question" }
	for q, event := range []string{"start", "next"} {
		h.Stall(20 * time.Second)
		h.Advance(5 * time.Second)
		h.does(event, "{}")
		h.Advance(15 * time.Second)
		if slices.ContainsFunc(h.Player("ann").Pushes(), isQuestion) {
			t.Fatalf("%s opened a question during a stoppage", event)
		}

		h.Advance(3 * time.Second)
		h.has(h.last("ann", "question"), fmt.Sprintf(`"q":%d`, q+1), `"closes_in_ms":10000`)
		h.answer("ann", int64(q+1), int64(three.Questions[q].Answer))
		h.result()
	}
}

func TestStoppage_HostDecidesWhenLong(t *testing.T) {
	h := open(t, three, "ann")
	h.start()
	h.answer("ann", 1, 1)
	h.Stall(longStoppage + time.Second)
	h.Advance(time.Hour)
	h.status(`"phase":"result","q":1`, `"paused":true,"paused_by_stoppage":true`)

	h.does("resume", "{}")
	h.pause()
	h.answer("ann", 2, 0)
}

func TestStoppage_GivesNoExtraTime(t *testing.T) {
	h := open(t, three, "quick", "slow")
	h.start()
	h.Advance(2 * time.Second)
	h.Stall(5 * time.Second)
	h.Advance(5 * time.Second)
	h.Player("quick").OK(friday, "answer", choice{Q: 1, Choice: 1, TookMS: new(9900.0)})
	h.Player("slow").Refused(protocol.CodeTooLate, friday, "answer", choice{Q: 1, Choice: 1, TookMS: new(12_000.0)})
}

func TestGrace_CostsPointsButAcceptsAnswer(t *testing.T) {
	show := with(Rules{Kind: Points})
	show.Grace = 0
	h := open(t, show, "slow", "late")
	h.start()
	h.has(h.last("slow", "question"), `"closes_in_ms":10000`)
	h.Advance(11900 * time.Millisecond)
	h.Player("slow").OK(friday, "answer", choice{Q: 1, Choice: 1, TookMS: new(1000.0)})
	h.Advance(100 * time.Millisecond)
	h.refused(protocol.CodeTooLate, "late", 1, 1)
	h.me("slow", `"points":500`)
}

func TestGrace_IsSkippedWhenAllHaveAnswered(t *testing.T) {
	show := three
	show.Grace = 0
	h := open(t, show, "ann")
	h.start()
	h.answer("ann", 1, 1)
	h.Advance(10 * time.Second)
	h.status(`"phase":"question"`)
	h.Advance(crowd.NetworkAllowance)
	h.status(`"phase":"result"`)
}

// A branch replies to its lead, but never delivers its sum.
func TestSlowBranch_IsNotExcusedWithoutHost(t *testing.T) {
	for event, payload := range map[string]string{"skip": `{"q":1}`, "give_up": `{"island":"hub"}`} {
		a := newArchipelago(t, 3, 0)
		a.host.OK(a.topic, "open", with(Rules{IsManual: true}).Payload())
		cheater := a.join(a.hub, "cheater")
		a.pass(3 * time.Second) // the lead learns how many members each branch has
		a.ask("start")
		cheater.answer(1, 0)
		a.hub.Faults(func(d gametest.Delivery) gametest.Fate {
			return map[bool]gametest.Fate{true: gametest.Lose}[d.From.Topic == cheater.topic]
		})

		a.pass(longStoppage + 11*time.Second)
		a.has(a.stage(), `"phase":"counting"`, `"paused":true,"paused_by_stoppage":true`)
		a.does("resume", "{}")
		a.does(event, payload)
		a.await("result")
		a.has(cheater.me(), map[string]string{"skip": `"role":"playing"`, "give_up": `"role":"eliminated"`}[event])

		a.hub.Faults(nil)
		a.ask("next")
		a.await("result")
		if result := a.stage().Value("result"); result.Has("uncounted") {
			t.Errorf("after %s, the branch is left out of the next question: %s", event, result)
		}
	}
}
