package cli

import (
	"context"

	"gamed/internal/node"
)

// StartNode creates a real node. When it returns, the node's ports are open.
func StartNode(o NodeOptions) (Server, error) {
	p := o.Program
	n, err := node.New(node.Options{Config: o.Config, Version: version(), Log: o.Log, LogDropped: o.LogDropped,
		Games: p.Games, Routes: p.Routes, Metrics: p.Metrics, CheckToken: p.CheckToken})
	if err != nil {
		return nil, err
	}
	return realNode{n}, nil
}

type realNode struct{ *node.Node }

// Addrs implements server.
func (n realNode) Addrs() Addrs {
	a := n.Node.Addrs()
	return Addrs{Node: a.Node, Players: a.Players, Mesh: a.Mesh, Gossip: a.Gossip, Admin: a.Admin}
}

// Cut implements server.
func (n realNode) Cut(name string, on bool) { n.Cluster().Cut(name, on) }

// Forget implements server.
func (n realNode) Forget(ctx context.Context, name string) error {
	return n.Cluster().Forget(ctx, name)
}

// View implements server.
func (n realNode) View() View {
	t := n.Cluster().Table()
	v := View{Term: t.Term, Hash: t.Hash(), Owned: map[string]int{}, Owner: make([]string, len(t.Owner)), Degraded: t.Degraded()}
	for _, m := range t.Missing {
		v.Missing = append(v.Missing, m.ID.Name)
	}
	for part := range t.Owner {
		if owner, ok := t.OwnerOf(uint16(part)); ok {
			v.Owned[owner.Name]++
			v.Owner[part] = owner.Name
		}
		if len(t.CopiesOf(uint16(part))) > 0 {
			v.Copied++
		}
	}
	return v
}
