package game_test

import (
	"context"
	"fmt"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/game/monitor"
	"gamed/protocol"
)

// reach says where in a room with branches a function of the context works. Elsewhere it must fail the handler.
type reach int

const (
	onLead reach = 1 << iota
	onHead
	inBranch
	everywhere = onLead | onHead | inBranch
)

// layout is a place where a handler can run.
type layout struct {
	name         string
	lead, joined string
	hasIsland    bool // the members are on an island
	runsIn       reach
}

var (
	plainLayout = layout{name: "plain", lead: "x:a", joined: "x:a", runsIn: inBranch}
	treeLayouts = []layout{
		{name: "lead", lead: "x:a..1", joined: "x:a..1.0", runsIn: onLead},
		{name: "branch", lead: "x:a..1", joined: "x:a..1.0", runsIn: inBranch},
		{name: "hub", lead: "x:a..1", joined: "x:a..1.0", runsIn: onLead, hasIsland: true},
		{name: "head", lead: "x:a..1", joined: "x:a..1.0", runsIn: onHead, hasIsland: true},
		{name: "island's branch", lead: "x:a..1", joined: "x:a..1.0", runsIn: inBranch, hasIsland: true},
	}
)

// tree is a hub, and the World of the members, which is the hub or an island.
type tree struct {
	hub, members *gametest.World
	topic        string
	calls        [2]*gametest.Pending // of the bridge, for each direction
	turns        [2]int
	isCut        bool
}

func newTree(t *testing.T, l layout, g game.Game) *tree {
	tr := &tree{hub: gametest.New(t, g), topic: l.lead}
	tr.members = tr.hub
	if l.hasIsland {
		tr.members = gametest.New(t, g)
		tr.members.SetCluster("east")
		tr.members.Seed(2)
	}
	tr.pass(time.Second)
	return tr
}

func (tr *tree) pass(d time.Duration) {
	const step = 250 * time.Millisecond
	for ; d > 0; d -= step {
		if tr.members != tr.hub {
			for i := 0; i < 8 && !tr.isCut; i++ {
				tr.relay(i % 2)
			}
			tr.members.Advance(step)
		}
		tr.hub.Advance(step)
	}
}

// relay passes a reply from one cluster to the other, as a bridge does.
func (tr *tree) relay(direction int) {
	var message game.Payload
	if call := tr.calls[direction]; call != nil {
		if !call.Done() {
			return
		}
		_, message = call.Wait()
	}

	side := tr.turns[direction] % 2
	event := [2][2]string{{"bridge_take_cues", "bridge_get_cues"}, {"bridge_get_reports", "bridge_take_reports"}}[direction][side]
	tr.calls[direction] = [2]*gametest.World{tr.members, tr.hub}[side].Player("bridge").Start(tr.topic, event, message)
	tr.turns[direction]++
}

// contextCase uses one function of a context, and returns what it has read.
type contextCase[C any] struct {
	works reach
	use   func(C) any
}

func reads[C any](works reach, f func(C) any) contextCase[C] {
	return contextCase[C]{works: works, use: f}
}

func does[C any](works reach, f func(C)) contextCase[C] {
	return reads(works, func(c C) any {
		f(c)
		return nil
	})
}

var (
	layoutTask = &game.Task[int, int]{Name: "task", Run: func(context.Context, int) (int, error) { return 7, nil }}
	otherRoom  = game.Address{Topic: "x:other"}
)

// sharedContextCases run in both parts. Their reach applies to the room.
func sharedContextCases() map[string]contextCase[*game.Context] {
	type ctx = *game.Context
	deferReply := does(onLead, func(c ctx) { c.Reply(c.Defer(), counter{Count: 7}, nil) })
	return map[string]contextCase[ctx]{
		"Player":         reads(everywhere, func(c ctx) any { return c.Player() }),
		"From":           reads(everywhere, func(c ctx) any { return c.From().Player }),
		"HasRole":        reads(everywhere, func(c ctx) any { return c.HasRole("host") }),
		"IsGuest":        reads(everywhere, func(c ctx) any { return c.IsGuest() }),
		"CheckPrize":     reads(everywhere, func(c ctx) any { return c.CheckPrize(1) }),
		"Topic":          reads(everywhere, func(c ctx) any { return strings.Split(c.Topic(), "..")[0] }),
		"ID":             reads(everywhere, func(c ctx) any { return strings.Split(c.ID(), "..")[0] }),
		"Now":            reads(everywhere, func(c ctx) any { return c.Now().Round(time.Second).Unix() }),
		"Age":            reads(everywhere, func(c ctx) any { return c.Age() }),
		"Rand":           reads(everywhere, func(c ctx) any { return c.Rand().Uint64() > 0 }),
		"Locate":         reads(everywhere, func(c ctx) any { return monitor.Locate(c, otherRoom) }),
		"IsIsland":       does(everywhere, func(c ctx) { crowd.IsIsland(c) }),
		"Log":            does(everywhere, func(c ctx) { c.Log().Debug("called") }),
		"Audit":          does(everywhere, func(c ctx) { c.Audit("called") }),
		"Find":           does(onLead, func(c ctx) { monitor.Find(c, "ann") }),
		"After":          does(onLead, func(c ctx) { c.After("timer", time.Second) }),
		"Cancel":         does(onLead, func(c ctx) { c.Cancel("timer") }),
		"Durable":        does(onLead, ctx.Durable),
		"Close":          does(onLead, ctx.Close),
		"ExpireAfter":    does(onLead, func(c ctx) { c.ExpireAfter(time.Hour) }), // TestBranched_ExpiresWhenLeadIsIdle has the expiry
		"Defer":          deferReply,
		"Reply":          deferReply,
		"Deliver":        does(onLead, func(c ctx) { c.Deliver(otherRoom, news, counter{}) }),
		"KeepDeadLetter": does(everywhere, ctx.KeepDeadLetter),
		"Ask":            does(onLead, func(c ctx) { c.Ask(otherRoom, news, counter{}) }),
		"Watch":          does(onLead, func(c ctx) { _, _ = monitor.Watch(c, game.Address{Player: "nobody"}) }),
		"WatchNode":      does(onLead, func(c ctx) { _, _ = monitor.WatchNode(c, "none") }),
		"WatchWorker":    does(onLead, func(c ctx) { _, _ = monitor.WatchWorker(c, "none", 0) }),
		"Unwatch":        does(onLead, func(c ctx) { monitor.Unwatch(c, 1) }),
	}
}

func roomContextCases() map[string]contextCase[*game.RoomContext] {
	type ctx = *game.RoomContext
	cases := map[string]contextCase[ctx]{
		"MemberCount":             reads(everywhere, func(c ctx) any { return c.MemberCount() }),
		"CountDisplaced":          reads(everywhere, func(c ctx) any { return crowd.CountDisplaced(c) }),
		"Lag":                     reads(everywhere, func(c ctx) any { return crowd.Lag(c).Round(time.Second) }),
		"ClockOffset":             reads(everywhere, func(c ctx) any { return crowd.ClockOffset(c).Round(time.Second) }),
		"ReportedPayout":          reads(onLead, func(c ctx) any { return crowd.ReportedPayout(c) }),
		"RoundOf.Status":          reads(everywhere, func(c ctx) any { return crowd.RoundOf(c, "vote").Status().Left.Round(time.Second) }),
		"Islands":                 does(everywhere, func(c ctx) { crowd.Islands(c) }),
		"SetCounted":              reads(everywhere, func(c ctx) any { return crowd.SetCounted(c, "unknown", false) }),
		"AskIsland":               does(onLead, func(c ctx) { crowd.AskIsland(c, "gamed", otherRoom, news, counter{}) }),
		"Unlist":                  does(everywhere, ctx.Unlist),
		"Send":                    does(onLead|inBranch, func(c ctx) { c.Send("ann", news, counter{}) }),
		"Members":                 reads(0, func(c ctx) any { return slices.Collect(c.Members()) }),
		"BranchMembers":           reads(inBranch, func(c ctx) any { return slices.Collect(crowd.BranchMembers(c)) }),
		"HasMember":               reads(inBranch, func(c ctx) any { return c.HasMember("ann") }),
		"Remove":                  reads(inBranch, func(c ctx) any { return c.Remove("ann") }),
		"Group":                   reads(inBranch, func(c ctx) any { return c.Group("ann") }),
		"Claim":                   reads(everywhere, func(c ctx) any { return c.Claim("name") }),
		"OwnGroup":                reads(inBranch, func(c ctx) any { return c.OwnGroup() }),
		"GroupLen":                reads(0, func(c ctx) any { return c.GroupLen("red") }),
		"BranchGroupLen":          reads(inBranch, func(c ctx) any { return crowd.BranchGroupLen(c, "red") }),
		"Offset":                  reads(inBranch, func(c ctx) any { return c.Offset() }),
		"SetGroup":                does(inBranch, func(c ctx) { c.SetGroup("ann", "blue") }),
		"PlayTimeLeft":            reads(onLead, func(c ctx) any { return c.PlayTimeLeft("timer").Round(time.Second) }),
		"Board":                   reads(onLead, func(c ctx) any { return c.Board("board").Top(1) }),
		"TableOf":                 reads(onLead, func(c ctx) any { return game.TableOf[int](c, "table").Len() }),
		"Task.Start":              reads(onLead, func(c ctx) any { return layoutTask.Start(c, 0) }),
		"Task.Stop":               does(onLead, func(c ctx) { layoutTask.Stop(c, 0) }),
		"Broadcast":               does(onLead, func(c ctx) { c.Broadcast(news, counter{}) }),
		"BroadcastCorked":         does(onLead, func(c ctx) { crowd.BroadcastCorked(c, news, counter{}) }),
		"Broadcast.To":            does(onLead, func(c ctx) { c.Broadcast(news, counter{}, game.To("red")) }),
		"Broadcast.Except":        does(onLead, func(c ctx) { c.Broadcast(news, counter{}, game.Except("ann")) }),
		"AfterPlay":               does(onLead, func(c ctx) { c.AfterPlay("timer", time.Second) }),
		"SetTickInterval":         does(onLead, func(c ctx) { c.SetTickInterval(7 * time.Second) }),
		"PublishStanding":         does(onLead, func(c ctx) { crowd.PublishStanding(c) }),
		"PublishStanding.Quietly": does(onLead, func(c ctx) { crowd.PublishStanding(c, crowd.Quietly()) }),
		"Mirror":                  does(onLead, func(c ctx) { crowd.Mirror(c, counter{Count: 8}) }),
		"Mirrored":                reads(everywhere, func(c ctx) any { return crowd.Mirrored[counter](c) }),
		"Query":                   does(onLead, func(c ctx) { crowd.Query(c, news, counter{}) }),
		"Scan":                    does(onLead, func(c ctx) { crowd.Scan(c, news, counter{}, crowd.Cursor{Width: 1 << 48}) }),
		"NewRound": reads(onLead, func(c ctx) any {
			round := crowd.NewRound(c)
			round.Open(time.Minute)
			return round.Status().Left
		}),
		"RoundOf.Open":    does(onLead, func(c ctx) { crowd.RoundOf(c, "next").Open(time.Second) }),
		"RoundOf.Shorten": does(onLead, func(c ctx) { crowd.RoundOf(c, "vote").Shorten(0) }),
		"RoundOf.Collect": does(onLead, func(c ctx) { crowd.RoundOf(c, "vote").Collect() }),
		"RoundOf.Peek":    does(onLead, func(c ctx) { crowd.RoundOf(c, "vote").Peek() }),
		"Invite":          reads(0, func(c ctx) any { return c.Invite("eve", time.Second) }),
		"List":            does(0, func(c ctx) { c.List(game.Labels{}) }),
	}
	for name, shared := range sharedContextCases() {
		cases[name] = reads(shared.works, func(c ctx) any { return shared.use(&c.Context) })
	}
	return cases
}

func playerContextCases() map[string]func(*game.PlayerContext) any {
	type ctx = *game.PlayerContext
	cases := map[string]func(ctx) any{
		"Claim":        func(c ctx) any { return c.Claim("name") },
		"Network":      func(c ctx) any { return c.Network() },
		"IsErased":     func(c ctx) any { return c.IsErased() },
		"IsBanned":     func(c ctx) any { return c.IsBanned() },
		"HasSession":   func(c ctx) any { return c.HasSession() },
		"OfflineSince": func(c ctx) any { return c.OfflineSince() },
		"IsMember":     func(c ctx) any { return c.IsMember() },
		"IsSpectator":  func(c ctx) any { return c.IsSpectator() },
		"CatchUp":      func(c ctx) any { return crowd.CatchUp(c) },
		"ReadStanding": func(c ctx) any { return *crowd.ReadStanding[counter](c) },
		"Add":          func(c ctx) any { return crowd.Add(c, "vote", 1, 5) },
		"SetScore":     func(c ctx) any { return crowd.SetScore(c, "vote", 5, "Ann") },
		"Task.Start":   func(c ctx) any { return layoutTask.Start(c, 0) },
		"Settle":       does(everywhere, func(c ctx) { crowd.Settle(c) }).use,
		"Push":         does(everywhere, func(c ctx) { c.Push(news, counter{}) }).use,
	}
	for name, shared := range sharedContextCases() {
		cases[name] = func(c ctx) any { return shared.use(&c.Context) }
	}
	return cases
}

// loggedHooks returns the hooks of both parts that effects lead to, and a handler for the event that runs use.
func loggedHooks[C game.AnyContext](event string, use func(C) any, log func(...any)) []game.Handler[counter, C] {
	return []game.Handler[counter, C]{
		game.On(event, func(_ *counter, c C, _ game.None) (struct{ Text string }, error) {
			return struct{ Text string }{Text: fmt.Sprint(use(c))}, nil
		}, game.Anyone),
		game.OnTimer("timer", func(*counter, C) { log("timer") }),
		game.OnClose(func(*counter, C) { log("close") }),
		game.OnDeliver(news, func(*counter, C, counter) error { return nil }),
		game.OnDelivered(news, func(_ *counter, _ C, _ counter, err error) { log("delivered", err) }),
		game.OnAsk(news, func(counter, C, counter) (int, error) { return 7, nil }),
		game.OnReply(news, func(_ *counter, _ C, _ counter, n int, err error) { log("reply", n, err) }),
		game.OnResult(layoutTask, func(_ *counter, _ C, _, n int, err error) { log("result", n, err) }),
		monitor.OnDown(func(*counter, C, monitor.Down) { log("down") }),
		monitor.OnFound(func(_ *counter, _ C, _ string, isConnected bool, err error) { log("found", isConnected, err) }),
	}
}

func loggedGame(inRoom func(*game.RoomContext) any, inPlayer func(*game.PlayerContext) any, log func(...any)) game.Game {
	type ctx = *game.RoomContext
	room := append(loggedHooks("room", inRoom, log),
		act("prepare", func(c ctx) {
			crowd.RoundOf(c, "vote").Open(20 * time.Second)
			c.AfterPlay("timer", 18*time.Second)
			c.Board("board").Set("ann", 1)
			game.TableOf[int](c, "table").Put("ann", 1)
			crowd.Mirror(c, counter{Count: 7})
			crowd.PublishStanding(c)
			c.Broadcast(news, counter{})
		}),
		game.OnJoin(func(_ *counter, c ctx, _ game.None) error {
			return after[error](func() { c.SetGroup(c.Player(), "red") }, nil)
		}),
		game.Read("group", func(_ counter, c ctx, _ game.None) (out struct{ Red, Mirrored int }, _ error) {
			out.Red = crowd.BranchGroupLen(c, "red")
			out.Mirrored = crowd.Mirrored[counter](c).Count
			return out, nil
		}),
		crowd.Standing(func(s counter, _ ctx) counter { return s }),
		game.OnTick(func(*counter, ctx) { log("tick") }),
		crowd.OnTally(func(_ *counter, _ ctx, t crowd.Tally) { log("tally", t.Round, t.IsFinal, t.Slots[:2], t.Best) }),
		crowd.OnQueryResult(news, func(_ *counter, _ ctx, _ counter, r crowd.QueryResult) { log("rows", r.Rows) }))
	player := append(loggedHooks("player", inPlayer, log),
		act("vote", func(c *game.PlayerContext) { crowd.Add(c, "vote", 0, 1) }),
		crowd.OnStanding(func(_ *counter, _ *game.PlayerContext, s *counter) { log("standing", *s) }),
		crowd.OnQuery(news, func(_ counter, c *game.PlayerContext, _ counter, sum crowd.Accumulator) { sum.AddRow(c.Player()) }))
	return crowd.Branched(game.Game{Name: "x", Room: game.RoomOf(room...), Player: game.PlayerOf(player...), PlayerParts: game.OutliveRoom})
}

// observe calls a handler that uses the function of this name. It returns the call's code, and all that the game and the member Ann saw.
func (l layout) observe(t *testing.T, event, name string) (code protocol.Code, seen string) {
	log := func(values ...any) { seen += fmt.Sprintln(values...) }
	tr := newTree(t, l, loggedGame(roomContextCases()[name].use, playerContextCases()[name], log))
	ann := tr.members.Player("ann")
	ann.OK(l.joined, "join", nil)
	tr.hub.Player("host").OK(l.lead, "prepare", nil)
	tr.pass(4 * time.Second)
	ann.OK(l.joined, "vote", nil)

	caller := ann
	topic := l.lead
	if l.runsIn == onLead {
		caller = tr.hub.Player("ann")
	}
	if l.runsIn == inBranch {
		topic = l.joined
	}
	code, reply := caller.Call(topic, event, nil)
	tr.pass(12 * time.Second)
	log("12 s later")
	tr.pass(8 * time.Second)

	groupCode, group := ann.Call(l.joined, "group", nil)
	log(gametest.Value{Payload: reply}, pushes(ann), groupCode, gametest.Value{Payload: group}, tr.hub.Panics()+tr.members.Panics())
	return code, strings.ReplaceAll(seen, l.joined, plainLayout.joined)
}

func checkLayouts(t *testing.T, event, name string, works reach) {
	code, want := plainLayout.observe(t, event, name)
	if code != protocol.CodeOK {
		t.Fatalf("in a plain room: %s, %s", code, want)
	}

	for _, l := range treeLayouts {
		if event == "player" && l.runsIn != inBranch {
			continue
		}
		code, got := l.observe(t, event, name)
		if works&l.runsIn != 0 && got != want {
			t.Errorf("%s:\n%swant as in a plain room:\n%s", l.name, got, want)
		} else if works&l.runsIn == 0 && (code != protocol.CodeForbidden || !strings.Contains(got, "branches")) {
			t.Errorf("%s: %s,\n%swant forbidden with an explanation", l.name, code, got)
		}
	}
}

func TestContext_WorksOrFailsLoudlyInEachLayout(t *testing.T) {
	for name, c := range roomContextCases() {
		t.Run("room/"+name, func(t *testing.T) { checkLayouts(t, "room", name, c.works) })
	}
	for name := range playerContextCases() {
		t.Run("player/"+name, func(t *testing.T) { checkLayouts(t, "player", name, inBranch) })
	}
}

func TestContext_EachFunctionHasACase(t *testing.T) {
	for contextType, cases := range map[reflect.Type][]string{
		reflect.TypeFor[*game.RoomContext]():   slices.Collect(maps.Keys(roomContextCases())),
		reflect.TypeFor[*game.PlayerContext](): slices.Collect(maps.Keys(playerContextCases())),
	} {
		var names []string
		for method := range contextType.Methods() {
			names = append(names, method.Name)
		}
		for name, f := range exportedFunctions(t, apiDirs...) {
			if param := firstType(f.Params); param == "AnyContext" || param == "*"+contextType.Elem().Name() {
				names = append(names, name)
			}
		}

		for _, name := range names {
			if !slices.ContainsFunc(cases, func(c string) bool { return strings.HasPrefix(c+".", name+".") }) {
				t.Errorf("%s has no case with a %s", name, contextType)
			}
		}
	}
}

func TestContext_EachLimitIsInTheGuide(t *testing.T) {
	guide, err := os.ReadFile("../docs/guides/islands.md")
	if err != nil {
		t.Fatal(err)
	}
	for name, c := range roomContextCases() {
		method, _, _ := strings.Cut(name, ".")
		if c.works != everywhere && !strings.Contains(string(guide), "`"+method) {
			t.Errorf("the guide does not say where %s works", name)
		}
	}
}
