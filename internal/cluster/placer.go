package cluster

import "gamed/internal/cluster/placement"

// placer computes placements on a separate goroutine. For 100 nodes that takes 0.26 s, and the event loop must stay free to renew the
// node's lease. Only the event loop uses a placer.
type placer struct {
	cluster *Cluster
	cache   [2]*placement.Assignment   // the latest first; a node's restart needs two: one without that node, one with it
	running chan *placement.Assignment // gets the result; nil: nothing is being computed
}

// getOrStartPlacement implements consensus.Config.Place. If the placement is not known yet, it returns nil and wakes the loop later.
func (p *placer) getOrStartPlacement(nodes []placement.Node, copies int) *placement.Assignment {
	select {
	case a := <-p.running:
		p.cache = [2]*placement.Assignment{a, p.cache[0]}
		p.running = nil
	default:
	}

	for _, a := range p.cache {
		if a != nil && a.IsFor(nodes, copies) {
			return a
		}
	}

	if p.running == nil {
		result := make(chan *placement.Assignment, 1)
		p.running = result
		p.cluster.tasks.Go(func() {
			result <- placement.Compute(nodes, copies)
			p.cluster.inbox.updateAndWake(func(*inboxBatch) {})
		})
	}
	return nil
}
