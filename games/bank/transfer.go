package bank

import (
	"gamed/game"
	"gamed/protocol"
)

// MaxOpened is how many accounts one player's transfers may open for players who are not logged in. Accounts never expire. Without the
// limit, a client that sends one coin to each name it can invent would occupy 6 GB a day. Further transfers to such names are refunded.
const MaxOpened = 128

// payment is a transfer whose amount has left the sender's balance.
type payment struct {
	To     string
	Amount int64
}

func (p payment) receiverAddress() game.Address { return game.Address{Player: p.To, Topic: Topic} }

func (p payment) deliverCredit(c *game.PlayerContext) {
	c.Deliver(p.receiverAddress(), creditMessage, amount{Amount: p.Amount})
}

// sendPayment sends a payment. An account that has reached MaxOpened first asks whether the receiver exists. Sending the credit and having
// it rejected would still use memory, because the receiver would remember it for minutes.
func (a *account) sendPayment(c *game.PlayerContext, p payment) {
	if a.Opened < MaxOpened {
		p.deliverCredit(c)
	} else {
		c.Ask(p.receiverAddress(), existsRequest, p)
	}
}

func (a account) hasHadMoneyOrIsOnline(c *game.PlayerContext) bool { return a.IsOpen || c.HasSession() }

func (a account) reportExistence(c *game.PlayerContext, _ payment) (exists bool, _ error) {
	return a.hasHadMoneyOrIsOnline(c), nil
}

// sendOrRefundPayment continues sendPayment. If the receiver's node did not reply, the payment is sent: a crash must not cancel an honest
// transfer.
func (a *account) sendOrRefundPayment(c *game.PlayerContext, p payment, receiverExists bool, err error) {
	c.Durable()
	if receiverExists || err != nil {
		p.deliverCredit(c)
	} else {
		a.finishTransfer(p.Amount, true)
	}
}

// countOpenedAccount is called when a transfer has opened an account.
func (a *account) countOpenedAccount(*game.PlayerContext, game.None) error {
	a.Opened++
	return nil
}

// pendingTransfer is a transfer in an island: one of several clusters that each have their own players. It is executed only if its receiver
// is known in this cluster. Otherwise money meant for another cluster's player would go to a local account of the same name, which nobody
// logs in to.
type pendingTransfer struct {
	Transfer operation
	Caller   game.Caller
}

func (a account) reportExistenceOnIsland(c *game.PlayerContext, _ pendingTransfer) (exists bool, _ error) {
	return a.hasHadMoneyOrIsOnline(c), nil
}

func (a *account) executeOrRefuseTransfer(c *game.PlayerContext, p pendingTransfer, isReceiverOnIsland bool, err error) {
	switch {
	case err != nil:
		c.Reply(p.Caller, nil, game.Refuse(protocol.CodeAborted, "to: the player's account does not answer; nothing was sent"))
	case !isReceiverOnIsland && !a.IDs.hasID(p.Transfer.ID): // another attempt with this id may have been executed meanwhile
		c.Reply(p.Caller, nil, game.Refuse(protocol.CodeNotFound, "to: this island has no such player, and money cannot leave an island"))
	default:
		reply, err := a.executeOperation(c, p.Transfer)
		c.Reply(p.Caller, reply, err)
	}
}
