package gametest_test

import (
	"slices"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/protocol"
)

// In the game estate, parts pay each other. When a part closes, one with an id pays into its player's purse, and a purse pays the heir.
const estateTopic = "estate:"

type (
	estate  struct{ Coins int }
	bequest struct {
		To    string `msgpack:",optional"`
		Coins int
	}
)

func estateOf(name string) game.Address { return game.Address{Player: name, Topic: estateTopic} }

func estateGame() game.Game {
	credit := func(e *estate, c *game.PlayerContext, in bequest) error {
		e.Coins += in.Coins
		c.Durable()
		return nil
	}
	return game.Game{Name: "estate", HasTopic: game.AnyTopic, Guests: []string{"*"}, Player: game.PlayerOf(
		game.On("earn", func(e *estate, c *game.PlayerContext, in bequest) (game.None, error) {
			return game.None{}, credit(e, c, in)
		}),
		game.Read("coins", func(e estate, _ *game.PlayerContext, _ game.None) (estate, error) { return e, nil }),
		game.On("pay", func(e *estate, c *game.PlayerContext, in bequest) (game.None, error) {
			e.Coins -= in.Coins
			c.Deliver(estateOf(in.To), "credit", in)
			return game.None{}, nil
		}),
		game.OnDeliver("credit", credit),
		game.OnDelivered("credit", func(e *estate, _ *game.PlayerContext, in bequest, refused error) {
			if refused != nil {
				e.Coins += in.Coins
			}
		}),
		game.On("promise", func(e *estate, c *game.PlayerContext, in bequest) (game.None, error) {
			e.Coins -= in.Coins
			c.Ask(estateOf(in.To), "worth", in)
			return game.None{}, nil
		}),
		game.OnAsk("worth", func(e estate, _ *game.PlayerContext, _ bequest) (estate, error) { return e, nil }),
		game.OnReply("worth", func(_ *estate, c *game.PlayerContext, in bequest, _ estate, err error) {
			if err != nil {
				c.Ask(estateOf(in.To), "worth", in)
				return
			}
			c.Deliver(estateOf(in.To), "credit", in)
		}),
		game.OnClose(func(e *estate, c *game.PlayerContext) {
			heir := "heir"
			if c.Topic() != estateTopic {
				heir = c.Player()
			}
			c.Deliver(estateOf(heir), "credit", bequest{Coins: e.Coins})
		}),
	)}
}

func newEstateWorld(t *testing.T, rich ...string) *gametest.World {
	w := gametest.New(t, estateGame())
	for _, name := range rich {
		w.Player(name).OK(estateTopic, "earn", bequest{Coins: 100})
	}
	return w
}

func wantCoins(t *testing.T, w *gametest.World, name string, want int64) {
	t.Helper()
	if got := w.Player(name).OK(estateTopic, "coins", nil).Int("coins"); got != want {
		t.Errorf("%s has %d coins, want %d", name, got, want)
	}
}

func wantCode(t *testing.T, got, want protocol.Code) {
	t.Helper()
	if got != want {
		t.Fatalf("code = %s, want %s", got, want)
	}
}

// faultFor applies fate to every delivery of event for the duration d.
func faultFor(w *gametest.World, d time.Duration, event string, fate gametest.Fate) {
	until := w.Now().Add(d)
	w.Faults(func(m gametest.Delivery) gametest.Fate {
		if m.Event == event && w.Now().Before(until) {
			return fate
		}
		return gametest.Deliver
	})
}

func TestLink_RedirectsLoginsAndSenders(t *testing.T) {
	w := newEstateWorld(t, "guest-a", "bob")
	wantCode(t, w.Link("guest-a", "ann"), protocol.CodeOK)
	w.Restart()
	wantCode(t, w.Link("guest-a", "ann"), protocol.CodeOK)

	faultFor(w, time.Second, "credit", gametest.Twice)
	w.Player("bob").OK(estateTopic, "pay", bequest{To: "ann", Coins: 5})
	wantCoins(t, w, "ann", 105)
	if name := w.Player("ann").Name(); name != "guest-a" {
		t.Errorf("Name of the linked account = %s, want guest-a", name)
	}
	wantCode(t, w.Deliver(game.Address{Topic: "shop:"}, estateOf("ann"), "credit", bequest{Coins: 1}), protocol.CodeOK)
	var worth estate
	if _, reply := w.Call(estateOf("bob"), estateOf("ann"), "worth", bequest{}); reply.Decode(&worth) != nil || worth.Coins != 106 {
		t.Errorf("an Ask to the account finds %d coins, want 106", worth.Coins)
	}

	w.Player("guest-a").SetRole("guest")
	w.Player("guest-a").Refused(protocol.CodeBadToken, estateTopic, "coins", nil)
}

func TestLink_RejectsAccountThatHasLoggedIn(t *testing.T) {
	w := newEstateWorld(t, "guest-a")
	w.Player("ann")
	w.Restart()
	wantCode(t, w.Link("guest-a", "ann"), protocol.CodeConflict)
	wantCode(t, w.Erase("ann"), protocol.CodeOK)
	w.Restart()
	wantCode(t, w.Link("guest-a", "ann"), protocol.CodeOK)
}

func TestLink_OverwritesNothing(t *testing.T) {
	w := newEstateWorld(t, "guest-a", "guest-b", "bob")
	wantCode(t, w.Link("guest-a", "bob"), protocol.CodeConflict)
	wantCode(t, w.Link("guest-a", "ann"), protocol.CodeOK)
	for _, pair := range [][2]string{{"guest-a", "cat"}, {"guest-b", "ann"}, {"guest-b", "guest-a"}, {"ann", "cat"}} {
		wantCode(t, w.Link(pair[0], pair[1]), protocol.CodeConflict)
	}
	for _, name := range []string{"ann", "guest-b", "bob"} {
		wantCoins(t, w, name, 100)
	}
}

func TestErase_RunsEachOnCloseAndStaysErased(t *testing.T) {
	w := newEstateWorld(t, "ann", "bob")
	w.Player("ann").OK("estate:table", "earn", bequest{Coins: 7})
	for range 2 {
		wantCode(t, w.Erase("ann"), protocol.CodeOK)
		w.Advance(time.Hour)
		w.Restart()
	}

	w.Player("bob").OK(estateTopic, "pay", bequest{To: "ann", Coins: 5})
	wantCoins(t, w, "bob", 100)
	wantCoins(t, w, "heir", 107)
	wantCoins(t, w, "ann", 0)
	w.Player("bob").OK(estateTopic, "pay", bequest{To: "ann", Coins: 5})
	wantCoins(t, w, "ann", 5)
}

func TestErase_DoesNotRefundExecutedCredit(t *testing.T) {
	w := newEstateWorld(t, "bob")
	faultFor(w, time.Second, "credit", gametest.LoseAnswer)
	w.Player("bob").OK(estateTopic, "pay", bequest{To: "ann", Coins: 5})
	w.Faults(nil)
	wantCode(t, w.Erase("ann"), protocol.CodeOK)
	w.Restart()
	w.Advance(time.Minute)
	wantCoins(t, w, "bob", 95)
	wantCoins(t, w, "heir", 5)
}

func TestErase_AwaitsOpenAsk(t *testing.T) {
	w := newEstateWorld(t, "ann")
	faultFor(w, 20*time.Second, "worth", gametest.Lose)
	w.Player("ann").OK(estateTopic, "promise", bequest{To: "bob", Coins: 5})
	wantCode(t, w.Erase("ann"), protocol.CodeOK)
	wantCoins(t, w, "bob", 5)
	wantCoins(t, w, "heir", 95)
}

func TestErase_EndsPartThatAsksForEver(t *testing.T) {
	w := newEstateWorld(t, "ann")
	faultFor(w, time.Hour, "worth", gametest.Lose)
	w.Player("ann").OK(estateTopic, "promise", bequest{To: "bob"})
	wantCode(t, w.Erase("ann"), protocol.CodeUnavailable)
	w.Restart()
	w.Advance(3 * time.Minute)
	wantCoins(t, w, "heir", 100)
}

func TestErase_DeletesPartOfRetiredGame(t *testing.T) {
	w := newEstateWorld(t, "ann")
	w.Restart(game.Game{Name: "other", Player: game.PlayerOf[game.None]()})
	wantCode(t, w.Erase("ann"), protocol.CodeOK)
	w.Restart(estateGame())
	wantCoins(t, w, "ann", 0)
}

func TestErase_FreesLinkedAccount(t *testing.T) {
	for _, name := range []string{"ann", "guest-a"} {
		w := newEstateWorld(t, "guest-a", "guest-b")
		wantCode(t, w.Link("guest-a", "ann"), protocol.CodeOK)
		wantCode(t, w.Erase(name), protocol.CodeOK)
		w.Player("guest-b").OK(estateTopic, "pay", bequest{To: "ann", Coins: 1})
		w.Player("guest-b").OK(estateTopic, "pay", bequest{To: "guest-a", Coins: 2})
		wantCode(t, w.Link("guest-b", "ann"), protocol.CodeOK)
		wantCoins(t, w, "ann", 100)
		wantCoins(t, w, "heir", 100)
	}
}

func TestErase_WhileLinkIsPending(t *testing.T) {
	w := newEstateWorld(t, "guest-a")
	faultFor(w, 70*time.Second, "link", gametest.Lose)
	wantCode(t, w.Link("guest-a", "ann"), protocol.CodeUnavailable)
	wantCode(t, w.Erase("guest-a"), protocol.CodeOK)
	if name := w.Player("ann").Name(); name != "ann" {
		t.Errorf("Name after the erasure = %s, want ann", name)
	}
}

func TestBan_ExpiresAndLetsPaymentsArrive(t *testing.T) {
	w := newEstateWorld(t, "ann", "bob")
	wantCode(t, w.Ban("ann", "spam", time.Hour), protocol.CodeOK)
	w.Player("bob").OK(estateTopic, "pay", bequest{To: "ann", Coins: 5})
	w.Advance(59 * time.Minute)
	w.Player("ann").Refused(protocol.CodeBanned, estateTopic, "coins", nil)
	w.Advance(time.Minute)
	wantCoins(t, w, "ann", 105)
}

func TestBan_SurvivesLinkAndErase(t *testing.T) {
	w := newEstateWorld(t, "guest-a")
	wantCode(t, w.Ban("guest-a", "spam", 0), protocol.CodeOK)
	wantCode(t, w.Link("guest-a", "ann"), protocol.CodeOK)
	w.Player("ann").Refused(protocol.CodeBanned, estateTopic, "coins", nil)
	wantCode(t, w.Erase("ann"), protocol.CodeOK)
	w.Restart()
	w.Player("ann").Refused(protocol.CodeBanned, estateTopic, "coins", nil)
	wantCode(t, w.Link("guest-b", "ann"), protocol.CodeBanned)
	wantCode(t, w.Unban("ann"), protocol.CodeOK)
	wantCoins(t, w, "ann", 0)
}

func TestBan_FollowsErasedPlayerToItsAccount(t *testing.T) {
	w := newEstateWorld(t, "guest-a")
	wantCode(t, w.Link("guest-a", "ann"), protocol.CodeOK)
	wantCode(t, w.Erase("ann"), protocol.CodeOK)
	wantCode(t, w.Link("guest-b", "ann"), protocol.CodeOK)
	w.Restart()
	wantCode(t, w.Ban("guest-a", "spam", 0), protocol.CodeOK)
	w.Player("ann").Refused(protocol.CodeBanned, estateTopic, "coins", nil)
	wantCode(t, w.Unban("guest-a"), protocol.CodeOK)
	wantCoins(t, w, "ann", 0)
}

func TestLink_StrangerCannotBlockErasedAccount(t *testing.T) {
	w := newEstateWorld(t, "guest-a", "bob")
	w.Player("bob").OK(estateTopic, "pay", bequest{To: "ann", Coins: 1})
	wantCode(t, w.Link("guest-a", "ann"), protocol.CodeConflict)
	wantCode(t, w.Erase("ann"), protocol.CodeOK)
	w.Player("bob").OK(estateTopic, "pay", bequest{To: "ann", Coins: 1})
	wantCode(t, w.Link("guest-a", "ann"), protocol.CodeOK)
}

func TestAccount_ChangesNeedTheStore(t *testing.T) {
	w := newEstateWorld(t, "ann")
	w.StoreDown(true)
	wantCode(t, w.Link("ann", "bob"), protocol.CodeUnavailable)
	wantCode(t, w.Ban("ann", "spam", 0), protocol.CodeUnavailable)
	wantCode(t, w.Erase("ann"), protocol.CodeUnavailable)
	wantCoins(t, w, "ann", 100)
}

// The reply to an Ask from OnClose must not create the part again: its next OnClose would pay a second time.
func TestErase_RunsOnCloseOnce(t *testing.T) {
	var closes []bool
	isBroken := false
	w := gametest.New(t, estateGame(), game.Game{Name: "will", Player: game.PlayerOf(
		game.On("write", func(e *estate, _ *game.PlayerContext, _ game.None) (game.None, error) {
			e.Coins++
			return game.None{}, nil
		}),
		game.OnReply("worth", func(e *estate, _ *game.PlayerContext, _ bequest, _ estate, _ error) { e.Coins++ }),
		game.OnClose(func(_ *estate, c *game.PlayerContext) {
			if isBroken {
				panic("a bug")
			}
			closes = append(closes, c.IsErased())
			if len(closes) < 3 {
				c.Ask(estateOf("bob"), "worth", bequest{})
			}
		}),
	)})
	w.Player("ann").OK("will:", "write", nil)

	isBroken = true
	wantCode(t, w.Erase("ann"), protocol.CodeUnavailable)
	isBroken = false
	w.Advance(time.Hour)
	if w.Panics() == 0 || !slices.Equal(closes, []bool{true}) || w.State(game.Address{Player: "ann", Topic: "will:"}) != nil {
		t.Errorf("%d panics, then OnClose ran with IsErased = %v; want [true], and no state", w.Panics(), closes)
	}
}

func TestClaim_SurvivesRestart(t *testing.T) {
	w := gametest.New(t, game.Game{Name: "me", Player: game.PlayerOf(
		game.Read("name", func(_ game.None, c *game.PlayerContext, _ game.None) (map[string]string, error) {
			return map[string]string{"name": c.Claim("name")}, nil
		}))})
	w.Player("ann").SetClaim("name", "Ann & Zoë")
	w.Restart()
	if name := w.Player("ann").OK("me:", "name", nil).Text("name"); name != "Ann & Zoë" {
		t.Errorf("Claim = %q, want Ann & Zoë", name)
	}
}

func TestClaim_ReachesOnJoin(t *testing.T) {
	type room struct{ Names map[string]string }
	w := gametest.New(t, game.Game{Name: "hall", Room: game.RoomOf(
		game.OnJoin(func(r *room, c *game.RoomContext, _ game.None) error {
			r.Names[c.Player()] = c.Claim("name")
			return nil
		}),
		game.View(func(r room, _ *game.RoomContext) room { return r }))})
	w.Player("ann").SetClaim("name", "Ann & Zoë")
	w.Player("ann").OK("hall:a", "join", nil)

	view := w.Player("bob").OK("hall:a", "join", nil)
	if names := view.Value("names"); names.Text("ann") != "Ann & Zoë" || names.Text("bob") != "" {
		t.Errorf("view = %s, want a name only for ann", view)
	}
}
