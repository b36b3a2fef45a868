package cluster

import (
	"fmt"

	"gamed/internal/shard"
	"gamed/protocol"
)

const (
	maxNodes    = 1024    // in a table
	maxMissing  = 512     // in a table
	maxTerm     = 1 << 62 // larger than every term that a real cluster can reach
	tableFormat = 3
	tableFields = 11
)

// appendTable encodes a table. The result has about 12 KB.
func appendTable(dst []byte, t *shard.Table) []byte {
	dst = protocol.AppendArray(dst, tableFields)
	dst = protocol.AppendUint(dst, tableFormat)
	dst = protocol.AppendUint(dst, t.Term)
	dst = protocol.AppendStr(dst, t.Coordinator)
	dst = protocol.AppendUint(dst, t.Hash)
	dst = protocol.AppendArray(dst, 2*len(t.Nodes))
	for _, n := range t.Nodes {
		dst = protocol.AppendStr(dst, n.Name)
		dst = protocol.AppendUint(dst, n.Boot)
	}
	dst = protocol.AppendArray(dst, 3*len(t.Missing))
	for _, m := range t.Missing {
		dst = protocol.AppendStr(dst, m.ID.Name)
		dst = protocol.AppendUint(dst, m.ID.Boot)
		dst = protocol.AppendBool(dst, m.Dead)
	}
	dst = protocol.AppendUint(dst, uint64(t.WantCopies))
	dst = protocol.AppendBool(dst, t.Settled)
	for _, hashes := range [][]uint64{t.History, t.Absorbed} {
		dst = protocol.AppendArray(dst, len(hashes))
		for _, h := range hashes {
			dst = protocol.AppendUint(dst, h)
		}
	}
	return protocol.AppendBin(dst, appendPartitions(nil, t))
}

// appendPartitions encodes the row of each partition: owner, term, filling, since, and the three lists of nodes.
func appendPartitions(b []byte, t *shard.Table) []byte {
	for p := range shard.Partitions {
		for _, v := range [...]uint64{uint64(t.Owner[p] + 1), t.PartTerm[p], uint64(t.Filling[p]), t.Since[p]} {
			b = protocol.AppendUint(b, v)
		}
		for _, list := range [...]*shard.Holders{&t.Copies[p], &t.Last[p], &t.Former[p]} {
			b = protocol.AppendArray(b, list.Len())
			for _, i := range list[:list.Len()] {
				b = protocol.AppendUint(b, uint64(i))
			}
		}
	}
	return b
}

// parsePartitions decodes the result of appendPartitions. Every index must stand for a node, and no node may have two roles for the same
// partition.
func parsePartitions(b []byte, t *shard.Table) bool {
	r := reader{Cursor: protocol.NewCursor(b)}
	upTo := func(limit uint64) uint64 {
		v := r.uint()
		r.bad = r.bad || v > limit
		return v
	}
	list := func(limit uint64) (h shard.Holders) {
		for range r.array(shard.MaxHolders) {
			h.Add(uint16(upTo(limit)) - 1)
		}
		return h
	}
	nodes, missing := uint64(len(t.Nodes)), uint64(len(t.Missing))
	for p := 0; p < shard.Partitions && !r.bad; p++ {
		t.Owner[p], t.PartTerm[p], t.Filling[p], t.Since[p] = uint16(upTo(nodes))-1, upTo(t.Term), uint16(upTo(nodes)), upTo(t.Term)
		t.Copies[p], t.Last[p], t.Former[p] = list(nodes), list(missing), list(missing)
		f, o := t.Filling[p], t.Owner[p]
		r.bad = r.bad || t.Copies[p].Has(o) || f != 0 && (f == o+1 || t.Copies[p].Has(f-1)) ||
			o == shard.None && t.Copies[p].Len() > 0 || o != shard.None && t.PartTerm[p] == 0
	}
	return !r.bad
}

// parseTable decodes a table and checks it: names are valid and unique, indexes are in range, lists are not too long, terms are possible,
// and the hash is right.
func parseTable(b []byte) (*shard.Table, error) {
	if err := protocol.Check(b); err != nil {
		return nil, fmt.Errorf("table: %w", err)
	}
	r := reader{Cursor: protocol.NewCursor(b)}
	n := r.array(1 << 16)
	if n < tableFields || r.uint() != tableFormat {
		return nil, fmt.Errorf("table: %w", errWire)
	}
	t := &shard.Table{Term: r.uint(), Coordinator: r.text(64)}
	hash := r.uint()
	known := map[string]bool{} // each name may occur only once: as a node or as missing
	node := func() shard.NodeID {
		id := shard.NodeID{Name: r.text(64), Boot: r.uint()}
		if id.Boot == 0 || known[id.Name] || !protocol.ValidPlayer(id.Name) {
			r.bad = true
		}
		known[id.Name] = true
		return id
	}
	n = r.array(2 * maxNodes)
	for r.bad = r.bad || n%2 != 0; n > 0 && !r.bad; n -= 2 {
		t.Nodes = append(t.Nodes, node())
	}
	r.bad = r.bad || !known[t.Coordinator] // the node that made the table must be in it
	n = r.array(3 * maxMissing)
	for r.bad = r.bad || n%3 != 0; n > 0 && !r.bad; n -= 3 {
		t.Missing = append(t.Missing, shard.Missing{ID: node(), Dead: r.bool()})
	}
	t.WantCopies, t.Settled = int(min(r.uint(), shard.MaxHolders)), r.bool()
	t.History, t.Absorbed = r.hashes(shard.HistoryMax), r.hashes(shard.AbsorbedMax)
	if rows, ok := r.Text(); r.bad || !ok || !parsePartitions(rows, t) || t.Term == 0 || t.Term > maxTerm {
		return nil, fmt.Errorf("table: %w", errWire)
	}
	if t.Seal().Hash != hash {
		return nil, fmt.Errorf("table: its hash is not %016x: %w", hash, errWire)
	}
	return t, nil
}

func (r *reader) hashes(limit int) []uint64 {
	var out []uint64
	for n := r.array(limit); n > 0 && !r.bad; n-- {
		out = append(out, r.uint())
	}
	return out
}

func (r *reader) bool() bool {
	v, ok := r.Bool()
	r.bad = r.bad || !ok
	return v
}
