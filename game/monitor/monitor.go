package monitor

import (
	"errors"

	"gamed/game"
	"gamed/internal/base/sched"
	"gamed/internal/part"
	"gamed/internal/part/typed"
)

// Down tells a part that something it monitored has ended. The monitor is removed at the same time.
type Down struct {
	Monitor uint64       // the value that Watch, WatchNode or WatchWorker returned
	Of      game.Address // set by Watch
	Node    string       // set by WatchNode and WatchWorker
	Worker  int          // set by WatchWorker

	// Reason is one of these:
	//
	//   - "ended": the session ended, the room has no members and no state any more, or the node was drained.
	//   - "closed": an operator ended it.
	//   - "quarantined": it panicked too often, and the server rejects its messages for a while.
	//   - "noproc": it did not exist when the monitor was set.
	//   - "noconnection": the nodes that had its state are dead or unreachable, or the monitored node is.
	//   - "busy": it has too many monitors already.
	//   - "crashed": the worker died and was restarted.
	Reason string
}

// OnDown runs once for each monitor.
func OnDown[S any, C game.AnyContext](f func(*S, C, Down)) (h game.Handler[S, C]) {
	typed.Declare(&h, onDown, func(l *typed.Hooks[S, C]) {
		l.OnDown = func(s *S, c C, d part.Down) {
			f(s, c, Down{Monitor: d.Monitor, Of: game.Address(d.Of), Node: d.Node, Worker: d.Worker, Reason: string(d.Reason)})
		}
	})
	return h
}

var onDown = typed.HandlerID{Kind: "monitor.OnDown"}

// Watch calls [OnDown] when a player's session ends, or a room has neither members nor state left. A move or a failover does not trigger
// it. It returns the monitor's id, for [Unwatch] and [Down.Monitor]. It fails beyond 1,024 monitors of one player or room, and panics if
// the part has no OnDown.
func Watch(c game.AnyContext, a game.Address) (monitor uint64, err error) {
	return watch(c, part.Effect{Kind: part.EffectWatch, Address: part.Address(a)})
}

// WatchNode is Watch for a node. The node is down when the cluster continues without it: it was killed, stopped responding or was drained.
// A restarted node with the same name counts as a different node.
func WatchNode(c game.AnyContext, name string) (monitor uint64, err error) {
	return watch(c, part.Effect{Kind: part.EffectWatch, Name: name})
}

// WatchWorker is Watch for one worker of a node, counted from 0. The worker is down when its node is, and when it has died outside a
// handler. In the second case the node has restarted the worker with its players and rooms, which do not count as down. A worker that does
// not exist is down at once. If the worker dies before its node has learned of the monitor, the part is not told.
func WatchWorker(c game.AnyContext, node string, worker int) (monitor uint64, err error) {
	return watch(c, part.Effect{Kind: part.EffectWatchWorker, Name: node, Worker: worker})
}

// maxMonitors applies to an entity, so the parts of one player share it.
const maxMonitors = 1024

var errTooMany = errors.New("too many monitors")

// watch gives a monitor its id, and records its effect.
func watch(c game.AnyContext, e part.Effect) (uint64, error) {
	typed.RequireHandler(c, onDown.Kind, "")
	raw := typed.Raw(c)
	if raw.Watches >= maxMonitors {
		return 0, errTooMany
	}

	raw.Watches++
	e.Ref = 1 + sched.Rand().Uint64N(1<<53-1) // a JavaScript client can hold it exactly
	raw.AddEffect(e)
	return e.Ref, nil
}

// Unwatch removes a monitor of this part. [OnDown] does not run for it any more.
func Unwatch(c game.AnyContext, monitor uint64) {
	typed.Raw(c).AddEffect(part.Effect{Kind: part.EffectUnwatch, Ref: monitor})
}
