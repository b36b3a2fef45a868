package cluster

import (
	"encoding/binary"
	"sync"
	"time"

	"gamed/internal/cluster/clock"
	"gamed/internal/shard"
)

// clockSync makes this node's clock follow the clock of the table's first node, the longest-standing member. If that node leaves, the next
// one in the list takes over. It has followed the first one until then, so the time continues without a jump. Heartbeats and their acks
// start with the sender's time.
type clockSync struct {
	clock *clock.Clock

	mu        sync.Mutex                    // guards what follows
	reference shard.NodeID                  // the node to follow; zero: none, or this node is the first
	mayJump   bool                          // this node has not adopted the time of its cluster yet
	readings  map[shard.NodeID]clockReading // the last reading of each peer, in case the next table makes it the reference
}

// clockReading is the time of a peer's clock, taken when the peer acknowledged a heartbeat.
type clockReading struct {
	peerTime           time.Time
	sentAt, receivedAt time.Time
}

const timeSize = 8

// prependTime returns the current time, followed by state.
func (s *clockSync) prependTime(state []byte) []byte {
	b := make([]byte, timeSize, timeSize+len(state))
	binary.BigEndian.PutUint64(b, uint64(s.clock.Of(time.Now()).UnixNano())) //nolint:gosec // until 2262
	return append(b, state...)
}

// splitTime splits what prependTime has made. If b is too short it returns no state, and the caller's decoder reports the error.
func splitTime(b []byte) (at time.Time, state []byte) {
	if len(b) < timeSize {
		return time.Time{}, nil
	}
	return time.Unix(0, int64(binary.BigEndian.Uint64(b))), b[timeSize:] //nolint:gosec // any value is possible
}

// recordPeerTime handles the time of a peer, which came with a heartbeat ack. The heartbeat was sent at sentAt, and the ack arrived at
// receivedAt.
func (s *clockSync) recordPeerTime(from shard.NodeID, peerTime, sentAt, receivedAt time.Time) {
	if peerTime.IsZero() {
		return
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	r := clockReading{peerTime: peerTime, sentAt: sentAt, receivedAt: receivedAt}
	if from == s.reference {
		s.adjustClock(r)
		return
	}
	if s.readings == nil || len(s.readings) > maxReadings {
		s.readings = map[shard.NodeID]clockReading{}
	}
	s.readings[from] = r
}

// maxReadings is the largest number of peers whose time is remembered. A table has fewer nodes.
const maxReadings = 4096

func (s *clockSync) adjustClock(r clockReading) {
	s.clock.Follow(r.peerTime, r.receivedAt.Sub(r.sentAt), r.receivedAt, s.mayJump)
	s.mayJump = false
}

// selectReferenceNode makes the clock follow the first node of a new table. A node that joins a cluster jumps to the time
// there. It does so before it runs an entity.
func (s *clockSync) selectReferenceNode(t, previous *shard.Table, self shard.NodeID) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.reference = shard.NodeID{}
	if len(t.Nodes) == 0 || t.Nodes[0] == self || !t.Has(self) {
		return
	}

	s.reference = t.Nodes[0]
	s.mayJump = s.mayJump || !previous.Has(self) || !t.Follows(previous)
	if r, ok := s.readings[s.reference]; ok {
		s.adjustClock(r)
	}
	s.readings = nil
}
