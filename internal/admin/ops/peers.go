package ops

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// peers carries encoded queries to other nodes, and handles theirs. It is not on any hot path.
type peers struct {
	service                      *Service
	outgoingSlots, incomingSlots chan struct{} // one element for each open query of this node, and of other nodes
	lastRef                      atomic.Uint64
	pending                      sync.Map // chan *answerMessage by ref
}

// maxQueries limits this node's concurrent queries. It applies separately to incoming and outgoing ones.
const maxQueries = 256

func newPeers(s *Service) *peers {
	return &peers{service: s, outgoingSlots: make(chan struct{}, maxQueries), incomingSlots: make(chan struct{}, maxQueries)}
}

// roundTrip sends an encoded request to a node, which may be this one, and returns the encoded response.
func (p *peers) roundTrip(ctx context.Context, to shard.NodeID, name string, request []byte) (response []byte, err error) {
	q := queryMessage{Name: name, Request: request}
	if to == p.service.router.Self() {
		return p.runHandler(ctx, &q).unpack()
	}
	if !wait.TrySignal(p.outgoingSlots) {
		return nil, fmt.Errorf("%w: too many queries are pending from this node to other nodes: try again", admin.ErrUnavailable)
	}
	defer func() { <-p.outgoingSlots }()

	q.Ref = p.lastRef.Add(1)
	answered := make(chan *answerMessage, 1)
	p.pending.Store(q.Ref, answered)
	defer p.pending.Delete(q.Ref)

	if err := p.service.router.ToNode(to, envelope.Pack("", &q)); err != nil {
		return nil, fmt.Errorf("%w: node %s: %w", admin.ErrUnavailable, to.Name, err)
	}

	select {
	case a := <-answered:
		return a.unpack()
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: node %s did not answer", admin.ErrUnavailable, to.Name)
	}
}

// errorClasses are the errors whose identity is preserved between nodes.
var errorClasses = []error{admin.ErrNotFound, admin.ErrInvalid, admin.ErrConflict, admin.ErrUnavailable}

func newErrorAnswer(ref uint64, err error) *answerMessage {
	a := &answerMessage{Ref: ref, Error: err.Error()}
	for _, class := range errorClasses {
		if errors.Is(err, class) {
			a.Class = class.Error()
		}
	}
	return a
}

// unpack returns the encoded response that the message carries, or its error.
func (a *answerMessage) unpack() (response []byte, err error) {
	if a.Error == "" {
		return a.Body, nil
	}

	for _, class := range errorClasses {
		if class.Error() == a.Class {
			return nil, fmt.Errorf("%w: %s", class, strings.TrimPrefix(a.Error, a.Class+": "))
		}
	}
	return nil, errors.New(a.Error)
}

// runHandler handles a query about this node.
func (p *peers) runHandler(ctx context.Context, q *queryMessage) *answerMessage {
	handle := queryHandlers[q.Name]
	if handle == nil {
		err := fmt.Errorf("%w: this node does not know the query %.80q: do the nodes have different versions?", admin.ErrInvalid, q.Name)
		return newErrorAnswer(q.Ref, err)
	}

	response, err := handle(p.service, ctx, q.Request)
	if err != nil {
		return newErrorAnswer(q.Ref, err)
	}

	body, err := encodeResponse(response)
	if err != nil {
		return newErrorAnswer(q.Ref, err)
	}
	return &answerMessage{Ref: q.Ref, Body: body}
}

// decodeQuery returns nil if not even the query's Ref can be read, because no response could reach the caller. If only the rest is
// malformed, the query has no name, and gets an error as its response.
func decodeQuery(payload []byte) *queryMessage {
	var q queryMessage
	if envelope.Unmarshal(payload, &q) == nil {
		return &q
	}
	envelope.UnknownPayloads.Add(1)

	var header struct {
		Ref uint64 `msgpack:"ref"`
	}
	if envelope.Unmarshal(payload, &header) != nil {
		return nil
	}
	return &queryMessage{Ref: header.Ref}
}

// serveQuery handles a query of another node. It is called on the link's goroutine, so it does the work on another one.
func (p *peers) serveQuery(from envelope.NodeID, payload []byte) {
	q := decodeQuery(payload)
	if q == nil || !wait.TrySignal(p.incomingSlots) {
		return // the caller times out
	}

	p.service.opt.Go(func() {
		defer func() { <-p.incomingSlots }()
		ctx, cancel := context.WithTimeout(p.service.ctx, queryTimeout)
		defer cancel()

		answer := p.runHandler(ctx, q)
		_ = p.service.router.ToNode(from, envelope.Pack("", answer)) // if this fails, the caller times out
	})
}

// dispatchAnswer passes a response to the goroutine that waits for it. A late response is dropped.
func (p *peers) dispatchAnswer(a *answerMessage) {
	if answered, ok := p.pending.LoadAndDelete(a.Ref); ok {
		answered.(chan *answerMessage) <- a
	}
}
