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
	// Assignments has unsigned varints. For each partition: its three terms as distances to Term, and the number of its replicas. For each
	// replica: the member's index, its role, 1 if it is cold (its member has restarted), and HeldUntil.
	Assignments []byte `msgpack:"lines"`

	// 0.5.0 ignores these, and drops them while it leads.
	ImportedTerm uint64 `msgpack:"imported_term,omitempty"`
	TwoDisks     []byte `msgpack:"two_disks,omitempty"`  // a shard.PartitionSet: Assignment.NeedsTwoDisks
	LoneSince    []byte `msgpack:"lone_since,omitempty"` // unsigned varints: a partition, and its LoneSince as a distance to Term

	Predecessors []shard.ClusterID `msgpack:"predecessors,omitempty"` // 0.5.0 drops these too
	Rollbacks    []byte            `msgpack:"rollbacks,omitempty"`    // like LoneSince, for RollbackTerm
}

type storedMember struct {
	ID       shard.MemberID `msgpack:"id"`
	Name     string         `msgpack:"name"`
	Boot     uint64         `msgpack:"boot"`
	Zone     string         `msgpack:"zone"`
	Presence shard.Presence `msgpack:"presence"`
	Voter    bool           `msgpack:"voter"`
	Draining bool           `msgpack:"draining"`
	Absence  shard.Absence  `msgpack:"absence"`
	IsAiling bool           `msgpack:"ailing"`

	AilingCount uint8 `msgpack:"ailing_count"`
}

// encodeTable encodes a table into about 12 KB.
func encodeTable(t *shard.Table) []byte {
	s := storedTable{Cluster: t.Cluster, Parent: t.Parent, Imported: t.Imported, Term: t.Term, Stage: t.Stage, Copies: t.WantCopies,
		Settled: t.Settled, ImportedTerm: t.ImportedTerm, Predecessors: t.Predecessors}
	index := make(map[shard.MemberID]uint64, len(t.Members))
	for i, m := range t.Members {
		index[m.ID] = uint64(i)
		s.Members = append(s.Members, storedMember{
			ID:          m.ID,
			Name:        m.Node.Name,
			Boot:        m.Node.Boot,
			Zone:        m.Zone,
			Presence:    m.Presence,
			Voter:       m.Voter,
			Draining:    m.Draining,
			Absence:     m.Absence,
			IsAiling:    m.IsAiling,
			AilingCount: m.AilingCount,
		})
	}

	put := func(numbers ...uint64) {
		for _, n := range numbers {
			s.Assignments = binary.AppendUvarint(s.Assignments, n)
		}
	}

	for _, assignment := range &t.Assignments {
		put(t.Term-assignment.Term, t.Term-assignment.OwnerTerm, t.Term-assignment.StartTerm, uint64(len(assignment.Replicas)))
		for _, replica := range assignment.Replicas {
			put(index[replica.Member], uint64(replica.Role), uint64(boolToInt(replica.Cold)), replica.HeldUntil)
		}
	}
	s.putOptionalFields(t)
	return envelope.Marshal(&s)
}

func (s *storedTable) putOptionalFields(t *shard.Table) {
	var twoDisks shard.PartitionSet
	for p := range uint16(shard.Partitions) {
		a := &t.Assignments[p]
		if a.NeedsTwoDisks {
			twoDisks.Add(p)
		}
		if a.LoneSince != 0 {
			s.LoneSince = binary.AppendUvarint(binary.AppendUvarint(s.LoneSince, uint64(p)), t.Term-a.LoneSince)
		}
		if a.RollbackTerm != 0 {
			s.Rollbacks = binary.AppendUvarint(binary.AppendUvarint(s.Rollbacks, uint64(p)), t.Term-a.RollbackTerm)
		}
	}
	if !twoDisks.Empty() {
		s.TwoDisks = twoDisks[:]
	}
}

func (s *storedTable) readOptionalFields(t *shard.Table) (ok bool) {
	var twoDisks shard.PartitionSet
	copy(twoDisks[:], s.TwoDisks)
	for p := range twoDisks.All {
		t.Assignments[p].NeedsTwoDisks = true
	}

	r := varintReader{rest: s.LoneSince}
	for len(r.rest) > 0 && !r.isBad {
		a := &t.Assignments[r.readUvarint(shard.Partitions-1)]
		a.LoneSince = t.Term - r.readUvarint(t.Term)
	}

	for r.rest = s.Rollbacks; len(r.rest) > 0 && !r.isBad; {
		a := &t.Assignments[r.readUvarint(shard.Partitions-1)]
		a.RollbackTerm = t.Term - r.readUvarint(t.Term)
	}
	return !r.isBad
}

func boolToInt(on bool) int {
	if on {
		return 1
	}
	return 0
}

var errMalformedTable = errors.New("malformed table")

// decodeTable is safe for arbitrary input. The table that it returns satisfies the invariants of shard.Table.
func decodeTable(b []byte) (*shard.Table, error) {
	var s storedTable
	if err := envelope.Unmarshal(b, &s); err != nil {
		return nil, err
	}

	isNumbered := s.Cluster != 0 && s.Term != 0 && s.Term <= maxTerm
	isInRange := len(s.Members) <= MaxMembers && s.Copies >= 0 && s.Copies <= shard.MaxCopies
	if !isNumbered || !isInRange || s.ImportedTerm >= s.Term {
		return nil, errMalformedTable
	}

	t := &shard.Table{Cluster: s.Cluster, Parent: s.Parent, Imported: s.Imported, Term: s.Term, Stage: s.Stage, WantCopies: s.Copies,
		Settled: s.Settled, ImportedTerm: s.ImportedTerm, Predecessors: s.Predecessors}
	for _, m := range s.Members {
		isValid := m.ID != 0 && m.Presence <= shard.Ended && protocol.ValidPlayer(m.Name)
		if !isValid || t.Member(m.ID) != nil || t.MemberByName(m.Name) != nil {
			return nil, fmt.Errorf("%w: member %q", errMalformedTable, m.Name)
		}
		t.Members = append(t.Members, shard.Member{ID: m.ID, Node: shard.NodeID{Name: m.Name, Boot: m.Boot}, Zone: m.Zone, Presence: m.Presence,
			Voter: m.Voter, Draining: m.Draining, Absence: min(m.Absence, shard.Decommissioned), IsAiling: m.IsAiling,
			AilingCount: m.AilingCount})
	}

	if len(t.Voters()) == 0 {
		return nil, fmt.Errorf("%w: no voter", errMalformedTable)
	}

	r := varintReader{rest: s.Assignments}
	for p := range t.Assignments {
		if !r.readAssignment(t, &t.Assignments[p]) {
			return nil, fmt.Errorf("%w: partition %d", errMalformedTable, p)
		}
	}
	if !s.readOptionalFields(t) {
		return nil, fmt.Errorf("%w: the partitions without enough holders", errMalformedTable)
	}
	return t.Seal(), nil
}

// varintReader reads numbers, and remembers whether one was missing or too large.
type varintReader struct {
	rest  []byte
	isBad bool
}

func (r *varintReader) readUvarint(limit uint64) uint64 {
	v, n := binary.Uvarint(r.rest)
	if n <= 0 || v > limit {
		r.isBad = true
		return 0
	}
	r.rest = r.rest[n:]
	return v
}

func (r *varintReader) readAssignment(t *shard.Table, assignment *shard.Assignment) (ok bool) {
	assignment.Term = t.Term - r.readUvarint(t.Term)
	assignment.OwnerTerm = t.Term - r.readUvarint(t.Term)
	assignment.StartTerm = t.Term - r.readUvarint(t.Term)

	for range r.readUvarint(uint64(len(t.Members))) {
		m := &t.Members[r.readUvarint(uint64(len(t.Members)-1))]
		replica := shard.Replica{
			Member:    m.ID,
			Role:      shard.Role(r.readUvarint(uint64(shard.Owner))),
			Cold:      r.readUvarint(1) == 1,
			HeldUntil: r.readUvarint(t.Term),
		}
		isActive := replica.Role == shard.Owner || replica.Role == shard.Filling
		isUnfit := replica.Cold || m.Presence != shard.Up
		if isActive && isUnfit || slices.ContainsFunc(assignment.Replicas, isReplicaOf(m.ID)) {
			return false
		}
		assignment.Replicas = append(assignment.Replicas, replica)
	}
	return !r.isBad && assignment.Count(shard.Owner) <= 1 && assignment.Count(shard.Filling) <= 1
}

// isReplicaOf returns a predicate that matches the replica of a member.
func isReplicaOf(id shard.MemberID) func(shard.Replica) bool {
	return func(s shard.Replica) bool { return s.Member == id }
}
