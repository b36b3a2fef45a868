package ops

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/entity/handlers"
	"gamed/internal/shard"
)

var traceQuery = newQuery("trace", (*Service).handleTrace)

const (
	tracePollInterval = 100 * time.Millisecond
	maxTraceLines     = 4096 // lines buffered for the reader
)

// traceRequest asks a node to start or renew a trace, and to return the handler runs that it has traced since the last request.
type traceRequest struct {
	ID      uint64
	Subject string // a topic or a player's name
}

func (r traceRequest) validate() error {
	_, err := entityKeyOf(r.Subject)
	return err
}

type traceResponse struct {
	Records []handlers.Record
	Total   uint64
}

func (s *Service) handleTrace(_ context.Context, r traceRequest) (traceResponse, error) {
	records, total, err := s.core.Handlers.Traces.Poll(r.ID, r.Subject)
	return traceResponse{Records: records, Total: total}, wrapUnavailable(err)
}

// Trace implements admin.Source. It traces on all nodes, so that no message is missed when the entity moves to another node.
func (s *Service) Trace(ctx context.Context, topicOrPlayer string) (take func() []admin.TraceLine, err error) {
	if topicOrPlayer, err = s.resolveTopicOrPlayer(ctx, topicOrPlayer); err != nil {
		return nil, err
	}

	request := traceRequest{ID: rand.Uint64(), Subject: topicOrPlayer}
	if err := request.validate(); err != nil {
		return nil, err
	}
	if _, err := s.handleTrace(ctx, request); err != nil {
		return nil, err
	}

	t := &traceReader{}
	t.add(admin.TraceLine{Time: time.Now(), Text: "tracing " + topicOrPlayer})
	poll := func() {
		nodes := s.router.Table().Nodes
		responses, errs := traceQuery.askEach(ctx, s, nodes, request)
		t.merge(nodes, responses, errs)
	}
	poll()
	go func() {
		for s.ctx.Err() == nil && wait.Sleep(ctx, tracePollInterval) {
			poll()
		}
	}()
	return t.take, nil
}

// traceReader buffers the lines of all nodes for one operator.
type traceReader struct {
	nodes map[shard.NodeID]tracedNode // only merge uses it

	mu    sync.Mutex
	lines []admin.TraceLine
	lost  uint64
}

type tracedNode struct {
	total    uint64
	isSilent bool
}

func (t *traceReader) merge(nodes []shard.NodeID, responses []traceResponse, errs []error) {
	var lines []admin.TraceLine
	remark := func(node shard.NodeID, text string) {
		lines = append(lines, admin.TraceLine{Time: time.Now(), Node: node.Name, Text: "lines of node " + node.Name + " may be missing: " + text})
	}

	next := map[shard.NodeID]tracedNode{}
	for i, node := range nodes {
		before := t.nodes[node]
		if errs[i] != nil {
			next[node] = tracedNode{total: before.total, isSilent: true}
			if !before.isSilent {
				remark(node, errs[i].Error())
			}
			continue
		}

		next[node] = tracedNode{total: responses[i].Total}
		for _, r := range responses[i].Records {
			lines = append(lines, admin.TraceLine{Time: r.At, Node: node.Name, Topic: r.Topic, Player: r.Player, Handler: r.Handler,
				DurationMS: float64(r.Took) / float64(time.Millisecond), Result: string(r.Code), Text: r.Text, From: r.From})
		}
		if seen := before.total + uint64(len(responses[i].Records)); responses[i].Total > seen {
			lines = append(lines, lostLines(responses[i].Total-seen, "they came too fast"))
		}
	}
	for node, before := range t.nodes {
		if !before.isSilent && !slices.Contains(nodes, node) {
			remark(node, "it has left")
		}
	}

	t.nodes = next
	slices.SortStableFunc(lines, func(a, b admin.TraceLine) int { return a.Time.Compare(b.Time) })
	t.add(lines...)
}

func lostLines(count uint64, why string) admin.TraceLine {
	return admin.TraceLine{Time: time.Now(), Lost: count, Text: fmt.Sprintf("%d lines were lost: %s", count, why)}
}

func (t *traceReader) add(lines ...admin.TraceLine) {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, line := range lines {
		if len(t.lines) < maxTraceLines {
			t.lines = append(t.lines, line)
		} else {
			t.lost += max(line.Lost, 1)
		}
	}
}

func (t *traceReader) take() []admin.TraceLine {
	t.mu.Lock()
	defer t.mu.Unlock()

	lines := t.lines
	if t.lost > 0 {
		lines = append(lines, lostLines(t.lost, "the reader is too slow"))
	}
	t.lines = nil
	t.lost = 0
	return lines
}
