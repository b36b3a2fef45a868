package node

import (
	"context"
	"errors"
	"time"

	"gamed/internal/store/files"
	"gamed/internal/wait"
)

// diskPatience is how long a disk must fail before the node gives its partitions away, and how long it must work before it takes them back.
// It is counted in ticks of 100 ms. A process that was paused during a write sees a disk that hangs, but only for one tick.
const diskPatience = 20

var errDamagedFiles = errors.New("a block of its files is damaged")

// watchDisk lets a node whose files are damaged, gone or failing give its partitions to the others. A durable change waits for the disks of
// all holders, so one bad disk would stop it. The node keeps its sockets, and is filled again when its files work.
func (n *Node) watchDisk(ctx context.Context, disk *files.Store) {
	// ticks: since isAside last matched the state of the disk
	isAside := false
	ticks := 0
	for range wait.Ticks(ctx, 100*time.Millisecond) {
		trouble := disk.Failure()
		if trouble == nil && disk.IsDamaged() {
			trouble = errDamagedFiles
			if isAside {
				n.clearFiles(ctx, disk)
			}
		}

		ticks++
		switch {
		case isAside == (trouble != nil):
			ticks = 0
		case ticks < diskPatience:
		case isAside:
			isAside = false
			ticks = 0
			n.log.Info("the node's files work again: it is filled")
			n.cluster.SetDraining(false)
			if n.draining.Load() { // checked afterwards, because a drain may begin at any moment
				n.cluster.SetDraining(true)
			}

		case n.cluster.Others():
			isAside = true
			ticks = 0
			n.log.Error("the node gives its partitions to the others until its files work again", "err", trouble)
			n.cluster.SetDraining(true)
		}
	}
}

// clearFiles deletes damaged files, when other nodes hold all partitions.
func (n *Node) clearFiles(ctx context.Context, disk *files.Store) {
	switch isCleared, err := n.core.Clear(func() error { return disk.Clear(ctx) }); {
	case err != nil:
		n.log.Error("the damaged files cannot be deleted: start this node with an empty directory", "err", err)
	case isCleared:
		n.log.Warn("the damaged files are deleted, because other nodes hold all partitions")
	}
}
