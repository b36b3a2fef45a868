package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"gamed/internal/wait"
)

// Sight is how one node sees the cluster at one moment.
type Sight struct {
	Node  string
	Ready string // why the node accepts no players; "": it does
	// Degraded reports whether the node warns its players that the cluster is degraded.
	Degraded bool
	Linked   []string // members whose links work, including the node itself
	Leader   string   // Raft's leader; "": the node knows none
	Voters   []string // with the leader
	Term     uint64
	Hash     string   // hash of the node's table
	Owner    []string // owner of each partition; "": none
	Copy     []string
	Full     bool  // every partition is on the nodes that should have it
	Err      error // why the node did not answer
}

// Look asks these nodes how they see the cluster, all at the same time.
func (n *Nodes) Look(ctx context.Context, names ...string) []Sight {
	sights := make([]Sight, len(names))
	var all sync.WaitGroup
	for i, name := range names {
		all.Go(func() { sights[i] = n.look(ctx, name) })
	}
	all.Wait()
	return sights
}

func (n *Nodes) look(ctx context.Context, name string) Sight {
	s := Sight{Node: name}
	client := n.Admin(name)
	ready, err := client.Ready(ctx)
	if err != nil {
		return Sight{Node: name, Ready: err.Error(), Err: fmt.Errorf("ask node %s: %w", name, err)}
	}
	if !ready.Ready {
		s.Ready = "not ready: " + strings.Join(ready.Reasons, "; ")
	}

	stats, statsErr := client.Stats(ctx)
	members, membersErr := client.Members(ctx)
	table, tableErr := client.Table(ctx)
	if err := cmp.Or(statsErr, membersErr, tableErr); err != nil {
		s.Err = fmt.Errorf("ask node %s: %w", name, err)
		return s
	}

	for _, m := range members {
		if m.Role == "leader" {
			s.Leader = m.Node
		}
		if m.Role == "leader" || m.Role == "voter" {
			s.Voters = append(s.Voters, m.Node)
		}
		if m.State == "alive" || m.State == "draining" {
			s.Linked = append(s.Linked, m.Node)
		}
	}

	s.Degraded = stats.Degraded
	s.Term = table.Term
	s.Hash = table.Hash
	s.Full = table.Full

	for _, p := range table.Partitions {
		copyNode := ""
		if all := slices.Concat(p.Copies, p.Filling); len(all) > 0 {
			copyNode = all[0]
		}
		s.Owner = append(s.Owner, p.Owner)
		s.Copy = append(s.Copy, copyNode)
	}
	return s
}

// Meshed checks that these nodes are linked to each other and to no other node. The error says what is wrong.
func Meshed(sights []Sight) error {
	for _, s := range sights {
		if s.Err != nil {
			return s.Err
		}
		for _, other := range sights {
			if !slices.Contains(s.Linked, other.Node) {
				return fmt.Errorf("node %s is not linked to %s, only to %v", s.Node, other.Node, s.Linked)
			}
		}
		if len(s.Linked) != len(sights) {
			return fmt.Errorf("node %s is linked to %v", s.Node, s.Linked)
		}
	}
	return nil
}

// Single checks that these nodes have the same table, and that one of them owns each partition. The error says what is wrong.
func Single(sights []Sight) error {
	for _, s := range sights {
		if s.Err != nil {
			return s.Err
		}
		if s.Hash != sights[0].Hash {
			return fmt.Errorf("node %s has the table of term %d, node %s that of %d", sights[0].Node, sights[0].Term, s.Node, s.Term)
		}
	}
	return owned(sights, false)
}

// Full checks the same as Meshed and Single. In addition, all nodes must accept players, and each partition must have a copy among
// these nodes, if there is more than one.
func Full(sights []Sight) error {
	if err := Meshed(sights); err != nil {
		return err
	}
	if err := Single(sights); err != nil {
		return err
	}

	for _, s := range sights {
		if s.Ready != "" {
			return fmt.Errorf("node %s is not ready: %s", s.Node, s.Ready)
		}
		if !s.Full {
			return fmt.Errorf("by the table of node %s partitions still move", s.Node)
		}
	}
	return owned(sights, len(sights) > 1)
}

// owned checks the table of the first node.
func owned(sights []Sight, withCopies bool) error {
	here := func(name string) bool {
		return slices.ContainsFunc(sights, func(s Sight) bool { return s.Node == name })
	}
	if len(sights) == 0 {
		return errors.New("no node is running")
	}

	t := sights[0]
	if len(t.Owner) == 0 {
		return fmt.Errorf("node %s has an empty table", t.Node)
	}

	for i := range t.Owner {
		if !here(t.Owner[i]) || withCopies && (!here(t.Copy[i]) || t.Copy[i] == t.Owner[i]) {
			return fmt.Errorf("partition %d: owner %q, copy %q", i, t.Owner[i], t.Copy[i])
		}
	}
	return nil
}

// Await polls these nodes until cond returns nil. It returns how long that took.
func (n *Nodes) Await(ctx context.Context, limit time.Duration, cond func([]Sight) error, names ...string) (took time.Duration, err error) {
	began := time.Now()
	if err := wait.Poll(ctx, limit, func() error { return cond(n.Look(ctx, names...)) }); err != nil {
		return time.Since(began), fmt.Errorf("nodes %s, still after %v: %w", strings.Join(names, " "), limit, err)
	}
	return time.Since(began), nil
}

// Whole waits until the cluster is complete: all running nodes accept players, know each other and have the same table, and every
// partition has an owner and a copy among them.
func (n *Nodes) Whole(ctx context.Context, limit time.Duration) error {
	if _, err := n.Await(ctx, limit, Full, n.Alive()...); err != nil {
		return fmt.Errorf("wait for one whole cluster: %w", err)
	}
	return nil
}
