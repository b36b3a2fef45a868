package admin

import (
	"context"
	"time"

	"gamed/internal/base/wait"
)

// An operator often opens the console after something has happened. So each node keeps a few statistics of all nodes for the last hour. 720
// samples of 20 nodes take 1 MiB.
const (
	historyEvery = 5 * time.Second
	maxSamples   = 720
)

// Sample contains the statistics of all nodes at one moment.
type Sample struct {
	Time  time.Time    `json:"time"`
	Nodes []SampleNode `json:"nodes"`
}

// SampleNode contains the statistics of one node in a Sample. Rates are per second, since the previous sample.
type SampleNode struct {
	Node     string  `json:"node"`
	Messages float64 `json:"messages"`
	Failing  float64 `json:"failing"`
	Sessions int     `json:"sessions"`
	Latency  float64 `json:"latency_ms"`
}

// sampleStatsPeriodically records samples until ctx is done.
func (s *Server) sampleStatsPeriodically(ctx context.Context) {
	before := s.opt.Source.Stats()
	for range wait.Ticks(ctx, historyEvery) {
		now := s.opt.Source.Stats()
		kept := *s.history.Load()
		kept = append(kept[max(len(kept)+1-maxSamples, 0):], sampleBetween(before, now)) // readers of the old slice see no change
		s.history.Store(&kept)
		before = now
	}
}

// sampleBetween makes a sample from two readings. If a counter has become smaller, the node was restarted in between.
func sampleBetween(before, now Stats) Sample {
	out := Sample{Time: now.Time, Nodes: []SampleNode{}}
	seconds := now.Time.Sub(before.Time).Seconds()
	previous := map[string]NodeStats{}
	for _, n := range before.Nodes {
		previous[n.Node] = n
	}

	for _, n := range now.Nodes {
		if n.State == "dead" || n.Error != "" {
			continue
		}
		x := SampleNode{Node: n.Node, Sessions: n.Sessions, Latency: n.LatencyMS}
		if b, ok := previous[n.Node]; ok && seconds > 0 && n.Calls >= b.Calls && n.Pushes >= b.Pushes && n.Failed >= b.Failed && b.Error == "" {
			x.Messages = float64(n.Calls-b.Calls+n.Pushes-b.Pushes) / seconds
			x.Failing = float64(n.Failed-b.Failed) / seconds
		}
		out.Nodes = append(out.Nodes, x)
	}
	return out
}
