package core

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"gamed/internal/cluster/mesh"
	"gamed/internal/entity"
	"gamed/internal/entity/audit"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/gateway/relay"
	"gamed/internal/part"
	"gamed/internal/player"
	"gamed/internal/room"
	"gamed/internal/shard"
	"gamed/internal/shard/resend"
)

// localNode is this node from the router's point of view: the router gives it everything that is for this node. It implements shard.Local.
type localNode struct{ *Core }

// workerState is the state that all entities of one worker share.
type workerState struct {
	tallies *tally.Set
	player  *player.Local
	room    *room.Local
}

func (c *Core) newWorkerState() any {
	t := tally.NewSet(c.gate)
	return &workerState{tallies: t, player: player.NewLocal(t), room: &room.Local{}}
}

func (c *Core) newEntity(w *shard.Worker, key string) shard.Entity {
	l := w.Local.(*workerState)
	l.player.Thread = &w.Thread
	l.room.Thread = &w.Thread
	if strings.HasPrefix(key, envelope.PlayerPrefix) {
		return player.New(c.Players, l.player, key)
	}
	return room.New(c.rooms, l.room, key)
}

// findSink returns the connection with this ID for a relay, or nil if it has ended.
func (c *Core) findSink(id uint64) relay.Sink {
	if conn := c.Gateway.Conn(id); conn != nil {
		return conn
	}
	return nil
}

// Post implements shard.Local.
func (l localNode) Post(e *envelope.Envelope) error {
	if l.isDurableMessageWhileCutOff(e) || l.backupHold.holdIfDurableMessage(e) {
		return nil
	}
	return l.Workers.Post(e)
}

// isDurableMessageWhileCutOff reports whether e is a durable message (Deliver) or its outcome, and this node is cut off from the majority.
// The message must then wait in its sender: the state of the sender or the receiver may be overwritten when the network heals, and the
// message would count twice or not at all.
func (c *Core) isDurableMessageWhileCutOff(e *envelope.Envelope) bool {
	return (e.Kind == envelope.Deliver || e.Kind == envelope.Delivered) && c.isCutOff.Load()
}

// Send implements shard.Mesh.
func (l localNode) Send(to shard.NodeID, e *envelope.Envelope) error {
	if l.isDurableMessageWhileCutOff(e) {
		return nil
	}
	if e.Link != 0 && e.Link != uint32(l.opt.Cluster.Link(to))+1 {
		return shard.ErrNoLink
	}

	if l.isCutOff.Load() && e.Kind.CarriesStreams() {
		marked := *e // the caller may send it again after the network has healed
		marked.Flags |= envelope.FlagCutOff
		e = &marked
	}

	err := l.opt.Cluster.Send(to, e)
	switch {
	case err == nil:
		l.sent.Add(1)
	case errors.Is(err, mesh.ErrBusy):
		return shard.ErrBusy
	case errors.Is(err, mesh.ErrTooLarge): // a value has escaped the checks of part.Context.Judge
		l.Symptoms.Record(time.Now(), entity.Symptom{Kind: entity.Oversized, Game: "?", Topic: cmp.Or(e.Topic, e.Key), Event: e.Kind.String(),
			Cause: fmt.Sprintf("%d bytes, the limit is %d", len(e.Payload), envelope.MaxSize), Count: 1})
	case errors.Is(err, mesh.ErrNoLink):
		return shard.ErrNoLink
	}
	return err
}

// sendToNodeOrEntity sends a message of an entity to a node or, if node is zero, to the entity of its key.
func (c *Core) sendToNodeOrEntity(e *envelope.Envelope, node shard.NodeID) {
	var err error
	switch {
	case e.Kind == envelope.Out && node == c.Router.Self(): // the hot path: a reply for a socket of this node
		c.Gateway.Write(e)
	case node.IsZero():
		err = c.Router.Route(e)
	default:
		err = c.Router.ToNode(node, e)
	}

	if err != nil {
		c.handleUndeliverable(e, err)
	}
}

func (c *Core) handleUndeliverable(e *envelope.Envelope, reason error) {
	localNode{c}.HandleRefused(c.Router.Self(), e, reason)
}

// HandleForNode implements shard.Local.
func (l localNode) HandleForNode(from envelope.NodeID, e *envelope.Envelope) {
	switch e.Kind {
	case envelope.Out, envelope.AskSeen, envelope.AskOpen:
		l.Gateway.Write(e)
	case envelope.Push, envelope.Position, envelope.Skip, envelope.Attach, envelope.Detach, envelope.RollCall, envelope.AskReceipt,
		envelope.Repair:
		l.Gateway.WatchRelay(e)
		l.Relays.Handle(e)
	case envelope.NodeReply:
		l.calls.complete(e)
	case envelope.AskBacklog:
		l.Gateway.WatchBacklog(e.Conn)
	case envelope.Memory, envelope.Census:
		l.handleMemoryMessage(from, e)
	case envelope.AuditReport:
		envelope.Open(e, func(m *audit.Report) { l.audit.handleReport(from, m) })
	case envelope.AuditCheck:
		envelope.Open(e, func(m *audit.Check) { l.audit.handleCheck(from, m) })
	case envelope.HealthPing:
		envelope.Open(e, func(m *healthPing) { l.handleHealthPing(from, m) })
	case envelope.HealthReply:
		envelope.Open(e, func(m *healthReply) { l.handleHealthReply(from, m) })
	case envelope.Standing:
		envelope.Open(e, l.deliverStandingToMembers)
	case envelope.ClockProbe:
		envelope.Open(e, l.queueClockProbe)
	case envelope.LossProbe:
		envelope.Open(e, func(m *resend.LossProbe) { l.lossProbes.receive(from, m) })
	case envelope.CallBarrierPassed:
		envelope.Open(e, l.Gateway.HandleCallBarrierPassed)
	case envelope.Closed:
		envelope.Open(e, func(m *tally.Closed) { l.gate.Finish(time.Now(), m) })
	case envelope.Reopen:
		envelope.Open(e, func(m *tally.Reopen) { l.gate.Begin(time.Now(), m.Topic, tally.Attempt(*m).Key(), m.Number) })
	case envelope.Collect:
		envelope.Open(e, l.startTallyCollection)
	case envelope.StartTask:
		envelope.Open(e, l.tasks.Start)
	case envelope.StopTask:
		envelope.Open(e, l.tasks.Stop)
	case envelope.WatchWorker:
		envelope.Open(e, l.handleWatchWorker)
	default: // the other kinds are for entities, or were handled before they reached the router
	}
}

// HandleRefused implements shard.Local. If the entity's worker has closed, the entity is not told that its message was lost. Its next owner
// then repairs the loss.
func (l localNode) HandleRefused(from envelope.NodeID, e *envelope.Envelope, reason error) {
	switch e.Kind {
	case envelope.Out:
		if conn := e.Conn; e.Flags.Has(envelope.FlagOwnPushes | envelope.FlagWelcome) {
			_ = l.Workers.WithEntity(e.Key, func(w *shard.Worker, ent shard.Entity) {
				if p, ok := ent.(*player.Entity); ok {
					p.HandleUnsentPushes(w, conn)
				}
			})
		}
	case envelope.RollCall, envelope.Standing:
		if errors.Is(reason, shard.ErrBusy) { // after other errors, the room resends it on the next link
			l.notifyRoomOfFailedRelaySend(*e)
		}
	case envelope.Push, envelope.Position, envelope.Skip, envelope.Attach, envelope.Detach:
		l.notifyRoomOfFailedRelaySend(*e)
	case envelope.Reply, envelope.Returned:
		if errors.Is(reason, shard.ErrNoLink) || errors.Is(reason, shard.ErrNoOwner) { // the caller may have a new owner soon
			l.Router.RetryLater(e)
		}
	default:
		l.sendRefusalToCaller(from, e, reason)
	}
}

// notifyRoomOfFailedRelaySend tells a room that a message to one of its relays could not be sent.
func (l localNode) notifyRoomOfFailedRelaySend(e envelope.Envelope) {
	payload := e.Payload
	e.Payload = nil
	if e.Kind == envelope.Attach || e.Kind == envelope.RollCall {
		e.Payload = slices.Clone(payload)
	}
	_ = l.Workers.WithEntity(envelope.RoomKey(e.Topic), func(w *shard.Worker, ent shard.Entity) {
		if h, ok := ent.(*room.Entity); ok {
			h.HandleUnsent(w, &e)
		}
	})
}

// sendRefusalToCaller rejects a message that could not be delivered, if its sender waits for a reply.
func (l localNode) sendRefusalToCaller(from envelope.NodeID, e *envelope.Envelope, reason error) {
	refusal, toNode, ok := shard.Refuse(e, reason)
	if !ok {
		return
	}
	if !toNode {
		_ = l.Router.Route(&refusal) // if this fails, the caller retries
		return
	}
	if !e.Node.IsZero() {
		from = e.Node
	}
	_ = l.Router.ToNode(from, &refusal) // if this fails, the gateway is gone, and the client's socket with it
}

// deliverStandingToMembers delivers a room's standing to the members on this node that have not received it yet.
func (l localNode) deliverStandingToMembers(m *membership.Standing) {
	standing := l.Players.Standings.Intern(time.Now(), m)
	l.Workers.Each(func(w *shard.Worker) {
		w.Local.(*workerState).player.Subscribers.Notify(w, m.Topic, standing)
	}, nil)
}

// clusterInfo tells game code which node an entity is on. It implements part.Cluster.
type clusterInfo struct {
	router *shard.Router
	opt    *Options
}

// Island implements part.Cluster.
func (p clusterInfo) Island() (name string, hasQuorum bool) { return p.opt.Name, !p.opt.PlaysCutOff }

// IsIsland implements part.Cluster.
func (p clusterInfo) IsIsland() bool { return p.opt.IsIsland }

// Locate implements part.Cluster.
func (p clusterInfo) Locate(a part.Address) (node string) {
	owner, _ := p.router.Table().OwnerOf(shard.PartitionOf(envelope.KeyOf(a)))
	return owner.Name
}
