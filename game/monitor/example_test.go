package monitor_test

import (
	"fmt"
	"testing"

	"gamed/game"
	"gamed/game/gametest"
	"gamed/game/monitor"
)

// A player learns when a friend's session ends.
func ExampleWatch() {
	follow := func(_ *game.None, c *game.PlayerContext, friend string) (game.None, error) {
		_, err := monitor.Watch(c, game.Address{Player: friend})
		return game.None{}, err
	}
	gone := func(_ *game.None, c *game.PlayerContext, d monitor.Down) { c.Push("gone", d.Of.Player+" "+d.Reason) }

	w := gametest.New(&testing.T{}, game.Game{Name: "friends", Player: game.PlayerOf(game.On("follow", follow), monitor.OnDown(gone))})
	ann := w.Player("ann")
	bob := w.Player("bob")
	ann.OK("friends:", "follow", "bob")
	bob.End()
	fmt.Println(ann.Push("gone"))
	// Output: - gone "bob ended"
}

// A player asks whether a friend is online.
func ExampleFind() {
	find := func(_ *game.None, c *game.PlayerContext, friend string) (game.None, error) {
		monitor.Find(c, friend)
		return game.None{}, nil
	}
	found := func(_ *game.None, c *game.PlayerContext, friend string, isConnected bool, _ error) {
		c.Push("online", map[string]bool{friend: isConnected})
	}

	w := gametest.New(&testing.T{}, game.Game{Name: "friends", Player: game.PlayerOf(game.On("find", find), monitor.OnFound(found))})
	w.Player("bob")
	w.Player("ann").OK("friends:", "find", "bob")
	fmt.Println(w.Player("ann").Push("online"))
	// Output: - online {"bob":true}
}

// A status page reports the first failure on a node, whether of the whole node or of its first worker.
func ExampleWatchNode() {
	type monitors struct{ Node, Worker uint64 }
	watch := func(m *monitors, c *game.PlayerContext, node string) (_ game.None, err error) {
		if m.Node, err = monitor.WatchNode(c, node); err == nil {
			m.Worker, err = monitor.WatchWorker(c, node, 0)
		}
		return game.None{}, err
	}
	report := func(m *monitors, c *game.PlayerContext, d monitor.Down) {
		monitor.Unwatch(c, m.Node)
		monitor.Unwatch(c, m.Worker)
		c.Push("down", d.Node+" "+d.Reason)
	}

	w := gametest.New(&testing.T{}, game.Game{Name: "status", Player: game.PlayerOf(game.On("watch", watch), monitor.OnDown(report))})
	w.Player("ann").OK("status:", "watch", "n2")
	w.WorkerDown("n2", 0)
	w.NodeDown("n2")
	fmt.Println(w.Player("ann").Pushes())
	// Output: [- down "n2 crashed"]
}
