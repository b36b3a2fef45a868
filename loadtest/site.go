package loadtest

import (
	"context"
	"log/slog"
)

// Site says where a scenario is played, by how many players, and with which load. It is what all scenarios have in common.
type Site struct {
	Nodes   *Nodes   // the cluster to play on, or
	Addrs   []string // players' addresses of a cluster that is running already
	Players int
	Load    Load
	Seed    uint64 // seed of the players' random choices; 0: random

	Faults *Faults      // what is done to the nodes while the players play; nil: nothing
	Logger *slog.Logger // nil: silent
}

// First returns how many players the generators before this one have. Add it to a Visitor's number to get one that no other process has.
func (s *Site) First() int { return s.Load.generator.first() }

// Trouble runs the faults, in the form that the scenarios want. It is nil when there are none.
func (s *Site) Trouble() func(context.Context) error {
	if s.Faults == nil {
		return nil
	}
	return func(ctx context.Context) error { return s.Faults.Run(ctx, nil) }
}

// Forks returns the function for ChatOptions.Forks. It is nil when no fault splits the cluster.
func (s *Site) Forks() func() []Span {
	if s.Faults == nil || !s.Faults.Splits() {
		return nil
	}
	return s.Faults.Spans
}
