package shard

import (
	"errors"
	"sync/atomic"

	"gamed/internal/envelope"
)

// Errors of the router. When one of them is returned, the message was not sent.
var (
	ErrNoOwner = errors.New("nobody owns the partition")
	ErrNoLink  = errors.New("no link to the node")
	ErrBusy    = errors.New("the queue to the node is full")
)

// Mesh carries envelopes to other nodes. Each envelope arrives at most once, and those for one node arrive in order.
type Mesh interface {
	// Send queues a copy of e. It returns ErrNoLink or ErrBusy when e was not queued.
	Send(to NodeID, e *envelope.Envelope) error
}

// Local is the part of this node that receives messages: its entities, its players' connections and its relays.
type Local interface {
	// Post hands an envelope to the entity that e.Key names. It must copy what it keeps.
	Post(e *envelope.Envelope) error
	// HandleForNode handles an envelope for the node itself, for example for a connection or a relay. from is the node that sent it.
	HandleForNode(from NodeID, e *envelope.Envelope)
	// HandleRefused replies to an envelope for an entity that could not be delivered. from is the node that it came from.
	HandleRefused(from NodeID, e *envelope.Envelope, reason error)
}

// Router delivers a message to an entity of this node, or sends it over one hop to the owner. Its methods may be called from any goroutine
// and do not block.
//
// Messages that one goroutine sends to one key arrive in order. A call or cast that reaches a node which no longer owns the key is dropped:
// on a second route it could fall behind later ones. Callers retry their calls when they get the new table (rule 5 of
// docs/how-it-works/architecture.md). Messages whose order does not matter, such as replies, come back to their sender's node and are
// routed again.
type Router struct {
	self    NodeID
	table   atomic.Pointer[Table]
	local   Local
	mesh    Mesh
	retries retryQueue
}

// NewRouter makes a router with an empty table.
func NewRouter(self NodeID, local Local, mesh Mesh) *Router {
	r := &Router{self: self, local: local, mesh: mesh}
	r.table.Store(Initial())
	r.retries.router = r
	return r
}

// Self returns the id of this node.
func (r *Router) Self() NodeID { return r.self }

// Table returns the current table.
func (r *Router) Table() *Table { return r.table.Load() }

// IsCutOff reports whether the current table is that of a node which is cut off from the majority.
func (r *Router) IsCutOff() bool { return r.Table().IsCutOff }

// Install replaces the current table.
func (r *Router) Install(t *Table) { r.table.Store(t) }

// Route sends e to the entity that e.Key names. It sets e.Partition and e.Term.
func (r *Router) Route(e *envelope.Envelope) error {
	return r.RouteToPartition(e, PartitionOf(e.Key))
}

func (r *Router) routeOrRefuse(e *envelope.Envelope) {
	if err := r.Route(e); err != nil {
		r.notifySenderOfRefusal(e, err)
	}
}

func (r *Router) notifySenderOfRefusal(e *envelope.Envelope, reason error) {
	r.local.HandleRefused(r.self, e, reason)
}

// RouteToPartition is Route for a caller that already knows the partition of e.Key. That saves a hash on the hot path.
func (r *Router) RouteToPartition(e *envelope.Envelope, partition uint16) error {
	t := r.table.Load()
	if e.Term != 0 && e.Term != t.PartitionTerm[partition] && isResentBySender(e) {
		return nil // the sender's earlier calls went to the old owner. It retries all of them, in order
	}

	e.Partition = partition
	e.Term = t.PartitionTerm[partition]
	owner, ok := t.OwnerOf(partition)
	if !ok {
		return ErrNoOwner
	}
	if owner == r.self {
		return r.local.Post(e)
	}
	return r.mesh.Send(owner, e)
}

// ToNode sends e to a node itself, for example for a connection or a relay there.
func (r *Router) ToNode(n NodeID, e *envelope.Envelope) error {
	if n == r.self {
		r.local.HandleForNode(r.self, e)
		return nil
	}

	// A node that is cut off may still have a link to one of the majority. The terms of its rooms are made up, and may be higher than those
	// of their real owners. A relay that saw one would ignore the real owner from then on.
	if t := r.Table(); t.IsCutOff && e.Kind.ToRelay() && !t.Has(n) {
		return ErrNoLink
	}
	return r.mesh.Send(n, e)
}

// maxHops is how often a message can be rerouted before it is rejected.
const maxHops = 3

// Receive handles an envelope that came over the mesh. This node decides by its own table whether it owns the key.
func (r *Router) Receive(from NodeID, e *envelope.Envelope) {
	switch {
	case e.Kind == envelope.Moved:
		r.retries.add(e.Payload)
		return
	case !e.Kind.ToEntity():
		r.local.HandleForNode(from, e)
		return
	}

	if e.Node.IsZero() {
		e.Node = from // gateways leave their own id out
	}

	e.Partition = PartitionOf(e.Key) // computed here, because a partition from outside may be wrong
	if r.Owns(e.Partition) {
		if e.Term != 0 && e.Term < r.Table().PartitionTerm[e.Partition] && isResentBySender(e) {
			return // earlier calls may have been dropped while another node was the owner
		}
		if err := r.local.Post(e); err != nil {
			r.local.HandleRefused(from, e, err)
		}
		return
	}

	switch {
	case !canReroute(e):
	case e.Hops >= maxHops:
		r.local.HandleRefused(from, e, ErrNoOwner)
	default:
		e.Hops++
		_ = r.mesh.Send(from, newMoved(e)) // if the link is gone the message is lost, and the caller retries
	}
}

// Owns reports whether this node owns the partition.
func (r *Router) Owns(partition uint16) bool {
	owner, ok := r.Table().OwnerOf(partition)
	return ok && owner == r.self
}

// Reroute reroutes a message that a worker found in its mailbox after another node had become the owner. This counts as a hop.
func (r *Router) Reroute(e *envelope.Envelope) {
	switch {
	case !canReroute(e):
	case e.Hops >= maxHops:
		r.notifySenderOfRefusal(e, ErrNoOwner)
	default:
		e.Hops++
		r.routeOrRefuse(e)
	}
}

// RetryLater retries a message after a delay, because its owner could not be reached. The owner may have died, and the table with the next
// owner may arrive during the delay. This counts as a hop.
func (r *Router) RetryLater(e *envelope.Envelope) {
	if e.Hops < maxHops {
		retry := *e
		retry.Hops++
		r.retries.add(retry.Append(nil))
	}
}

// Close rejects the messages that are queued for a retry. Nothing is retried afterwards.
func (r *Router) Close() { r.retries.close() }

// isResentBySender reports whether e is a call, or must stay in order with calls. The sender of such a message names the partition's term
// in it, and retries when the term changes.
func isResentBySender(e *envelope.Envelope) bool {
	return e.Kind == envelope.Frames || e.Kind == envelope.CallBarrier || e.Kind == envelope.Ack || e.Kind.IsCall()
}

// canReroute reports whether a message that missed its owner may be forwarded to the new one.
func canReroute(e *envelope.Envelope) bool {
	return !isResentBySender(e) && e.Kind != envelope.Hello && e.Kind != envelope.Cast && e.Kind != envelope.NodeCall
}
