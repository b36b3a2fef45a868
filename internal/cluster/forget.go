package cluster

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/cluster/consensus"
	"gamed/internal/shard"
	"gamed/internal/store"
	"gamed/protocol"
)

// Errors of Forget and Decommission.
var (
	ErrLive       = errors.New("the node is reachable")
	ErrUnknown    = errors.New("no such node is missing or dead")
	ErrLastMember = errors.New("it is the last remaining member")
)

const forgetTimeout = 8 * time.Second

// Forget forcibly removes a missing or dead node from the whole cluster:
//
//   - Partitions that only this node had resume from an older state, or start empty.
//   - The cluster is no longer degraded because of it.
//   - The node is no longer listed.
//
// Any node can be asked. Forget waits up to 8 s, until a suspect node is considered dead and the leader has made the new table.
// ErrLive: the node is alive, so drain it instead. ErrUnknown: no missing or dead node has this name.
func (c *Cluster) Forget(ctx context.Context, name string) error {
	if !protocol.ValidPlayer(name) {
		return fmt.Errorf("node %q: %w", name, ErrUnknown)
	}

	state := func() (s string) {
		for _, m := range c.Members() {
			if m.Node.Name == name && (s == "" || m.State != stateDead.String()) { // dead processes of a node may be listed beside one that is alive
				s = m.State
			}
		}
		return s
	}

	ctx, cancel := context.WithTimeout(ctx, forgetTimeout)
	defer cancel()

	for state() == stateSuspect.String() && ctx.Err() == nil { // it may have been killed a moment ago: gossip needs seconds to notice
		wait.Sleep(ctx, pollInterval)
	}

	now := state()
	dead := now == stateDead.String()
	if now != "" && !dead && !c.isListedAsMissing(name) { // a live node may be waiting for the removal of its old member
		return fmt.Errorf("forget %s: %w (node %s reports it as %s); gamed node decommission removes it without a loss",
			name, ErrLive, c.self.Name, now)
	}
	if !dead && !c.isListedAsMissing(name) {
		return fmt.Errorf("forget %s: %w", name, ErrUnknown)
	}

	c.Submit(consensus.Forget{Name: name})
	for c.isListedAsMissing(name) || state() == stateDead.String() {
		wait.Sleep(ctx, pollInterval)
		if ctx.Err() != nil {
			return fmt.Errorf("forget %s: the leader has not done it yet. That needs a majority of the voters: without one, "+
				"see gamed cluster recover: %w",
				name, ctx.Err())
		}
	}
	return nil
}

// Decommission gracefully removes a member, which hands off its partitions and its vote permanently. It leaves the table when it has
// neither, and is not running. Unlike Forget, it loses nothing: a member that is down stays until other nodes hold all its partitions.
//
// Any node can be asked. Decommission waits up to 8 s for the table that records the request, not for the partitions to move. ErrUnknown:
// the table does not list this name. ErrLastMember: no other member would be left.
func (c *Cluster) Decommission(ctx context.Context, name string) error {
	t := c.agreed.Load()
	stays := func(m shard.Member) bool { return m.Node.Name != name && !m.IsLeaving() }
	switch {
	case t.MemberByName(name) == nil:
		return fmt.Errorf("decommission %q: %w", name, ErrUnknown)
	case !slices.ContainsFunc(t.Members, stays):
		return fmt.Errorf("decommission %s: %w", name, ErrLastMember)
	}

	ctx, cancel := context.WithTimeout(ctx, forgetTimeout)
	defer cancel()

	c.Submit(consensus.Decommission{Name: name})
	for {
		if m := c.agreed.Load().MemberByName(name); m == nil || m.Absence == shard.Decommissioned {
			return nil
		}
		if !wait.Sleep(ctx, pollInterval) {
			return fmt.Errorf("decommission %s: the leader has not done it yet. That needs a majority of the voters: %w", name, ctx.Err())
		}
	}
}

// isListedAsMissing reports whether the agreed partition table lists a member with this name that is not up.
func (c *Cluster) isListedAsMissing(name string) bool {
	return slices.ContainsFunc(c.agreed.Load().Missing, func(m shard.Missing) bool { return m.ID.Name == name })
}

// forgetDeadMember removes a dead node from the member list after an operator has forcibly removed it with Forget.
func (l *eventLoop) forgetDeadMember(name string) {
	maps.DeleteFunc(l.members, func(id shard.NodeID, m *peerProcess) bool { return id.Name == name && m.state == stateDead })
}

// ErrMajority means that a recovery was rejected because the cluster still has a majority.
var ErrMajority = errors.New("the cluster has a majority of its voters, so there is nothing to recover")

// Recovery describes what a recovery at this node would do.
type Recovery struct {
	Staying, GivenUp []string // names of nodes
	Orphans          int      // partitions that none of the staying nodes holds
	Store            store.Kind
}

// Recovery returns what Recover would do now, or ErrMajority.
func (c *Cluster) Recovery() (Recovery, error) {
	t := c.agreed.Load()
	status := c.Status()
	if t.Term != 0 && status.HasQuorum {
		return Recovery{}, explainMajority(status.Leader)
	}

	r := Recovery{Staying: []string{c.self.Name}, Store: c.opt.Store}
	for _, id := range status.Peers {
		r.Staying = append(r.Staying, id.Name)
	}

	slices.Sort(r.Staying)
	stays := func(m *shard.Member) bool { return slices.Contains(r.Staying, m.Node.Name) }
	for _, m := range t.Members {
		if !stays(&m) {
			r.GivenUp = append(r.GivenUp, m.Node.Name)
		}
	}

	for _, line := range &t.Assignments {
		if !slices.ContainsFunc(line.Replicas, func(s shard.Replica) bool { return s.IsHolder() && stays(t.Member(s.Member)) }) {
			r.Orphans++
		}
	}
	return r, nil
}

// explainMajority returns ErrMajority. A voter whose disk hangs counts for the majority, because it may go on at any moment.
func explainMajority(leader string) error {
	if leader != "" {
		return ErrMajority
	}
	return fmt.Errorf("%w. But it has no leader. If that lasts, gamed check names a voter that cannot write to its disk: "+
		"repair that disk, or stop that node and recover then", ErrMajority)
}

// Recover makes the reachable nodes continue as a new cluster, and removes all others. It does not wait for completion.
func (c *Cluster) Recover() error {
	_, err := c.Recovery()
	if err == nil {
		c.Submit(consensus.Recover{})
	}
	return err
}
