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

	"gamed/internal/admin"
	"gamed/internal/base/wait"
)

// NodeView is how one node sees the cluster at one moment.
type NodeView struct {
	Node  string
	Ready string // why the node accepts no players; "": it does
	// Degraded reports whether the node warns its players that the cluster is degraded.
	Degraded bool
	Linked   []string // members whose links work, including the node itself
	Leader   string   // Raft's leader; "": the node knows none
	Voters   []string // including the leader
	Term     uint64
	Hash     string   // hash of the node's table
	Owner    []string // owner of each partition; "": none
	Copy     []string
	Full     bool  // every partition is on the nodes that should have it
	Err      error // why the node did not respond
}

// FetchViews asks these nodes how they see the cluster, all at the same time.
func (n *Nodes) FetchViews(ctx context.Context, names ...string) []NodeView {
	views := make([]NodeView, len(names))
	var all sync.WaitGroup
	for i, name := range names {
		all.Go(func() { views[i] = n.fetchView(ctx, name) })
	}
	all.Wait()
	return views
}

func (n *Nodes) fetchView(ctx context.Context, node string) NodeView {
	view := NodeView{Node: node}
	client := n.Admin(node)
	ready, err := admin.GetReadiness.Call(ctx, client, admin.None{})
	if err != nil {
		return NodeView{Node: node, Ready: err.Error(), Err: fmt.Errorf("ask node %s: %w", node, err)}
	}
	if !ready.Ready {
		view.Ready = "not ready: " + strings.Join(ready.Reasons, "; ")
	}

	stats, statsErr := admin.GetStats.Call(ctx, client, admin.None{})
	members, membersErr := admin.ListMembers.Call(ctx, client, admin.None{})
	table, tableErr := admin.GetTable.Call(ctx, client, admin.None{})
	if err := cmp.Or(statsErr, membersErr, tableErr); err != nil {
		view.Err = fmt.Errorf("ask node %s: %w", node, err)
		return view
	}

	for _, m := range members {
		if m.Role == "leader" {
			view.Leader = m.Node
		}
		if m.Role == "leader" || m.Role == "voter" {
			view.Voters = append(view.Voters, m.Node)
		}
		if m.State == "alive" || m.State == "draining" {
			view.Linked = append(view.Linked, m.Node)
		}
	}

	view.Degraded = stats.Degraded
	view.Term = table.Term
	view.Hash = table.Hash
	view.Full = table.Full

	for _, p := range table.Partitions {
		copyNode := ""
		if all := slices.Concat(p.Copies, p.Filling); len(all) > 0 {
			copyNode = all[0]
		}
		view.Owner = append(view.Owner, p.Owner)
		view.Copy = append(view.Copy, copyNode)
	}
	return view
}

// CheckMeshed checks that these nodes are linked to each other and to no other node. The error says what is wrong.
func CheckMeshed(views []NodeView) error {
	for _, view := range views {
		if view.Err != nil {
			return view.Err
		}
		for _, other := range views {
			if !slices.Contains(view.Linked, other.Node) {
				return fmt.Errorf("node %s is not linked to %s, only to %v", view.Node, other.Node, view.Linked)
			}
		}
		if len(view.Linked) != len(views) {
			return fmt.Errorf("node %s is linked to %v", view.Node, view.Linked)
		}
	}
	return nil
}

// CheckSameTable checks that these nodes have the same table, and that one of them owns each partition. The error says what is wrong.
func CheckSameTable(views []NodeView) error {
	for _, s := range views {
		if s.Err != nil {
			return s.Err
		}
		if s.Hash != views[0].Hash {
			return fmt.Errorf("the nodes' partition tables differ: node %s has term %d, node %s has term %d",
				views[0].Node, views[0].Term, s.Node, s.Term)
		}
	}
	return checkPartitionHolders(views, false)
}

// CheckHealthy checks the same as CheckMeshed and CheckSameTable. In addition, all nodes must accept players, and each partition must have
// a copy among these nodes, if there is more than one.
func CheckHealthy(views []NodeView) error {
	if err := CheckMeshed(views); err != nil {
		return err
	}
	if err := CheckSameTable(views); err != nil {
		return err
	}

	for _, view := range views {
		if view.Ready != "" {
			return fmt.Errorf("node %s is not ready: %s", view.Node, view.Ready)
		}
		if !view.Full {
			return fmt.Errorf("the table of node %s shows that partitions are still moving", view.Node)
		}
	}
	return checkPartitionHolders(views, len(views) > 1)
}

// checkPartitionHolders checks, in the first node's table, that each partition has its owner among these nodes. If withCopies is set, its
// first copy must be on another one of them.
func checkPartitionHolders(views []NodeView, withCopies bool) error {
	isAmongNodes := func(name string) bool {
		return slices.ContainsFunc(views, func(s NodeView) bool { return s.Node == name })
	}
	if len(views) == 0 {
		return errors.New("no node is running")
	}

	t := views[0]
	if len(t.Owner) == 0 {
		return fmt.Errorf("node %s has an empty partition table", t.Node)
	}

	for i := range t.Owner {
		if !isAmongNodes(t.Owner[i]) || withCopies && (!isAmongNodes(t.Copy[i]) || t.Copy[i] == t.Owner[i]) {
			return fmt.Errorf("partition %d is missing a running owner, or a copy on another running node: owner %q, copy %q",
				i, t.Owner[i], t.Copy[i])
		}
	}
	return nil
}

// Await polls these nodes until cond returns nil. It returns how long that took.
func (n *Nodes) Await(
	ctx context.Context,
	limit time.Duration,
	cond func([]NodeView) error,
	names ...string,
) (took time.Duration, err error) {
	began := time.Now()
	if err := wait.Poll(ctx, limit, func() error { return cond(n.FetchViews(ctx, names...)) }); err != nil {
		return time.Since(began), fmt.Errorf("nodes %s, timed out after %v: %w", strings.Join(names, " "), limit, err)
	}
	return time.Since(began), nil
}

// AwaitHealthy waits until the cluster is healthy: all running nodes accept players, know each other and have the same table, and every
// partition has an owner and a copy among them.
func (n *Nodes) AwaitHealthy(ctx context.Context, limit time.Duration) error {
	if _, err := n.Await(ctx, limit, CheckHealthy, n.Alive()...); err != nil {
		return fmt.Errorf("wait for the cluster to converge: %w", err)
	}
	return nil
}
