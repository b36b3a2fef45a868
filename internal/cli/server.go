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

// NodeOptions returns the options for a node of this program.
func (p Program) NodeOptions(settings config.Config, log *slog.Logger) node.Options {
	return node.Options{Config: settings, Version: version(), Log: log,
		Games: p.Games, Routes: p.Routes, Metrics: p.Metrics, CheckToken: p.CheckToken}
}
