package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"time"
)

// Locate returns the node that owns a key, such as "trivia/friday", and the node that has its first copy.
func (n *Nodes) Locate(ctx context.Context, key string) (owner, copyNode string, err error) {
	alive := n.Alive()
	if len(alive) == 0 {
		return "", "", fmt.Errorf("locate %s: no node runs", key)
	}
	var at struct {
		Owner           string
		Copies, Filling []string
	}
	err = n.Get(ctx, alive[0], "/api/v1/locate?key="+url.QueryEscape(key), &at)
	if all := append(at.Copies, at.Filling...); len(all) > 0 { // a filling node counts too: it will be a copy in a moment
		copyNode = all[0]
	}
	return at.Owner, copyNode, err
}

// Event is an entry of a node's event list.
type Event struct {
	Time time.Time `json:"time"`
	Kind string    `json:"kind"`
	Node string    `json:"node"`
	Text string    `json:"text"`
}

// Events returns the events that a node remembers, oldest first.
func (n *Nodes) Events(ctx context.Context, node string) ([]Event, error) {
	var list []Event
	err := n.Get(ctx, node, "/api/v1/events", &list)
	return list, err
}

// Drain moves everything away from a node, which keeps running. It returns when the node has started to do so.
func (n *Nodes) Drain(ctx context.Context, via, node string) error {
	return n.ask(ctx, http.MethodPost, via, "/api/v1/nodes/"+node+"/drain", nil, http.StatusAccepted)
}

// Get reads a page of a node's admin port into the value into. Any status except 200 is an error. With nil it checks only the status.
// A *string gets the text; for all other types the page must be JSON.
func (n *Nodes) Get(ctx context.Context, node, path string, into any) error {
	return n.ask(ctx, http.MethodGet, node, path, into, http.StatusOK)
}

func (n *Nodes) ask(ctx context.Context, method, node, path string, into any, status int) error {
	p := n.Process(node)
	if p == nil {
		return fmt.Errorf("there is no node %s", node)
	}
	got, body, err := p.Ask(ctx, method, path, "")
	if err != nil {
		return fmt.Errorf("ask node %s: %w", node, err)
	}
	if got != status {
		return fmt.Errorf("ask node %s: %s: status %d: %s", node, path, got, bytes.TrimSpace(body))
	}
	if into == nil {
		return nil
	}
	if text, isText := into.(*string); isText {
		*text = string(body)
		return nil
	}
	if err := json.Unmarshal(body, into); err != nil {
		return fmt.Errorf("ask node %s: %s: %w", node, path, err)
	}
	return nil
}
