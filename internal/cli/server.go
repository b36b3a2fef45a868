package cli

import (
	"context"
	"log/slog"

	"gamed/internal/config"
	"gamed/internal/node"
)

// Server is what serve needs of a node.Node. Tests have their own.
type Server interface {
	Run(ctx context.Context) error
	Reload() error
	Kill()
	Addrs() node.Addrs
}

// firstLine is the first line that `gamed serve` prints.
type firstLine struct {
	Ready bool `json:"ready"`
	node.Addrs
}

// NodeOptions are the arguments of StartNode.
type NodeOptions struct {
	Config  config.Config
	Program Program
	Log     *slog.Logger

	LogDropped func() uint64 // returns how many log lines were lost; may be nil
}

// StartNode creates a real node. When it returns, the node's ports are open.
func StartNode(o NodeOptions) (*node.Node, error) {
	p := o.Program
	return node.New(node.Options{Config: o.Config, Version: version(), Log: o.Log, LogDropped: o.LogDropped,
		Games: p.Games, Routes: p.Routes, Metrics: p.Metrics, CheckToken: p.CheckToken})
}
