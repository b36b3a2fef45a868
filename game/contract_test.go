package game_test

import (
	"context"
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
	"gamed/game/monitor"
	"gamed/internal/cli/catalog"
	"gamed/internal/part/branch"
	"gamed/protocol"
)

type (
	roomHooks   = []game.Handler[counter, *game.RoomContext]
	playerHooks = []game.Handler[counter, *game.PlayerContext]
)

const news game.Event[counter] = "news"

var startQuery = act("room", func(c *game.RoomContext) { crowd.Query(c, news, counter{}) })

// hookCase is a game that uses one hook. The test joins ann to a room, calls the events "player" and "room" if the game has them, runs
// trigger, and waits. The hook must have run by then.
type hookCase struct {
	room    roomHooks
	player  playerHooks
	trigger func(s *scene)

	needsBranches bool // the hook has no purpose in a plain room
	hasLobby      bool // ann joins nothing, and the game must not start with branches
}

// scene is a hookCase that is being played.
type scene struct {
	*gametest.World
	ann    *gametest.Player
	lead   string // the topic in which calls may change the room
	joined string // the topic that ann has joined
	hasRun bool
}

// sharedHookCases returns the hooks that both parts can have. The event triggers them.
func sharedHookCases[C game.AnyContext](
	event game.Event[game.None], base func(C) *game.Context, ran func(),
) map[string][]game.Handler[counter, C] {
	on := func(f func(c *game.Context, self game.Address)) game.Handler[counter, C] {
		return act(event, func(c C) {
			self := game.Address{Topic: base(c).Topic()}
			if event == "player" {
				self.Player = base(c).Player()
			}
			f(base(c), self)
		})
	}
	change := on(func(*game.Context, game.Address) {})
	deliver := on(func(c *game.Context, self game.Address) { c.Deliver(self, news, counter{}) })
	ask := on(func(c *game.Context, self game.Address) { c.Ask(self, news, counter{}) })
	task := &game.Task[int, int]{Name: "task", Run: func(context.Context, int) (int, error) { return 0, nil }}
	hook := func(*counter, C) { ran() }
	ranUnless := func(err error) {
		if err == nil {
			ran()
		}
	}

	return map[string][]game.Handler[counter, C]{
		"On":        {act(event, func(C) { ran() })},
		"Read":      {game.Read(event, func(counter, C, game.None) (int, error) { return after(ran, 0), nil }, game.Anyone)},
		"OnCreate":  {change, game.OnCreate(hook)},
		"OnClose":   {on(func(c *game.Context, _ game.Address) { c.Close() }), game.OnClose(hook)},
		"OnTimer":   {on(func(c *game.Context, _ game.Address) { c.After("t", time.Second) }), game.OnTimer("t", hook)},
		"OnDeliver": {deliver, game.OnDeliver(news, func(*counter, C, counter) error { return after[error](ran, nil) })},
		"OnDelivered": {
			deliver,
			game.OnDeliver(news, func(*counter, C, counter) error { return nil }),
			game.OnDelivered(news, func(_ *counter, _ C, _ counter, err error) { ranUnless(err) }),
		},
		"OnAsk": {
			ask,
			game.OnAsk(news, func(counter, C, counter) (int, error) { return after(ran, 0), nil }),
			game.OnReply(news, func(*counter, C, counter, int, error) {}),
		},
		"OnReply": {
			ask,
			game.OnAsk(news, func(counter, C, counter) (int, error) { return 0, nil }),
			game.OnReply(news, func(_ *counter, _ C, _ counter, _ int, err error) { ranUnless(err) }),
		},
		"OnResult": {
			act(event, func(c C) { _ = task.Start(c, 0) }),
			game.OnResult(task, func(_ *counter, _ C, _, _ int, err error) { ranUnless(err) }),
		},
		"OnDown": {
			on(func(c *game.Context, _ game.Address) { _, _ = monitor.Watch(c, game.Address{Player: "nobody"}) }),
			monitor.OnDown(func(*counter, C, monitor.Down) { ran() }),
		},
		"OnFound": {
			on(func(c *game.Context, _ game.Address) { monitor.Find(c, "ann") }),
			monitor.OnFound(func(_ *counter, _ C, _ string, _ bool, err error) { ranUnless(err) }),
		},
	}
}

func roomHookCases(ran func()) map[string]hookCase {
	type ctx = *game.RoomContext
	view := func(s counter, _ ctx) counter { return after(ran, s) }
	admit := func(*counter, ctx, game.None) error { return after[error](ran, nil) }
	tally := func(*counter, ctx, crowd.Tally) { ran() }
	openRound := act("room", func(c ctx) { crowd.RoundOf(c, "r").Open(time.Second) })
	change := act("room", func(ctx) {})

	return map[string]hookCase{
		"OnJoin":       {room: roomHooks{game.OnJoin(admit)}},
		"OnLeave":      {room: roomHooks{game.OnLeave(func(*counter, ctx) { ran() })}, trigger: func(s *scene) { s.ann.End() }},
		"OnConnection": {room: roomHooks{game.OnConnection(func(*counter, ctx, bool) { ran() })}, trigger: func(s *scene) { s.ann.Drop() }},
		"Seats":        {room: roomHooks{game.Seats(func(counter) game.Seating { return after(ran, game.Seating{}) })}},
		"View":         {room: roomHooks{game.View(view)}},
		"Sync":         {room: roomHooks{game.Sync(view)}},
		"SyncEvery":    {room: roomHooks{game.SyncEvery(time.Second, view)}},
		"OnTick": {
			room: roomHooks{act("room", func(c ctx) { c.SetTickInterval(time.Second) }), game.OnTick(func(*counter, ctx) { ran() })},
		},
		"OnTally":  {room: roomHooks{openRound, crowd.OnTally(tally)}},
		"Waits":    {room: roomHooks{change, game.Waits(func(counter) (time.Time, string) { return time.Time{}, after(ran, "") })}},
		"Standing": {room: roomHooks{crowd.Standing(view)}},
		"OnQueryResult": {
			room: roomHooks{startQuery, crowd.OnQueryResult(news, func(*counter, ctx, counter, crowd.QueryResult) { ran() })},
		},
		"OnSpectate": {
			room:    roomHooks{openToSpectators, game.OnSpectate(admit)},
			trigger: func(s *scene) { s.Player("eve").OK(s.joined, "join", entry{Spectator: true}) },
		},
		"OnStoppage": {
			room: roomHooks{
				openRound,
				crowd.OnTally(func(*counter, ctx, crowd.Tally) {}),
				crowd.OnStoppage(func(*counter, ctx, crowd.Stoppage) { ran() }),
			},
			trigger: func(s *scene) { s.LoseSockets("ann") },
		},
		"OnReplay": {
			room: roomHooks{
				act("push", func(c ctx) { c.Broadcast(news, counter{}) }),
				game.OnReplay(news, func(_ counter, _ ctx, old counter, _ bool) counter { return after(ran, old) }),
			},
			trigger: func(s *scene) {
				s.Player("bob").OK(s.lead, "push", nil)
				s.ann.Drop()
				s.Player("bob").OK(s.lead, "push", nil)
				s.hasRun = false // a branch also passes live broadcasts through the hook
				s.ann.Resume()
			},
		},
		"Upgrade": {
			room: roomHooks{change},
			trigger: func(s *scene) {
				s.restartWith(hookCase{room: roomHooks{game.Upgrade(1, func(*counter, ctx, counter) { ran() })}})
			},
		},
		"LastPayout": {room: roomHooks{crowd.LastPayout(func(counter) crowd.Payout { return after(ran, crowd.Payout{}) })},
			trigger: func(s *scene) { s.ann.Call(s.lead, branch.TakeEntries, nil) }, needsBranches: true},
		"Prize": {room: roomHooks{change, crowd.Prize(func(counter) int64 { return after[int64](ran, 0) })}, needsBranches: true},
		"Lobby": {
			room:     roomHooks{game.Lobby(func(*counter, ctx, game.Labels) error { return after[error](ran, nil) })},
			trigger:  func(s *scene) { s.ann.OK("x:", "find", nil) },
			hasLobby: true,
		},
		"PrivateRooms": {
			room:     roomHooks{game.PrivateRooms(func(*counter, ctx, game.Labels) error { return after[error](ran, nil) })},
			trigger:  func(s *scene) { s.ann.OK("x:", "create", nil) },
			hasLobby: true,
		},
		"Matchmaker": {
			room:     roomHooks{game.Matchmaker(matchAll, func(*counter, ctx, []game.Ticket[game.None]) error { return after[error](ran, nil) })},
			trigger:  func(s *scene) { s.ann.OK("x:", "queue", nil) },
			hasLobby: true,
		},
	}
}

func playerHookCases(ran func()) map[string]hookCase {
	type ctx = *game.PlayerContext
	notify := roomHooks{
		act("room", func(c *game.RoomContext) { crowd.PublishStanding(c) }),
		crowd.Standing(func(s counter, _ *game.RoomContext) counter { return s }),
	}
	change := act("player", func(c ctx) { c.ExpireAfter(time.Hour) })
	onOther := func(*counter, ctx, string, game.Payload) (game.Payload, error) {
		return after(ran, game.Encode(nil)), nil
	}

	return map[string]hookCase{
		"OnSession":     {player: playerHooks{game.OnSession(func(*counter, ctx, bool) { ran() })}},
		"OnView":        {player: playerHooks{game.OnView(func(s *counter, _ ctx, _ game.None) counter { return after(ran, *s) })}},
		"OnLeave":       {player: playerHooks{game.OnLeave(func(*counter, ctx) { ran() })}, trigger: func(s *scene) { s.ann.End() }},
		"OnOther":       {player: playerHooks{game.OnOther(onOther)}},
		"InPlay":        {player: playerHooks{game.InPlay(func(counter) bool { return after(ran, true) })}},
		"DerivedPushes": {room: notify, player: playerHooks{crowd.DerivedPushes(func(_ counter, _ ctx, _, _ *counter) { ran() })}},
		"OnQuery": {
			room:   roomHooks{startQuery, crowd.OnQueryResult(news, func(*counter, *game.RoomContext, counter, crowd.QueryResult) {})},
			player: playerHooks{crowd.OnQuery(news, func(counter, ctx, counter, crowd.Accumulator) { ran() })},
		},
		"OnStanding": {
			room:   notify,
			player: playerHooks{change, crowd.OnStanding(func(*counter, ctx, *counter) { ran() })},
			trigger: func(s *scene) {
				s.ann.OK(s.joined, "leave", nil)
				s.hasRun = false // only a standing after the leave counts
				s.ann.OK(s.lead, "room", nil)
			},
		},
		"Sync": {
			player:  playerHooks{game.Sync(func(s counter, _ ctx) counter { return after(ran, s) })},
			trigger: func(s *scene) { s.ann.OK("x:", "join", nil) },
		},
		"Upgrade": {
			player: playerHooks{change},
			trigger: func(s *scene) {
				s.restartWith(hookCase{player: playerHooks{change, game.Upgrade(1, func(*counter, ctx, counter) { ran() })}})
				s.ann.OK(s.joined, "player", nil)
			},
		},
		"OnQueue": {
			room:     roomHooks{game.Matchmaker[counter](matchAll, nil)},
			player:   playerHooks{game.OnQueue(func(_ counter, _ ctx, in game.None) (game.None, error) { return after(ran, in), nil })},
			trigger:  func(s *scene) { s.ann.OK("x:", "queue", nil) },
			hasLobby: true,
		},
	}
}

// hookCases returns all cases, under names such as "OnTimer/room". Their hooks call ran.
func hookCases(ran func()) map[string]hookCase {
	cases := map[string]hookCase{}
	for name, c := range roomHookCases(ran) {
		cases[name+"/room"] = c
	}
	for name, c := range playerHookCases(ran) {
		cases[name+"/player"] = c
	}
	for name, hooks := range sharedHookCases("room", func(c *game.RoomContext) *game.Context { return &c.Context }, ran) {
		cases[name+"/room"] = hookCase{room: hooks}
	}
	for name, hooks := range sharedHookCases("player", func(c *game.PlayerContext) *game.Context { return &c.Context }, ran) {
		cases[name+"/player"] = hookCase{player: hooks}
	}
	return cases
}

// after calls f and returns result.
func after[T any](f func(), result T) T {
	f()
	return result
}

func matchAll(waiting []game.Ticket[game.None]) [][]game.Ticket[game.None] {
	return [][]game.Ticket[game.None]{waiting}
}

func (s *scene) isBranched() bool {
	_, ok := branch.ParseTopic(s.lead)
	return ok
}

func (s *scene) gameOf(c hookCase) game.Game {
	g := game.Game{Name: "x", Room: game.RoomOf(c.room...), PlayerParts: game.OutliveRoom, Player: game.PlayerOf(c.player...)}
	if s.isBranched() {
		return crowd.Branched(g)
	}
	return g
}

func (s *scene) restartWith(c hookCase) { s.Restart(s.gameOf(c)) }

func (s *scene) play(t *testing.T, name string) {
	c := hookCases(func() { s.hasRun = true })[name]
	if c.hasLobby && s.isBranched() {
		wantInvalid(t, s.gameOf(c), "cannot open rooms with branches")
		return
	}

	s.World = gametest.New(t, s.gameOf(c))
	s.ann = s.Player("ann")
	if !c.hasLobby {
		s.ann.OK(s.joined, "join", nil)
		s.ann.Call(s.joined, "player", nil)
		s.ann.Call(s.lead, "room", nil)
	}
	if c.trigger != nil {
		c.trigger(s)
	}
	s.Advance(10 * time.Second)

	if want := s.isBranched() || !c.needsBranches; s.hasRun != want || s.Panics() > 0 {
		t.Errorf("hook has run = %v with %d panics, want %v with none", s.hasRun, s.Panics(), want)
	}
}

func TestHooks_RunPlainAndBranched(t *testing.T) {
	for _, name := range slices.Sorted(maps.Keys(hookCases(nil))) {
		t.Run(name+"/plain", func(t *testing.T) { (&scene{lead: "x:a", joined: "x:a"}).play(t, name) })
		t.Run(name+"/branched", func(t *testing.T) { (&scene{lead: "x:a..1", joined: "x:a..1.0"}).play(t, name) })
	}
}

// apiDirs has the directories of the packages that declare hooks.
var apiDirs = []string{".", "crowd", "monitor"}

// exportedFunctions returns the signatures of the packages' exported functions, by name. Methods are left out.
func exportedFunctions(t *testing.T, dirs ...string) map[string]*ast.FuncType {
	t.Helper()
	functions := map[string]*ast.FuncType{}
	for _, dir := range dirs {
		paths, _ := filepath.Glob(filepath.Join(dir, "*.go")) // the pattern is valid
		for _, path := range paths {
			file, err := parser.ParseFile(token.NewFileSet(), path, nil, 0)
			if err != nil {
				t.Fatal(err)
			}

			for _, decl := range file.Decls {
				if f, ok := decl.(*ast.FuncDecl); ok && f.Name.IsExported() && f.Recv == nil {
					functions[f.Name.Name] = f.Type
				}
			}
		}
	}
	return functions
}

// firstType returns the type of the first parameter or result, without the qualifier "game.". It is "" if there is none.
func firstType(list *ast.FieldList) string {
	if list.NumFields() == 0 {
		return ""
	}
	return strings.ReplaceAll(types.ExprString(list.List[0].Type), "game.", "")
}

// declaredHooks returns the result types of the packages' functions that return a Handler, by the function's name.
func declaredHooks(t *testing.T, dirs ...string) map[string]string {
	t.Helper()
	hooks := map[string]string{}
	for name, f := range exportedFunctions(t, dirs...) {
		if result := firstType(f.Results); strings.HasPrefix(result, "Handler[") {
			hooks[name] = result
		}
	}
	return hooks
}

func TestHooks_EachHasACase(t *testing.T) {
	cases := hookCases(nil)
	for hook, result := range declaredHooks(t, apiDirs...) {
		for part, otherContext := range map[string]string{"room": "PlayerContext", "player": "RoomContext"} {
			name := hook + "/" + part
			if _, ok := cases[name]; !ok && !strings.Contains(result, otherContext) {
				t.Errorf("hookCases has no case %s", name)
			}
			delete(cases, name)
		}
	}

	for name := range cases {
		t.Errorf("case %s matches no declared hook", name)
	}
}

func TestHooks_EachIsInPackageComment(t *testing.T) {
	for _, dir := range apiDirs {
		file := filepath.Join(dir, "doc.go")
		doc, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		for hook := range declaredHooks(t, dir) {
			if !strings.Contains(string(doc), "["+hook+"]") {
				t.Errorf("%s does not list [%s]", file, hook)
			}
		}
	}
}

func wantInvalid(t *testing.T, g game.Game, want string) {
	t.Helper()
	g.Name = "x"
	if err := catalog.Of(g)[0].Validate(); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Validate = %v, want an error with %q", err, want)
	}
}

func TestValidate_RejectsHooksThatCannotRun(t *testing.T) {
	cases := hookCases(nil)
	playerWith := func(hook string) func(string) game.Player { return game.PlayerOf(cases[hook+"/player"].player...) }
	needsID := func(id string) bool { return id != "" }

	wantInvalid(t, game.Game{HasTopic: needsID, Room: game.RoomOf(cases["Lobby/room"].room...)}, "runs in the topic without an id")
	wantInvalid(t, game.Game{HasTopic: needsID, Player: playerWith("OnSession")}, "OnSession runs only")
	wantInvalid(t, game.Game{HasTopic: needsID, PlayerParts: game.OutliveRoom,
		Player: playerWith("Sync"), Room: game.RoomOf[counter]()}, "Sync runs only")
	for _, hook := range []string{"OnView", "OnStanding", "OnQuery"} {
		wantInvalid(t, game.Game{Player: playerWith(hook)}, "need a room part")
	}
}

// HasTopic hides the combination from the check at startup, so the runtime has to reject the rooms.
func TestBranched_InventedLobbyRoomRunsNoHandler(t *testing.T) {
	const invented = "x:match..1.0"
	w := gametest.New(t, crowd.Branched(game.Game{
		Name:        "x",
		HasTopic:    func(id string) bool { return id != "1..1" },
		Room:        game.RoomOf(game.Lobby(func(*counter, *game.RoomContext, game.Labels) error { return nil })),
		PlayerParts: game.OutliveRoom,
		Player:      game.PlayerOf(act("bonus", func(*game.PlayerContext) { t.Error("the bonus was paid in a room that nobody has opened") })),
	}))

	if code := w.Deliver(game.Address{Topic: "x:"}, game.Address{Topic: invented}, "gift", nil); code != protocol.CodeNotFound {
		t.Errorf("Deliver = %v, want not_found", code)
	}
	w.Player("ann").Refused(protocol.CodeNotFound, invented, "join", nil)
	w.Player("ann").Refused(protocol.CodeNotFound, invented, "bonus", nil)
}
