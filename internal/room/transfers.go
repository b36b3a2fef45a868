package room

import (
	"bytes"
	"slices"
	"time"

	"gamed/internal/base/budget"
	"gamed/internal/base/knob"
	"gamed/internal/entity/stream"
	"gamed/internal/envelope"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
)

// In one piece, a large view would overflow a socket's send queue. So the room sends it in steps, and asks the member's relay for a receipt
// after each. The next step follows unless the receipt says that the member is behind. See docs/adr/0186.
var transferStepBytes = knob.New("room: bytes in a step of a view", 32<<10, 1)

const (
	transferStepInterval = 25 * time.Millisecond // at least so long between two steps
	maxTransferPollDelay = time.Second           // between two requests for a receipt, while a member is behind
)

// viewDiff is the pushes that bring members from one view to the next. It is immutable, and all its transfers share it.
type viewDiff struct {
	current *delta.View // the view that it leads to
	isWhole bool        // it needs no earlier view
	chunks  [][]byte
}

func (d *viewDiff) heldBytes() int { return len(d.current.Bytes) + totalBytes(d.chunks) }

// viewTransfer is one member's position in a diff that takes several steps. The member gets no other view update until it is complete.
type viewTransfer struct {
	transferPosition
	member *member
	ref    uint64    // the number of the last push that was sent, see receipts
	sentAt time.Time // when it was sent
}

type transferPosition struct {
	diff *viewDiff
	next int // the index of the first unsent chunk
}

func (t *viewTransfer) isOver() bool { return t.member.transfer != t || !t.member.isAttached }

// pollDelay grows with the time for which the member has been behind, so that a slow link costs few messages.
func (t *viewTransfer) pollDelay(now time.Time) time.Duration {
	return min(max(now.Sub(t.sentAt)/4, transferStepInterval), maxTransferPollDelay)
}

// transfers yields the transfers that are under way.
func (r *Entity) transfers(yield func(*viewTransfer) bool) {
	for _, account := range r.receipts.relays {
		for _, t := range account.transfers {
			if !t.isOver() && !yield(t) {
				return
			}
		}
	}
}

// findOrComputeDiff returns the pushes for a change. Members who join one after the other share those of the whole view.
func (r *Entity) findOrComputeDiff(change viewChange) (viewDiff, error) {
	if change.old == nil {
		for t := range r.transfers {
			known := t.diff.current
			if t.diff.isWhole && known.Version == change.current.Version && bytes.Equal(known.Bytes, change.current.Bytes) {
				return *t.diff, nil
			}
		}
	}

	chunks, err := r.local.differ.Diff(change.old, change.current)
	return viewDiff{current: change.current, isWhole: change.old == nil, chunks: chunks}, err
}

// beginTransfers sends the first step of a diff. For most diffs that is all.
func (r *Entity) beginTransfers(now time.Time, diff viewDiff, members []*member) {
	for _, m := range members {
		m.view = diff.current
	}
	if next := r.sendTransferStep(diff.chunks, 0, members); next < len(diff.chunks) {
		r.awaitReceipts(now, transferPosition{diff: new(diff), next: next}, members)
	}
}

// sendTransferStep sends the chunks of one step, and returns the index of the first one that is left.
func (r *Entity) sendTransferStep(chunks [][]byte, first int, members []*member) (next int) {
	next = first
	for size := 0; next < len(chunks) && !transferStepBytes.IsReached(size); next++ {
		size += len(chunks[next])
	}

	audiences := splitIntoAudiences(members)
	for _, chunk := range chunks[first:next] {
		e := r.relayMessageBuilderAfterFlush().Announce(wire.AppendPush(nil, r.topic, 0, delta.Event, chunk), "")
		if next < len(chunks) {
			e.Flags |= envelope.FlagPaced
		}
		for _, a := range audiences {
			e.SetReceivers(a.names)
			r.receipts.send(a.node, &e, a.members...)
		}
	}
	return next
}

// awaitReceipts records the position of members who have just been sent a step.
func (r *Entity) awaitReceipts(now time.Time, at transferPosition, members []*member) {
	for _, m := range members {
		account := m.unconfirmed.account
		m.transfer = &viewTransfer{transferPosition: at, member: m, ref: m.unconfirmed.Last, sentAt: now}
		account.transfers = append(account.transfers, m.transfer)
		account.pollAfter(now, transferStepInterval)
	}
}

// pauseDeltas gives an empty transfer to each member who is behind and has none. In a world that changes faster than the link, the deltas
// would overflow its send queue. When it has caught up, one diff replaces all that it has skipped.
func (r *Entity) pauseDeltas(now time.Time, account *relayAccount, behind []string) {
	for _, name := range behind {
		m := r.members.byName[name]
		if m == nil || m.view == nil || m.transfer != nil {
			continue
		}
		if m.isAttached && m.node == account.node {
			m.transfer = &viewTransfer{diff: &viewDiff{current: m.view}, member: m, sentAt: now}
			account.transfers = append(account.transfers, m.transfer)
		}
	}
}

// continueTransfers sends the next step to the members of a relay who are not behind. Those at the same position share the pushes.
func (r *Entity) continueTransfers(now time.Time, account *relayAccount, receipt *stream.Receipt) {
	r.pauseDeltas(now, account, receipt.Behind)
	if len(account.transfers) == 0 {
		return
	}

	var positions []transferPosition
	ready := map[transferPosition][]*member{}
	slices.Sort(receipt.Behind)
	for _, t := range account.transfers {
		_, isBehind := slices.BinarySearch(receipt.Behind, t.member.name)
		switch {
		case t.isOver():
		case t.ref > receipt.Asked || t.member.needsRepair:
			account.pollAfter(now, transferStepInterval)
		case isBehind:
			account.pollAfter(now, t.pollDelay(now))
		default:
			if ready[t.transferPosition] == nil {
				positions = append(positions, t.transferPosition)
			}
			ready[t.transferPosition] = append(ready[t.transferPosition], t.member)
			t.member.transfer = nil
		}
	}

	for _, at := range positions {
		members := ready[at]
		if at.next = r.sendTransferStep(at.diff.chunks, at.next, members); at.next < len(at.diff.chunks) {
			r.awaitReceipts(now, at, members)
		} else {
			r.views.hasChanged = true // these members have skipped the updates since the transfer began
			account.pollAfter(now, transferStepInterval)
		}
	}
}

// countTransfers divides the memory of each diff among the members who still need it. When memory is short, the gateways close the slow
// sockets of the addresses that hold most.
func (r *Entity) countTransfers(census *budget.Census) {
	readers := map[*delta.View]int{}
	for t := range r.transfers {
		readers[t.diff.current]++
	}
	for t := range r.transfers {
		census.AddRoomShare(t.member.name, t.diff.heldBytes()/readers[t.diff.current])
	}
}
