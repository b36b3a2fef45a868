package consensus

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log"
	"math"
	"slices"

	"github.com/cespare/xxhash/v2"
	"go.etcd.io/raft/v3"
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/internal/store"
)

// raftLog is this node's member of one cluster's Raft group. Its storage is in memory; toSavedLog returns what has to be on disk before any
// of its Raft messages is sent, or any shard table that it has committed is used.
type raftLog struct {
	cluster, parent shard.ClusterID
	self            shard.MemberID
	node            *raft.RawNode
	storage         *raft.MemoryStorage

	table   *shard.Table // the last one applied; the empty table before the first snapshot
	encoded []byte       // table, encoded
	conf    *raftpb.ConfState
	applied uint64
}

// Raft's own timers, in ticks. They are a last resort: the mesh usually knows sooner that a leader is gone, see
// Machine.campaignIfLeaderless.
const (
	heartbeatTicks = 3
	electionTicks  = 20
	keptEntries    = 8 // applied entries in memory, for followers that are a little behind
)

func newRaftLog(cluster, parent shard.ClusterID, self shard.MemberID, storage *raft.MemoryStorage) (*raftLog, error) {
	l := &raftLog{cluster: cluster, parent: parent, self: self, storage: storage, table: shard.Initial(), conf: new(raftpb.ConfState)}
	if snapshot, _ := storage.Snapshot(); !raft.IsEmptySnap(snapshot) { // a MemoryStorage returns no error here
		if err := l.restoreSnapshot(snapshot); err != nil {
			return nil, err
		}
		l.cluster = l.table.Cluster
		l.parent = l.table.Parent
	}

	var err error
	l.node, err = raft.NewRawNode(&raft.Config{ID: uint64(self), Storage: storage, Applied: l.applied,
		ElectionTick: electionTicks, HeartbeatTick: heartbeatTicks, MaxSizePerMsg: 64 << 10, MaxInflightMsgs: keptEntries,
		PreVote: true, CheckQuorum: true, DisableProposalForwarding: true, StepDownOnRemoval: true,
		Logger: &raft.DefaultLogger{Logger: log.New(io.Discard, "", 0)}})
	return l, err
}

// bootstrapLog begins a log with a table whose only voter is this node.
func bootstrapLog(t *shard.Table, self shard.MemberID) *raftLog {
	conf := &raftpb.ConfState{Voters: []uint64{uint64(self)}}
	for _, m := range t.Members {
		if m.ID != self {
			conf.Learners = append(conf.Learners, uint64(m.ID))
		}
	}

	storage := raft.NewMemoryStorage()
	must(storage.ApplySnapshot(&raftpb.Snapshot{Data: encodeTable(t),
		Metadata: &raftpb.SnapshotMetadata{ConfState: conf, Index: new(uint64(1)), Term: new(uint64(1))}}))
	must(storage.SetHardState(&raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(1))}))
	l, err := newRaftLog(t.Cluster, t.Parent, self, storage)
	must(err)
	return l
}

// must panics on an error that only a bug in this package can cause.
func must(err error) {
	if err != nil {
		panic(fmt.Sprintf("consensus: %v", err))
	}
}

func marshal(m proto.Message) []byte {
	b, err := proto.Marshal(m)
	must(err)
	return b
}

func (l *raftLog) restoreSnapshot(s *raftpb.Snapshot) error {
	t, err := decodeTable(s.GetData())
	if err == nil {
		l.table = t
		l.encoded = s.GetData()
		l.conf = s.GetMetadata().GetConfState()
		l.applied = s.GetMetadata().GetIndex()
	}
	return err
}

// savedLog is the log in a data directory. Its byte fields are Raft's own types.
type savedLog struct {
	Name      string         `msgpack:"name"` // cluster name
	Store     store.Kind     `msgpack:"store"`
	Member    shard.MemberID `msgpack:"member"`
	HardState []byte         `msgpack:"hard_state"`
	Snapshot  []byte         `msgpack:"snapshot"`
	Entries   [][]byte       `msgpack:"entries"` // after the snapshot
}

func (l *raftLog) toSavedLog() *savedLog {
	hard, _, _ := l.storage.InitialState()
	snapshot, _ := l.storage.Snapshot()
	s := &savedLog{Member: l.self, HardState: marshal(hard), Snapshot: marshal(snapshot)}
	if last := l.lastIndex(); last > l.applied {
		entries, err := l.storage.Entries(l.applied+1, last+1, math.MaxUint64)
		must(err)
		for _, e := range entries {
			s.Entries = append(s.Entries, marshal(e))
		}
	}
	return s
}

const checksumSize = 8

// encode serializes the log and appends a checksum. Without one, a block of zeros in a damaged file would read as partitions that have no
// replicas, and the stored entities of those partitions would be erased.
func (s *savedLog) encode() []byte {
	b := envelope.Marshal(s)
	return binary.BigEndian.AppendUint64(b, xxhash.Sum64(b))
}

func (s *savedLog) decode(b []byte) error {
	end := len(b) - checksumSize
	if end < 0 || binary.BigEndian.Uint64(b[end:]) != xxhash.Sum64(b[:end]) {
		return errors.New("wrong checksum")
	}
	return envelope.Unmarshal(b[:end], s)
}

func parseLog(b []byte) (*savedLog, *raftLog, error) {
	var s savedLog
	hard := new(raftpb.HardState)
	snapshot := new(raftpb.Snapshot)
	storage := raft.NewMemoryStorage()

	err := s.decode(b)
	err = errors.Join(err, proto.Unmarshal(s.HardState, hard), proto.Unmarshal(s.Snapshot, snapshot))
	entries := make([]*raftpb.Entry, len(s.Entries))
	for i := range entries {
		entries[i] = new(raftpb.Entry)
		err = errors.Join(err, proto.Unmarshal(s.Entries[i], entries[i]))
	}
	if err == nil {
		err = errors.Join(storage.ApplySnapshot(snapshot), storage.SetHardState(hard), storage.Append(entries))
	}

	var l *raftLog
	if err == nil {
		l, err = newRaftLog(0, 0, s.Member, storage)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("its Raft log is damaged (%w). If other nodes run, start this one with an empty directory. "+
			"Otherwise move raft.db away, save the entities with gamed store export, and import them into an empty one", err)
	}
	return &s, l, nil
}

// ReadLog parses the Raft log of a data directory. It returns the last shard table in it, and the member id of the directory's node.
func ReadLog(b []byte) (*shard.Table, shard.MemberID, error) {
	_, l, err := parseLog(b)
	if err != nil {
		return nil, 0, err
	}
	return l.table, l.self, nil
}

func (l *raftLog) lastIndex() uint64 {
	last, _ := l.storage.LastIndex()
	return last
}

// notFromLeader is the context of a snapshot whose sender does not claim to be the leader.
const notFromLeader = "peer"

// snapshotFor returns the message with which a leader would send a member all that is applied. That is committed, so anybody may send it.
func (l *raftLog) snapshotFor(to shard.MemberID) *raftpb.Message {
	snapshot, _ := l.storage.Snapshot()
	return &raftpb.Message{Type: raftpb.MsgSnap.Enum(), From: new(uint64(l.self)), To: new(uint64(to)),
		Term: new(l.node.BasicStatus().GetTerm()), Snapshot: snapshot, Context: []byte(notFromLeader)}
}

func (l *raftLog) isJointConfig() bool { return len(l.conf.GetVotersOutgoing()) > 0 }

// hasNoPendingWork reports whether every entry is applied, and no change of voters is under way.
func (l *raftLog) hasNoPendingWork() bool {
	return l.lastIndex() == l.applied && !l.isJointConfig() && !l.node.HasReady()
}

// voterSets returns the sets of voters of which each needs a majority: one, or two during a change.
func (l *raftLog) voterSets() [][]uint64 {
	if l.isJointConfig() {
		return [][]uint64{l.conf.GetVoters(), l.conf.GetVotersOutgoing()}
	}
	return [][]uint64{l.conf.GetVoters()}
}

func (l *raftLog) isVoter(id shard.MemberID) bool {
	return slices.Contains(l.conf.GetVoters(), uint64(id)) || slices.Contains(l.conf.GetVotersOutgoing(), uint64(id))
}

// hasQuorum reports whether a majority of the voters matches.
func (l *raftLog) hasQuorum(matches func(shard.MemberID) bool) bool {
	for _, voters := range l.voterSets() {
		count := 0
		for _, id := range voters {
			count += boolToInt(matches(shard.MemberID(id)))
		}
		if 2*count <= len(voters) {
			return false
		}
	}
	return true
}

// proposeTable appends a table to the log. If it has other members or voters than the last one, it travels inside a change of Raft's
// configuration. So the table and the configuration can never differ.
func (l *raftLog) proposeTable(t *shard.Table) {
	var changes []*raftpb.ConfChangeSingle
	change := func(kind raftpb.ConfChangeType, id shard.MemberID) {
		changes = append(changes, &raftpb.ConfChangeSingle{Type: kind.Enum(), NodeId: new(uint64(id))})
	}
	for _, m := range t.Members {
		switch old := l.table.Member(m.ID); {
		case old != nil && old.Voter == m.Voter:
		case m.Voter:
			change(raftpb.ConfChangeAddNode, m.ID)
		default:
			change(raftpb.ConfChangeAddLearnerNode, m.ID)
		}
	}

	for _, m := range l.table.Members {
		if t.Member(m.ID) == nil {
			change(raftpb.ConfChangeRemoveNode, m.ID)
		}
	}

	// A proposal may be dropped, or become an empty entry. The leader then plans the table again.
	if len(changes) == 0 {
		_ = l.node.Propose(encodeTable(t))
	} else {
		_ = l.node.ProposeConfChange(&raftpb.ConfChangeV2{Changes: changes, Context: encodeTable(t)})
	}
}

// ErrRolledBack means that a node's log is missing entries that it has acknowledged to the leader.
var ErrRolledBack = errors.New("the data directory is older than what this node has confirmed: " +
	"was it restored from a copy of the disk? Empty it, and the node catches up from the others")

var errMalformedMessage = errors.New("malformed Raft message")

// stepMessage gives Raft a message that a member has sent.
func (l *raftLog) stepMessage(from shard.MemberID, encoded []byte) error {
	m := new(raftpb.Message)
	if proto.Unmarshal(encoded, m) != nil || m.GetFrom() != uint64(from) || m.GetType() == raftpb.MsgProp {
		return errMalformedMessage
	}
	if m.GetTo() != uint64(l.self) {
		return nil // it is for the member id that this node had before it left its last cluster
	}

	isCurrentTerm := m.GetTerm() >= l.node.BasicStatus().GetTerm()
	if m.GetType() == raftpb.MsgHeartbeat && isCurrentTerm && m.GetCommit() > l.lastIndex() { // Raft would panic
		return ErrRolledBack
	}

	isFromPeer := m.GetType() == raftpb.MsgSnap && string(m.GetContext()) == notFromLeader
	if m.GetType() == raftpb.MsgSnap {
		if t, err := decodeTable(m.GetSnapshot().GetData()); err != nil || t.Cluster != l.cluster {
			return errMalformedMessage
		}
		if (isFromPeer || l.table.Term == 0) && !isCurrentTerm { // it is committed whoever sends it, and no leader may be left to send it again
			m.Term = new(l.node.BasicStatus().GetTerm())
		}
	}

	_ = l.node.Step(m) // Raft rejects responses from former members
	if isFromPeer {
		_ = l.node.ForgetLeader() // never fails
	}
	return nil
}

// drainReady processes all of Raft's pending work. mustSave reports whether the log has to be persisted again.
func (l *raftLog) drainReady() (messages []*raftpb.Message, mustSave bool) {
	for l.node.HasReady() {
		ready := l.node.Ready()
		applied := l.applied
		if !raft.IsEmptySnap(ready.Snapshot) {
			must(errors.Join(l.storage.ApplySnapshot(ready.Snapshot), l.restoreSnapshot(ready.Snapshot)))
		}
		if !raft.IsEmptyHardState(ready.HardState) {
			must(l.storage.SetHardState(ready.HardState))
		}

		must(l.storage.Append(ready.Entries))
		for _, e := range ready.CommittedEntries {
			l.applyEntry(e)
		}

		if len(ready.CommittedEntries) > 0 {
			_, err := l.storage.CreateSnapshot(l.applied, l.conf, l.encoded)
			must(err)
			_ = l.storage.Compact(max(l.applied, keptEntries) - keptEntries) // the error says that it is compacted further already
		}

		mustSave = mustSave || ready.MustSync || l.applied != applied
		messages = append(messages, ready.Messages...)
		l.node.Advance(ready)
	}

	for _, m := range messages {
		if m.GetType() == raftpb.MsgSnap { // if it is lost, Raft finds that out with its next heartbeat
			l.node.ReportSnapshot(m.GetTo(), raft.SnapshotFinish)
		}
	}
	return messages, mustSave
}

// applyEntry applies a committed entry. A table whose term does not follow that of the last table is ignored: the leader that planned it
// did not know the last table.
func (l *raftLog) applyEntry(e *raftpb.Entry) {
	l.applied = e.GetIndex()
	encoded := e.GetData()
	change := new(raftpb.ConfChangeV2)
	if e.GetType() == raftpb.EntryConfChangeV2 {
		if proto.Unmarshal(encoded, change) != nil {
			return
		}
		encoded = change.GetContext()
		if change.LeaveJoint() && l.isJointConfig() {
			l.conf = l.node.ApplyConfChange(change)
		}
	}

	t, err := decodeTable(encoded)
	if err != nil || t.Term != l.table.Term+1 || t.Cluster != l.cluster {
		return
	}

	l.table = t
	l.encoded = encoded
	if len(change.GetChanges()) > 0 {
		l.conf = l.node.ApplyConfChange(change)
	}
}
