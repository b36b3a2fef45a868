package bank

import (
	"time"

	"gamed/game"
	"gamed/protocol"
)

// MaxOpened is how many accounts one player's transfers may open for players who are not logged in. An account stays for ever. Without the
// limit, a client that sends one coin to each name it can invent would occupy 6 GB a day. Further transfers to such names come back.
const MaxOpened = 128

// payment is a transfer whose amount has left the sender's balance.
type payment struct {
	To     string
	Amount int64
}

func (p payment) receiver() game.Address { return game.Address{Player: p.To, Topic: Topic} }

func (p payment) deliver(c *game.PlayerContext) {
	credit.Deliver(c, p.receiver(), amount{Amount: p.Amount})
}

// pay sends a payment. An account at the limit asks first, because a receiver would remember even a refused credit for minutes.
func (a *account) pay(c *game.PlayerContext, p payment) {
	if a.Opened < MaxOpened {
		p.deliver(c)
	} else {
		exists.Ask(c, p.receiver(), p)
	}
}

func (a account) isKnown(c *game.PlayerContext) bool { return a.IsOpen || c.HasSession() }

func (a account) exists(c *game.PlayerContext, _ payment) (bool, error) { return a.isKnown(c), nil }

// checked continues pay. If the receiver's node did not answer, the payment is sent: a crash must not cancel an honest transfer.
func (a *account) checked(c *game.PlayerContext, p payment, isKnown bool, err error) {
	c.Durable()
	if isKnown || err != nil {
		p.deliver(c)
	} else {
		a.settle(p.Amount, true)
	}
}

// opened learns that a transfer has opened an account.
func (a *account) opened(*game.PlayerContext, game.None) error {
	a.Opened++
	return nil
}

// pending is a transfer on an island. It is executed only if its receiver is known there. Otherwise the money would go to a namesake of
// another island's player, who never logs in.
type pending struct {
	Transfer operation
	Caller   game.Caller
	Asked    time.Time
}

// answerWithin is less than the 10 s for which a deferred call is open. After those, its client may have sent it again.
const answerWithin = 8 * time.Second

func (a account) isLocal(c *game.PlayerContext, _ pending) (bool, error) { return a.isKnown(c), nil }

func (a *account) located(c *game.PlayerContext, p pending, isKnown bool, err error) {
	switch {
	case c.Now().Sub(p.Asked) > answerWithin:
	case err != nil:
		c.Answer(p.Caller, nil, game.Refuse(protocol.CodeUnavailable, "to: the player's account does not answer"))
	case !isKnown && a.find(p.Transfer.ID) == nil: // another attempt with this id may have been executed meanwhile
		c.Answer(p.Caller, nil, game.Refuse(protocol.CodeNotFound, "to: this island has no such player, and money cannot leave an island"))
	default:
		now, err := a.operate(c, p.Transfer)
		c.Answer(p.Caller, now, err)
	}
}
