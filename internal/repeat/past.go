package repeat

import (
	"encoding/binary"
	"gamed/protocol"
	"strings"

	"github.com/cespare/xxhash/v2"
)

// pastSection holds a past. Unlike Section it rarely changes.
const pastSection = "born"

// past is what a log remembers of commands that it no longer has.
type past struct {
	// origin is a hash of command 1; 0: not known. The numbers of two logs can be compared only if their origins are the same.
	origin uint32
	// merged is the fingerprint of the last state that was taken or listed as a whole. The same state comes from its owner and from
	// each copy, and must be listed once.
	merged uint64
	// blank is the number of the first command after the last Log.Retire. Earlier commands have left nothing in the state.
	blank uint64
	// early has the hashes of the first commands of a log that was given up, 8 bytes each. A side that did nothing in the split still
	// has these commands, and must not look as if it had changed.
	early string
}

// maxEarly is the largest number of hashes in past.early. When a split begins, a log has a few commands, or those of 10 s after a new
// table. With more than maxEarly, a side that did nothing counts as changed.
const maxEarly = 2048

func (p *past) encode() []byte {
	b := protocol.AppendUint(make([]byte, 0, 20), uint64(p.origin))
	return append(protocol.AppendUint(protocol.AppendUint(b, p.merged), p.blank), p.early...)
}

// parsePast reads what encode wrote. Missing numbers are 0.
func parsePast(b []byte) past {
	c := protocol.NewCursor(b)
	origin, _ := c.Uint()
	merged, _ := c.Uint()
	blank, _ := c.Uint()
	return past{uint32(origin), merged, blank, string(c.Rest())} //nolint:gosec // only compared
}

func earlyHashes(records []byte) string {
	var b strings.Builder
	list := parseRecords(records)
	for i := range min(len(list), maxEarly) {
		b.WriteString(hashOf(&list[i]))
	}
	return b.String()
}

func hashOf(c *Command) string {
	return string(binary.BigEndian.AppendUint64(nil, xxhash.Sum64String(c.identity())))
}

// fingerprint identifies the commands of a log. It is never 0.
func (l *Log) fingerprint() uint64 {
	return (xxhash.Sum64(l.head(nil)) + xxhash.Sum64(l.records) + uint64(l.origin)) | 1
}

// isComplete reports whether the log has all commands that made the entity's state.
func (l *Log) isComplete() bool { return !l.lost && l.first <= max(l.blank, 1) }

// unrelated reports whether two logs began with different commands. Then their numbers cannot be compared.
//
// Example: in a split an operator gives up the nodes that have Ann's 1,000 coins. Her account begins empty, and she deposits 5. Then the
// split heals after all. The old log begins at command 80, but that does not mean that it has the deposit, which is command 1 here.
func unrelated(a, b *Log) bool { return a.origin != b.origin && a.origin != 0 && b.origin != 0 }
