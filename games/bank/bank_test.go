package bank

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/internal/part"
	"gamed/protocol"
)

func amountOf(n int64) *part.Map { return part.NewMap().Int("amount", n) }

func give(to string, n int64) *part.Map { return part.NewMap().Text("to", to).Int("amount", n) }

func balance(p *gametest.Player) int64 { return p.OK(Topic, "balance", nil).Int("balance") }

func wantBalance(t *testing.T, p *gametest.Player, want int64) {
	t.Helper()
	if got := balance(p); got != want {
		t.Errorf("balance of %s = %d, want %d", p.Name(), got, want)
	}
}

func account0(player string) game.Address { return game.Address{Player: player, Topic: Topic} }

func TestDepositAndWithdraw(t *testing.T) {
	ann := gametest.New(t, Game()).Player("ann")
	for _, step := range []struct {
		event  string
		amount int64
		want   string
	}{{"balance", 0, `{"balance":0}`}, {"deposit", 5, `{"balance":5}`}, {"deposit", 7, `{"balance":12}`}, {"withdraw", 12, `{"balance":0}`}} {
		if got := ann.OK(Topic, step.event, amountOf(step.amount)).String(); got != step.want {
			t.Errorf("%s %d = %s, want %s", step.event, step.amount, got, step.want)
		}
	}

	ann.Refused(protocol.CodeInvalid, Topic, "withdraw", amountOf(1))
	wantBalance(t, ann, 0)
}

func TestBank_InvalidCalls(t *testing.T) {
	w := gametest.New(t, Game())
	ann := w.Player("ann")
	ann.OK(Topic, "deposit", amountOf(10))

	for _, bad := range []any{nil, part.NewMap().Text("amount", "5"), part.NewMap().Raw("amount", part.PayloadOf(5.5)),
		amountOf(0), amountOf(-1),
		amountOf(Max + 1), amountOf(-1 << 63), gametest.JSON(`{"amount":5.5}`), gametest.JSON(`{"amount":18446744073709551615}`),
		gametest.JSON(`[5]`), amountOf(5).Int("id", 7), amountOf(5).Text("id", strings.Repeat("x", 65))} {
		for _, event := range []string{"deposit", "withdraw"} {
			ann.Refused(protocol.CodeInvalid, Topic, event, bad)
		}
	}

	for _, to := range []string{"ann", "", "a b", strings.Repeat("b", 65), "bank:"} {
		ann.Refused(protocol.CodeInvalid, Topic, "transfer", give(to, 1))
	}

	ann.Refused(protocol.CodeInvalid, Topic, "transfer", amountOf(1))
	ann.Refused(protocol.CodeInvalid, Topic, "transfer", give("bob", 11))
	ann.Refused(protocol.CodeInvalid, Topic, "balance", game.Encode("x"))
	ann.Refused(protocol.CodeNotFound, Topic, "rob", amountOf(1))
	ann.Refused(protocol.CodeNotFound, "bank:vault", "balance", nil)
	ann.OK(Topic, "deposit", gametest.JSON(`{"amount":1,"id":null,"why":"unknown keys are ignored"}`))
	wantBalance(t, ann, 11)
}

func TestBank_Limit(t *testing.T) {
	ann := gametest.New(t, Game()).Player("ann")
	ann.OK(Topic, "deposit", amountOf(Max))
	wantBalance(t, ann, 1<<53)
	ann.Refused(protocol.CodeInvalid, Topic, "deposit", amountOf(1))
	wantBalance(t, ann, 1<<53)
}

func TestID_IsIdempotent(t *testing.T) {
	w := gametest.New(t, Game())
	ann := w.Player("ann")
	id := func(m *part.Map) *part.Map { return m.Text("id", "k") }
	for range 3 {
		if got := ann.OK(Topic, "deposit", id(amountOf(5))).Int("balance"); got != 5 {
			t.Errorf("balance = %d, want 5 as in the first reply", got)
		}
		ann.OK(Topic, "deposit", amountOf(1))
	}

	wantBalance(t, ann, 8)
	ann.Refused(protocol.CodeConflict, Topic, "deposit", id(amountOf(6)))
	ann.Refused(protocol.CodeConflict, Topic, "withdraw", id(amountOf(5)))
	ann.Refused(protocol.CodeConflict, Topic, "transfer", id(give("bob", 5)))
	ann.End() // the session does not matter

	if got := ann.OK(Topic, "deposit", id(amountOf(5))).Int("balance"); got != 5 {
		t.Errorf("balance in a new session = %d, want 5", got)
	}

	ann.OK(Topic, "transfer", give("bob", 1).Text("id", "t"))
	ann.OK(Topic, "transfer", give("bob", 1).Text("id", "t"))
	ann.Refused(protocol.CodeConflict, Topic, "transfer", give("cat", 1).Text("id", "t"))
	wantBalance(t, ann, 7)
	wantBalance(t, w.Player("bob"), 1)
}

func TestID_NotConsumedByRejection(t *testing.T) {
	ann := gametest.New(t, Game()).Player("ann")
	ann.Refused(protocol.CodeInvalid, Topic, "withdraw", amountOf(5).Text("id", "k"))
	ann.OK(Topic, "deposit", amountOf(6).Text("id", "k"))
	wantBalance(t, ann, 6)
}

func TestID_Last128AreRetained(t *testing.T) {
	ann := gametest.New(t, Game()).Player("ann")
	for i := range 129 {
		ann.OK(Topic, "deposit", amountOf(1).Text("id", fmt.Sprint(i)))
	}
	ann.OK(Topic, "deposit", amountOf(1).Text("id", "1"))
	wantBalance(t, ann, 129)
	ann.OK(Topic, "deposit", amountOf(1).Text("id", "0"))
	wantBalance(t, ann, 130)
}

func TestTransfer(t *testing.T) {
	w := gametest.New(t, Game())
	ann := w.Player("ann")
	bob := w.Player("bob")
	ann.OK(Topic, "deposit", amountOf(10))
	if got := ann.OK(Topic, "transfer", give("bob", 4)).String(); got != `{"balance":6}` {
		t.Errorf("transfer = %s, want a balance of 6", got)
	}
	wantBalance(t, bob, 4)
}

func TestTransfer_RepliesBeforeDelivery(t *testing.T) {
	w := gametest.New(t, Game())
	ann := w.Player("ann")
	bob := w.Player("bob")
	ann.OK(Topic, "deposit", amountOf(10))
	w.Faults(func(gametest.Delivery) gametest.Fate { return gametest.Lose })
	ann.OK(Topic, "transfer", give("bob", 4))
	w.Advance(time.Hour)
	wantBalance(t, ann, 6)
	wantBalance(t, bob, 0)
	w.Crash(account0("ann"))
	w.Faults(nil)
	w.Advance(10 * time.Second)
	wantBalance(t, bob, 4)
	wantBalance(t, ann, 6)
}

func TestTransfer_CreditsOnceDespiteLostReplies(t *testing.T) {
	for _, fate := range []gametest.Fate{gametest.LoseAnswer, gametest.Twice, gametest.Late} {
		w := gametest.New(t, Game())
		ann := w.Player("ann")
		bob := w.Player("bob")
		ann.OK(Topic, "deposit", amountOf(10))
		w.Faults(func(gametest.Delivery) gametest.Fate { return fate })
		ann.OK(Topic, "transfer", give("bob", 4))
		w.Advance(time.Minute)
		w.Faults(nil)
		w.Advance(time.Minute)
		wantBalance(t, ann, 6)
		wantBalance(t, bob, 4)
	}
}

func TestTransfer_ReservesCapacityForRefund(t *testing.T) {
	w := gametest.New(t, Game())
	ann := w.Player("ann")
	bob := w.Player("bob")
	ann.OK(Topic, "deposit", amountOf(Max))
	bob.OK(Topic, "deposit", amountOf(Max))
	w.Faults(func(gametest.Delivery) gametest.Fate { return gametest.Lose })
	ann.OK(Topic, "transfer", give("bob", 3))
	ann.Refused(protocol.CodeInvalid, Topic, "deposit", amountOf(1))
	w.Faults(nil)
	w.Advance(time.Minute)
	wantBalance(t, ann, Max)
	wantBalance(t, bob, Max)
}

func TestCredit(t *testing.T) {
	w := gametest.New(t, Game())
	ann := w.Player("ann")
	show := game.Address{Topic: "trivia:x"}
	to := account0("ann")
	for _, c := range []struct {
		payload any
		want    protocol.Code
	}{{amountOf(5), protocol.CodeOK}, {amountOf(Max), protocol.CodeInvalid}, {amountOf(0), protocol.CodeInvalid}, {nil,
		protocol.CodeInvalid}, {amountOf(1), protocol.CodeOK}} {
		if code := w.Deliver(show, to, "credit", c.payload); code != c.want {
			t.Errorf("credit(%v) = %s, want %s", c.payload, code, c.want)
		}
	}
	wantBalance(t, ann, 6)
}

func TestBank_RejectsUnauthorizedCallers(t *testing.T) {
	w := gametest.New(t, Game())
	ann := w.Player("ann")
	ann.OK(Topic, "deposit", amountOf(5))
	ann.Refused(protocol.CodeNotFound, Topic, "credit", amountOf(5))

	for _, from := range []game.Address{account0("bob"), {Topic: "chat:x"}, {Player: "bob", Topic: "chat:x"}} {
		for _, event := range []string{"withdraw", "deposit", "transfer", "balance"} {
			if code, _ := w.Call(from, account0("ann"), event, give("bob", 5)); code != protocol.CodeForbidden {
				t.Errorf("Call from %v: %s = %s, want forbidden", from, event, code)
			}
		}
	}

	for _, event := range []string{"withdraw", "deposit", "transfer", "balance"} {
		if code := w.Deliver(account0("bob"), account0("ann"), event, give("bob", 5)); code != protocol.CodeNotFound {
			t.Errorf("Deliver from bob: %s = %s, want not_found", event, code)
		}
	}

	if code, _ := w.Call(game.Address{Player: "ann", Topic: "show:x"}, account0("ann"), "credit", amountOf(5)); code != protocol.CodeNotFound {
		t.Errorf("credit by Call = %s, want not_found: only Deliver executes exactly once", code)
	}
	wantBalance(t, ann, 5)
}

func TestStoreDown(t *testing.T) {
	w := gametest.New(t, Game())
	ann := w.Player("ann")
	bob := w.Player("bob")
	ann.OK(Topic, "deposit", amountOf(10))
	w.StoreDown(true)
	ann.Refused(protocol.CodeUnavailable, Topic, "deposit", amountOf(1).Text("id", "k"))
	wantBalance(t, ann, 10)
	w.StoreDown(false)
	w.Faults(func(gametest.Delivery) gametest.Fate { return gametest.Lose })
	ann.OK(Topic, "transfer", give("bob", 4))
	w.Faults(nil)
	w.StoreDown(true)
	w.Advance(time.Minute)
	wantBalance(t, bob, 0)
	w.StoreDown(false)
	w.Advance(time.Minute)
	wantBalance(t, bob, 4)
	wantBalance(t, ann, 6)
}

func TestTextCommands(t *testing.T) {
	w := gametest.New(t, Game())
	ann := w.Player("ann")
	for line, want := range map[string]protocol.Code{"deposit x": protocol.CodeInvalid, "transfer bob": protocol.CodeInvalid,
		"withdraw 1": protocol.CodeInvalid} {
		if code, _ := ann.Type(line); code != want {
			t.Errorf("Type(%q) = %s, want %s", line, code, want)
		}
	}

	for _, line := range []string{"deposit 9", "withdraw 2", "transfer bob 3", "balance"} {
		if code, p := ann.Type(line); code != protocol.CodeOK {
			t.Errorf("Type(%q) = %s %s, want ok", line, code, p)
		}
	}

	wantBalance(t, ann, 4)
	wantBalance(t, w.Player("bob"), 3)
}
