package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/protocol"
)

// MaxMembers is the largest number of members of a cluster.
const MaxMembers = 256

// maxTerm is larger than every term that a real cluster can reach.
const maxTerm = 1 << 62

// storedTable is a table in the log.
type storedTable struct {
	Cluster  shard.ClusterID `msgpack:"cluster"`
	Parent   shard.ClusterID `msgpack:"parent"`
	Imported uint64          `msgpack:"imported"`
	Term     uint64          `msgpack:"term"`
	Stage    shard.Stage     `msgpack:"stage"`
	Copies   int             `msgpack:"copies"`
	Settled  bool            `msgpack:"settled"`
	Members  []storedMember  `msgpack:"members"`
	// Lines has unsigned varints. For each partition: its three terms as distances to Term, and the number of its seats. For each seat:
	// the member's index, its role, 1 if it is cold, and HeldUntil.
	Lines []byte `msgpack:"lines"`
}

type storedMember struct {
	ID       shard.MemberID `msgpack:"id"`
	Name     string         `msgpack:"name"`
	Boot     uint64         `msgpack:"boot"`
	Zone     string         `msgpack:"zone"`
	Presence shard.Presence `msgpack:"presence"`
	Voter    bool           `msgpack:"voter"`
	Draining bool           `msgpack:"draining"`
}

// encodeTable returns about 12 KB.
func encodeTable(t *shard.Table) []byte {
	s := storedTable{Cluster: t.Cluster, Parent: t.Parent, Imported: t.Imported, Term: t.Term, Stage: t.Stage, Copies: t.WantCopies,
		Settled: t.Settled}
	index := make(map[shard.MemberID]uint64, len(t.Members))
	for i, m := range t.Members {
		index[m.ID] = uint64(i)
		s.Members = append(s.Members, storedMember{
			ID:       m.ID,
			Name:     m.Node.Name,
			Boot:     m.Node.Boot,
			Zone:     m.Zone,
			Presence: m.Presence,
			Voter:    m.Voter,
			Draining: m.Draining,
		})
	}

	put := func(numbers ...uint64) {
		for _, n := range numbers {
			s.Lines = binary.AppendUvarint(s.Lines, n)
		}
	}

	for _, line := range &t.Assignments {
		put(t.Term-line.Term, t.Term-line.OwnerTerm, t.Term-line.StartTerm, uint64(len(line.Replicas)))
		for _, seat := range line.Replicas {
			put(index[seat.Member], uint64(seat.Role), uint64(countOf(seat.Cold)), seat.HeldUntil)
		}
	}
	return envelope.Marshal(&s)
}

func countOf(on bool) int {
	if on {
		return 1
	}
	return 0
}

var errTable = errors.New("malformed table")

// decodeTable decodes any bytes. The table that it returns keeps the invariants of shard.Table.
func decodeTable(b []byte) (*shard.Table, error) {
	var s storedTable
	if err := envelope.Unmarshal(b, &s); err != nil {
		return nil, err
	}

	isNumbered := s.Cluster != 0 && s.Term != 0 && s.Term <= maxTerm
	isInRange := len(s.Members) <= MaxMembers && s.Copies >= 0 && s.Copies <= shard.MaxCopies
	if !isNumbered || !isInRange {
		return nil, errTable
	}

	t := &shard.Table{Cluster: s.Cluster, Parent: s.Parent, Imported: s.Imported, Term: s.Term, Stage: s.Stage, WantCopies: s.Copies,
		Settled: s.Settled}
	for _, m := range s.Members {
		isValid := m.ID != 0 && m.Presence <= shard.Ended && protocol.ValidPlayer(m.Name)
		if !isValid || t.Member(m.ID) != nil || t.Named(m.Name) != nil {
			return nil, fmt.Errorf("%w: member %q", errTable, m.Name)
		}
		t.Members = append(t.Members, shard.Member{ID: m.ID, Node: shard.NodeID{Name: m.Name, Boot: m.Boot}, Zone: m.Zone, Presence: m.Presence,
			Voter: m.Voter, Draining: m.Draining})
	}

	if len(t.Voters()) == 0 {
		return nil, fmt.Errorf("%w: no voter", errTable)
	}

	r := varints{rest: s.Lines}
	for p := range t.Assignments {
		if !r.line(t, &t.Assignments[p]) {
			return nil, fmt.Errorf("%w: partition %d", errTable, p)
		}
	}
	return t.Seal(), nil
}

// varints reads numbers, and remembers whether one was missing or too large.
type varints struct {
	rest  []byte
	isBad bool
}

func (r *varints) next(most uint64) uint64 {
	v, n := binary.Uvarint(r.rest)
	if n <= 0 || v > most {
		r.isBad = true
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

func (r *varints) line(t *shard.Table, line *shard.Assignment) (ok bool) {
	line.Term = t.Term - r.next(t.Term)
	line.OwnerTerm = t.Term - r.next(t.Term)
	line.StartTerm = t.Term - r.next(t.Term)

	for range r.next(uint64(len(t.Members))) {
		m := &t.Members[r.next(uint64(len(t.Members)-1))]
		seat := shard.Replica{Member: m.ID, Role: shard.Role(r.next(uint64(shard.Owner))), Cold: r.next(1) == 1, HeldUntil: r.next(t.Term)}
		isActive := seat.Role == shard.Owner || seat.Role == shard.Filling
		isUnfit := seat.Cold || m.Presence != shard.Up
		if isActive && isUnfit || slices.ContainsFunc(line.Replicas, of(m.ID)) {
			return false
		}
		line.Replicas = append(line.Replicas, seat)
	}
	return !r.isBad && line.Count(shard.Owner) <= 1 && line.Count(shard.Filling) <= 1
}

// of returns a test for the seat of a member.
func of(id shard.MemberID) func(shard.Replica) bool {
	return func(s shard.Replica) bool { return s.Member == id }
}
