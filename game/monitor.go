package game

import (
	"gamed/internal/codec"
	"gamed/internal/part"
)

// Down tells a part that something it monitored has ended. The monitor is removed with it.
type Down struct {
	Monitor uint64  // the value that Monitor, MonitorNode or MonitorWorker returned
	Of      Address // set by Monitor
	Node    string  // set by MonitorNode and MonitorWorker
	Worker  int     // set by MonitorWorker

	// Reason is one of these:
	//
	//   - "ended": the session ended, the room has no members and no state any more, or the node was drained.
	//   - "closed": an operator ended it.
	//   - "quarantined": it panicked too often, and the server refuses its messages for a while.
	//   - "noproc": it did not exist when the monitor was set.
	//   - "noconnection": the nodes that had its state are dead or unreachable, or the monitored node is.
	//   - "busy": it has too many monitors already.
	//   - "crashed": the worker died and was restarted.
	Reason string
}

// OnDown runs once for each monitor.
func OnDown[S any, C AnyContext](f func(*S, C, Down)) Handler[S, C] {
	return Handler[S, C]{handlerID{kind: "OnDown"}, func(l *handlers[S, C]) { l.onMonitorDown = f }}
}

// Monitor calls [OnDown] when a player's session ends, or a room has no members and state left. A move or a failover is no end. It returns
// the number for [Context.Demonitor] and [Down.Monitor]. It fails beyond 1,024 monitors, and panics if the part has no OnDown.
func (c *Context) Monitor(a Address) (monitor uint64, err error) {
	c.requireHandler("OnDown", "")
	return c.raw.Monitor(part.Address(a))
}

// MonitorNode is Monitor for a node. The node is down when the cluster continues without it: it was killed, fell silent or was drained. A
// restarted node with the same name counts as another node.
func (c *Context) MonitorNode(name string) (monitor uint64, err error) {
	c.requireHandler("OnDown", "")
	return c.raw.MonitorNode(name)
}

// MonitorWorker is Monitor for one worker of a node, counted from 0. The worker is down when its node is, and when it has died outside a
// handler. The node has then restarted it with its entities, and those are not down. A worker that does not exist is down at once.
func (c *Context) MonitorWorker(node string, worker int) (monitor uint64, err error) {
	c.requireHandler("OnDown", "")
	return c.raw.MonitorWorker(node, worker)
}

// Demonitor removes a monitor of this part. [OnDown] does not run for it any more.
func (c *Context) Demonitor(monitor uint64) { c.raw.Demonitor(monitor) }

// Where names the node that runs a part now; "" during a failover.
func (c *Context) Where(a Address) string {
	node, _ := c.raw.Cluster.Where(part.Address(a))
	return node
}

// Find asks whether a player is online, without creating the player's state. [OnFound] gets the answer. Find panics if the part has no
// OnFound.
func (c *Context) Find(player string) {
	c.requireHandler("OnFound", "")
	c.raw.Find(player, encodeTag(handlerID{kind: "OnFound"}, Encode(player)))
}

// OnFound gets the answer to Find. err is not_found without a session, or unavailable after 5 s.
func OnFound[S any, C AnyContext](f func(s *S, c C, player string, isConnected bool, err error)) Handler[S, C] {
	return answerHandler(handlerID{kind: "OnFound"}, codec.Unchecked, func(s *S, c C, player string, found struct{ Socket bool }, err error) {
		f(s, c, player, found.Socket, err)
	})
}
