package gametest

import (
	"slices"
	"strings"

	"gamed/internal/entity/membership"
	"gamed/internal/entity/monitor"
	"gamed/internal/entity/stoppage"
	"gamed/internal/entity/stream"
	"gamed/internal/entity/tally"
	"gamed/internal/entity/tasks"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/replica"
	"gamed/internal/shard"
)

// localNode is the World's only node.
var localNode = envelope.NodeID{Name: "here", Boot: 1}

// fakeNode is what the entities see of the World: their router and their cluster.
type fakeNode struct{ world *World }

// newSingleNodePolicy makes the World the owner of all partitions, without other replicas.
func (w *World) newSingleNodePolicy() *replica.Policy {
	w.table = shard.TableOf(1, localNode)
	w.sendCommitted = w.enqueueMessage
	partitions := replica.NewPartitions(replica.PartitionsOptions{Self: localNode,
		SendCommitted: func(e *envelope.Envelope, to envelope.NodeID) { w.sendCommitted(e, to) }})
	partitions.Install(w.table)
	w.partitions = partitions
	return &replica.Policy{Router: fakeNode{w}, Partitions: partitions}
}

func (n fakeNode) Self() envelope.NodeID            { return localNode }
func (n fakeNode) Table() *shard.Table              { return n.world.table }
func (n fakeNode) Locate(part.Address) string       { return localNode.Name }
func (n fakeNode) Island() (string, bool)           { return n.world.cluster, true }
func (n fakeNode) IsIsland() bool                   { return n.world.cluster != "gamed" }
func (n fakeNode) Route(e *envelope.Envelope) error { return n.ToNode(envelope.NodeID{}, e) }

func (n fakeNode) ToNode(to envelope.NodeID, e *envelope.Envelope) error {
	n.world.enqueueMessage(e, to)
	return nil
}

// enqueueMessage queues a copy of a message. It goes to a node, or to the entity of its key if to is zero.
func (w *World) enqueueMessage(sent *envelope.Envelope, to envelope.NodeID) {
	e := *sent
	e.Payload = slices.Clone(e.Payload)
	w.queue = append(w.queue, func() {
		if to.IsZero() {
			w.deliverWithFaults(e)
		} else {
			w.handleNodeMessage(to, &e)
		}
	})
}

func (w *World) enqueueForEntity(e *envelope.Envelope) { w.enqueueMessage(e, envelope.NodeID{}) }

// deliverToEntity gives a message to its entity. Afterwards it overwrites the payload, as a server that reuses its buffers does.
func (w *World) deliverToEntity(e envelope.Envelope) {
	e.Partition = shard.PartitionOf(e.Key)
	e.Payload = slices.Clone(e.Payload)
	w.worker.Handle(&e)
	overwriteWithGarbage(e.Payload)
}

// overwriteWithGarbage fills b with a byte that is invalid in msgpack.
func overwriteWithGarbage(b []byte) {
	for i := range b {
		b[i] = 0xc1
	}
}

func (w *World) relayPush(e *envelope.Envelope) {
	only := strings.Fields(e.Receivers())
	for conn, p := range w.streams[e.Topic] {
		if p.conn == conn && p.name != e.Member() && (len(only) == 0 || slices.Contains(only, p.name)) {
			p.handleServerFrames(e.Payload)
		}
	}
}

func (w *World) handleNodeMessage(to envelope.NodeID, e *envelope.Envelope) {
	switch e.Kind {
	case envelope.Out, envelope.AskSeen, envelope.AskOpen:
		if p := w.sockets[e.Conn]; p != nil {
			p.handleEntityOutput(e)
		}
	case envelope.Attach:
		if p := w.sockets[e.Conn]; p != nil {
			if w.streams[e.Topic] == nil {
				w.streams[e.Topic] = map[uint64]*Player{}
			}
			w.streams[e.Topic][e.Conn] = p
			p.handleServerFrames(e.Payload)
			p.offsets[e.Topic] = e.Offset
		}
	case envelope.Detach:
		delete(w.streams[e.Topic], e.Conn)
		if len(w.streams[e.Topic]) == 0 {
			delete(w.streams, e.Topic)
		}
	case envelope.Push:
		for push := range e.Pushes {
			w.relayPush(push)
		}
	case envelope.Repair:
		w.enqueueForEntity(envelope.Pack(envelope.PlayerPrefix+e.Member(), &membership.AskMember{Topic: e.Topic, HeldConn: e.Conn}))
	case envelope.AskReceipt:
		receipt := stream.Receipt{Node: to, Asked: e.Ref, Received: stream.Ranges{{Last: e.Ref}}}
		w.enqueueForEntity(envelope.Pack(envelope.RoomKey(e.Topic), &receipt))
	case envelope.Skip:
		for _, p := range w.streams[e.Topic] {
			if p.offsets[e.Topic] < e.Offset {
				w.scheduleAfter(0, func() { p.Drop(); p.Resume() })
			}
		}
	case envelope.NodeReply:
		w.nodeReply = e.Answer()
	case envelope.Standing:
		envelope.Open(e, w.deliverStanding)
	case envelope.ClockProbe:
		envelope.Open(e, func(m *stoppage.ClockProbe) { w.answerClockProbe(to, m) })
	case envelope.Closed:
		envelope.Open(e, func(m *tally.Closed) { w.gate.Finish(w.Now(), m) })
	case envelope.Reopen:
		envelope.Open(e, func(m *tally.Reopen) { w.gate.Begin(w.Now(), m.Topic, tally.Attempt(*m).Key(), m.Number) })
	case envelope.Collect:
		envelope.Open(e, func(m *tally.Collect) { w.handleCollect(to, m) })
	case envelope.StartTask:
		envelope.Open(e, w.startTask)
	case envelope.StopTask:
		envelope.Open(e, func(m *tasks.Stop) { delete(w.runningTasks, answerID{key: m.Key, ref: m.Ref}) })
	case envelope.WatchWorker:
		envelope.Open(e, func(m *monitor.WatchWorker) { w.handleWatchWorker(to, m) })
	default: // a World loses no pushes, so it needs no repairs
	}
}
