package gametest

import (
	"slices"

	"gamed/internal/entity/monitor"
	"gamed/internal/envelope"
	"gamed/internal/part"
	"gamed/internal/shard"
)

type workerID struct {
	node   string
	number uint64
}

type watchedWorker struct {
	watchers monitor.Set
	crashes  uint64
}

// addMonitoredNode puts a node without partitions into the cluster's shard table. In a World, any node that a game monitors is taken to
// exist.
func (w *World) addMonitoredNode(name string) {
	id := envelope.NodeID{Name: name, Boot: 1}
	if !w.table.Has(id) && !slices.ContainsFunc(w.table.Missing, func(m shard.Missing) bool { return m.ID == id }) {
		w.table.Nodes = append(w.table.Nodes, id)
	}
}

func (w *World) handleWatchWorker(node envelope.NodeID, m *monitor.WatchWorker) {
	id := workerID{node.Name, m.Worker}
	if w.watchedWorkers[id] == nil {
		w.watchedWorkers[id] = &watchedWorker{}
	}
	if a, ok := w.watchedWorkers[id].watchers.HandleWatch(w.Now(), &m.Watch, w.watchedWorkers[id].crashes+1, ""); ok {
		w.enqueueForEntity(envelope.Pack(m.Watch.Watcher, &a))
	}
}

// NodeDown tells the parts that monitor this node, or one of its workers, that it has died. The World's own node, "here", cannot die.
func (w *World) NodeDown(name string) {
	id := envelope.NodeID{Name: name, Boot: 1}
	if id == localNode {
		w.tb.Fatal("gametest: cannot take down the local node, which runs the test: use Crash for its parts")
	}

	w.table.Nodes = slices.DeleteFunc(w.table.Nodes, func(n envelope.NodeID) bool { return n == id })
	w.table.Missing = append(w.table.Missing, shard.Missing{ID: id})
	w.worker.EachEntity(func(key string, _ shard.Entity) bool {
		w.worker.WithEntity(key, func(e shard.Entity) { e.OnTableChanged(w.worker.Worker, w.table.Has) })
		return true
	})
	w.runUntilIdle()
}

// WorkerDown tells the parts that monitor this worker that it has crashed.
func (w *World) WorkerDown(node string, worker int) {
	if x := w.watchedWorkers[workerID{node, uint64(worker)}]; x != nil {
		x.crashes++
		x.watchers.ReportEnd(nil, x.crashes, part.DownCrashed, w.enqueueForEntity)
	}
	w.runUntilIdle()
}
