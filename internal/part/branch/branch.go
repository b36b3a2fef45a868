// Package branch shards one room into many, so that no entity's work or state grows with the audience. docs/adr/0077 explains the design.
//
//	hub       lead      quiz:friday..8    runs the game's room part, once. It has no members
//	           ↕ bridge                   a client of both clusters, without state
//	island    head      quiz:friday..8    forwards log entries, and adds up its branches
//	          branches  quiz:friday..8.0  ordinary rooms with members, a stream and tallies
//
// The hub is the cluster that runs the lead, and an island is another cluster that takes part. The lead is also the head of its own
// cluster's branches, so a single cluster needs no bridge. Heads and branches are called followers.
//
// A log entry holds the effects of one of the lead's handlers, and the state afterwards. A branch executes the effects for its own members,
// and serves their calls from that state. Reports go the other way: sums, the number of members, messages for the lead. Both travel through
// a chunk log, whose reader accepts chunks only in order. So any call can safely be lost, duplicated or delayed.
//
// [Room] and [Player] wrap a game's parts. Like those parts, they only handle messages, on the worker of their entity.
package branch

import (
	"strconv"

	"github.com/cespare/xxhash/v2"

	"gamed/protocol"
)

// Max is the largest number of branches in one cluster.
const Max = protocol.MaxBranches

// Location is a topic's position in the tree of a room with branches: the root (Lead), or one of the branches.
type Location struct {
	Lead     string // the root's topic: that of the lead, and of the head in each other cluster
	Branches int
	Branch   int // from 0; -1: the topic is Lead
}

// ParseTopic reads a topic such as "quiz:friday..8" or "quiz:friday..8.3". ok is false for the topic of an ordinary room.
func ParseTopic(topic string) (p Location, ok bool) {
	p.Lead, p.Branches, p.Branch, ok = protocol.SplitBranch(topic)
	return p, ok
}

func (p Location) isBranch() bool { return p.Branch >= 0 }

func (p Location) branchTopic(branch int) string { return p.Lead + "." + strconv.Itoa(branch) }

func (p Location) branchOfPlayer(player string) int {
	return int(xxhash.Sum64String(player) % uint64(p.Branches))
}
