package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"gamed/internal/cluster/agreement"
	"gamed/internal/shard"
	"gamed/protocol"
)

// The values of Event in envelopes of kind Table.
const (
	tellTable = "table" // Payload: the table
	tellFetch = "fetch" // asks for the receiver's table
	tellLeave = "leave" // the sender leaves for good

	tellForget = "forget" // Payload: the name of a missing node that an operator has given up
)

const (
	maxLinks     = maxNodes // largest number of links in a report. Each takes 4 bytes, half of a boot id, so that the report fits into the mesh's state
	maxFence     = time.Minute
	reportFormat = 3
)

var errWire = errors.New("malformed")

// Flags of a report.
const (
	reportDraining = 1 << iota
	reportContested
	reportMember
	reportInForce
	reportFounding
	reportMerged
)

// appendReport encodes the report that hellos and heartbeats of the mesh carry.
func appendReport(dst []byte, r *agreement.Report) []byte {
	fields := 9
	if r.Vote != (agreement.Vote{}) {
		fields = 14
	}
	if !r.Spares.Empty() {
		fields = 15
	}
	dst = protocol.AppendArray(dst, fields)
	dst = protocol.AppendUint(dst, reportFormat)
	dst = protocol.AppendUint(dst, r.Position.Term)
	dst = protocol.AppendStr(dst, r.Position.Coordinator)
	dst = protocol.AppendUint(dst, r.Position.Hash)
	var flags uint64
	for i, on := range [...]bool{r.Draining, r.Contested, r.Member, r.InForce, r.Founding, r.Merged} { // in the order of the flags
		if on {
			flags |= 1 << i
		}
	}
	dst = protocol.AppendUint(dst, flags)
	dst = protocol.AppendUint(dst, r.Ahead)
	dst = protocol.AppendUint(dst, uint64((r.Fence+time.Millisecond-1)/time.Millisecond))
	links := r.Links[:min(len(r.Links), maxLinks)]
	halves := make([]byte, 0, 4*len(links))
	for _, boot := range links {
		halves = binary.BigEndian.AppendUint32(halves, uint32(boot>>32))
	}
	dst = protocol.AppendBin(dst, halves)
	filled := r.Filled[:]
	if r.Filled.Empty() {
		filled = nil
	}
	dst = protocol.AppendBin(dst, filled)
	if fields > 9 {
		for _, v := range [...]uint64{r.Vote.Promised.Round, r.Vote.Promised.By, r.Vote.Accepted.Round, r.Vote.Accepted.By, r.Vote.Table} {
			dst = protocol.AppendUint(dst, v)
		}
	}
	if fields > 14 {
		dst = protocol.AppendBin(dst, r.Spares[:])
	}
	return dst
}

// parseReport decodes the report in a peer's hello or heartbeat.
func parseReport(from shard.NodeID, b []byte) (*agreement.Report, error) {
	r := reader{Cursor: protocol.NewCursor(b)}
	fields := 0
	if protocol.Check(b) == nil {
		fields = r.array(1 << 8)
	}
	if fields < 8 || r.uint() != reportFormat {
		return nil, fmt.Errorf("state of %s: %w", from, errWire)
	}
	out := &agreement.Report{From: from}
	out.Position = agreement.Position{Term: r.uint(), Coordinator: r.text(64), Hash: r.uint()}
	flags := r.uint()
	out.Draining, out.Contested = flags&reportDraining != 0, flags&reportContested != 0
	out.Member, out.InForce = flags&reportMember != 0, flags&reportInForce != 0
	out.Founding, out.Merged = flags&reportFounding != 0, flags&reportMerged != 0
	out.Ahead = r.uint()
	fence := r.uint()
	out.Fence = time.Duration(min(fence, uint64(maxFence/time.Millisecond))) * time.Millisecond
	halves, ok := r.Text()
	r.bad = r.bad || !ok || len(halves)%4 != 0 || len(halves) > 4*maxLinks
	out.Links = slices.Grow(out.Links, len(halves)/4)
	for ; len(halves) >= 4 && !r.bad; halves = halves[4:] {
		out.Links = append(out.Links, uint64(binary.BigEndian.Uint32(halves))<<32)
	}
	if fields > 8 { // without this field, no copy is known to be full
		r.parts(&out.Filled)
	}
	if fields > 13 {
		out.Vote.Promised = agreement.Ballot{Round: r.uint(), By: r.uint()}
		out.Vote.Accepted = agreement.Ballot{Round: r.uint(), By: r.uint()}
		out.Vote.Table = r.uint()
	}
	if fields > 14 {
		r.parts(&out.Spares)
	}
	if r.bad {
		return nil, fmt.Errorf("state of %s: %w", from, errWire)
	}
	return out, nil
}

// reader is a Cursor that remembers whether anything was malformed.
type reader struct {
	protocol.Cursor
	bad bool
}

func (r *reader) uint() uint64 {
	v, ok := r.Uint()
	r.bad = r.bad || !ok
	return v
}

func (r *reader) array(limit int) int {
	n, ok := r.Array()
	if !ok || n > limit {
		r.bad = true
		return 0
	}
	return n
}

func (r *reader) text(limit int) string {
	v, ok := r.Text()
	if !ok || len(v) > limit {
		r.bad = true
		return ""
	}
	return string(v)
}

// parts reads a set of partitions. No bytes stand for the empty set.
func (r *reader) parts(set *shard.PartSet) {
	v, ok := r.Text()
	switch {
	case !ok, len(v) != 0 && len(v) != len(set):
		r.bad = true
	default:
		copy(set[:], v)
		r.bad = r.bad || len(v) > 0 && v[len(v)-1]>>(shard.Partitions%8) != 0
	}
}
