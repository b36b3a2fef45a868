package node

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"gamed/internal/admin"
)

// errDrainUndone cancels the context of a drain that an operator has undone.
var errDrainUndone = errors.New("the drain was undone")

// drainControl serializes starting a drain, undoing it, and stopping the process.
type drainControl struct {
	mu         sync.Mutex // guards the fields below, and changes of Node.draining
	cancel     context.CancelCauseFunc
	done       chan struct{} // closed when the latest drain has finished
	isStopping bool
}

func (d *drainControl) forbidUndo() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.isStopping = true
}

// beginDrain marks the node as draining. If it was not before, the caller carries the drain out, and closes done.
func (n *Node) beginDrain(cancel context.CancelCauseFunc) (done chan struct{}, isNew bool) {
	n.drains.mu.Lock()
	defer n.drains.mu.Unlock()

	isNew = !n.draining.Swap(true)
	if isNew {
		n.drains.cancel = cancel
		n.drains.done = make(chan struct{})
	}
	return n.drains.done, isNew
}

// undoDrain makes the node accept partitions and players again. It does nothing if the node is not draining.
func (n *Node) undoDrain() error {
	n.drains.mu.Lock()
	defer n.drains.mu.Unlock()

	if n.drains.isStopping {
		return fmt.Errorf("%w: the node is stopping: start it again when it has exited", admin.ErrConflict)
	}
	if !n.draining.Load() {
		return nil
	}

	n.drains.cancel(errDrainUndone)
	<-n.drains.done // otherwise the drain could still close the player port

	n.core.Gateway.MarkStaying()
	n.listener.Reopen()
	n.cluster.SetDraining(false)
	n.draining.Store(false)
	n.ops.RecordEvent("undrained", n.router.Self().Name, "the drain was undone")
	return nil
}
