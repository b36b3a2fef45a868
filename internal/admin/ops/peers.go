package ops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"gamed/internal/admin"
	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/wait"
)

// peers asks other nodes for what the admin port shows, and answers their questions. It is not on any hot path.
type peers struct {
	service         *Service
	asking, serving chan struct{} // one element for each open question of this node, and of other nodes
	lastRef         atomic.Uint64
	open            sync.Map // chan answer by ref
}

// maxQueries is how many questions of other nodes this node works on at a time. It is also how many of its own questions may be open.
const maxQueries = 256

func newPeers(s *Service) *peers {
	return &peers{service: s, asking: make(chan struct{}, maxQueries), serving: make(chan struct{}, maxQueries)}
}

// ask sends a question to a node, which may be this one, and decodes the answer into out.
func (p *peers) ask(ctx context.Context, to shard.NodeID, what string, arg string, out any) error {
	if to == p.service.router.Self() {
		return p.result(p.answer(ctx, what, arg), out)
	}
	if !wait.Offer(p.asking) {
		return fmt.Errorf("%w: too many questions are open", admin.ErrUnavailable)
	}
	defer func() { <-p.asking }()

	ref := p.lastRef.Add(1)
	ch := make(chan answer, 1)
	p.open.Store(ref, ch)
	defer p.open.Delete(ref)

	if err := p.service.router.ToNode(to, envelope.Pack("", &query{Ref: ref, What: what, Arg: arg})); err != nil {
		return fmt.Errorf("%w: node %s: %w", admin.ErrUnavailable, to.Name, err)
	}

	select {
	case a := <-ch:
		return p.result(a, out)
	case <-ctx.Done():
		return fmt.Errorf("%w: node %s did not answer", admin.ErrUnavailable, to.Name)
	}
}

// result decodes an answer into out, or returns the error in it.
func (p *peers) result(a answer, out any) error {
	if a.Error != "" {
		for _, k := range kinds {
			if k.Error() == a.Class {
				return fmt.Errorf("%w: %s", k, strings.TrimPrefix(a.Error, a.Class+": "))
			}
		}
		return errors.New(a.Error)
	}

	if out == nil {
		return nil
	}
	if err := json.Unmarshal(a.Body, out); err != nil {
		return fmt.Errorf("answer of a node: %w", err)
	}
	return nil
}

// kinds are the errors that keep their meaning on the way between nodes.
var kinds = []error{admin.ErrNotFound, admin.ErrInvalid, admin.ErrConflict, admin.ErrUnavailable}

// answer answers a question about this node.
func (p *peers) answer(ctx context.Context, what, arg string) answer {
	v, err := p.service.query(ctx, what, arg)
	if err == nil {
		var body []byte
		if body, err = json.Marshal(v); err == nil {
			return answer{Body: body}
		}
	}

	a := answer{Error: err.Error()}
	for _, k := range kinds {
		if errors.Is(err, k) {
			a.Class = k.Error()
		}
	}
	return a
}

// serve answers a question of another node. It is called on the link's goroutine, so it does the work on another one.
func (p *peers) serve(from envelope.NodeID, q *query) {
	if !wait.Offer(p.serving) {
		return // too many questions: the node that asks runs into its timeout
	}

	p.service.opt.Go(func() {
		defer func() { <-p.serving }()
		ctx, cancel := context.WithTimeout(p.service.ctx, queryTimeout)
		defer cancel()
		a := p.answer(ctx, q.What, q.Arg)
		a.Ref = q.Ref
		_ = p.service.router.ToNode(from, envelope.Pack("", &a)) // if this fails, the node that asks runs into its timeout
	})
}

// answered gives an answer to the goroutine that waits for it. If it came too late, nobody waits, and it is dropped.
func (p *peers) answered(a *answer) {
	if ch, ok := p.open.LoadAndDelete(a.Ref); ok {
		ch.(chan answer) <- *a
	}
}
