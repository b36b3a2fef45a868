package tally

import (
	"strings"
	"time"

	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
)

// To collect the sum of a round, a room sends Collect to all nodes. If the replies are not complete in time, it sends Reopen, its current
// membership.Notice, and Collect again.

// Attempt identifies one attempt of a room to collect the sum of a round from all nodes.
type Attempt struct {
	Topic  string           `msgpack:"topic"`
	Round  string           `msgpack:"round"`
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

// Collect closes the round on a node, and asks for its sum.
type Collect struct {
	Attempt Attempt       `msgpack:"attempt"`
	Wait    time.Duration `msgpack:"wait"`
	Notice  uint64        `msgpack:"notice"`  // the node's members must first have handled this membership.Notice number
	CutOff  uint64        `msgpack:"cut_off"` // see Gate.SetCutOff; 0 if the sum is only read and the round stays open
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

const pollPrefix = ".round "

// PollEvent returns the event of the call with which a player asks a room whether the sum of a round is final.
func PollEvent(round string) string { return pollPrefix + round }

// ParsePollEvent is the inverse of PollEvent.
func ParsePollEvent(event string) (round string, isPoll bool) {
	return strings.CutPrefix(event, pollPrefix)
}
