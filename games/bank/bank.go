// Package bank is the game that holds the players' money: one account for each player, topic "bank:". A balance is an integer from 0 to
// 2⁵³, and every operation changes it exactly once.
//
// A client can use
//
//	deposit  {amount, id?}      → {balance}
//	withdraw {amount, id?}      → {balance}
//	transfer {to, amount, id?}  → {balance}
//	balance                     → {balance}
//
// A deposit creates money, so it needs the role banker, and its amount must be within the token's prize limit. Guests cannot transfer: one
// person can create a thousand of them.
//
// The id is an idempotency key: the operation is executed only once, even if the client retries it in another session, and a retry gets the
// original reply. A rejected operation does not consume its id. An account stores its last 128 ids. An older id counts as a new operation.
//
// Games pay prizes with credit {amount}. Only other parts may send it, with [game.Context.Deliver]. A transfer uses it, too: the sender's
// part debits the account and delivers a credit in the same change. If the receiver's balance would exceed its limit, the receiver rejects
// the credit, and the sender's part refunds the amount.
//
// The game has no room part, so a million accounts work in parallel.
package bank

import (
	"errors"
	"strconv"
	"strings"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

// Topic is the only topic of the game.
const Topic = "bank:"

// Role is the role that may deposit. Without authentication everybody has it.
const Role = "banker"

// Max is the highest balance.
const Max = 1 << 53

// maxRememberedOperations is the number of operations that an account stores for deduplication.
const maxRememberedOperations = 128

// Game returns the bank game for the server.
func Game() game.Game {
	return game.Game{
		Name:   "bank",
		Guests: []string{"balance", "withdraw"},
		Player: game.PlayerOf(
			game.On("deposit", (*account).deposit, game.Role(Role)),
			game.On("withdraw", (*account).withdraw),
			game.On("transfer", (*account).transfer),
			game.Read("balance", account.readBalance),
			game.OnDeliver(creditMessage, (*account).receiveCredit),
			game.OnDelivered(creditMessage, (*account).onCreditDelivered),
			game.OnDeliver(openedMessage, (*account).countOpenedAccount),
			game.OnDelivered(openedMessage, func(*account, *game.PlayerContext, game.None, error) {}), // the payer may have been erased
			game.OnAsk(existsRequest, account.reportExistence),
			game.OnReply(existsRequest, (*account).sendOrRefundPayment),
			game.OnAsk(isLocalRequest, account.reportExistenceOnIsland),
			game.OnReply(isLocalRequest, (*account).executeOrRefuseTransfer),
		),
		TextCommands: []game.TextCommand{
			{Name: "deposit", Usage: "<amount>", Help: "add to your account", Topic: Topic, Event: "deposit", Parse: parseAmount},
			{Name: "withdraw", Usage: "<amount>", Help: "take from your account", Topic: Topic, Event: "withdraw", Parse: parseAmount},
			{Name: "transfer", Usage: "<player> <amount>", Help: "give to another player", Topic: Topic, Event: "transfer", Parse: parseTransfer},
			{Name: "balance", Help: "what your account holds", Topic: Topic, Event: "balance"},
		},
	}
}

func parseAmount(args string, _ game.TextHistory) (game.Payload, error) {
	n, err := parseWholeNumber(strings.TrimSpace(args))
	if err != nil {
		return nil, err
	}
	return game.Encode(amount{Amount: n}), nil
}

func parseTransfer(args string, _ game.TextHistory) (game.Payload, error) {
	to, rest, _ := strings.Cut(strings.TrimSpace(args), " ")
	n, err := parseWholeNumber(strings.TrimSpace(rest))
	if err != nil {
		return nil, err
	}
	return game.Encode(transfer{to, amount{Amount: n}}), nil
}

func parseWholeNumber(s string) (int64, error) {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil {
		return 0, errors.New("amount: want a whole number")
	}
	return n, nil
}

// The messages between accounts.
const (
	creditMessage  game.Event[amount]          = "credit"
	openedMessage  game.Event[game.None]       = "opened"
	existsRequest  game.Event[payment]         = "exists"
	isLocalRequest game.Event[pendingTransfer] = "is_local"
)

// amount is the payload of deposit, withdraw and credit.
type amount struct {
	Amount int64  `limit:"1..9007199254740992"` // Max
	ID     string `limit:"..64" msgpack:",optional"`
}

// transfer is an amount and the player who gets it.
type transfer struct {
	To string
	amount
}

// answer is the reply to every bank call.
type answer struct{ Balance int64 }

func (a *account) deposit(c *game.PlayerContext, in amount) (answer, error) {
	c.Audit("amount %d", in.Amount)
	if err := c.CheckPrize(in.Amount); err != nil {
		return answer{}, err
	}
	return a.executeOperation(c, operation{Kind: "deposit", Amount: in.Amount, ID: in.ID})
}

func (a *account) withdraw(c *game.PlayerContext, in amount) (answer, error) {
	return a.executeOperation(c, operation{Kind: "withdraw", Amount: in.Amount, ID: in.ID})
}

func (a *account) transfer(c *game.PlayerContext, in transfer) (answer, error) {
	if !protocol.ValidPlayer(in.To) || in.To == c.Player() {
		return answer{}, errors.New("to: want another player's name")
	}
	op := operation{Kind: "transfer", Amount: in.Amount, To: in.To, ID: in.ID}
	if crowd.IsIsland(c) && !a.IDs.hasID(op.ID) {
		c.Durable() // so that it is rejected at once while the store is down
		c.Ask(payment{To: in.To}.receiverAddress(), isLocalRequest, pendingTransfer{Transfer: op, Caller: c.Defer()})
		return answer{}, nil
	}
	return a.executeOperation(c, op)
}

func (a account) readBalance(*game.PlayerContext, game.None) (answer, error) {
	return answer{a.Balance}, nil
}

// executeOperation executes a command of the account's owner, once per id.
func (a *account) executeOperation(c *game.PlayerContext, op operation) (answer, error) {
	balance, repeated, err := a.applyOnce(op)
	if err != nil {
		return answer{balance}, err
	}
	c.Durable() // even for a retry: the first attempt may not be persisted yet
	if op.Kind == "transfer" && !repeated {
		a.sendPayment(c, payment{op.To, op.Amount})
	}
	return answer{balance}, nil
}

// receiveCredit adds money from another player or a game.
func (a *account) receiveCredit(c *game.PlayerContext, in amount) error {
	c.Durable()
	if from := c.From(); from.Topic == Topic && !a.hasHadMoneyOrIsOnline(c) {
		c.Deliver(from, openedMessage, game.None{})
	}
	return a.addToBalance(in.Amount)
}

// onCreditDelivered handles the outcome of a transfer, and refunds it if the receiver rejected it.
func (a *account) onCreditDelivered(c *game.PlayerContext, sent amount, refused error) {
	c.Durable()
	a.finishTransfer(sent.Amount, refused != nil)
}
