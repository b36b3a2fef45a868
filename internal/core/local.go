package core

import (
	"errors"
	"strings"
	"time"

	"gamed/internal/cluster/mesh"
	"gamed/internal/entity/part"
	"gamed/internal/entity/tally"
	"gamed/internal/envelope"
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
		if e.Flags&envelope.FlagState != 0 && !l.Gateway.TakesState(e.Conn, e.Topic) {
			return
		}
		if e.Topic == "" || len(e.Payload) > 0 {
			l.Gateway.Write(e)
		}
		if e.Topic != "" { // the room's stream was waiting for this answer
			l.Relays.Opened(e.Conn, e.Topic, e.Ref)
		}
	case envelope.Attach, envelope.Detach, envelope.Push:
		l.Relays.Handle(e)
	case envelope.Notify:
		if e.Flags&envelope.FlagShared != 0 {
			l.Players.Shares.Put(time.Now(), e)
			return
		}
		l.notify(e)
	case envelope.Collect:
		l.collect(e)
	case envelope.Task:
		l.tasks.Handle(e)
	case envelope.WatchWorker:
		l.workerWatched(e)
	}
}

// Refused implements shard.Local.
func (l local) Refused(from envelope.NodeID, e *envelope.Envelope, why error) {
	if e.Kind == envelope.Out && e.Offset != 0 {
		conn := e.Conn
		_ = l.Workers.Tell(e.Key, func(w *shard.Worker, ent shard.Entity) { // a closed worker does nothing; the next owner asks the gateway
			if p, ok := ent.(*player.Entity); ok {
				p.Refused(w, conn)
			}
		})
		return
	}
	if e.Kind == envelope.Attach && e.Flags&envelope.FlagResync != 0 && !errors.Is(why, shard.ErrBusy) {
		return // the next link begins with a roll call
	}
	if e.Kind == envelope.Attach || e.Kind == envelope.Detach || e.Kind == envelope.Push {
		at := *e
		if at.Payload = nil; e.Kind == envelope.Attach {
			at.Payload = append([]byte(nil), e.Payload...)
		}
		_ = l.Workers.Tell(envelope.RoomKey(e.Topic), func(w *shard.Worker, ent shard.Entity) { // a closed worker does nothing; its rooms have no members any more
			if h, ok := ent.(*room.Home); ok {
				h.Refused(w, &at)
			}
		})
		return
	}
	if once := e.Kind == envelope.Gone || e.Kind == envelope.Cast && e.Flags&envelope.FlagLeft != 0; once || e.Kind == envelope.Reply && (errors.Is(why, shard.ErrNoLink) || errors.Is(why, shard.ErrNoOwner)) {
		l.Router.Again(e) // The end of a socket is reported only once, so it must arrive. A caller that waits for a reply may have a new owner that asks again.
		return
	}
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
func (l local) notify(e *envelope.Envelope) {
	topic, event, seq := e.Topic, e.Event, e.Offset
	payload := append(part.Payload(nil), e.Payload...)
	l.Workers.Each(func(w *shard.Worker) {
		w.Local.(*worker).player.Notify(w, topic, event, seq, payload)
	}, nil)
}

// places tells game code which node an entity is on. It implements part.Cluster.
type places struct{ router *shard.Router }

// Where implements part.Cluster.
func (p places) Where(a part.Address) (node string, here bool) {
	owner, _ := p.router.Table().OwnerOf(shard.PartitionOf(envelope.KeyOf(a)))
	return owner.Name, owner == p.router.Self()
}
