package node

import (
	"context"
	"errors"
	"time"

	"gamed/internal/store/files"
	"gamed/internal/wait"
)

// diskGraceTicks is how long a disk must fail before the node gives its partitions away, and how long it must work before it takes them
// back. It is counted in ticks of 100 ms. A process that was paused during a write sees a disk that hangs, but only for one tick.
const diskGraceTicks = 20

var errDamagedFiles = errors.New("a block of its files is damaged")

// drainWhileDiskFails lets a node whose files are damaged, gone or failing give its partitions to the others. A durable change waits for
// the disks of all holders, so one bad disk would stop it. The node keeps its sockets, and is filled again when its files work.
func (n *Node) drainWhileDiskFails(ctx context.Context, disk *files.Store) {
	// ticks: since isDrained last matched the state of the disk
	isDrained := false
	ticks := 0
	for range wait.Ticks(ctx, 100*time.Millisecond) {
		failure := disk.Failure()
		if failure == nil && disk.IsDamaged() {
			failure = errDamagedFiles
			if isDrained {
				n.deleteDamagedFiles(ctx, disk)
			}
		}

		ticks++
		switch {
		case isDrained == (failure != nil):
			ticks = 0
		case ticks < diskGraceTicks:
		case isDrained:
			isDrained = false
			ticks = 0
			n.log.Info("the node's files work again: it is filled")
			n.cluster.SetDraining(false)
			if n.draining.Load() { // checked afterwards, because a drain may begin at any moment
				n.cluster.SetDraining(true)
			}
		case n.cluster.HasOtherMembers():
			isDrained = true
			ticks = 0
			n.log.Error("the node gives its partitions to the others until its files work again", "err", failure)
			n.cluster.SetDraining(true)
		}
	}
}

// deleteDamagedFiles deletes damaged files, when other nodes hold all partitions.
func (n *Node) deleteDamagedFiles(ctx context.Context, disk *files.Store) {
	switch isCleared, err := n.core.Clear(func() error { return disk.Clear(ctx) }); {
	case err != nil:
		n.log.Error("the damaged files cannot be deleted: start this node with an empty directory", "err", err)
	case isCleared:
		n.log.Warn("the damaged files are deleted, because other nodes hold all partitions")
	}
}
