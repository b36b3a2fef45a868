package cluster

import (
	"context"
	"errors"
	"fmt"
	"os/exec"
	"slices"
	"strings"

	"gamed/internal/cli/subprocess"
)

// IslandName returns the name of the nth cluster that AddIsland starts, counted from 1. That cluster's nodes are named like those of the
// main cluster, with this name as a prefix.
func IslandName(n int) string { return fmt.Sprint("i", n) }

// AddIsland starts a separate cluster like this one, with --island, so that its players can take part in this cluster's show. Call Bridge
// to connect the two. n's Dial and Ports know the new cluster's nodes, and n's Close stops them.
func (n *Nodes) AddIsland(ctx context.Context) (*Nodes, error) {
	if n.opt.Lab != nil {
		return nil, errors.New("islands (additional clusters) run only on loopback, so they cannot be combined with network faults")
	}

	o := n.opt
	name := IslandName(len(n.islands) + 1)
	o.Names = n.Names()
	o.Args = append(slices.Clone(o.Args), "--cluster="+name, "--island")
	for i := range o.Names {
		o.Names[i] = name + o.Names[i]
	}

	island, err := StartNodes(ctx, o)
	if err == nil {
		n.islands = append(n.islands, island)
	}
	return island, err
}

// Bridge starts the process "gamed room bridge", which connects a cluster from AddIsland to this cluster's show in topic. The process
// exits when ctx is cancelled.
func (n *Nodes) Bridge(ctx context.Context, island *Nodes, topic string, flags ...string) (*exec.Cmd, error) {
	cmd := exec.CommandContext(ctx, n.opt.Binary, append([]string{"bridge", topic, "--hub-addr", strings.Join(n.playerPortAddrs(), ","),
		"--addr", strings.Join(island.playerPortAddrs(), ",")}, flags...)...)
	subprocess.KillWithParent(cmd)
	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start a bridge: %w", err)
	}
	go func() { _ = cmd.Wait() }() // a bridge that has exited shows in the results
	return cmd, nil
}
