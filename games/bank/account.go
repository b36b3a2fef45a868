package bank

import (
	"fmt"
	"slices"

	"gamed/game"
	"gamed/protocol"
)

// account is the state of a player's part, and the rules of money. It uses no context, clock or messages, so it is easy to test.
type account struct {
	Balance int64
	Sent    int64       // sum of the transfers without an outcome yet: the receiver may refuse them, and the money comes back
	Done    []operation // operations with an id, oldest first, at most maxRememberedOperations
	IsOpen  bool        `msgpack:"o"` // the account has had money
	Opened  int         `msgpack:"n"` // accounts that transfers from this one have opened for players who were not logged in
}

// operation is a deposit, withdrawal or transfer of the owner, with the balance that the owner got as the answer. An account saves up to
// 128 of them, so their names are short.
type operation struct {
	Kind    string `msgpack:"k"`
	Amount  int64  `msgpack:"a"`
	To      string `msgpack:"t"`
	ID      string `msgpack:"i"`
	Balance int64  `msgpack:"b"`
}

var (
	errConflict = game.Refuse(protocol.CodeConflict, "id: used for another operation")
	errLimit    = fmt.Errorf("amount: an account holds at most %d", int64(Max))
)

// applyOnce executes an operation. If an operation with the same id was executed before, it returns the first balance and changes nothing.
// A refused operation changes nothing either.
func (a *account) applyOnce(op operation) (balance int64, repeated bool, err error) {
	if d := a.findOperation(op.ID); d != nil {
		if d.Kind != op.Kind || d.Amount != op.Amount || d.To != op.To {
			return 0, false, errConflict
		}
		return d.Balance, true, nil
	}

	switch {
	case op.Kind == "deposit":
		if err := a.addToBalance(op.Amount); err != nil {
			return 0, false, err
		}
	case op.Amount > a.Balance:
		return 0, false, fmt.Errorf("amount: the account holds %d", a.Balance)
	default:
		a.Balance -= op.Amount
		if op.Kind == "transfer" {
			a.Sent += op.Amount
		}
	}

	op.Balance = a.Balance
	if op.ID != "" {
		if len(a.Done) >= maxRememberedOperations {
			a.Done = append(a.Done[:0], a.Done[len(a.Done)-maxRememberedOperations+1:]...)
		}
		a.Done = append(a.Done, op)
	}
	return a.Balance, false, nil
}

// findOperation returns the operation that was executed with an id, or nil.
func (a *account) findOperation(id string) *operation {
	if i := slices.IndexFunc(a.Done, func(d operation) bool { return d.ID == id }); i >= 0 {
		return &a.Done[i]
	}
	return nil
}

// addToBalance adds an amount to the account. It keeps room for transfers that may come back.
func (a *account) addToBalance(amount int64) error {
	if amount > Max-a.Balance-a.Sent {
		return errLimit
	}
	a.Balance += amount
	a.IsOpen = true
	return nil
}

// finishTransfer ends a transfer: the receiver has accepted or refused it.
func (a *account) finishTransfer(amount int64, wasRefused bool) {
	a.Sent -= amount
	if wasRefused {
		a.Balance += amount
	}
}
