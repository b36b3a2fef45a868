package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/config"
	"gamed/internal/loadtest/cluster/netlab"
)

// Target is a cluster that faults can be injected into: [Nodes], [Compose] or [Demo].
type Target interface {
	Names() []string
	// AwaitHealthy waits until the running nodes are one cluster again.
	AwaitHealthy(ctx context.Context, limit time.Duration) error
	Close() error
	applyFault(ctx context.Context, s faultStep) error
}

const (
	// MaxFaults is the maximum number of faults in a schedule.
	MaxFaults       = 1000
	drainTimeout    = 2 * time.Minute
	recoveryTimeout = time.Minute // from the last fault until the cluster has recovered
)

// errDrain means that a drain failed. That is a defect of the cluster, not of the test, so it is reported and the test continues.
var errDrain = errors.New("a drain failed")

// Faults is a schedule of faults to inject while the players play.
type Faults struct {
	Nodes         Target
	OnFault       func(text string) // called for each fault when it happens
	OnNodeStarted func()            // called after a node was started

	// Run sets the fields below.
	Stuck       string    // why the nodes did not recover; "": they did
	SplitAt     time.Time // when the first network partition began; zero: there was none
	RecoveredAt time.Time // when the cluster was healthy again

	steps []faultStep
}

// faultStep is one fault.
type faultStep struct {
	at     time.Duration
	action string
	node   string
	length time.Duration // duration of a stop; 0: indefinite
	groups [][]string    // the sides of a split
}

// faultHelp says how faults are written.
const faultHelp = "want a list such as '10s:kill n2; 20s:start n2; 30s:split n1|n2,n3; 40s:heal; 50s:stop n3 8s; 60s:drain n1'"

// ParseFaults reads a list of TIME:ACTION, separated by semicolons. The actions are: kill NODE, start NODE, drain NODE (SIGTERM), stop NODE
// TIME (the process is paused for that long; without TIME it stays silent, like a machine without power), split NODE,…|NODE,… and heal.
func ParseFaults(text string) (*Faults, error) {
	f := &Faults{OnFault: func(string) {}, OnNodeStarted: func() {}}
	for item := range strings.SplitSeq(text, ";") {
		if strings.TrimSpace(item) == "" {
			continue
		}
		s, err := parseFaultStep(item)
		if err != nil {
			return nil, fmt.Errorf("fault %q: %w; %s", strings.TrimSpace(item), err, faultHelp)
		}
		f.steps = append(f.steps, s)
		if s.length > 0 {
			f.steps = append(f.steps, faultStep{at: s.at + s.length, action: "continue", node: s.node})
		}
	}

	if len(f.steps) > MaxFaults {
		return nil, fmt.Errorf("%d faults: want at most %d", len(f.steps), MaxFaults)
	}

	slices.SortStableFunc(f.steps, func(a, b faultStep) int { return int(a.at - b.at) })
	return f, nil
}

func parseFaultStep(text string) (s faultStep, err error) {
	at, command, _ := strings.Cut(text, ":")
	if s.at, err = config.ParseDuration(strings.TrimSpace(at)); err != nil || s.at < 0 {
		return s, errors.New("no time")
	}

	words := strings.Fields(command)
	if len(words) == 0 {
		return s, errors.New("no action")
	}

	s.action = words[0]
	switch n := len(words); {
	case s.action == "heal" && n == 1:
	case slices.Contains([]string{"kill", "start", "drain", "stop"}, s.action) && n == 2:
		s.node = words[1]
	case s.action == "stop" && n == 3:
		s.node = words[1]
		if s.length, err = config.ParseDuration(words[2]); err != nil || s.length <= 0 {
			return s, errors.New("stop needs a positive duration")
		}
	case s.action == "split" && n == 2 && strings.Contains(words[1], "|"):
		for group := range strings.SplitSeq(words[1], "|") {
			s.groups = append(s.groups, strings.Split(group, ","))
		}
	default:
		return s, errors.New("unknown action, or a wrong number of arguments")
	}
	return s, nil
}

// describe returns a human-readable description of the fault.
func (s faultStep) describe() string {
	switch {
	case s.length > 0:
		return fmt.Sprintf("stop %s %v", s.node, s.length)
	case s.action == "split":
		var groups []string
		for _, g := range s.groups {
			groups = append(groups, strings.Join(g, ","))
		}
		return "split " + strings.Join(groups, "|")
	}
	return strings.TrimSpace(s.action + " " + s.node)
}

// Has reports whether one of the faults is this action.
func (f *Faults) Has(action string) bool {
	return slices.ContainsFunc(f.steps, func(s faultStep) bool { return s.action == action })
}

// FirstAt returns the time of the first fault, and whether there is one. f may be nil.
func (f *Faults) FirstAt() (at time.Duration, ok bool) {
	if f == nil || len(f.steps) == 0 {
		return 0, false
	}
	return f.steps[0].at, true
}

// recopyTime is how long a cluster may need to replace the copies of a dead node.
const recopyTime = 5 * time.Second

// Schedule returns the time of each fault, in the order of Run. f may be nil.
func (f *Faults) Schedule() (times []time.Duration) {
	if f == nil {
		return nil
	}
	for _, s := range f.steps {
		times = append(times, s.at)
	}
	return times
}

// HasPowerCut reports whether the faults kill all replicas of some partitions: the only node, or two nodes at about the same time. f may be
// nil.
func (f *Faults) HasPowerCut(nodes int) bool {
	if f == nil {
		return false
	}

	var last *faultStep
	for i, s := range f.steps {
		if s.action != "kill" {
			continue
		}
		if nodes == 1 || last != nil && last.node != s.node && s.at-last.at < recopyTime {
			return true
		}
		last = &f.steps[i]
	}
	return false
}

// ResolveNodeNames replaces positions by the nodes' names: n2 or b is the second node in the list. So one schedule fits every cluster. It
// returns an error when a fault names a node that does not exist.
func (f *Faults) ResolveNodeNames(nodes []string) error {
	names := map[string]string{"": ""}
	for i, letter := range HostNames(len(nodes)) {
		names[letter], names[fmt.Sprint("n", i+1)] = nodes[i], nodes[i]
	}
	for _, name := range nodes {
		names[name] = name
	}

	for i := range f.steps {
		s := &f.steps[i]
		named := []*string{&s.node}
		for _, g := range s.groups {
			for n := range g {
				named = append(named, &g[n])
			}
		}
		for _, n := range named {
			name, known := names[*n]
			if !known {
				return fmt.Errorf("fault %q names an unknown node: the nodes are %s", s.describe(), strings.Join(nodes, ", "))
			}
			*n = name
		}
	}
	return nil
}

// Run injects each fault on schedule. Then it waits until the running nodes form one healthy cluster again. onKill is called for each
// killed node.
func (f *Faults) Run(ctx context.Context, onKill func(node string, at time.Time)) error {
	began := time.Now()
	for _, s := range f.steps {
		if !wait.Sleep(ctx, time.Until(began.Add(s.at))) {
			return ctx.Err()
		}

		f.OnFault(s.describe())
		at := time.Now()
		switch err := f.Nodes.applyFault(ctx, s); {
		case errors.Is(err, errDrain):
			f.Stuck = err.Error()
		case err != nil:
			return err
		case s.action == "kill":
			onKill(s.node, at)
		case s.action == "start":
			f.OnNodeStarted()
		case s.action == "split" && f.SplitAt.IsZero():
			f.SplitAt = at
		}
	}

	if err := f.Nodes.AwaitHealthy(ctx, recoveryTimeout); err != nil && ctx.Err() == nil {
		f.Stuck = err.Error()
	}

	f.RecoveredAt = time.Now()
	return nil
}

func (n *Nodes) applyFault(ctx context.Context, s faultStep) error {
	switch s.action {
	case "kill":
		_, err := n.Kill(s.node)
		return err
	case "start":
		return n.Start(ctx, s.node, StartOptions{})
	case "drain":
		code, took, err := n.Terminate(s.node, drainTimeout)
		if err == nil && code != 0 {
			return fmt.Errorf("%w: node %s exited after %v with exit code %d", errDrain, s.node, took, code)
		}
		return err
	case "stop":
		return n.Freeze(s.node)
	case "continue":
		return n.Thaw(s.node)
	}

	if n.opt.Lab == nil {
		return errors.New(s.action + ": the nodes have no network of their own; heal needs a split before it")
	}
	return n.opt.Lab.Cut(netlab.Split(s.groups...)...)
}
