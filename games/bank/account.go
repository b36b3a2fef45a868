package bank

import (
	"fmt"

	"gamed/game"
	"gamed/protocol"
)

// account is the state of a player's part, and the rules of money. It uses no context, clock or messages, so it is easy to test.
type account struct {
	Balance int64
	Sent    int64   // sum of the pending transfers, which are refunded if the receiver rejects them
	IDs     usedIDs `msgpack:"ids"`
	IsOpen  bool    `msgpack:"o"` // the account has had money
	Opened  int     `msgpack:"n"` // accounts that transfers from this one have opened for players who were not logged in
}

// operation is a deposit, withdrawal or transfer of the owner.
type operation struct {
	Kind   string `msgpack:"k"`
	Amount int64  `msgpack:"a"`
	To     string `msgpack:"t"`
	ID     string `msgpack:"i"`
}

var (
	errConflict = game.Refuse(protocol.CodeConflict, "id: used for another operation")
	errLimit    = fmt.Errorf("amount: an account holds at most %d", int64(Max))
)

// applyOnce executes an operation idempotently. If an operation with the same id was executed before, it returns the balance after that
// execution and changes nothing. A rejected operation changes nothing either.
func (a *account) applyOnce(op operation) (balance int64, repeated bool, err error) {
	if balance, repeated, err = a.IDs.findAnswer(op); repeated || err != nil {
		return balance, repeated, err
	}

	switch {
	case op.Kind == "deposit":
		if err := a.addToBalance(op.Amount); err != nil {
			return 0, false, err
		}
	case op.Amount > a.Balance:
		return 0, false, fmt.Errorf("amount: insufficient funds: the account holds %d", a.Balance)
	default:
		a.Balance -= op.Amount
		if op.Kind == "transfer" {
			a.Sent += op.Amount
		}
	}

	if op.ID != "" {
		a.IDs.addOperation(op, a.Balance)
	}
	return a.Balance, false, nil
}

// addToBalance adds an amount to the account. It leaves headroom for transfers that may be refunded.
func (a *account) addToBalance(amount int64) error {
	if amount > Max-a.Balance-a.Sent {
		return errLimit
	}
	a.Balance += amount
	a.IsOpen = true
	return nil
}

// finishTransfer ends a transfer: the receiver has accepted or rejected it.
func (a *account) finishTransfer(amount int64, wasRefused bool) {
	a.Sent -= amount
	if wasRefused {
		a.Balance += amount
	}
}
