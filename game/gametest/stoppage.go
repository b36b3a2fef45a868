package gametest

import (
	"slices"
	"time"

	"gamed/internal/base/timing"
	"gamed/internal/entity/stoppage"
	"gamed/internal/envelope"
)

// Stall simulates a stall of the members' node, as seen by the rooms, starting now and lasting d. A stall below 3 s counts as lag, and a
// countdown is extended only by the longest lag. A longer stall is an outage: the rooms' play clocks stop, until 2 s after its end. Rooms
// detect both by probing the node, so both may count from one probe interval earlier: 0.1 s while a round is open, and at most 2 s
// otherwise. Stall does not advance the clock, and calls are still served.
func (w *World) Stall(d time.Duration) {
	w.silentUntil = w.Now().Add(min(d, timing.LongStall))
	if d >= timing.LongStall {
		w.outageUntil = w.Now().Add(d + timing.RetryGrace)
	}
}

// LoseSockets disconnects these players through a server fault, as a drain or a crash of their node does. The play clocks of their rooms
// stop until all of them have called [Player.Resume] or anything else, or for 15 s, or up to a minute while they keep returning.
// After [Player.Drop], which is the client's own fault, the clocks keep running.
func (w *World) LoseSockets(players ...string) {
	for _, name := range players {
		p := w.Player(name)
		w.sentAway = append(w.sentAway, stoppage.EndedSocket{Member: name, Conn: p.conn, WasSentAway: true})
		p.Drop()
	}
}

func (w *World) answerClockProbe(node envelope.NodeID, probe *stoppage.ClockProbe) {
	if left := w.silentUntil.Sub(w.Now()); left > 0 {
		w.scheduleAfter(left, func() { w.answerClockProbe(node, probe) })
		return
	}

	probe.ApplyClosingTimes(w.Now(), w.gate)
	answer := stoppage.ClockReply{Node: node, Number: probe.Number, ReadUntil: w.Now().UnixNano(), EndedUpTo: uint64(len(w.sentAway))}
	answer.HasStalled = w.Now().Before(w.outageUntil)
	answer.Ended = slices.Clone(w.sentAway[probe.EndedAfter:])
	w.enqueueForEntity(envelope.Pack(envelope.RoomKey(probe.Topic), &answer))
}
