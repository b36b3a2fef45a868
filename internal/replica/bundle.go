package replica

import (
	"slices"

	"gamed/internal/base/knob"
	"gamed/internal/envelope"
)

// Queues count messages, so a room that sends each of 3,000 members a push would fill them. Its pushes to a node therefore travel in
// bundles.
var (
	minMessagesForBundles = knob.New("outbox: messages before pushes are bundled", 64, 2)
	maxBundleBytes        = knob.New("outbox: bytes of a bundle", 64<<10, 256) // only the last push may exceed it
)

// bundlePushes merges the pushes that follow each other on their way to a node. The order of the messages to each node stays the same.
func (b *messageBatch) bundlePushes() {
	if b == nil || !minMessagesForBundles.IsReached(len(b.list)) && !b.hasCorkedPush() {
		return
	}

	open := make([]*outgoingMessage, 0, 16) // for each node its last message, if that is a push
	kept := 0
	for i := range b.list {
		next := &b.list[i]
		at := slices.IndexFunc(open, func(m *outgoingMessage) bool { return m.node == next.node })
		if at >= 0 && open[at].canBundle(next) {
			open[at].env.Bundle(&next.env)
			continue
		}
		if at >= 0 {
			open = slices.Delete(open, at, at+1)
		}

		b.list[kept] = *next
		if next.env.Kind == envelope.Push {
			open = append(open, &b.list[kept])
		}
		kept++
	}
	b.list = slices.Delete(b.list, kept, len(b.list))
}

// hasCorkedPush reports whether the pushes must reach the relay together. A socket holds only one batch, and a second one would uncork it.
func (b *messageBatch) hasCorkedPush() bool {
	for i := range b.list {
		if b.list[i].env.IsCorked() {
			return true
		}
	}
	return false
}

func (m *outgoingMessage) canBundle(next *outgoingMessage) bool {
	return next.env.Kind == envelope.Push && next.barrier == m.barrier && !maxBundleBytes.IsReached(len(m.env.Payload))
}
