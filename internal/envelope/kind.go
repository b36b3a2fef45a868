package envelope

import (
	"fmt"
	"sync/atomic"
)

// Kind is the type of a message. The numbers are on the wire: within a wire version, add a new kind only at the end. Call and
// Leave are also persisted, with an entity's open requests.
type Kind uint8

// The kinds, by conversation. The comments say where the messages are declared.
const (
	_ Kind = iota

	// Between a gateway and a player: messages.go of this package.
	Frames
	Hello
	Gone
	Seen
	Out
	AskSeen
	AskOpen

	// Calls between entities: messages.go of this package.
	Call
	Cast
	Reply

	// About messages that did not reach the node that owns their receiver: package shard.
	Moved
	Returned

	// Between a room and its relays: package stream.
	Push
	Position
	Skip
	Attach
	Detach
	RollCall
	Resend
	AskAttach

	// Between a room and its members: package membership.
	Resume
	Leave
	Dropped
	Removed
	AskMember
	Standing
	RemovalSeen

	// Package resend.
	LossProbe

	// Between a room and the nodes that add up its rounds: package tally.
	Reopen
	Collect
	Tallied

	// Package monitor.
	Watch
	WatchWorker
	Down

	// Package tasks.
	StartTask
	StopTask

	// Package deliver.
	Deliver
	Delivered

	// Package replica.
	Replicate
	Sync
	Confirm

	// Package consensus.
	Consensus

	// Package ops.
	Query
	Answer

	// Between a room and the nodes of its members, to detect outages and lag: package stoppage.
	ClockProbe
	ClockReply

	// Package outcome.
	AskAck
	Ack

	// Package core.
	Memory
	Census

	// Between a player and its gateway: messages.go of this package.
	AskBacklog
	Backlog

	// Expiry of guest entities: messages.go of this package.
	Lifetime

	// Package stoppage.
	CallBarrier
	CallBarrierPassed

	// Package core.
	HealthPing
	HealthReply

	// Package tally.
	Closed

	// Package stream.
	AskReceipt
	Receipt
	Repair

	// Between a node and an entity that it owns: messages.go of this package.
	NodeCall
	NodeReply

	kindCount // one past the last kind
)

// kinds has the name of each kind, and whether it is routed to the entity of its Key. The other kinds are sent to a node.
var kinds = [kindCount]struct {
	name       string
	isToEntity bool
}{
	Frames: {"frames", true}, Hello: {"hello", true}, Gone: {"gone", true}, Seen: {"seen", true},
	Out: {"out", false}, AskSeen: {"ask-seen", false}, AskOpen: {"ask-open", false},
	Call: {"call", true}, Cast: {"cast", true}, Reply: {"reply", true},
	Moved: {"moved", false}, Returned: {"returned", true},
	Push: {"push", false}, Position: {"position", false}, Skip: {"skip", false}, Attach: {"attach", false},
	Detach: {"detach", false}, RollCall: {"roll-call", false}, Resend: {"resend", true}, AskAttach: {"ask-attach", true},
	Resume: {"resume", true}, Leave: {"leave", true}, Dropped: {"dropped", true},
	Removed: {"removed", true}, AskMember: {"ask-member", true}, Standing: {"notice", false},
	Reopen: {"reopen", false}, Collect: {"collect", false},
	Tallied: {"tallied", true}, Closed: {"closed", false},
	Watch: {"watch", true}, WatchWorker: {"watch-worker", false}, Down: {"down", true},
	StartTask: {"start-task", false}, StopTask: {"stop-task", false},
	Deliver: {"deliver", true}, Delivered: {"delivered", true},
	Replicate: {"replicate", false}, Sync: {"sync", false}, Confirm: {"confirm", false},
	Consensus: {"table", false},
	Query:     {"query", false}, Answer: {"answer", false},
	ClockProbe: {"probe", false}, ClockReply: {"probed", true},
	AskAck: {"ask-ack", true}, Ack: {"ack", true},
	Memory: {"memory", false}, Census: {"census", false},
	AskBacklog: {"ask-backlog", false}, Backlog: {"backlog", true},
	Lifetime: {"lifetime", true}, RemovalSeen: {"removal-seen", true},
	CallBarrier: {"barrier", true}, CallBarrierPassed: {"barrier-passed", false},
	AskReceipt: {"ask-receipt", false}, Receipt: {"receipt", true}, Repair: {"repair", false},
	HealthPing: {"health-probe", false}, HealthReply: {"health-reply", false},
	NodeCall: {"node-call", true}, NodeReply: {"node-reply", false},
	LossProbe: {"loss-probe", false},
}

func (k Kind) String() string {
	if k < kindCount && kinds[k].name != "" {
		return kinds[k].name
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

// ToEntity reports whether envelopes of this kind are routed by Key.
func (k Kind) ToEntity() bool { return k < kindCount && kinds[k].isToEntity }

// IsCall reports whether the entity From retries such a message until it has a Reply.
func (k Kind) IsCall() bool { return k == Call || k == Resume || k == Leave || k == Dropped }

// UsesReserve reports whether such a message may fill a lane to twice its limit. Otherwise a flood of calls would keep out loss probes, and
// would break the replication streams, each of which then has to compare a whole partition.
func (k Kind) UsesReserve() bool {
	return k == LossProbe || k == Replicate || k == Confirm || k == Sync
}

// KindCounts counts messages by kind. The zero value is ready, and safe for concurrent use.
type KindCounts [kindCount]atomic.Uint64

// Add counts one message.
func (c *KindCounts) Add(k Kind) { c[k].Add(1) }

// All yields the name and count of each kind that has occurred.
func (c *KindCounts) All(yield func(string, uint64) bool) {
	for k := range kindCount {
		if n := c[k].Load(); n > 0 && !yield(k.String(), n) {
			return
		}
	}
}
