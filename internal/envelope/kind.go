package envelope

import (
	"fmt"
	"sync/atomic"
)

// Kind is the type of a message. The numbers are on the wire: a new kind takes the next one, and none is ever reused. Call and
// Leave are also persisted, with an entity's open requests.
type Kind uint8

// The kinds, by conversation. The comments say where the messages are declared.
const (
	// Between a gateway and a player: messages.go of this package.
	Frames  Kind = 1
	Hello   Kind = 2
	Gone    Kind = 3
	Seen    Kind = 4
	Out     Kind = 5
	AskSeen Kind = 6
	AskOpen Kind = 7

	// Calls between entities: messages.go of this package.
	Call  Kind = 8
	Cast  Kind = 9
	Reply Kind = 10

	// About messages that did not reach the node that owns their receiver: package shard.
	Moved    Kind = 11
	Returned Kind = 12

	// Between a room and its relays: package stream.
	Push      Kind = 13
	Position  Kind = 14
	Skip      Kind = 15
	Attach    Kind = 16
	Detach    Kind = 17
	RollCall  Kind = 18
	Resend    Kind = 19
	AskAttach Kind = 20

	// Between a room and its members: package membership.
	Resume      Kind = 21
	Leave       Kind = 22
	Dropped     Kind = 23
	Removed     Kind = 24
	AskMember   Kind = 25
	Standing    Kind = 26
	RemovalSeen Kind = 27

	// Package resend.
	LossProbe Kind = 28

	// Between a room and the nodes that add up its rounds: package tally.
	Reopen  Kind = 29
	Collect Kind = 30
	Tallied Kind = 31

	// Package monitor.
	Watch       Kind = 32
	WatchWorker Kind = 33
	Down        Kind = 34

	// Package tasks.
	StartTask Kind = 35
	StopTask  Kind = 36

	// Package deliver.
	Deliver   Kind = 37
	Delivered Kind = 38

	// Package replica.
	Replicate Kind = 39
	Sync      Kind = 40
	Confirm   Kind = 41

	// Package consensus.
	Consensus Kind = 42

	// Package ops.
	Query  Kind = 43
	Answer Kind = 44

	// Between a room and the nodes of its members, to detect outages and lag: package stoppage.
	ClockProbe Kind = 45
	ClockReply Kind = 46

	// Package outcome.
	AskAck Kind = 47
	Ack    Kind = 48

	// Package core.
	Memory Kind = 49
	Census Kind = 50

	// Between a player and its gateway: messages.go of this package.
	AskBacklog Kind = 51
	Backlog    Kind = 52

	// Expiry of guest entities: messages.go of this package.
	Lifetime Kind = 53

	// Package stoppage.
	CallBarrier       Kind = 54
	CallBarrierPassed Kind = 55

	// Package core.
	HealthPing  Kind = 56
	HealthReply Kind = 57

	// Package tally.
	Closed Kind = 58

	// Package stream.
	AskReceipt Kind = 59
	Receipt    Kind = 60
	Repair     Kind = 61

	// Between a node and an entity that it owns: messages.go of this package.
	NodeCall  Kind = 62
	NodeReply Kind = 63

	// Package audit.
	AuditReport Kind = 64
	AuditCheck  Kind = 65

	// Package stream.
	SocketsClosed Kind = 66
)

// kindCount is one more than the highest kind.
const kindCount = Kind(len(kinds))

// kinds has the name of each kind, and whether it is routed to the entity of its Key. The other kinds are sent to a node.
var kinds = [...]struct {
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
	LossProbe:   {"loss-probe", false},
	AuditReport: {"audit-report", false}, AuditCheck: {"audit-check", false}, SocketsClosed: {"sockets-closed", true},
}

func (k Kind) String() string {
	if k < kindCount && kinds[k].name != "" {
		return kinds[k].name
	}
	return fmt.Sprintf("kind(%d)", uint8(k))
}

// ToEntity reports whether envelopes of this kind are routed by Key.
func (k Kind) ToEntity() bool { return k < kindCount && kinds[k].isToEntity }

// ToRelay reports whether a room sends envelopes of this kind to its relays, which obey the owner with the highest term.
func (k Kind) ToRelay() bool { return k >= Push && k <= RollCall || k == AskReceipt || k == Repair }

// CarriesStreams reports whether envelopes of this kind can bring a push or an offset closer to a client.
func (k Kind) CarriesStreams() bool { return k.ToEntity() || k.ToRelay() || k == Out }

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
