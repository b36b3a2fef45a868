package trivia

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/games/bank"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
	"gamed/protocol/payload"
)

// archipelago is a hub and its islands, each a World, with the bridges between them.
type archipelago struct {
	t       *testing.T
	topic   string
	games   []game.Game
	hub     *gametest.World
	host    *gametest.Player
	islands []*shore
	random  *rand.Rand
	trouble int // probability in percent, for each of: a bridge message is lost, duplicated, delayed
	seeds   uint64
}

type shore struct {
	*gametest.World
	name    string
	isCut   bool
	pumps   []*pump
	refusal string // the last error that the island's bridges received
}

// pump is one direction of a bridge.
type pump struct {
	ends    [2]*gametest.Player // on the island, and on the hub
	events  [2]string
	side    int
	pending *gametest.Pending
	message game.Payload
	due     time.Time
	old     [2]game.Payload // earlier messages, to be resent as late duplicates
}

func newArchipelago(t *testing.T, branches, islands int, games ...game.Game) *archipelago {
	if games == nil {
		games = []game.Game{Game(), bank.Game()}
	}
	a := &archipelago{t: t, topic: fmt.Sprint(games[0].Name, ":friday..", branches), games: games,
		random: rand.New(rand.NewPCG(tier.Seed(t), 1))}
	a.newHub()
	for i := range islands {
		a.addIsland(string(rune('a' + i)))
	}
	return a
}

func (a *archipelago) newWorld(name string) *gametest.World {
	w := gametest.New(a.t, a.games...)
	a.seeds++
	w.Seed(a.seeds)
	w.SetCluster(name)
	w.Advance(time.Duration(a.seeds%5) * time.Hour) // no two clocks need to agree
	return w
}

func (a *archipelago) newHub() {
	a.hub = a.newWorld("hub")
	a.host = a.hub.Player("host")
	for _, s := range a.islands {
		s.pumps = nil
		a.addBridge(s)
	}
}

func (a *archipelago) addIsland(name string) *shore {
	s := &shore{World: a.newWorld(name), name: name}
	a.islands = append(a.islands, s)
	a.addBridge(s)
	return s
}

func (a *archipelago) addBridge(s *shore) {
	a.seeds++
	name := fmt.Sprint("bridge-", a.seeds)
	ends := [2]*gametest.Player{s.Player(name), a.hub.Player(name)}
	s.pumps = append(s.pumps, &pump{ends: ends, events: [2]string{"bridge_take_cues", "bridge_get_cues"}},
		&pump{ends: ends, events: [2]string{"bridge_get_reports", "bridge_take_reports"}})
}

const tick = 50 * time.Millisecond

// pass advances the clocks of all Worlds.
func (a *archipelago) pass(d time.Duration) {
	for ; d > 0; d -= tick {
		a.hub.Advance(tick)
		for _, s := range a.islands {
			s.Advance(tick)
		}
		for range 4 {
			for _, s := range a.islands {
				for _, p := range s.pumps {
					a.turn(s, p)
				}
			}
		}
	}
}

func (a *archipelago) turn(s *shore, p *pump) {
	happens := func() bool { return a.random.IntN(100) < a.trouble }
	if p.pending != nil && p.pending.Done() {
		code, answer := p.pending.Wait()
		p.pending = nil
		p.message = answer
		p.side = 1 - p.side
		if code != protocol.CodeOK {
			s.refusal = gametest.Value{Payload: answer}.String()
		}
		if code != protocol.CodeOK || s.isCut || happens() {
			p.message, p.side, p.due = nil, 0, a.hub.Now().Add(2*tick)
		} else if happens() {
			p.due = a.hub.Now().Add(time.Duration(a.random.IntN(10)) * tick)
		}
	}

	if p.pending != nil || s.isCut || p.due.After(a.hub.Now()) {
		return
	}
	if old := p.old[p.side]; old != nil && happens() {
		p.ends[p.side].Start(a.topic, p.events[p.side], old)
	}
	if p.old[p.side] == nil || happens() {
		p.old[p.side] = p.message
	}
	p.pending = p.ends[p.side].Start(a.topic, p.events[p.side], p.message)
}

func (a *archipelago) does(event, payload string) gametest.Value {
	a.t.Helper()
	return a.host.OK(a.topic, event, gametest.JSON(payload))
}

func (a *archipelago) stage() gametest.Value { a.t.Helper(); return a.does("stage", "{}") }

// await lets time pass until the show is in a phase, and returns how long that took.
func (a *archipelago) await(phase string) (took time.Duration) {
	a.t.Helper()
	for ; a.stage().Text("phase") != phase; took += tick {
		a.pass(tick)
		if took > 2*time.Minute {
			a.t.Fatalf("timed out waiting for phase %s; status: %s", phase, a.does("status", "{}"))
		}
	}
	a.pass(2 * tick)
	return took
}

func (a *archipelago) has(v fmt.Stringer, parts ...string) {
	a.t.Helper()
	hall{t: a.t}.has(v, parts...)
}

// fan is a player in a branch.
type fan struct {
	*gametest.Player
	topic string
}

func (a *archipelago) join(w *gametest.World, name string) fan {
	a.t.Helper()
	f := fan{Player: w.Player(name), topic: a.topic}
	f.SetRole("")
	if a.topic != friday {
		f.topic = f.OK(a.topic, "branch", nil).Text("topic")
	}
	f.OK(f.topic, "join", nil)
	return f
}

func (f fan) answer(q, choice int64) { f.OK(f.topic, "answer", reply(q, choice)) }
func (f fan) me() gametest.Value     { return f.OK(f.topic, "me", nil) }
func (f fan) balance() int64         { return f.OK("bank:", "balance", nil).Int("balance") }

// begin opens a show that the host advances manually, and starts it with four fans on each island.
func (a *archipelago) begin(rules Rules) (fans [][]fan) {
	a.t.Helper()
	rules.IsManual = true
	a.pass(time.Second)
	a.host.OK(a.topic, "open", with(rules).Payload())
	a.pass(time.Second)

	for _, s := range a.islands {
		var here []fan
		for i := range 4 {
			here = append(here, a.join(s.World, fmt.Sprint(s.name, i)))
		}
		fans = append(fans, here)
	}

	a.pass(3 * time.Second)
	a.has(a.stage(), fmt.Sprintf(`"players":%d`, 4*len(a.islands)))
	a.ask("start")
	return fans
}

// ask lets the host ask a question, and waits until the islands have it. In a stoppage the question comes later.
func (a *archipelago) ask(event string) {
	a.t.Helper()
	a.does(event, "{}")
	a.await("question")
	a.pass(tick)
}

func answerAll(q, choice int64, fans ...[]fan) {
	for _, here := range fans {
		for _, f := range here {
			f.answer(q, choice)
		}
	}
}

// playOn answers the second and the third question correctly, and waits for the result of the last.
func (a *archipelago) playOn(fans ...[]fan) {
	a.t.Helper()
	for q, right := range []int64{0, 2} {
		a.ask("next")
		answerAll(int64(q+2), right, fans...)
		if took := a.await("result"); took > 11*time.Second {
			a.t.Errorf("question %d took %v, want at most 11s: the show must not wait for an island twice", q+2, took)
		}
	}
}

func TestExport_MaximumBranches(t *testing.T) {
	a := newArchipelago(t, protocol.MaxBranches, 1)
	a.begin(Rules{HasExport: true})
	for i := range 300 {
		a.join(a.hub, fmt.Sprint("p", i))
	}
	a.does("abort", "{}")
	a.await("over")
	if rows := strings.Count(a.exported(), "\np"); rows != 300 {
		t.Errorf("exported rows = %d, want 300", rows)
	}
}

func (a *archipelago) exported() string {
	a.t.Helper()
	var text strings.Builder
	for next := game.Encode(game.None{}); len(next) > 0; {
		pending := a.host.Start(a.topic, "export", next)
		for !pending.Done() {
			a.pass(tick)
		}
		var page struct {
			CSV  string
			Next game.Payload
		}
		if code, p := pending.Wait(); code != protocol.CodeOK || p.Decode(&page) != nil {
			a.t.Fatalf("export: %s %s", code, gametest.Value{Payload: p})
		}
		text.WriteString(page.CSV)
		next = page.Next
	}
	return text.String()
}

func TestIsland_FullShow(t *testing.T) {
	a := newArchipelago(t, 2, 2)
	a.addBridge(a.islands[0])
	fans := a.begin(Rules{Kind: Points, Places: 2, HasPages: true, HasExport: true, NeedsApproval: true})
	onHub := a.join(a.hub, "hubert")
	fans[1][3].answer(1, 1)
	a.pass(time.Second)
	onHub.answer(1, 1)
	a.pass(time.Second)
	answerAll(1, 1, fans[0])
	answerAll(1, 0, fans[1][:3])
	a.await("result")
	a.has(fans[0][0].Push("result"), `"counts":[3,6,0]`, `"islands":["hub","a","b"]`)
	a.has(fans[1][3].me(), `"rank":1,"ranked":9`)
	a.has(fans[0][2].me(), `"rank":3,"ranked":9`)
	a.islands[0].pumps = a.islands[0].pumps[2:] // one of two bridges dies
	a.playOn(fans[1][3:])
	a.does("ban", `{"player":"hubert"}`)
	a.await("result")
	a.does("next", "{}")
	a.await("approval")
	a.has(a.does("status", "{}"), `"count":5,"share":20`, `{"name":"b","players":4,"delay_ms":`)
	a.does("approve", "{}")
	a.await("over")

	if got := [...]int64{fans[1][3].balance(), fans[0][1].balance(), fans[1][0].balance(), onHub.balance()}; got != [...]int64{20, 20, 0, 0} {
		t.Errorf("balances = %v, want [20 20 0 0]", got)
	}
	if file := a.exported(); strings.Count(file, "\n") != 10 || !strings.Contains(file, "\nb3,,winner,") {
		t.Errorf("export =\n%s\nwant 10 lines, with b3 as a winner", file)
	}
}

func TestBranch_OnePerPlayer(t *testing.T) {
	a := newArchipelago(t, 2, 0)
	a.host.OK(a.topic, "open", three.Payload())
	ann := a.join(a.hub, "ann")
	a.ask("start")

	for _, topic := range []string{a.topic, a.topic + ".0", a.topic + ".1"} {
		if topic != ann.topic {
			ann.Refused(protocol.CodeForbidden, topic, "join", nil)
		}
	}

	ann.Refused(protocol.CodeForbidden, a.topic, "bridge_get_cues", nil)
	ann.Refused(protocol.CodeForbidden, a.topic, ".brief", nil)
	ann.SetRole("host")
	ann.Refused(protocol.CodeForbidden, ann.topic, "abort", nil) // it would change the branch's copy of the state
	ann.answer(1, 1)
	a.await("result")
	a.has(ann.Push("result"), `"counts":[0,1,0],"alive":1}`)
}

func TestIsland_LateGetsFullTime(t *testing.T) {
	a := newArchipelago(t, 2, 3)
	fans := a.begin(Rules{HasPages: true})
	answerAll(1, 1, fans...)
	a.await("result")
	late := a.islands[2]
	late.isCut = true
	a.ask("next")
	answerAll(2, 0, fans[:2]...)
	a.pass(8 * time.Second)
	fans[2][0].Pushes()
	late.isCut = false
	a.pass(4 * tick)
	a.has(fans[2][0].Push("question"), `"q":2`, `"closes_in_ms":10000`)

	if stage := fans[2][0].Push("stage"); stage.Int("closes_at")+stage.Int("lag_ms")-late.Now().UnixMilli() < 9800 {
		t.Errorf("stage = %s, want at least 9800 ms left", stage)
	}

	a.does("ban", `{"player":"nobody"}`) // its standing is on time, and must not shorten the question
	a.pass(9500 * time.Millisecond)
	answerAll(2, 0, fans[2])
	a.await("result")
	a.has(a.stage(), `"counts":[12,0],"alive":12`)
}

func TestShow_ContinuesWithoutOneIsland(t *testing.T) {
	for _, hasPages := range []bool{false, true} { // pages need so many cues that the island comes back after a gap
		a := newArchipelago(t, 2, 3)
		fans := a.begin(Rules{HasPages: hasPages, HasExport: true})
		answerAll(1, 1, fans...)
		lost := a.islands[1]
		lost.isCut = true

		if took := a.await("result"); took < tallyTimeout || took > tallyTimeout+12*time.Second {
			t.Errorf("the result took %v, want tallyTimeout plus at most 12s", took)
		}

		a.has(a.stage(), `"counts":[0,8,0],"alive":8,"uncounted":4,"islands":["hub","a","c"]`)
		for i := 0; hasPages && i < 20; i++ {
			a.does("resume", "{}")
		}

		a.playOn(fans[0], fans[2])
		a.does("next", "{}")
		a.await("approval") // finalists are uncounted
		a.does("approve", "{}")
		a.await("over")
		if file := a.exported(); !strings.Contains(file, "(island b),,unreachable") || strings.Count(file, "winner") != 8 {
			t.Errorf("export =\n%s\nwant 8 winners, and island b unreachable", file)
		}
		for i := 0; hasPages && i < 40; i++ { // so that the lead's log no longer has what the island missed
			a.exported()
		}

		lost.isCut = false
		a.pass(time.Second)
		a.has(fans[1][0].me(), `"role":"watching"`, `"uncounted":true`, `"excused":3`)
		pushes := fmt.Sprint(fans[1][0].Pushes())
		if !strings.Contains(pushes, `"alive":true,"uncounted":true`) || strings.Contains(pushes, " state ") != hasPages {
			t.Errorf("pushes = %s, want an uncounted verdict, and a state push exactly if the show has pages", pushes)
		}
		if fans[1][0].balance() != 0 || fans[0][0].balance() != 12 {
			t.Errorf("balances on the lost and a connected island = %d and %d, want 0 and 12", fans[1][0].balance(), fans[0][0].balance())
		}

		a.host.OK(a.topic, "open", three.Payload())
		a.ask("start")
		answerAll(1, 1, fans...)
		a.await("result")
		a.has(a.stage(), `"counts":[0,12,0]`)
	}
}

func TestPayout_LostIslandIsPaidOnce(t *testing.T) {
	a := newArchipelago(t, 1, 3)
	fans := a.begin(Rules{NeedsApproval: true})
	answerAll(1, 1, fans...)
	a.await("result")
	a.playOn(fans...)
	a.does("next", "{}")
	a.await("approval")
	a.islands[0].isCut = true
	a.does("approve", "{}")
	a.await("over")
	fans[0][0].End()
	a.islands[0].Advance(time.Hour)

	for range 2 { // unpaid prizes carry over to later shows
		a.host.OK(a.topic, "open", three.Payload())
		a.does("abort", "{}")
	}
	for range 100 {
		a.host.OK(a.topic, "open", three.Payload())
	}

	a.islands[0].isCut = false
	a.pass(2 * 5 * time.Second)
	for _, here := range fans {
		for _, f := range here {
			if got := f.balance(); got != 100/12 {
				t.Errorf("balance of %s = %d, want 8", f.Name(), got)
			}
		}
	}
}

func TestShow_PausesWithoutHalfOfIslands(t *testing.T) {
	for _, isHubs := range []bool{false, true} {
		a := newArchipelago(t, 1, 4)
		fans := a.begin(Rules{})
		answerAll(1, 1, fans...)
		a.islands[0].isCut = true

		if isHubs { // a majority has reported, and then nobody reaches the hub
			a.pass(12 * time.Second)
			a.islands[2].isCut, a.islands[3].isCut = true, true
		}

		a.islands[1].isCut = true
		a.pass(40 * time.Second)
		a.has(a.stage(), `"phase":"counting"`)

		if isHubs {
			for _, s := range a.islands {
				s.isCut = false
			}
			a.await("result")
			a.has(a.stage(), `"alive":16`)
			continue
		}

		a.does("give_up", `{"island":"a"}`)
		a.does("give_up", `{"island":"b"}`)
		a.await("result")
		a.has(a.stage(), `"alive":8,"uncounted":8`)
	}
}

func TestShow_EndsWithHub(t *testing.T) {
	a := newArchipelago(t, 2, 1)
	fans := a.begin(Rules{HasPages: true})[0]
	answerAll(1, 1, fans)
	fans[0].Pushes()
	a.newHub()
	a.pass(3 * time.Second)

	if state := fans[0].Push("state"); state.Has("stage") || state.Text("phase") != "lobby" || fans[0].balance() != 0 {
		t.Errorf("state push = %s, want a lobby without a stage, and no prize paid", state)
	}

	a.host.OK(a.topic, "open", three.Payload())
	a.ask("start")
	answerAll(1, 1, fans)
	a.await("result")
	a.has(a.stage(), `"alive":4`, `"players":4`)
}

// Players tell by their cluster's name whether they were counted, so two clusters of one name must never both follow the show.
func TestIsland_DuplicateName(t *testing.T) {
	a := newArchipelago(t, 1, 3)
	fans := a.begin(Rules{})
	twin := a.addIsland("a")
	namesake := a.addIsland("hub")
	a.pass(time.Second)

	if !strings.Contains(twin.refusal, "another island is called a") || !strings.Contains(namesake.refusal, "both called hub") {
		t.Errorf("bridge errors = %q, %q; want a name conflict with island a, and one with the hub", twin.refusal, namesake.refusal)
	}

	answerAll(1, 1, fans...)
	a.islands[0].isCut = true
	a.await("result")
	a.has(a.stage(), `"alive":8`, `"islands":["hub","b","c"]`)
	a.islands[0].isCut = false
	a.pass(time.Second)

	if !strings.Contains(a.islands[0].refusal, "has replaced this island") {
		t.Errorf("bridge error = %q, want that the island was replaced", a.islands[0].refusal)
	}
}

func TestBranch_VoidWithoutOwner(t *testing.T) {
	a := newArchipelago(t, 3, 0)
	a.host.OK(a.topic, "open", with(Rules{IsManual: true}).Payload())
	var fans []fan
	for i := range 12 {
		fans = append(fans, a.join(a.hub, fmt.Sprint("p", i)))
	}

	a.pass(3 * time.Second) // the lead learns how many members each branch has
	a.ask("start")
	answerAll(1, 1, fans[1:])
	a.hub.Faults(func(d gametest.Delivery) gametest.Fate {
		if d.To.Topic == fans[0].topic || d.From.Topic == fans[0].topic {
			return gametest.Lose
		}
		return gametest.Deliver
	})

	a.await("result")
	a.hub.Faults(nil)
	a.pass(6 * time.Second)
	result := a.stage().Value("result")
	if result.Int("uncounted") == 0 || result.Int("uncounted")+result.Ints("counts")[1] != 12 {
		t.Errorf("result = %s, want some uncounted players, and 12 in total", result)
	}

	a.has(fans[0].me(), `"role":"playing"`) // not eliminated despite the missing answer
	a.ask("next")
	answerAll(2, 0, fans)
	a.await("result")
	a.has(a.stage(), `"alive":12`)
}

// A branch that is back before the count gets the question's whole time.
func TestBranch_ReturnsLate(t *testing.T) {
	a := newArchipelago(t, 3, 1)
	fans := a.begin(Rules{})[0]
	answerAll(1, 1, fans)
	a.await("result")
	a.islands[0].Faults(func(d gametest.Delivery) gametest.Fate {
		return map[bool]gametest.Fate{true: gametest.Lose}[d.To.Topic == fans[0].topic]
	})
	a.ask("next")
	a.pass(tallyTimeout + 4*time.Second)
	a.islands[0].Faults(nil)
	a.pass(10 * time.Second)
	fans[0].answer(2, 0)
	a.await("result")
	a.has(a.stage(), `"islands":["hub","a"]`)
	a.has(fans[0].me(), `"role":"playing"`)
}

// A player who is away during the count is a finalist. The return of the player, after the nodes have forgotten the round, adds no share.
func TestCount_IncludesAbsentPlayerOnce(t *testing.T) {
	a := newArchipelago(t, 1, 3)
	fans := a.begin(Rules{HasPages: true})
	answerAll(1, 1, fans...)
	a.await("result")
	a.playOn(fans...)
	away := fans[0][0]
	away.End()
	a.islands[1].isCut = true // so the count waits
	a.does("next", "{}")
	a.pass(time.Second)
	a.islands[0].isCut, a.islands[1].isCut = true, false
	a.await("over")
	a.islands[0].Advance(11 * time.Minute)
	a.islands[0].Player("other").OK("trivia:other", "open", three.Payload()) // its count makes the World forget old rounds
	a.islands[0].Player("other").OK("trivia:other", "start", nil)
	a.islands[0].Advance(time.Minute)
	a.join(a.islands[0].World, away.Name())
	a.islands[0].isCut = false
	a.pass(5*time.Second + time.Second)

	if away.balance() != 100/12 || fans[1][0].balance() != 100/12 || a.stage().Value("winners").Int("count") != 12 {
		t.Errorf("balances of the absent and a present winner = %d and %d, want 8 each for 12 winners", away.balance(), fans[1][0].balance())
	}
}

func TestAnswer_SurvivesLongPause(t *testing.T) {
	a := newArchipelago(t, 1, 1)
	fans := a.begin(Rules{})[0]
	island := a.islands[0]
	answerAll(1, 1, fans)
	island.isCut = true
	island.Advance(20 * time.Minute)
	other := island.Player("other") // its answer makes the World forget old rounds
	other.OK("trivia:other", "open", three.Payload())
	other.OK("trivia:other", "join", nil)
	other.OK("trivia:other", "start", nil)
	other.OK("trivia:other", "answer", reply(1, 1))
	island.isCut = false
	a.await("result")
	a.has(a.stage(), `"counts":[0,4,0]`)
}

// While an island's reports are held up, the lead asks again, and the island reports its sum again.
func TestSum_CountsOnce(t *testing.T) {
	a := newArchipelago(t, 1, 2)
	answerAll(1, 1, a.begin(Rules{})...)
	slow := a.islands[0]
	all := a.islands[0].pumps
	slow.pumps = all[:1]
	a.islands[1].isCut = true
	a.pass(20 * time.Second)
	slow.pumps = all
	a.pass(time.Second)
	a.islands[1].isCut = false
	a.await("result")
	a.has(a.stage(), `"counts":[0,8,0]`)
}

// An island that has been slow is not dropped because of a short network partition.
func TestIsland_SlowGetsFullTimeout(t *testing.T) {
	a := newArchipelago(t, 1, 3)
	answerAll(1, 1, a.begin(Rules{})...)
	slow := a.islands[0]
	all := a.islands[0].pumps
	slow.pumps = all[1:] // it is connected, and gets no cues
	a.pass(10*time.Second + tallyTimeout + 3*time.Second)
	slow.isCut = true
	a.pass(tallyTimeout / 2)
	slow.isCut = false
	slow.pumps = all
	a.await("result")
	a.has(a.stage(), `"alive":12`)
}

func TestIsland_LateIsExcusedAndContinues(t *testing.T) {
	a := newArchipelago(t, 1, 1)
	answerAll(1, 1, a.begin(Rules{})...)
	late := a.addIsland("z")
	zoe := a.join(late.World, "zoe")
	a.await("result")
	a.has(a.stage(), `"islands":["hub","a"]`)
	a.has(zoe.me(), `"role":"playing"`, `"uncounted":true`, `"excused":1`)

	a.ask("next")
	zoe.answer(2, 0)
	a.await("result")
	a.has(a.stage(), `"counts":[1,0],"alive":1`, `"islands":["hub","a","z"]`)
}

// The hub's store is down when the prize is divided. That must not look like an island that does not report.
func TestIsland_NotBlamedForHubStoreOutage(t *testing.T) {
	a := newArchipelago(t, 1, 3)
	fans := a.begin(Rules{})
	answerAll(1, 1, fans...)
	a.await("result")
	a.playOn(fans...)
	a.does("next", "{}")
	a.hub.StoreDown(true)
	a.pass(4 * tallyTimeout)
	a.hub.StoreDown(false)
	a.await("over")
	a.has(a.stage(), `"count":12`)
}

func TestBranch_ReadsStateOfOtherVersion(t *testing.T) {
	type older struct{ N int }
	type newer struct{ N, M int }
	a := newArchipelago(t, 1, 1, crowd.Branched(game.Game{Name: "wall", Room: game.RoomOf(
		game.On("add", func(s *older, _ *game.RoomContext, _ game.None) (game.None, error) { s.N++; return game.None{}, nil }, game.Anyone))}))
	a.does("add", "{}")
	a.pass(time.Second)
	a.islands[0].Restart(crowd.Branched(game.Game{Name: "wall", Room: game.RoomOf(
		game.OnJoin(func(*newer, *game.RoomContext, game.None) error { return nil }),
		game.View(func(s newer, _ *game.RoomContext) newer { return s }))}))
	ann := a.join(a.islands[0].World, "ann")
	a.has(ann.OK(ann.topic, "join", nil), `"n":1,"m":0`)
}

func TestLead_DoesNoPerPlayerWork(t *testing.T) {
	messages := func(players int) (n int) {
		a := newArchipelago(t, 4, 0)
		a.hub.Faults(func(d gametest.Delivery) gametest.Fate {
			if d.To == (game.Address{Topic: a.topic}) {
				n++
			}
			return gametest.Deliver
		})

		a.host.OK(a.topic, "open", with(Rules{Kind: Points, HasPages: true}).Payload())
		var fans []fan
		for i := range players {
			fans = append(fans, a.join(a.hub, fmt.Sprint("p", i)))
		}

		a.ask("start")
		answerAll(1, 1, fans)
		a.await("result")
		a.has(a.stage(), fmt.Sprintf(`"counts":[0,%d,0]`, players))
		return n
	}

	small := 40
	large := 400
	if tier.IsFull() {
		small = 300
		large = 30_000
	}

	few := messages(small)
	many := messages(large)
	t.Logf("the lead got %d messages", many)
	if few != many {
		t.Errorf("messages to the lead = %d for %d players and %d for %d, want the same number", few, small, many, large)
	}
}

func TestLead_ReceivesMessagesOnce(t *testing.T) {
	const posted game.Event[string] = "post"
	type notes struct{ All []string }
	wall := crowd.Branched(game.Game{Name: "wall",
		Room: game.RoomOf(
			game.On("open", func(*notes, *game.RoomContext, game.None) (game.None, error) { return game.None{}, nil }, game.Role("host")),
			game.Read("read", func(s notes, _ *game.RoomContext, _ game.None) (notes, error) { return s, nil }, game.Anyone),
			crowd.Standing(func(_ notes, c *game.RoomContext) struct{ Text string } {
				return crowd.Mirrored[struct{ Text string }](c)
			}),
			game.OnDeliver(posted, func(s *notes, c *game.RoomContext, text string) error {
				s.All = append(s.All, c.From().Player+text[:2])
				crowd.Mirror(c, struct{ Text string }{strings.Repeat(text, 4)}) // three chunks
				crowd.PublishStanding(c)
				return nil
			})),
		PlayerParts: game.OutliveRoom,
		Player: game.PlayerOf(
			game.On("post", func(_ *game.None, c *game.PlayerContext, in struct{ Text string }) (game.None, error) {
				c.Deliver(game.Address{Topic: c.Topic()}, posted, in.Text+strings.Repeat(".", 30_000))
				return game.None{}, nil
			}),
			game.Read("last", func(_ game.None, c *game.PlayerContext, _ game.None) (struct{ Text string }, error) {
				return *crowd.ReadStanding[struct{ Text string }](c), nil
			})),
	})

	a := newArchipelago(t, 2, 1, wall)
	a.trouble = 20
	a.pass(time.Second)

	ann := a.join(a.islands[0].World, "ann")
	want := []string{}
	for i := 10; i < 30; i++ {
		ann.OK(ann.topic, "post", map[string]string{"text": fmt.Sprint(i)})
		want = append(want, fmt.Sprint("ann", i))
		a.pass(tick)
	}

	a.pass(time.Minute)
	for _, got := range []gametest.Value{a.does("read", "{}"), ann.OK(ann.topic, "read", nil)} {
		if fmt.Sprint(got.Texts("all")) != fmt.Sprint(want) {
			t.Errorf("notes = %s, want %v", got, want)
		}
	}

	if last := ann.OK(ann.topic, "last", nil).Text("text"); len(last) != 120_008 || last[:2] != "29" {
		t.Errorf("the standing has %d bytes, want the 120008 of the last note", len(last))
	}
}

// The request goes to one island only. A rejection or a timeout is reported as for a part on the hub.
func TestIsland_Request(t *testing.T) {
	type place struct{ Island string }
	type answers struct{ All []string }
	asked := 0
	wall := crowd.Branched(game.Game{Name: "wall", Room: game.RoomOf(
		game.On("ask", func(_ *answers, c *game.RoomContext, in place) (game.None, error) {
			crowd.AskIsland(c, in.Island, game.Address{Topic: "wall:plain"}, "where", in)
			return game.None{}, nil
		}, game.Anyone),
		game.OnAsk("where", func(_ answers, _ *game.RoomContext, in place) (place, error) {
			asked++
			if in.Island == "b" {
				return in, game.Refuse(protocol.CodeConflict, "not here")
			}
			return in, nil
		}),
		game.OnReply("where", func(s *answers, _ *game.RoomContext, _, answer place, err error) {
			s.All = append(s.All, fmt.Sprint(answer.Island, " ", err))
		}),
		game.Read("read", func(s answers, _ *game.RoomContext, _ game.None) (answers, error) { return s, nil }, game.Anyone))})

	a := newArchipelago(t, 1, 3, wall)
	a.pass(time.Second)
	a.islands[2].isCut = true
	for _, island := range []string{"a", "b", "c"} {
		a.does("ask", `{"island":"`+island+`"}`)
		a.pass(6 * time.Second)
	}

	a.islands[2].isCut = false // its reply is too late
	a.pass(time.Second)
	got := a.does("read", "{}").Texts("all")
	if len(got) != 3 || asked != 3 {
		t.Fatalf("requests handled = %d, replies = %q; want 3 of each", asked, got)
	}

	for i, want := range []string{"a <nil>", "not here", "does not answer"} {
		if !strings.Contains(got[i], want) {
			t.Errorf("reply %d = %q, want %q", i, got[i], want)
		}
	}
}

func TestIsland_PushToOnePlayer(t *testing.T) {
	a := newArchipelago(t, 1, 1, crowd.Branched(game.Game{Name: "wall", Room: game.RoomOf(
		game.On("wave", func(_ *game.None, c *game.RoomContext, _ game.None) (game.None, error) {
			c.Send("ann", "only", nil)
			c.Broadcast("others", nil, game.Except("ann"))
			return game.None{}, nil
		}, game.Anyone))}))

	a.pass(time.Second)
	ann := a.join(a.islands[0].World, "ann")
	bob := a.join(a.islands[0].World, "bob")
	a.does("wave", "{}")
	a.pass(time.Second)

	for want, f := range map[string]fan{"only": ann, "others": bob} {
		if got := f.Pushes(); len(got) != 1 || got[0].Event != want {
			t.Errorf("pushes of %s = %v, want one with event %q", f.Name(), got, want)
		}
	}
}

// A bridge is trusted, but may be broken. Nothing that it sends makes a room panic.
func TestBridge_CorruptMessagesCauseNoPanic(t *testing.T) {
	a := newArchipelago(t, 1, 1)
	answerAll(1, 1, a.begin(Rules{Kind: Points})...)
	island := a.islands[0]
	for range 250 {
		a.pass(tick)
		for _, p := range island.pumps {
			for spoilt := 0; spoilt < 5 && len(p.message) > 0; spoilt++ {
				message := p.message.Clone()
				message[a.random.IntN(len(message))] = byte(a.random.IntN(256))
				if payload.Payload(message).Check() == nil { // the listener rejects malformed messages
					p.ends[p.side].Start(a.topic, p.events[p.side], message)
				}
			}
		}
	}

	if n := a.hub.Panics() + island.Panics(); n > 0 {
		t.Errorf("Panics = %d, want 0", n)
	}
}

func TestBranch_SkipsOnCreate(t *testing.T) {
	type deck struct{ Cards int }
	a := newArchipelago(t, 1, 0, crowd.Branched(game.Game{Name: "wall", Room: game.RoomOf(
		game.OnCreate(func(s *deck, _ *game.RoomContext) { s.Cards += 52 }),
		game.Read("read", func(s deck, _ *game.RoomContext, _ game.None) (deck, error) { return s, nil }, game.Anyone))}))
	ann := a.join(a.hub, "ann")
	a.does("read", "{}")
	a.pass(time.Second)
	a.has(ann.OK(ann.topic, "read", nil), `"cards":52`)
}

// A handler that panics on every reply must block neither the island's other reports nor the lead's heartbeat.
func TestAnswer_PanicBlocksNothing(t *testing.T) {
	a := newArchipelago(t, 1, 1, crowd.Branched(game.Game{Name: "wall", Room: game.RoomOf(
		game.On("ask", func(_ *game.None, c *game.RoomContext, _ game.None) (game.None, error) {
			c.Broadcast("asking", nil) // a branch reports its members after its first cue
			crowd.AskIsland(c, "a", game.Address{Topic: "wall:plain"}, "where", game.None{})
			return game.None{}, nil
		}, game.Anyone),
		game.OnAsk("where", func(game.None, *game.RoomContext, game.None) (game.None, error) { return game.None{}, nil }),
		game.OnReply("where", func(*game.None, *game.RoomContext, game.None, game.None, error) { panic("always") }),
		game.Read("len", func(_ game.None, c *game.RoomContext, _ game.None) (struct{ N int }, error) {
			return struct{ N int }{c.MemberCount()}, nil
		}, game.Anyone))}))

	a.pass(time.Second)
	a.does("ask", "{}")
	a.pass(time.Second)
	a.join(a.islands[0].World, "ann")
	a.pass(20 * time.Second)
	a.has(a.does("len", "{}"), `"n":1`)

	if a.hub.Panics() != 1 {
		t.Errorf("Panics = %d, want 1", a.hub.Panics())
	}
}

// After a power failure a follower's feed may be missing the reader's position. It then restarts with messages that were already read.
func TestFeed_DurableMessageSurvivesRestart(t *testing.T) {
	const paid game.Event[game.None] = "paid"
	type till struct{ N int }
	a := newArchipelago(t, 1, 1, crowd.Branched(game.Game{Name: "wall",
		Room: game.RoomOf(
			game.OnDeliver(paid, func(s *till, _ *game.RoomContext, _ game.None) error { s.N++; return nil }),
			game.Read("read", func(s till, _ *game.RoomContext, _ game.None) (till, error) { return s, nil }, game.Anyone)),
		PlayerParts: game.OutliveRoom,
		Player: game.PlayerOf(game.On("pay", func(_ *game.None, c *game.PlayerContext, _ game.None) (game.None, error) {
			c.Durable()
			c.Deliver(game.Address{Topic: c.Topic()}, paid, game.None{})
			return game.None{}, nil
		}))}))

	island := a.islands[0]
	ann := a.join(island.World, "ann")
	ends := island.pumps[0].ends
	a.pass(3 * time.Second)
	all := island.pumps
	island.pumps = all[:1] // the test carries the reports
	a.pass(2 * time.Second)
	ann.OK(ann.topic, "pay", nil)

	batch := ends[0].OK(a.topic, "bridge_get_reports", map[string]int{"after": 1})
	var again map[string]any
	if err := batch.Payload.Decode(&again); err != nil {
		t.Fatal(err)
	}
	for range 3 { // the first turn only learns the hub's position
		again["after"] = ends[1].OK(a.topic, "bridge_take_reports", again).Int("after")
	}

	island.pumps = all
	ann.OK(ann.topic, "pay", nil)
	a.pass(3 * time.Second)
	a.has(a.does("read", "{}"), `"n":2`)
}

func TestIsland_RemovedWhenDestroyed(t *testing.T) {
	a := newArchipelago(t, 1, 1)
	a.begin(Rules{})
	a.islands[0].isCut = true
	a.does("give_up", `{"island":"a"}`)
	a.await("result")
	a.has(a.stage(), `"uncounted":4,"islands":["hub"]`)
	a.does("abort", "{}")
	a.hub.Advance(2 * time.Hour)
	a.host.OK(a.topic, "open", three.Payload())
	a.ask("start")
	a.await("result")
	a.has(a.stage(), `"players":0`, `"alive":0,"islands":["hub"]`)
}

// Only the calls that decide the prize need the store. Until then the show goes on without it.
func TestStore_NeededOnlyForPrize(t *testing.T) {
	a := newArchipelago(t, 1, 1)
	fans := a.begin(Rules{NeedsApproval: true})[0]
	a.hub.StoreDown(true)
	a.islands[0].StoreDown(true)
	answerAll(1, 1, fans)
	fans[3].OK(fans[3].topic, "leave", nil)
	a.await("result")
	a.playOn(fans[:3])
	a.host.Refused(protocol.CodeUnavailable, a.topic, "next", nil)
	a.host.Refused(protocol.CodeUnavailable, a.topic, "abort", nil)
	a.host.Refused(protocol.CodeUnavailable, a.topic, "correct", gametest.JSON(`{"q":3,"answers":[0]}`))
	a.hub.StoreDown(false)
	a.islands[0].StoreDown(false)
	a.does("next", "{}")
	a.await("approval")
	a.hub.StoreDown(true)
	a.host.Refused(protocol.CodeUnavailable, a.topic, "ban", gametest.JSON(`{"player":"a0"}`))
	a.host.Refused(protocol.CodeUnavailable, a.topic, "abort", nil)
	a.host.Refused(protocol.CodeUnavailable, a.topic, "approve", nil)
}

func TestBridge_SwappedCannotTakeOverHub(t *testing.T) {
	a := newArchipelago(t, 1, 1, crowd.Branched(game.Game{Name: "wall", Room: game.RoomOf[game.None]()}))
	a.pass(time.Second)
	a.hub.Player("swapped").Refused(protocol.CodeConflict, a.topic, "bridge_take_cues", nil)
}
