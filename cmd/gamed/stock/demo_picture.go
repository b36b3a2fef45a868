package stock

import (
	"fmt"
	"slices"
	"strings"

	"gamed/internal/shard"
)

// picture describes the demo's cluster at one moment. The difference between two pictures shows what a command has done.
type picture struct {
	owner []string          // owner of each partition; "" if no running node owns it
	bots  map[string]string // for each bot, the node that owns its session
	up    map[string]string // for each bot, the node that it is connected to
	lost  uint64            // sessions that have been lost so far
}

// picture describes the cluster by the table of the first of these nodes.
func (d *demo) picture(by []*demoNode) picture {
	p := picture{bots: map[string]string{}, up: map[string]string{}}
	if len(by) > 0 {
		p.owner = by[0].view().Owner
	}
	for _, b := range d.bots {
		if part := int(shard.PartitionOf("player/" + b.name)); part < len(p.owner) {
			p.bots[b.name] = p.owner[part]
		}
		p.up[b.name] = b.where()
		p.lost += b.lost.Load()
	}
	return p
}

// since returns the changes since an earlier picture: partitions with another owner, sessions on another node, and bots that are
// connected to another node.
func (p picture) since(before picture) (partitions, sessions, sockets int) {
	for i := range min(len(p.owner), len(before.owner)) {
		if p.owner[i] != before.owner[i] {
			partitions++
		}
	}
	for name, at := range p.bots {
		if before.bots[name] != at {
			sessions++
		}
		if before.up[name] != p.up[name] {
			sockets++
		}
	}
	return partitions, sessions, sockets
}

// held returns how many bots' sessions a node owns.
func (p picture) held(node string) (sessions int) {
	for _, at := range p.bots {
		if at == node {
			sessions++
		}
	}
	return sessions
}

// takers says which nodes have taken over a node's partitions, and how many each.
func (p picture) takers(before picture, node string) string {
	count := map[string]int{}
	for i, owner := range before.owner {
		if owner == node && i < len(p.owner) {
			count[p.owner[i]]++
		}
	}
	var parts []string
	for name, n := range count {
		if name == "" {
			name = "nobody"
		}
		parts = append(parts, fmt.Sprintf("%s %d", name, n))
	}
	slices.Sort(parts)
	return strings.Join(parts, ", ")
}

// served returns how many partitions have an owner.
func (p picture) served() (n int) {
	for _, owner := range p.owner {
		if owner != "" {
			n++
		}
	}
	return n
}

// both returns how many partitions have an owner in more than one picture. After a split, these are served by more than one side.
func both(sides []picture) (n int) {
	if len(sides) == 0 {
		return 0
	}
	for part := range sides[0].owner {
		owners := 0
		for _, p := range sides {
			if part < len(p.owner) && p.owner[part] != "" {
				owners++
			}
		}
		if owners > 1 {
			n++
		}
	}
	return n
}

// view is a summary of a node's table. Equal tables have equal hashes.
type view struct {
	Term     uint64
	Hash     uint64
	Owned    map[string]int // number of partitions of each node
	Owner    []string       // owner of each partition; "" if there is none
	Copied   int            // number of partitions with a copy
	Degraded bool
	Missing  []string // nodes that were in the table and are neither drained nor forgotten
}

func (n *demoNode) view() view {
	t := n.server.Cluster().Table()
	v := view{Term: t.Term, Hash: t.Hash(), Owned: map[string]int{}, Owner: make([]string, len(t.Owner)), Degraded: t.Degraded()}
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
