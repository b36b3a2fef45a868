package ops

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"sync"
	"time"

	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// queryTimeout is how long a node may take to respond to a query.
const queryTimeout = 2 * time.Second

// query is something that one node can ask another one, or itself. Each is declared in the file of its handler.
//
// The names of the queries and the field names of their requests (msgpack) and responses (see encodeResponse) are on the wire. During an
// upgrade, gamed check needs the responses of older nodes, so add fields but do not rename them.
type query[Request validator, Response any] struct{ name string }

// validator is the request of a query. The receiving node decodes and validates it, so a handler never sees an invalid one.
type validator interface{ validate() error }

// queryHandlers has the handler of each query, by the query's name. Only newQuery writes it, when the program starts.
var queryHandlers = map[string]func(s *Service, ctx context.Context, request []byte) (response any, err error){}

// newQuery declares a query, and registers its handler.
func newQuery[Request validator, Response any](
	name string, handle func(*Service, context.Context, Request) (Response, error),
) query[Request, Response] {
	if queryHandlers[name] != nil {
		panic("ops: two queries are called " + name)
	}

	queryHandlers[name] = func(s *Service, ctx context.Context, encoded []byte) (any, error) {
		request, err := decodeRequest[Request](encoded)
		if err != nil {
			return nil, fmt.Errorf("%w: query %s: %w", admin.ErrInvalid, name, err)
		}
		return handle(s, ctx, request)
	}
	return query[Request, Response]{name: name}
}

func decodeRequest[Request validator](encoded []byte) (request Request, err error) {
	if err := envelope.Unmarshal(encoded, &request); err != nil {
		return request, err
	}
	return request, request.validate()
}

// encodeResponse returns JSON, except for the page of a backup. That is JSON already, and too large to encode it again.
func encodeResponse(response any) ([]byte, error) {
	if page, ok := response.(backupPage); ok {
		return envelope.Marshal(&page), nil
	}
	return json.Marshal(response)
}

func decodeResponse(body []byte, response any) error {
	if page, ok := response.(*backupPage); ok {
		return envelope.Unmarshal(body, page)
	}
	return json.Unmarshal(body, response)
}

// ask sends the query to a node, which may be this one, and waits for the response until ctx is done.
func (q query[Request, Response]) ask(ctx context.Context, s *Service, node shard.NodeID, request Request) (Response, error) {
	var response, zero Response
	body, err := s.peers.roundTrip(ctx, node, q.name, envelope.Marshal(&request))
	if err != nil {
		return zero, err
	}

	if err := decodeResponse(body, &response); err != nil {
		return zero, fmt.Errorf("answer of a node: %w", err)
	}
	return response, nil
}

// askEach queries the nodes concurrently. It returns their responses and errors in the order of the nodes. A node without a name is not
// asked, and has neither.
func (q query[Request, Response]) askEach(ctx context.Context, s *Service, nodes []shard.NodeID, request Request) ([]Response, []error) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	responses := make([]Response, len(nodes))
	errs := make([]error, len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		if node.Name != "" {
			wg.Go(func() { responses[i], errs[i] = q.ask(ctx, s, node, request) })
		}
	}

	wg.Wait()
	return responses, errs
}

// askByName asks the live node of this name.
func (q query[Request, Response]) askByName(ctx context.Context, s *Service, node string, request Request) (response Response, err error) {
	nodes, err := s.liveNodes(node)
	if err != nil {
		return response, err
	}
	return q.ask(ctx, s, nodes[0], request)
}

// askOwner asks the node that owns key. While the response is "unavailable", it retries until ctx is done, because the partition may be
// getting a new owner. The request must therefore be idempotent.
func (q query[Request, Response]) askOwner(ctx context.Context, s *Service, key string, request Request) (response Response, err error) {
	if err := validateKey(key); err != nil {
		return response, fmt.Errorf("%w: %w", admin.ErrInvalid, err)
	}

	for reason := error(nil); ; {
		err = fmt.Errorf("%w: nobody owns the partition of this player or room now: see gamed check", admin.ErrUnavailable)
		if owner, ok := s.router.Table().OwnerOf(shard.PartitionOf(key)); ok {
			asking, stop := context.WithTimeout(ctx, queryTimeout+queryTimeout/8) // the owner's reason for a timeout must still arrive
			response, err = q.ask(asking, s, owner, request)
			stop()
		}
		if !errors.Is(err, admin.ErrUnavailable) {
			return response, err
		}

		if ctx.Err() == nil || reason == nil {
			reason = err
		}
		if !wait.Sleep(ctx, 50*time.Millisecond) {
			return response, reason
		}
	}
}
