package cli

import (
	"context"
	"log/slog"

	"gamed/internal/config"
)

// Server is a node as the commands see it. startNode returns a real one; tests have their own.
type Server interface {
	// Run serves until ctx ends and then drains the node, for at most the configured time. The error says why the node failed, or what
	// the drain could not finish.
	Run(ctx context.Context) error
	// Reload reads keys, certificates and tokens again. If a file is broken, the old secret stays in use.
	Reload() error
	// Kill ends the node as kill -9 would. Run then returns.
	Kill()
	Ready() (ok bool, reasons []string)
	Addrs() Addrs
	// Cut stops all traffic between this node and another one, or allows it again.
	Cut(name string, on bool)
	// Forget gives up a missing node.
	Forget(ctx context.Context, name string) error
	// View returns the table that the node has.
	View() View
}

// Addrs is the first line that `gamed serve` prints.
type Addrs struct {
	Ready   bool   `json:"ready"`
	Node    string `json:"node"`
	Players string `json:"players"`
	Mesh    string `json:"mesh"`
	Gossip  string `json:"gossip"`
	Admin   string `json:"admin"`
}

// View is a summary of a node's table. Equal tables have equal hashes.
type View struct {
	Term     uint64
	Hash     uint64
	Owned    map[string]int // number of partitions of each node
	Owner    []string       // owner of each partition; "" if there is none
	Copied   int            // number of partitions with a copy
	Degraded bool
	Missing  []string // nodes that were in the table and are neither drained nor forgotten
}

// NodeOptions are the arguments of startNode.
type NodeOptions struct {
	Config  config.Config
	Program Program
	Log     *slog.Logger

	LogDropped func() uint64 // returns how many log lines were lost; may be nil
}
