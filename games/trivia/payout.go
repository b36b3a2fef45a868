package trivia

import (
	"time"

	"gamed/game"
)

// settleWait is how often a winner's part asks the room about its prize. Members get this news without asking, but the player may have
// left.
const settleWait = game.CallTimeout + time.Second

// bankTopic is the topic of the accounts that get the prizes.
const bankTopic = "bank:"

// win declares the player a winner, once per run. If the round is closed, either the player was counted before, or the room will ask
// again.
func (p *part) win(c *game.Context) {
	if p.won == p.run || !c.TallyName(round(p.run, "win"), 0) {
		return
	}
	p.won, p.prize = p.run, prize{run: p.run}
	c.Changed()
	c.After("settle", settleWait)
}

// payout handles the room's message about the prize, and takes the next step.
func (p *part) payout(c *game.Context, f *game.Fields) {
	run, share, poll, over := f.Int("run"), f.Int("share"), f.Int("poll"), f.Bool("over")
	if f.Err() != nil || p.prize.run == 0 || run < p.prize.run {
		return
	}
	first := p.prize.share == 0 && share > 0
	if run > p.prize.run {
		p.prize.owed(0, 0, true)
	} else {
		p.prize.owed(share, poll, over)
	}
	c.Changed()
	if first && run == p.prize.run {
		p.credit(c)
	}
	p.settle(c)
	p.wait(c)
}

// wait tells the room through the tally that the player still waits for the prize. In the first round all winners do.
func (p *part) wait(c *game.Context) {
	if z := &p.prize; z.run != 0 && !z.paid && z.poll > z.told && c.Tally(paidRound(z.run, z.poll), owedSlot, 1) {
		z.told = z.poll
	}
}

// credit sends the player's share to the bank account.
func (p *part) credit(c *game.Context) {
	c.DeliverFor(round(p.prize.run, "prize"), game.Address{Player: c.Self().Player, Topic: bankTopic}, "credit",
		game.NewMap().Int("amount", p.prize.share).Int("run", p.prize.run))
}

// Delivered implements game.Deliverer: the account has the prize. A full account refuses it. That settles the prize, too.
func (p *part) Delivered(c *game.Context, d *game.Delivery) {
	if f := d.Payload.Fields(); f.Int("run") != p.prize.run {
		return // from an earlier show
	}
	p.prize.paid = true
	c.Changed()
	p.settle(c)
}

// settle tells the room through the tally that the account has the prize. If the round is closed, the part tells it in the next one.
func (p *part) settle(c *game.Context) {
	z := &p.prize
	if z.run == 0 || !z.done() && !(z.paid && z.poll >= 0 && c.Tally(paidRound(z.run, z.poll), paidSlot, 1)) {
		return
	}
	*z = prize{}
	c.Changed()
	c.Cancel("settle")
	p.keep(c)
}

// Timer implements game.Timed.
func (p *part) Timer(c *game.Context, _ string) {
	if p.prize.run == 0 {
		return
	}
	// A member of a running show does not ask. Otherwise all winners of a large show would call the room just when it is slow.
	if !p.member || p.over || p.run != p.prize.run {
		c.Call(game.Address{Topic: c.Self().Topic}, "payout", nil, "payout")
	}
	c.After("settle", settleWait)
}
