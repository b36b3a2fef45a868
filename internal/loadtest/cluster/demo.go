package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"gamed/internal/base/wait"
)

// Demo is a running `gamed demo`. It is a [Target]. Its nodes share one process, so none can be paused, and start adds a new node in place
// of the old one. The demo finishes one command before it takes the next. It is not safe for concurrent use.
type Demo struct {
	Addrs []string // players' addresses

	url     string
	names   []string
	numbers map[string]string // by name: the node's current number at the demo's prompt
	isSplit bool
}

// demoState is the demo's response to a command: its state before the command.
type demoState struct {
	Names, Addrs []string
	Whole        bool
}

// FindDemo asks the demo for its nodes. page is the address that the demo prints for browsers. The error is [ErrConnect].
func FindDemo(ctx context.Context, page string) (*Demo, error) {
	d := &Demo{url: strings.TrimSuffix(page, "/"), numbers: map[string]string{}}
	state, err := d.sendCommand(ctx, "")
	if err != nil {
		return nil, fmt.Errorf("%w to the demo at %s: %w", ErrConnect, page, err)
	}

	d.names = state.Names
	d.Addrs = state.Addrs
	for _, name := range d.names {
		d.numbers[name] = strings.TrimPrefix(name, "demo-")
	}
	return d, nil
}

// sendCommand gives a line to the demo's prompt. It returns when the demo has begun with it. An empty line only waits for the one before.
func (d *Demo) sendCommand(ctx context.Context, line string) (state demoState, err error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, d.url+"/command?line="+url.QueryEscape(line), http.NoBody)
	if err != nil {
		return state, err
	}

	req.Close = true
	resp, err := (&http.Client{Timeout: drainTimeout}).Do(req)
	if err != nil {
		return state, err
	}
	defer resp.Body.Close()

	if resp.StatusCode != http.StatusOK {
		text, _ := io.ReadAll(io.LimitReader(resp.Body, 200)) // the status says enough without it
		return state, fmt.Errorf("demo: %s: %s: %s", line, resp.Status, strings.TrimSpace(string(text)))
	}

	err = json.NewDecoder(resp.Body).Decode(&state)
	return state, err
}

// Names returns the nodes that ran when the demo was found.
func (d *Demo) Names() []string { return slices.Clone(d.names) }

func (d *Demo) applyFault(ctx context.Context, s faultStep) error {
	line := s.action + " " + d.numbers[s.node]
	switch s.action {
	case "start":
		if _, err := d.sendCommand(ctx, "add"); err != nil {
			return err
		}
		state, err := d.sendCommand(ctx, "")
		if n := len(state.Names); n > 0 {
			d.numbers[s.node] = strings.TrimPrefix(state.Names[n-1], "demo-")
		}
		return err
	case "split", "heal":
		var groups []string
		for _, g := range s.groups {
			group := ""
			for _, name := range g {
				group += d.numbers[name] + ","
			}
			groups = append(groups, group)
		}
		line = line + strings.Join(groups, "|")
		d.isSplit = len(groups) > 0
	}

	_, err := d.sendCommand(ctx, line)
	return err
}

// AwaitHealthy waits until the running nodes are ready and have the same table.
func (d *Demo) AwaitHealthy(ctx context.Context, limit time.Duration) error {
	return wait.Poll(ctx, limit, func() error {
		state, err := d.sendCommand(ctx, "")
		if err == nil && !state.Whole {
			return errors.New("the demo's nodes are not one cluster: type status at its prompt")
		}
		return err
	})
}

// Close heals any network partition that is still active.
func (d *Demo) Close() error {
	if !d.isSplit {
		return nil
	}
	return d.applyFault(context.Background(), faultStep{action: "heal"})
}
