package core

import (
	"errors"
	"slices"
	"strings"
	"time"

	"gamed/internal/cluster/mesh"
	"gamed/internal/entity/membership"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/player"
	"gamed/internal/room"
	"gamed/internal/shard"
)

// local is this node from the router's point of view: the router gives it everything that is for this node. It implements shard.Local.
type local struct{ *Core }

// worker is the state that all entities of one worker share.
type worker struct {
	tallies *tally.Set
	player  *player.Local
	room    *room.Local
}

func (c *Core) newWorker() any {
	t := tally.NewSet(c.gate)
	return &worker{tallies: t, player: player.NewLocal(t), room: &room.Local{}}
}

func (c *Core) newEntity(w *shard.Worker, key string) shard.Entity {
	l := w.Local.(*worker)
	if strings.HasPrefix(key, envelope.PlayerPrefix) {
		return player.New(c.Players, l.player, key)
	}
	return room.New(c.rooms, l.room, key)
}

// Post implements shard.Local.
func (l local) Post(e *envelope.Envelope) error {
	if l.isHeldBack(e) || l.hold.keeps(e) {
		return nil
	}
	return l.Workers.Post(e)
}

// isHeldBack reports whether a message of Deliver must wait in its sender, because this node is cut off. The state of its sender or of its
// receiver may be overwritten afterwards, and then the message would count twice or not at all.
func (c *Core) isHeldBack(e *envelope.Envelope) bool {
	return (e.Kind == envelope.Deliver || e.Kind == envelope.Delivered) && c.isCutOff.Load()
}

// Send implements shard.Mesh.
func (l local) Send(to shard.NodeID, e *envelope.Envelope) error {
	if l.isHeldBack(e) {
		return nil
	}
	if e.Link != 0 && e.Link != uint32(l.opt.Cluster.Link(to))+1 {
		return shard.ErrNoLink
	}

	err := l.opt.Cluster.Send(to, e)
	switch {
	case err == nil:
		l.sent.Add(1)
	case errors.Is(err, mesh.ErrBusy):
		return shard.ErrBusy
	case errors.Is(err, mesh.ErrNoLink):
		return shard.ErrNoLink
	}
	return err
}

// leave sends a message of an entity to a node or, if node is zero, to the entity of its key.
func (c *Core) leave(e *envelope.Envelope, node shard.NodeID) {
	var err error
	switch {
	case e.Kind == envelope.Out && e.Topic == "" && node == c.Router.Self(): // the hot path: an answer for a socket of this node
		c.Gateway.Write(e)
	case node.IsZero():
		err = c.Router.Route(e)
	default:
		err = c.Router.ToNode(node, e)
	}

	if err != nil {
		c.refuse(e, err)
	}
}

func (c *Core) refuse(e *envelope.Envelope, why error) { local{c}.Refused(c.Router.Self(), e, why) }

// Node implements shard.Local.
func (l local) Node(from envelope.NodeID, e *envelope.Envelope) {
	switch e.Kind {
	case envelope.Out:
		if e.Flags.Has(envelope.FlagState) && !l.Gateway.TakesState(e.Conn, e.Topic) {
			return
		}
		if e.Topic == "" || len(e.Payload) > 0 {
			l.Gateway.Write(e)
		}
		if e.Topic != "" { // the room's stream was waiting for this answer
			l.Relays.Opened(e.Conn, e.Topic, e.Offset)
		}

	case envelope.AskSeen, envelope.AskOpen:
		l.Gateway.Write(e)
	case envelope.Push, envelope.Position, envelope.Skip, envelope.Attach, envelope.Detach, envelope.RollCall:
		l.Relays.Handle(e)
	case envelope.Notice:
		envelope.Open(e, l.notify)
	case envelope.Share:
		envelope.Open(e, func(m *membership.Share) { l.Players.Shares.Put(time.Now(), m) })
	case envelope.Settle:
		envelope.Open(e, func(m *tally.Settle) { l.settle(m.Attempt, time.Now(), time.Now().Add(m.Wait)) })
	case envelope.Reopen:
		envelope.Open(e, func(m *tally.Reopen) { l.gate.Begin(time.Now(), m.Topic, m.Round, m.Number) })
	case envelope.Collect:
		envelope.Open(e, l.collect)
	case envelope.StartTask:
		envelope.Open(e, l.tasks.Start)
	case envelope.StopTask:
		envelope.Open(e, l.tasks.Stop)
	case envelope.WatchWorker:
		envelope.Open(e, l.workerWatched)
	default: // the other kinds are for entities, or were taken before the router
	}
}

// Refused implements shard.Local. A closed worker ignores Tell; the entity's next owner repairs what was lost.
func (l local) Refused(from envelope.NodeID, e *envelope.Envelope, why error) {
	switch e.Kind {
	case envelope.Out:
		if conn := e.Conn; e.Flags.Has(envelope.FlagOwnPushes | envelope.FlagWelcome) {
			_ = l.Workers.Tell(e.Key, func(w *shard.Worker, ent shard.Entity) {
				if p, ok := ent.(*player.Entity); ok {
					p.Refused(w, conn)
				}
			})
		}

	case envelope.RollCall:
		if errors.Is(why, shard.ErrBusy) { // otherwise the next link begins with a roll call
			l.returnToRoom(*e)
		}
	case envelope.Push, envelope.Position, envelope.Skip, envelope.Attach, envelope.Detach:
		l.returnToRoom(*e)
	case envelope.Gone, envelope.Dropped, envelope.Removed, envelope.NoMember: // these are sent only once, so they must arrive
		l.Router.Again(e)
	case envelope.Reply, envelope.Returned:
		if errors.Is(why, shard.ErrNoLink) || errors.Is(why, shard.ErrNoOwner) { // the caller may have a new owner soon
			l.Router.Again(e)
		}
	default:
		l.refuseCaller(from, e, why)
	}
}

// returnToRoom tells a room that a message to one of its relays could not be sent.
func (l local) returnToRoom(e envelope.Envelope) {
	payload := e.Payload
	e.Payload = nil
	if e.Kind == envelope.Attach || e.Kind == envelope.RollCall {
		e.Payload = slices.Clone(payload)
	}
	_ = l.Workers.Tell(envelope.RoomKey(e.Topic), func(w *shard.Worker, ent shard.Entity) {
		if h, ok := ent.(*room.Entity); ok {
			h.Refused(w, &e)
		}
	})
}

// refuseCaller answers a message that could not be delivered, if its sender waits for an answer.
func (l local) refuseCaller(from envelope.NodeID, e *envelope.Envelope, why error) {
	back, toNode, ok := shard.Refuse(e, why)
	if !ok {
		return
	}
	if !toNode {
		_ = l.Router.Route(&back) // if this fails, the caller's deadline ends the call
		return
	}
	if !e.Node.IsZero() {
		from = e.Node
	}
	_ = l.Router.ToNode(from, &back) // if this fails, the gateway is gone, and the client's socket with it
}

// notify delivers a room's notice to the members on this node that have not received it yet.
func (l local) notify(m *membership.Notice) {
	l.Workers.Each(func(w *shard.Worker) {
		w.Local.(*worker).player.Notify(w, m)
	}, nil)
}

// places tells game code which node an entity is on. It implements part.Cluster.
type places struct {
	router *shard.Router
	opt    *Options
}

// Island implements part.Cluster.
func (p places) Island() (name string, hasQuorum bool) { return p.opt.Name, !p.opt.PlaysCutOff }

// IsIsland implements part.Cluster.
func (p places) IsIsland() bool { return p.opt.IsIsland }

// Where implements part.Cluster.
func (p places) Where(a part.Address) (node string, here bool) {
	owner, _ := p.router.Table().OwnerOf(shard.PartitionOf(envelope.KeyOf(a)))
	return owner.Name, owner == p.router.Self()
}
