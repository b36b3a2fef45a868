//go:build integration

package node

import (
	"fmt"
	"strings"
	"time"

	"gamed/internal/player"
	"gamed/internal/shard"
)

// dump summarizes a node's table, for debugging a failed test.
func (r *running) dump() string {
	var b strings.Builder
	t := r.router.Table()
	fmt.Fprintf(&b, "%s: table %d of %s with %d nodes, owns %d", r.name, t.Term, t.Cluster, len(t.Nodes), r.owns())
	return b.String()
}

func dumpKey(key string, nodes []*running) string {
	p := shard.PartitionOf(key)
	out := []string{fmt.Sprintf("%s is in partition %d", key, p)}
	for _, n := range nodes {
		o, _ := n.router.Table().OwnerOf(p)
		bk, _ := firstCopy(n.router.Table(), p)
		_ = n.core.Workers.WithEntitySync(key, time.Second, func(w *shard.Worker, e shard.Entity) {
			out = append(out, fmt.Sprintf("entity at %s: %T", n.name, e))
			if pe, ok := e.(*player.Entity); ok {
				out = append(out, fmt.Sprintf("%+v", pe.Status()))
			}
		})
		out = append(out, fmt.Sprintf("%s (owner %s, copy %s)", n.dump(), o.Name, bk.Name))
	}
	return strings.Join(out, "\n")
}
