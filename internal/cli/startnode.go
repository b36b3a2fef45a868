package cli

import (
	"context"

	"gamed/internal/node"
)

// startNode creates a real node. When it returns, the node's ports are open.
func startNode(o nodeOptions) (server, error) {
	n, err := node.New(node.Options{Config: o.Config, Games: o.Games, Version: version(), Log: o.Log, LogDropped: o.LogDropped})
	if err != nil {
		return nil, err
	}
	return realNode{n}, nil
}

type realNode struct{ *node.Node }

// Addrs implements server.
func (n realNode) Addrs() addrs {
	a := n.Node.Addrs()
	return addrs{Node: a.Node, Players: a.Players, Mesh: a.Mesh, Gossip: a.Gossip, Admin: a.Admin}
}

// Cut implements server.
func (n realNode) Cut(name string, on bool) { n.Cluster().Cut(name, on) }

// Forget implements server.
func (n realNode) Forget(ctx context.Context, name string) error {
	return n.Cluster().Forget(ctx, name)
}

// View implements server.
func (n realNode) View() view {
	t := n.Cluster().Table()
	v := view{Term: t.Term, Hash: t.Hash, Owned: map[string]int{}, Owner: make([]string, len(t.Owner)), Degraded: t.Degraded(), Merging: !n.Cluster().Merged(t.Hash)}
	for _, m := range t.Missing {
		v.Missing = append(v.Missing, m.ID.Name)
	}
	for part := range t.Owner {
		if owner, ok := t.OwnerOf(uint16(part)); ok {
			v.Owned[owner.Name]++
			v.Owner[part] = owner.Name
		}
		if t.Copies[part].Len() > 0 {
			v.Copied++
		}
	}
	return v
}
