package tally

import (
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// To collect the sum of a round, a room sends Collect to all nodes. If the replies are not complete in time, it sends Reopen, its current
// membership.Standing, and Collect again.

// Attempt identifies one attempt of a room to collect a tally from all nodes.
type Attempt struct {
	part.TallyRequest `msgpack:",inline"`

	Topic  string           `msgpack:"topic"`
	Number uint64           `msgpack:"number"`
	Room   part.Incarnation `msgpack:"room"`
}

// Key returns the round's name for a Gate or a Set.
func (a Attempt) Key() string { return a.Room.Qualify(a.Round) }

// Reopen announces another attempt to collect a round's sum. Players that have moved to the node since the last attempt may add to the sum
// again.
type Reopen Attempt

// Kind implements envelope.Message.
func (*Reopen) Kind() envelope.Kind { return envelope.Reopen }

// Collect asks a node for the tally of its players. If the request is final, the node first closes the round.
type Collect struct {
	Attempt     Attempt `msgpack:"attempt"`
	Standing    uint64  `msgpack:"notice"`  // the node's members must first have handled this membership.Standing number
	ClosingTime uint64  `msgpack:"cut_off"` // calls read later are rejected; 0 if the sum is only read and the round stays open
}

// Kind implements envelope.Message.
func (*Collect) Kind() envelope.Kind { return envelope.Collect }

// Closed tells a node that this attempt has closed a round permanently.
type Closed Attempt

// Kind implements envelope.Message.
func (*Closed) Kind() envelope.Kind { return envelope.Closed }

// Tallied is the reply to Collect.
type Tallied struct {
	Attempt   Attempt            `msgpack:"attempt"`
	OwnerTerm uint64             `msgpack:"owner_term"` // of the table by which the node knew what it owns
	Covers    shard.PartitionSet `msgpack:"covers"`     // the partitions whose players are in the sum
	Sum       part.Tally         `msgpack:"sum"`
}

// Kind implements envelope.Message.
func (*Tallied) Kind() envelope.Kind { return envelope.Tallied }

// PollEvent is the call with which a player asks a room whether the tally of a round is final. Its payload is the round's name, as is.
const PollEvent = ".round"
