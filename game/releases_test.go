package game_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/game/monitor"
	"gamed/protocol"
)

type (
	player = *game.PlayerContext
	room   = *game.RoomContext
)

// doing makes a handler that replies with the state.
func doing[S any, C game.AnyContext](event string, f func(*S, C)) game.Handler[S, C] {
	return game.On(event, func(s *S, c C, _ game.None) (S, error) { f(s, c); return *s, nil }, game.Anyone)
}

func shop[S any](handlers ...game.Handler[S, player]) game.Game {
	return game.Game{Name: "shop", Player: game.PlayerOf(append(handlers, doing("get", func(*S, player) {}))...)}
}

func hall[S any](handlers ...game.Handler[S, room]) game.Game {
	return game.Game{Name: "hall", Room: game.RoomOf(append(handlers, doing("get", func(*S, room) {}))...)}
}

// expect fails the test unless the reply to a call is this JSON.
func expect(t *testing.T, p *gametest.Player, topic, event, want string) {
	t.Helper()
	if got := p.OK(topic, event, nil).String(); got != want {
		t.Errorf("%s %s by %s = %s, want %s", topic, event, p.Name(), got, want)
	}
}

// recorder is a testing.TB that records failures and log lines instead of reporting them.
type recorder struct {
	testing.TB
	failures, log string
}

func (r *recorder) Errorf(format string, args ...any) {
	r.failures += fmt.Sprintf(format, args...) + "\n"
}
func (r *recorder) Logf(format string, args ...any) { r.log += fmt.Sprintf(format, args...) + "\n" }

type coins struct{ Coins int }

type coinsAndGems struct{ Coins, Gems int }

var bobsShop = game.Address{Player: "bob", Topic: "shop:"}

func loseAll(gametest.Delivery) gametest.Fate { return gametest.Lose }

func TestRollback_PreservesNestedFields(t *testing.T) {
	type item struct {
		Name string
		Wear int
	}
	type magicItem struct {
		item
		Magic int
	}
	type one struct {
		Coins int
		Bag   []item
		Worn  map[string]*item
	}

	type two struct {
		Coins, Gems int
		Bag         []magicItem
		Worn        map[string]*magicItem
	}

	v1 := shop(doing("play", func(s *one, _ player) {
		s.Coins++
		s.Bag = []item{{"stick", 0}, s.Bag[2], {s.Bag[1].Name, 9}} // the axe is sold
		s.Worn["head"].Wear++
		delete(s.Worn, "feet")
	}))

	v2 := shop(doing("buy", func(s *two, _ player) {
		s.Gems = 100
		s.Bag = []magicItem{{item{"axe", 0}, 1}, {item{"bow", 0}, 2}, {item{"cup", 0}, 3}}
		s.Worn["head"], s.Worn["feet"] = &magicItem{item{"hat", 0}, 4}, &magicItem{item{"boots", 0}, 5}
	}))

	w := gametest.New(t, v2)
	ann := w.Player("ann")
	ann.OK("shop:", "buy", nil)
	w.Restart(v1)
	ann.OK("shop:", "play", nil)
	w.Restart(shop(doing("touch", func(_ *game.None, c player) { c.Durable() })))
	ann.OK("shop:", "touch", nil)
	w.Restart(v2)
	expect(t, ann, "shop:", "get", `{"coins":1,"gems":100,"bag":[{"name":"stick","wear":0,"magic":0},{"name":"cup","wear":0,"magic":3},`+
		`{"name":"bow","wear":9,"magic":2}],"worn":{"head":{"name":"hat","wear":1,"magic":4}}}`)
}

func TestRenamedField_SharedByBothVersions(t *testing.T) {
	type two struct {
		Gold int `was:"coins"`
	}
	v1, v2 := shop(doing("earn", func(s *coins, _ player) { s.Coins += 500 })), shop(doing("earn", func(s *two, _ player) { s.Gold++ }))
	w := gametest.New(t, v1)
	ann := w.Player("ann")
	ann.OK("shop:", "earn", nil)
	w.Restart(v2)
	expect(t, ann, "shop:", "earn", `{"gold":501}`)
	w.Restart(v1)
	expect(t, ann, "shop:", "earn", `{"coins":1001}`)
	w.Restart(v2)
	expect(t, ann, "shop:", "get", `{"gold":1001}`)
}

func TestUpgrade_ConvertsStateOnce(t *testing.T) {
	type one struct{ Coins, Level, Keys int }
	type two struct {
		Coins int
		Level string
	}
	v1 := shop(doing("play", func(s *one, _ player) { *s = one{5, 3, 2} }))
	v2 := shop(game.Upgrade(1, func(s *two, _ player, old one) {
		s.Level = fmt.Sprint("L", old.Level)
		s.Coins = s.Coins + 10*old.Keys
	}))
	w := gametest.New(t, v1)
	ann := w.Player("ann")
	bob := w.Player("bob")
	ann.OK("shop:", "play", nil)
	bob.OK("shop:", "play", nil)
	w.Restart(v2)
	expect(t, ann, "shop:", "get", `{"coins":25,"level":"L3"}`)
	expect(t, w.Player("cat"), "shop:", "get", `{"coins":0,"level":""}`)
	w.Restart(v1)
	ann.Refused(protocol.CodeUnavailable, "shop:", "play", nil)
	expect(t, bob, "shop:", "get", `{"coins":5,"level":3,"keys":2}`)
	w.Restart(v2)
	expect(t, ann, "shop:", "get", `{"coins":25,"level":"L3"}`)

	if saved := string(w.State(game.Address{Player: "ann", Topic: "shop:"})); strings.Contains(saved, "keys") {
		t.Errorf("the state still has the old field: %q", saved)
	}
}

func TestRollback_PreservesTimersTablesAndTasks(t *testing.T) {
	type log struct{ Rings, Results int }
	task := &game.Task[int, int]{Name: "slow", RestartOnFailover: true, MaxAttempts: 2, Backoff: 5 * time.Second}
	isUp := false
	task.Run = func(_ context.Context, n int) (int, error) {
		if !isUp {
			return 0, errors.New("down")
		}
		return n, nil
	}

	v2 := hall(
		doing("begin", func(_ *log, c room) {
			c.After("bonus", time.Minute)
			game.TableOf[coinsAndGems](c, "purses").Put("ann", coinsAndGems{1, 100})
			game.TableOf[int](c, "new").Put("ann", 7)
			_ = task.Start(c, 42)
		}),
		game.OnTimer("bonus", func(s *log, _ room) { s.Rings++ }),
		game.OnResult(task, func(s *log, _ room, _, n int, _ error) { s.Results += n }),
		game.Read("tables", func(_ log, c room, _ game.None) ([]any, error) {
			purse, _ := game.TableOf[coinsAndGems](c, "purses").Get("ann")
			n, _ := game.TableOf[int](c, "new").Get("ann")
			return []any{purse, n}, nil
		}, game.Anyone))

	v1 := hall(doing("earn", func(_ *game.None, c room) { game.TableOf[coins](c, "purses").Put("ann", coins{2}) }))
	w := gametest.New(t, v2)
	ann := w.Player("ann")
	ann.OK("hall:", "begin", nil)
	w.Restart(v1)
	ann.OK("hall:", "earn", nil)
	w.Advance(48 * time.Hour)
	w.Restart(shop[coins]()) // a version without the whole game
	w.Advance(time.Hour)
	isUp = true
	w.Restart(v2)
	w.Advance(time.Second)
	expect(t, ann, "hall:", "get", `{"rings":1,"results":42}`)
	expect(t, ann, "hall:", "tables", `[{"coins":2,"gems":100},7]`)
}

func TestState_UnreadableIsPreserved(t *testing.T) {
	good := hall(doing("begin", func(s *coins, c room) {
		s.Coins = 500
		c.ExpireAfter(time.Hour)
		game.TableOf[int](c, "t").Put("ann", 1)
	}), game.OnClose(func(s *coins, c room) { c.Deliver(bobsShop, "gift", *s) }))

	w := gametest.New(t, good, gifts)
	ann := w.Player("ann")
	ann.OK("hall:", "begin", nil)
	w.Restart(hall(doing("put", func(_ *coins, c room) { game.TableOf[string](c, "t").Put("ann", "x") })), gifts)
	ann.Refused(protocol.CodeInternal, "hall:", "put", nil)
	w.Restart(hall[struct{ Coins string }](), gifts)
	ann.Refused(protocol.CodeUnavailable, "hall:", "get", nil)
	w.Advance(2 * time.Hour)
	w.Restart(good, gifts)
	expect(t, w.Player("bob"), "shop:", "get", `{"coins":500}`)
}

// gifts accepts gifts of up to 500 coins.
var gifts = shop(game.OnDeliver("gift", func(s *coins, _ player, in coins) error {
	s.Coins += in.Coins
	if in.Coins > 500 {
		return errors.New("too much")
	}
	return nil
}))

func TestMessage_WaitsForCompatibleVersion(t *testing.T) {
	take := game.OnDeliver("gift", func(s *coinsAndGems, _ player, in coinsAndGems) error { *s = in; return nil })
	type prize struct{ Coins, Gems, Round int } // no version reads Round, and its zero must not excuse the loss of Gems
	v2 := shop(take, doing("give", func(_ *coinsAndGems, c player) { c.Deliver(bobsShop, "gift", prize{Coins: 1, Gems: 2}) }))
	w := gametest.New(t, v2)
	w.Faults(loseAll)
	w.Player("ann").OK("shop:", "give", nil)

	for _, old := range []game.Game{hall[coins](), shop[coins](), gifts} {
		w.Restart(old)
		w.Faults(nil)
		w.Advance(time.Hour)
	}

	expect(t, w.Player("bob"), "shop:", "get", `{"coins":0}`)
	w.Restart(v2)
	expect(t, w.Player("bob"), "shop:", "get", `{"coins":1,"gems":2}`)
}

func TestMessage_AllowsSenderKeysAndMissingNewKeys(t *testing.T) {
	type prize struct{ Coins, Round int }
	giver := hall(doing("give", func(_ *game.None, c room) { c.Deliver(bobsShop, "gift", prize{5, 1}) }))
	w := gametest.New(t, giver, gifts)
	w.Player("ann").OK("hall:", "give", nil)
	w.Faults(loseAll)
	w.Player("ann").OK("hall:", "give", nil)
	w.Faults(nil)
	w.Restart(giver, shop(game.OnDeliver("gift", func(s *coins, _ player, in coinsAndGems) error { s.Coins += in.Coins; return nil })))
	expect(t, w.Player("bob"), "shop:", "get", `{"coins":10}`)
}

func TestOutcome_WaitsForVersionWithHandler(t *testing.T) {
	v2 := hall(doing("give", func(s *coins, c room) { s.Coins -= 600; c.Deliver(bobsShop, "gift", coins{600}) }),
		game.OnDelivered("gift", func(s *coins, _ room, sent coins, _ error) { s.Coins += sent.Coins }))
	w := gametest.New(t, v2, gifts)
	w.Faults(loseAll)
	w.Player("ann").OK("hall:", "give", nil)
	w.Faults(nil)
	w.Restart(hall[coins](), gifts)
	w.Advance(time.Hour)

	for range 2 {
		w.Restart(v2, gifts)
		expect(t, w.Player("ann"), "hall:", "get", `{"coins":0}`)
	}
}

func TestRoom_PaysEachPrizeWhenReused(t *testing.T) {
	heard := 0
	w := gametest.New(t, gifts, hall(doing("win", func(_ *game.None, c room) { c.Deliver(bobsShop, "gift", coins{100}); c.Close() }),
		game.OnDelivered("gift", func(*game.None, room, coins, error) { heard++ })))
	for _, pause := range []time.Duration{0, 20 * time.Second, time.Hour} {
		w.Advance(pause)
		w.Player("ann").OK("hall:", "win", nil)
	}

	expect(t, w.Player("bob"), "shop:", "get", `{"coins":300}`)
	if heard != 3 {
		t.Errorf("OnDelivered ran %d times, want 3", heard)
	}
}

func TestRoom_CloseWaitsForDeliveries(t *testing.T) {
	type pot struct {
		Coins  int
		Second string
	}
	w := gametest.New(t, gifts, hall(
		doing("end", func(s *pot, c room) { *s = pot{600, "cat"}; c.Close() }),
		game.OnClose(func(s *pot, c room) { c.Deliver(bobsShop, "gift", coins{s.Coins}) }),
		game.OnLeave(func(*pot, room) { t.Error("OnLeave ran after OnClose") }),
		game.OnDelivered("gift", func(s *pot, c room, _ coins, refused error) {
			if refused != nil {
				c.Deliver(game.Address{Player: s.Second, Topic: "shop:"}, "gift", coins{s.Coins - 100})
			}
		})))

	ann := w.Player("ann")
	ann.OK("hall:", "join", nil)
	w.Faults(loseAll)
	ann.OK("hall:", "end", nil)
	w.Restart()
	ann.Refused(protocol.CodeBusy, "hall:", "end", nil)
	ann.End()
	w.Faults(nil)
	w.Advance(time.Minute)
	expect(t, w.Player("cat"), "shop:", "get", `{"coins":500}`)
	expect(t, ann, "hall:", "get", `{"coins":0,"second":""}`)
}

func TestRoom_MutualPaymentsDoNotBlockClose(t *testing.T) {
	w := gametest.New(t, hall(
		doing("end", func(s *coins, c room) {
			s.Coins = 1
			c.Deliver(game.Address{Topic: map[string]string{"a": "hall:b", "b": "hall:a"}[c.ID()]}, "gift", *s)
			c.Close()
		}),
		game.OnDeliver("gift", func(*coins, room, coins) error { return nil }), game.OnDelivered("gift", func(*coins, room, coins, error) {})))

	w.Faults(loseAll)
	w.Player("ann").OK("hall:a", "end", nil)
	w.Player("ann").OK("hall:b", "end", nil)
	w.Faults(nil)
	w.Advance(time.Minute)
	expect(t, w.Player("ann"), "hall:a", "get", `{"coins":0}`)
	expect(t, w.Player("ann"), "hall:b", "get", `{"coins":0}`)
}

func TestLobbyRoom_NotDeletedWithPot(t *testing.T) {
	w := gametest.New(t, hall(game.Lobby(func(*coins, room, game.Labels) error { return nil }),
		game.OnDeliver("stake", func(s *coins, _ room, in coins) error { s.Coins += in.Coins; return nil })))
	ann := w.Player("ann")
	topic := ann.OK("hall:", "find", nil).Text("topic")
	ann.OK(topic, "join", nil)
	w.Deliver(bobsShop, game.Address{Topic: topic}, "stake", coins{50})
	ann.OK(topic, "leave", nil)
	w.Advance(time.Hour)
	expect(t, ann, topic, "get", `{"coins":50}`)
	expect(t, ann, "hall:", "list", `{"rooms":[]}`)
}

func TestGametest_FailsOnUnhandledMessage(t *testing.T) {
	for want, send := range map[string]func(room){
		`"gfit" to {bob shop:}: the receiver has no handler`: func(c room) { c.Deliver(bobsShop, "gfit", coins{1}) },
		"(too much), and hall: has no game.OnDelivered":      func(c room) { c.Deliver(bobsShop, "gift", coins{501}) },
		"coins: want a value":                                func(c room) { c.Deliver(bobsShop, "gift", struct{ Cions int }{1}) },
	} {
		r := &recorder{TB: t}
		gametest.New(r, gifts, hall(doing("give", func(_ *game.None, c room) { send(c) }))).Player("ann").OK("hall:", "give", nil)
		if !strings.Contains(r.failures, want) {
			t.Errorf("failures = %q, want them to contain %q", r.failures, want)
		}
	}
}

func TestGametest_PanicShowsOnlyGameFrames(t *testing.T) {
	r := &recorder{TB: t}
	gametest.New(r, hall(doing("fail", func(_ *game.None, c room) { c.After("never", 0) }))).Player("ann").Call("hall:", "fail", nil)
	if !strings.Contains(r.log, "releases_test.go:") || strings.Contains(r.log, "/internal/") || strings.Contains(r.log, "context.go") {
		t.Errorf("log = %s\nwant a stack trace with the game's frames only", r.log)
	}
}

// The handler sleeps for longer each time, because a busy machine may not run the watchdog during a short sleep.
func TestGametest_FailsOnBlockingHandler(t *testing.T) {
	r := &recorder{TB: t}
	pause := 20 * time.Millisecond
	ann := gametest.New(r, hall(doing("sleep", func(*game.None, room) { time.Sleep(pause) }))).Player("ann")
	for ; r.failures == "" && pause < 8*time.Second; pause *= 2 {
		ann.OK("hall:", "sleep", nil)
	}
	if !strings.Contains(r.failures, "a handler blocks") || !strings.Contains(r.failures, "releases_test.go:") {
		t.Errorf("failures = %q, want a report of the blocking handler with its location", r.failures)
	}
}

// The stake is in flight when the room closes. OnClose must see it, or it would be deleted with the room.
func TestOnClose_WaitsForEarlierOutcomes(t *testing.T) {
	isBroken := true
	end := doing("end", func(_ *coins, c room) { c.Deliver(bobsShop, "gift", coins{-50}); c.Close() })
	staked := game.OnDelivered("gift", func(s *coins, c room, sent coins, _ error) { s.Coins -= sent.Coins; c.Close() })
	v2 := hall(end, staked, game.OnClose(func(s *coins, c room) {
		if isBroken {
			panic("a bug")
		}
		c.Deliver(game.Address{Player: "cat", Topic: "shop:"}, "gift", *s)
	}))

	w := gametest.New(t, gifts, v2)
	w.Faults(loseAll)
	w.Player("ann").OK("hall:", "end", nil)
	w.Restart(gifts, hall(end, staked)) // it has no OnClose, and must not delete the room
	w.Faults(nil)
	w.Advance(time.Minute)
	w.Restart(gifts, v2)
	w.Advance(time.Second)
	w.Player("ann").Refused(protocol.CodeBusy, "hall:", "get", nil)
	isBroken = false
	w.Advance(time.Minute)
	expect(t, w.Player("bob"), "shop:", "get", `{"coins":-50}`)
	expect(t, w.Player("cat"), "shop:", "get", `{"coins":50}`)
	expect(t, w.Player("ann"), "hall:", "get", `{"coins":0}`)
}

func TestExpiry_WaitsForVersionThatPaysOut(t *testing.T) {
	v1, v2 := hall[coins](), hall(doing("begin", func(s *coins, c room) { s.Coins = 500; c.ExpireAfter(time.Hour) }),
		doing("stay", func(_ *coins, c room) { c.ExpireAfter(0) }),
		game.OnClose(func(s *coins, c room) { c.Deliver(bobsShop, "gift", *s) }))
	w := gametest.New(t, v2, gifts)
	ann := w.Player("ann")
	bob := w.Player("bob")

	for _, topic := range []string{"hall:idle", "hall:used"} {
		ann.OK(topic, "begin", nil)
	}

	w.Restart(v1, gifts)
	w.Advance(2 * time.Hour)
	expect(t, ann, "hall:used", "get", `{"coins":500}`)
	w.Restart(v2, gifts)
	expect(t, bob, "shop:", "get", `{"coins":500}`)
	w.Advance(2 * time.Hour)
	expect(t, bob, "shop:", "get", `{"coins":1000}`)

	ann.OK("hall:kept", "begin", nil)
	ann.OK("hall:kept", "stay", nil)
	w.Restart(hall(doing("begin", func(_ *coins, c room) { c.ExpireAfter(time.Hour) })), gifts)
	ann.OK("hall:kept", "begin", nil)
	w.Advance(2 * time.Hour)
	expect(t, ann, "hall:kept", "get", `{"coins":0}`)
}

func TestLobbyRoom_NotDeletedWithFetchedStakes(t *testing.T) {
	w := gametest.New(t, gifts, hall(game.Lobby(func(*coins, room, game.Labels) error { return nil }),
		game.OnJoin(func(_ *coins, c room, _ game.None) error { c.Deliver(bobsShop, "gift", coins{-50}); return nil }),
		game.OnDelivered("gift", func(s *coins, _ room, sent coins, _ error) { s.Coins -= sent.Coins })))
	ann := w.Player("ann")
	topic := ann.OK("hall:", "find", nil).Text("topic")
	ann.OK(topic, "join", nil)
	ann.OK(topic, "leave", nil)
	w.Advance(time.Hour)
	expect(t, ann, topic, "get", `{"coins":50}`)
}

func TestOutcome_WaitsForVersionThatDecodesRequest(t *testing.T) {
	v2 := hall(doing("give", func(s *coins, c room) { s.Coins -= 600; c.Deliver(bobsShop, "gift", coins{600}) }),
		game.OnDelivered("gift", func(s *coins, _ room, sent coins, _ error) { s.Coins += sent.Coins }))
	w := gametest.New(t, v2, gifts)
	w.Faults(loseAll)
	w.Player("ann").OK("hall:", "give", nil)
	w.Faults(nil)
	w.Restart(hall(game.OnDelivered("gift", func(*coins, room, struct{ Coins string }, error) {})), gifts)
	w.Advance(time.Minute)

	if w.Panics() > 0 {
		t.Errorf("Panics in the old version = %d, want 0", w.Panics())
	}

	w.Restart(v2, gifts)
	expect(t, w.Player("ann"), "hall:", "get", `{"coins":0}`)
}

func TestUpgrade_SyncsToMembers(t *testing.T) {
	type two struct{ Coins string }
	v1 := hall(doing("earn", func(s *coins, _ room) { s.Coins = 5 }), game.Sync(func(s coins, _ room) coins { return s }))
	v2 := hall(game.Upgrade(1, func(s *two, _ room, old coins) { s.Coins = fmt.Sprint(old.Coins, " coins") }),
		game.Sync(func(s two, _ room) two { return s }))
	w := gametest.New(t, v1)
	ann := w.Player("ann")
	ann.OK("hall:", "join", nil)
	ann.OK("hall:", "earn", nil)
	w.Restart(v2)

	if ann.State("hall:").String() != `{"coins":"5 coins"}` {
		t.Errorf("ann's state = %s, want the upgraded value, 5 coins", ann.State("hall:"))
	}
}

func TestRoom_WorksIfVersionHasNoPlayerPart(t *testing.T) {
	v1 := hall[coins]()
	v2 := hall[coins]()
	v2.PlayerParts = game.OutliveRoom
	v2.Player = game.PlayerOf(doing("earn", func(s *coins, _ player) { s.Coins++ }))
	w := gametest.New(t, v2)
	ann := w.Player("ann")
	ann.OK("hall:", "earn", nil)
	w.Restart(v1)
	ann.OK("hall:", "join", nil)
	ann.OK("hall:", "leave", nil)
	w.Restart(v2)
	expect(t, ann, "hall:", "earn", `{"coins":2}`)
}

func TestTicket_WaitsForVersionWithMatchmaker(t *testing.T) {
	lobby := game.Lobby(func(*coins, room, game.Labels) error { return nil })
	v2 := hall(lobby, game.Matchmaker[coins](func(waiting []game.Ticket[game.None]) [][]game.Ticket[game.None] {
		return [][]game.Ticket[game.None]{waiting}
	}, nil))
	w := gametest.New(t, v2)
	w.Player("ann").OK("hall:", "queue", nil)
	w.Restart(hall(lobby))
	w.Advance(time.Second)
	w.Restart(v2)
	w.Player("ann").Push("matched")
}

func TestDown_WaitsForVersionWithHandler(t *testing.T) {
	v2 := hall(doing("watch", func(_ *coins, c room) { _, _ = monitor.Watch(c, bobsShop) }),
		monitor.OnDown(func(s *coins, _ room, _ monitor.Down) { s.Coins++ }))
	w := gametest.New(t, v2)
	bob := w.Player("bob")
	w.Player("ann").OK("hall:", "watch", nil)
	w.Restart(hall[coins]())
	bob.End()
	w.Advance(time.Minute)
	w.Restart(v2)
	expect(t, w.Player("ann"), "hall:", "get", `{"coins":1}`)
}

func TestItemWithID_PreservesOnlyOwnFields(t *testing.T) {
	type quest struct {
		Phase string
		ID    int
	}
	type richQuest struct {
		quest
		Prize int
	}
	type pet struct{ PetID, Age int }
	type richPet struct {
		pet
		Prize int
	}
	type one struct {
		Quests []quest
		Pets   []pet
	}
	type two struct {
		Quests []richQuest
		Pets   []richPet
	}
	v2 := shop(doing("begin", func(s *two, _ player) {
		*s = two{[]richQuest{{quest{"open", 1}, 10}, {quest{"open", 2}, 20}}, []richPet{{pet{1, 0}, 30}}}
	}))
	w := gametest.New(t, v2)
	ann := w.Player("ann")
	ann.OK("shop:", "begin", nil)
	w.Restart(shop(doing("play", func(s *one, _ player) { *s = one{[]quest{{"done", 1}, {"open", 3}}, []pet{{2, 0}}} })))
	ann.OK("shop:", "play", nil)
	w.Restart(v2)
	expect(t, ann, "shop:", "get", `{"quests":[{"phase":"done","id":1,"prize":10},{"phase":"open","id":3,"prize":0}],`+
		`"pets":[{"pet_id":2,"age":0,"prize":0}]}`)
}

// A player at the topic limit still receives messages. Otherwise they would pile up in the lobby or the show that sends them.
func TestPlayer_ReceivesGiftsAtTopicLimit(t *testing.T) {
	w := gametest.New(t, gifts, game.Game{Name: "note", HasTopic: game.AnyTopic,
		Player: game.PlayerOf(doing("add", func(s *coins, _ player) { s.Coins++ }))})
	bob := w.Player("bob")
	for i := range 256 {
		bob.OK(fmt.Sprint("note:", i), "add", nil)
	}
	if code := w.Deliver(game.Address{Topic: "hall:"}, bobsShop, "gift", coins{5}); code != protocol.CodeOK {
		t.Fatalf("Deliver = %s, want ok", code)
	}

	w.Restart()
	for i := range 256 {
		expect(t, bob, fmt.Sprint("note:", i), "add", `{"coins":2}`)
	}
	bob.Refused(protocol.CodeBusy, "note:more", "add", nil)
}
