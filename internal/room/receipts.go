package room

import (
	"cmp"
	"slices"
	"time"

	"gamed/internal/base/knob"
	"gamed/internal/base/retry"
	"gamed/internal/base/sched"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/shard/resend"
)

// receipts makes sure that no targeted push is lost in silence. A targeted push names its receivers: Send, To, and the deltas of Sync. It
// has no offset, so its loss leaves no gap in the stream. The same holds for a broadcast with Except or Latest.
//
// The room therefore numbers the targeted pushes to each relay, and asks for a receipt a moment later. A member whose pushes the receipt
// does not cover gets "state" and the full view. Those are targeted pushes too, so a repair is repeated until it is confirmed. That handles
// a full outbox, lane or relay and a broken link alike. Only a mark on each receiver is persisted, and a new owner repairs all who have it.
type receipts struct {
	room      *Entity
	relays    []*relayAccount // those that have unconfirmed pushes
	repairs   []*member       // they may have missed a push
	repairAt  retry.Timer
	lastBatch int // members
	sentBytes int // since the last batch
}

// relayAccount holds the unconfirmed pushes to one node.
type relayAccount struct {
	node     envelope.NodeID
	first    uint64 // random, so that a receipt for an earlier account covers nothing of this one
	last     uint64 // the number of the last push
	answered uint64 // the number up to which the last receipt goes
	members  []*member
	toAll    stream.Range // in which the unconfirmed broadcasts are
	askAt    resend.Timer

	transfers []*viewTransfer // each waits for a receipt
}

func (a *relayAccount) isConfirmed() bool { return len(a.members) == 0 && a.toAll == stream.Range{} }

func (a *relayAccount) isEmpty() bool { return a.isConfirmed() && len(a.transfers) == 0 }

// pollAfter makes sure that a receipt is requested within a delay. If one is on its way, that one decides about the next.
func (a *relayAccount) pollAfter(now time.Time, delay time.Duration) {
	if !a.askAt.IsInFlight() {
		a.askAt.SetIfEarlier(now.Add(delay))
	}
}

// unconfirmedPushes is the range of numbers in which a member's unconfirmed pushes are. The zero value has none.
type unconfirmedPushes struct {
	account *relayAccount
	stream.Range
}

// Members are repaired in batches, one in each transferStepInterval. All at once would fill the queue again that lost the pushes. As in
// TCP's slow start, a batch is twice as large as the last one, unless that took more than repairStepBytes. A loss starts over.
var repairBatchSize = knob.New("room: batch of repairs", 256, 1)

var repairStepBytes = knob.New("room: bytes in a batch of repairs", 256<<10, 16)

// send numbers a message for some members on one node, and sends it. Without receivers it is for all of them.
func (rs *receipts) send(node envelope.NodeID, e *envelope.Envelope, receivers ...*member) {
	account := rs.accountOf(node)
	if account == nil {
		start := sched.Rand().Uint64N(1 << 31)
		account = &relayAccount{node: node, first: start + 1, last: start}
		rs.relays = append(rs.relays, account)
	}

	account.last++
	if len(receivers) == 0 {
		account.toAll = stream.Range{First: cmp.Or(account.toAll.First, account.last), Last: account.last}
	}
	for _, m := range receivers {
		if m.unconfirmed.account != account {
			m.unconfirmed = unconfirmedPushes{account: account, First: account.last}
			account.members = append(account.members, m)
		}
		m.unconfirmed.Last = account.last
	}
	e.Ref = account.last
	rs.sentBytes += len(e.Payload)
	rs.room.Outbox.ToNode(node, e)
}

func (rs *receipts) accountOf(node envelope.NodeID) *relayAccount {
	for _, account := range rs.relays {
		if account.node == node {
			return account
		}
	}
	return nil
}

// confirm handles a relay's receipt. Pushes that were sent after the request stay unconfirmed.
func (rs *receipts) confirm(now time.Time, receipt *stream.Receipt) {
	account := rs.accountOf(receipt.Node)
	if account == nil || receipt.Asked < account.first || receipt.Asked > account.last {
		return
	}

	account.answered = receipt.Asked
	for _, name := range receipt.Unrepaired {
		if m := rs.room.members.byName[name]; m != nil {
			rs.queueRepair(m)
		}
	}
	if !receipt.Settle(&account.toAll) {
		for _, m := range rs.room.members.order {
			if m != nil && m.isAttached && m.node == account.node {
				rs.queueRepair(m)
			}
		}
	}
	for _, m := range account.members {
		switch pending := &m.unconfirmed; {
		case pending.account != account:
		case !receipt.Settle(&pending.Range):
			rs.queueRepair(m)
		case pending.Range == stream.Range{}:
			pending.account = nil
		}
	}
	account.askAt.Stop()
	rs.room.continueTransfers(now, account, receipt)
	rs.prune(account)
}

// prune drops the members who wait for nothing, and the account if none is left. A member who has resumed may be listed twice.
func (rs *receipts) prune(account *relayAccount) {
	account.members = slices.DeleteFunc(account.members, func(m *member) bool {
		if m.unconfirmed.account != account {
			return true
		}
		m.unconfirmed.account = nil
		return !m.isAttached
	})
	for _, m := range account.members {
		m.unconfirmed.account = account
	}
	account.transfers = slices.DeleteFunc(account.transfers, (*viewTransfer).isOver)

	if account.isEmpty() {
		rs.forget(account.node)
	}
}

func (rs *receipts) queueRepair(m *member) {
	m.unconfirmed = unconfirmedPushes{}
	rs.lastBatch = 0
	if !m.needsRepair {
		m.needsRepair = true
		rs.repairs = append(rs.repairs, m)
	}
}

// forget drops the account of a node that has no member's socket any more. Its relay has dropped the topic, with the received numbers.
func (rs *receipts) forget(node envelope.NodeID) {
	rs.relays = slices.DeleteFunc(rs.relays, func(account *relayAccount) bool { return account.node == node })
}

// takeOver is called for a restored room. Its last owner may have committed a change, and died before the pushes had left.
func (rs *receipts) takeOver() {
	for _, m := range rs.room.members.order {
		if m != nil && m.gotTargetedPush {
			rs.queueRepair(m)
		}
	}
}

// askSoon skips the backoff after a new link to a node.
func (rs *receipts) askSoon(now time.Time, node envelope.NodeID) {
	if account := rs.accountOf(node); account != nil {
		account.askAt.Set(now)
	}
}

// runDue asks for the receipts that are due, and repairs the next batch of members.
func (rs *receipts) runDue(now time.Time) {
	r := rs.room
	for _, account := range slices.Backward(rs.relays) {
		path := r.Sender().ToNode(envelope.AskReceipt, account.node)
		if !account.askAt.IsDue(now, path) {
			continue
		}
		rs.prune(account)
		if !account.isEmpty() {
			account.askAt.Sent(now, resend.Normal, path)
			r.Outbox.ToNode(account.node, new(r.relayMessageBuilderAfterFlush().AskReceipt(account.last)))
		}
	}

	if !rs.repairAt.IsDue(now) {
		return
	}
	rs.repairAt.Stop()
	count := 2 * rs.lastBatch
	if repairStepBytes.IsExceeded(rs.sentBytes) {
		count = rs.lastBatch / 2
	}
	count = repairBatchSize.Clamp(min(max(count, 1), len(rs.repairs)))
	rs.lastBatch = count
	rs.sentBytes = 0
	for _, m := range rs.repairs[:count] {
		rs.repair(m)
	}
	rs.repairs = slices.Delete(rs.repairs, 0, count)
}

func (rs *receipts) repair(m *member) {
	r := rs.room
	m.needsRepair = false
	if !m.isAttached {
		return
	}

	r.scheduleFullView(m)
	switch {
	case !m.gotTargetedPush:
	case r.mayPlayerPartAmendJoinAnswer(): // the state has to pass through the player's entity, and the relay holds the stream meanwhile
		rs.send(m.node, new(r.relayMessageBuilderAfterFlush().Repair(m.name, m.conn)), m)
	default:
		r.views.needState = append(r.views.needState, m)
	}
}

func (rs *receipts) schedule(now time.Time, w retry.Waker) {
	for _, account := range rs.relays {
		if !account.askAt.IsSet() {
			account.askAt.Set(now.Add(positionDelay))
		}
		account.askAt.Schedule(w)
	}
	if len(rs.repairs) > 0 {
		rs.repairAt.SetIfEarlier(now.Add(transferStepInterval))
		rs.repairAt.Schedule(w)
	}
}
