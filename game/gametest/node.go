package gametest

import (
	"slices"
	"strings"

	"gamed/game"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/monitor"
	"gamed/internal/entity/tally"
	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
	"gamed/internal/replica"
	"gamed/internal/shard"
)

// here is the World's only node.
var here = envelope.NodeID{Name: "here", Boot: 1}

// node is what the entities see of the World: their router and their cluster.
type node struct{ world *World }

// newPolicy makes the World the owner of all partitions, without copies.
func (w *World) newPolicy() *replica.Policy {
	w.table = shard.TableOf(1, here)
	w.leave = w.send
	parts := replica.NewPartitions(replica.PartitionsOptions{Self: here,
		SendCommitted: func(e *envelope.Envelope, to envelope.NodeID) { w.leave(e, to) }})
	parts.Install(w.table)
	w.parts = parts
	return &replica.Policy{Router: node{w}, Partitions: parts}
}

func (n node) Self() envelope.NodeID             { return here }
func (n node) Table() *shard.Table               { return n.world.table }
func (n node) Where(game.Address) (string, bool) { return here.Name, true }
func (n node) Island() (string, bool)            { return n.world.cluster, true }
func (n node) IsIsland() bool                    { return n.world.cluster != "gamed" }
func (n node) Route(e *envelope.Envelope) error  { return n.ToNode(envelope.NodeID{}, e) }

func (n node) ToNode(to envelope.NodeID, e *envelope.Envelope) error {
	n.world.send(e, to)
	return nil
}

// send queues a copy of a message. It goes to a node, or to the entity of its key if to is zero.
func (w *World) send(sent *envelope.Envelope, to envelope.NodeID) {
	e := *sent
	e.Payload = slices.Clone(e.Payload)
	w.queue = append(w.queue, func() {
		if to.IsZero() {
			w.pass(e)
		} else {
			w.toNode(to, &e)
		}
	})
}

func (w *World) route(e *envelope.Envelope) { w.send(e, envelope.NodeID{}) }

// handle gives a message to its entity. Afterwards it overwrites the payload, as a server that reuses its buffers does.
func (w *World) handle(e envelope.Envelope) {
	e.Partition = shard.PartitionOf(e.Key)
	e.Payload = slices.Clone(e.Payload)
	w.worker.Handle(&e)
	spoil(e.Payload)
}

// spoil fills b with a byte that is no msgpack value.
func spoil(b []byte) {
	for i := range b {
		b[i] = 0xc1
	}
}

func (w *World) toNode(to envelope.NodeID, e *envelope.Envelope) {
	switch e.Kind {
	case envelope.Out, envelope.AskSeen, envelope.AskOpen:
		if p := w.sockets[e.Conn]; p != nil {
			p.out(e)
		}
	case envelope.Attach:
		if p := w.sockets[e.Conn]; p != nil {
			if w.streams[e.Topic] == nil {
				w.streams[e.Topic] = map[uint64]*Player{}
			}
			w.streams[e.Topic][e.Conn] = p
			p.read(e.Payload)
			p.seen[e.Topic] = e.Offset
		}
	case envelope.Detach:
		delete(w.streams[e.Topic], e.Conn)
		if len(w.streams[e.Topic]) == 0 {
			delete(w.streams, e.Topic)
		}
	case envelope.Push:
		only := strings.Fields(e.Receivers())
		for conn, p := range w.streams[e.Topic] {
			if p.conn == conn && p.name != e.Member() && (len(only) == 0 || slices.Contains(only, p.name)) {
				p.read(e.Payload)
			}
		}
	case envelope.Skip:
		for _, p := range w.streams[e.Topic] {
			if p.seen[e.Topic] < e.Offset {
				w.after(0, func() { p.Drop(); p.Resume() })
			}
		}
	case envelope.Notice:
		envelope.Open(e, w.notify)
	case envelope.Share:
		envelope.Open(e, func(m *membership.Share) { w.deps.Shares.Put(w.Now(), m) })
	case envelope.Settle:
		envelope.Open(e, func(m *tally.Settle) {
			w.route(envelope.Pack(envelope.RoomKey(m.Attempt.Topic), (*tally.Settled)(&m.Attempt)))
		})
	case envelope.Reopen:
		envelope.Open(e, func(m *tally.Reopen) { w.gate.Begin(w.Now(), m.Topic, m.Round, m.Number) })
	case envelope.Collect:
		envelope.Open(e, func(m *tally.Collect) { w.collect(to, m) })
	case envelope.StartTask:
		envelope.Open(e, w.startTask)
	case envelope.StopTask:
		envelope.Open(e, func(m *tasks.Stop) { delete(w.jobs, answerID{key: m.Key, ref: m.Ref}) })
	case envelope.WatchWorker:
		envelope.Open(e, func(m *monitor.WatchWorker) { w.watchWorker(to, m) })
	default: // a World loses no pushes, so it needs no repairs
	}
}
