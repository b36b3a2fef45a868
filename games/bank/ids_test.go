package bank

import (
	"fmt"
	"testing"

	"gamed/game"
	"gamed/game/gametest"
)

// The whole state is encoded, compared and saved at each deposit, so its size is what an old account costs.
func TestAccount_StaysSmall(t *testing.T) {
	w := gametest.New(t, Game())
	ann := w.Player("ann")
	for i := range 3 * maxRememberedOperations {
		ann.OK(Topic, "deposit", amountOf(1).Text("id", fmt.Sprintf("%064d", i)))
	}
	if size := len(w.State(game.Address{Player: "ann", Topic: Topic})); size > 2700 {
		t.Errorf("state size = %d bytes, want at most 2700", size)
	}
}

func TestUsedIDs_RetainsExactlyTheLatest(t *testing.T) {
	var ids usedIDs
	opOf := func(n int) operation { return operation{Kind: "deposit", Amount: int64(n), ID: fmt.Sprint(n)} }
	for n := range 3 * maxRememberedOperations {
		ids.addOperation(opOf(n), int64(1000+n))
		for earlier := range n + 1 {
			balance, isFound, err := ids.findAnswer(opOf(earlier))
			if want := n-earlier < maxRememberedOperations; isFound != want || err != nil || isFound && balance != int64(1000+earlier) {
				t.Fatalf("after %d operations: findAnswer(%d) = %d, %v, %v; want found = %v", n+1, earlier, balance, isFound, err, want)
			}
		}
	}
}
