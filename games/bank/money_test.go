package bank

import (
	"fmt"
	"testing"
	"time"

	"pgregory.net/rapid"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// Calls are lost, repeated or late, parts crash, and the database fails at times. At the end every account must hold what a simple model
// computes, and no transfer may be open.
func TestMoney_IsConserved(t *testing.T) {
	tier.SeedRapid(t)
	rapid.Check(t, func(rt *rapid.T) {
		w := gametest.New(t, Game())
		names := []string{"ann", "bob", "cat", "dan"}
		full := false // an account was near its limit, so transfers to it may have been rejected and refunded
		model := map[string]int64{}
		ids := map[string]string{}
		w.Faults(func(gametest.Delivery) gametest.Fate {
			return rapid.SampledFrom([]gametest.Fate{gametest.Deliver, gametest.Lose, gametest.LoseAnswer, gametest.Twice, gametest.Late}).Draw(rt,
				"fate")
		})
		name := rapid.SampledFrom(names)

		n := rapid.Int64Range(1, 20)
		if rapid.Bool().Draw(rt, "big ones too") {
			n = rapid.OneOf(n, rapid.Int64Range(Max-20, Max))
		}

		down := false
		for range rapid.IntRange(1, 40).Draw(rt, "steps") {
			who := name.Draw(rt, "who")
			amount := n.Draw(rt, "amount")
			p := w.Player(who)
			switch rapid.IntRange(0, 6).Draw(rt, "step") {
			case 0, 1:
				id := fmt.Sprint("id", rapid.IntRange(0, 3).Draw(rt, "id"))
				code, _ := p.Call(Topic, "deposit", amountOf(amount).Text("id", id))
				content := fmt.Sprint(amount)
				switch first := ids[who+id]; {
				case down && code == protocol.CodeUnavailable: // the first attempt may not be persisted yet
				case first == "" && code == protocol.CodeOK:
					ids[who+id] = content
					model[who] = model[who] + amount
					full = full || amount > 20
				case first != "" && first != content && code != protocol.CodeConflict, first == content && code != protocol.CodeOK:
					rt.Fatalf("repeated deposit = %s, want ok for the same amount and conflict for another", code)
				}
			case 2:
				if code, _ := p.Call(Topic, "withdraw", amountOf(amount)); code == protocol.CodeOK {
					model[who] -= amount
				}
			case 3, 4:
				to := name.Draw(rt, "to")
				code, _ := p.Call(Topic, "transfer", give(to, min(amount, 20)))
				if code == protocol.CodeOK {
					model[who] -= min(amount, 20)
					model[to] += min(amount, 20)
				}
			case 5:
				w.Crash(account0(who))
				down = rapid.Bool().Draw(rt, "down")
				w.StoreDown(down)
			case 6:
				w.Advance(time.Duration(rapid.Int64Range(0, 20_000).Draw(rt, "ms")) * time.Millisecond)
			}
		}

		w.StoreDown(false)
		w.Faults(nil)
		w.Advance(time.Minute)

		var sum, want int64
		for _, who := range names {
			sum = sum + balance(w.Player(who))
			want = want + model[who]
			var a account
			if b := w.State(account0(who)); b != nil {
				if err := game.Payload(b).Decode(&a); err != nil || a.Sent != 0 {
					rt.Fatalf("%s: amount in flight = %d (error %v), want 0", who, a.Sent, err)
				}
			}
			if a.Balance < 0 || a.Balance > Max {
				rt.Fatalf("balance of %s = %d, want 0 to Max", who, a.Balance)
			}
			if got := a.Balance; got != model[who] && !full {
				rt.Fatalf("balance of %s = %d, want %d", who, got, model[who])
			}
		}

		if sum != want {
			rt.Fatalf("total balance = %d, want %d", sum, want)
		}
	})
}
