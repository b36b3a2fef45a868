package node

import "gamed/internal/admin"

// Limits implements admin.Source.
func (s source) Limits() []admin.Limit {
	out := []admin.Limit{{Name: "memory_bytes", Limit: int64(s.n.memory.limit), Used: int64(s.n.memory.now.Load())}}
	for _, l := range s.n.listener.Limits() {
		out = append(out, admin.Limit(l))
	}
	return out
}

// findings returns the problems of this node that other nodes cannot see.
func (n *Node) findings() []admin.Finding {
	var notReady []string
	if !n.draining.Load() { // the others see a drain themselves
		_, notReady = n.Ready()
	}
	return admin.JudgeNode(notReady, n.stored.Problems(), source{n}.Limits())
}
