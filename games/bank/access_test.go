package bank

import (
	"testing"

	"gamed/game/gametest"
	"gamed/protocol"
)

func TestBank_OnlyBankerCreatesMoney(t *testing.T) {
	ann := gametest.New(t, Game()).Player("ann")
	for _, role := range []string{"", "guest", "host"} {
		ann.SetRole(role)
		ann.Refused(protocol.CodeForbidden, Topic, "deposit", amount{Amount: 1})
	}

	ann.SetRole(Role)
	ann.SetScope(10)
	ann.Refused(protocol.CodeForbidden, Topic, "deposit", amount{Amount: 11})
	ann.OK(Topic, "deposit", amount{Amount: 10})

	ann.SetRole("guest")
	ann.Refused(protocol.CodeForbidden, Topic, "transfer", transfer{To: "bob", Amount: 1})
	if balance := ann.OK(Topic, "balance", nil).Int("balance"); balance != 10 {
		t.Errorf("balance = %d, want 10", balance)
	}
}
