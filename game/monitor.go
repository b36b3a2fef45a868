package game

import "gamed/internal/codec"

// Down tells that something has ended. Reason is ended, closed (by an operator), quarantined, noproc (it did not exist), noconnection
// (its nodes are dead), busy (it has too many monitors) or crashed (a worker).
type Down struct {
	Monitor uint64
	Of      Address
	Node    string
	Worker  int
	Reason  string
}

// OnDown runs once for each monitor.
func OnDown[S any, C AnyContext](f func(*S, C, Down)) Handler[S, C] {
	return Handler[S, C]{hook{kind: "OnDown"}, func(l *handlers[S, C]) { l.down = f }}
}

// Monitor calls [OnDown] when a player's session ends, or a room has no members and state left. A move or a take-over is no end.
// It fails beyond 1,024 monitors.
func (c *Context) Monitor(a Address) (monitor uint64, err error) {
	c.need("OnDown", "")
	return c.raw.Monitor(a)
}

// MonitorNode is Monitor for a node that dies or is drained.
func (c *Context) MonitorNode(name string) (monitor uint64, err error) {
	c.need("OnDown", "")
	return c.raw.MonitorNode(name)
}

// MonitorWorker is Monitor for a node's worker, counted from 0.
func (c *Context) MonitorWorker(node string, worker int) (monitor uint64, err error) {
	c.need("OnDown", "")
	return c.raw.MonitorWorker(node, worker)
}

// Demonitor removes a monitor.
func (c *Context) Demonitor(monitor uint64) { c.raw.Demonitor(monitor) }

// Where names the node that runs a part now; "" during a take-over.
func (c *Context) Where(a Address) string {
	node, _ := c.raw.Cluster.Where(a)
	return node
}

// Find asks whether a player is online, without creating the player's state.
func (c *Context) Find(player string) {
	c.need("OnFound", "")
	c.raw.Find(player, tagOf(hook{kind: "OnFound"}, Encode(player)))
}

// OnFound gets the answer to Find. err is not_found without a session, or unavailable after 5 s.
func OnFound[S any, C AnyContext](f func(s *S, c C, player string, isConnected bool, err error)) Handler[S, C] {
	return answerHandler(hook{kind: "OnFound"}, codec.Unchecked, func(s *S, c C, player string, found struct{ Socket bool }, err error) {
		f(s, c, player, found.Socket, err)
	})
}
