package sim

import (
	"errors"
	"fmt"

	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/proto"

	"gamed/internal/cluster/consensus"
	"gamed/internal/envelope"
	"gamed/internal/shard"
)

// savedRaft is what a node would know of its Raft log after a crash. The zero value is an empty directory.
type savedRaft struct {
	member    shard.MemberID
	hard      *raftpb.HardState
	lastIndex uint64
	terms     map[uint64]uint64 // of the entries after the snapshot, by index
}

func parseSavedRaft(log []byte) (savedRaft, error) {
	var file struct {
		Member    shard.MemberID `msgpack:"member"`
		HardState []byte         `msgpack:"hard_state"`
		Snapshot  []byte         `msgpack:"snapshot"`
		Entries   [][]byte       `msgpack:"entries"`
	}
	const checksumSize = 8
	hard, snapshot := new(raftpb.HardState), new(raftpb.Snapshot)
	err := envelope.Unmarshal(log[:len(log)-checksumSize], &file)
	err = errors.Join(err, proto.Unmarshal(file.HardState, hard), proto.Unmarshal(file.Snapshot, snapshot))

	saved := savedRaft{member: file.Member, hard: hard, lastIndex: snapshot.GetMetadata().GetIndex(), terms: map[uint64]uint64{}}
	for _, encoded := range file.Entries {
		entry := new(raftpb.Entry)
		err = errors.Join(err, proto.Unmarshal(encoded, entry))
		saved.lastIndex = entry.GetIndex()
		saved.terms[entry.GetIndex()] = entry.GetTerm()
	}
	return saved, err
}

// checkRaftMessage checks that no Raft message leaves before its term, its vote and its entries are on disk.
func (n *node) checkRaftMessage(sent consensus.Message) {
	if len(sent.Raft) == 0 || !n.w.cfg.HasDir {
		return
	}

	m := new(raftpb.Message)
	if err := proto.Unmarshal(sent.Raft, m); err != nil {
		n.w.fail("decoding a Raft message: %v", err)
	}

	// A node that joins saves nothing until it has a table, and gets another member ID after a crash. But it must not confirm that table.
	saved := n.w.disks[n.slot].raft
	isJoining := uint64(saved.member) != m.GetFrom() || n.machine.Table().Cluster != sent.Cluster
	if isJoining && !confirmsEntries(m) {
		return
	}
	if missing := saved.findMissing(m); missing != "" {
		n.w.fail("raft: %s sends %v before %s is on its disk", n.id.Name, m.GetType(), missing)
	}
}

func confirmsEntries(m *raftpb.Message) bool {
	return m.GetType() == raftpb.MsgAppResp && !m.GetReject() && m.GetIndex() > 0
}

// findMissing describes what a message relies on and the disk does not have. It returns "" if there is nothing.
func (s savedRaft) findMissing(m *raftpb.Message) string {
	isPreVote := m.GetType() == raftpb.MsgPreVote || m.GetType() == raftpb.MsgPreVoteResp // these name a term that has not begun
	if !isPreVote && m.GetTerm() > s.hard.GetTerm() {
		return fmt.Sprint("term ", m.GetTerm())
	}
	if m.GetTerm() < s.hard.GetTerm() { // a later leader may have replaced its vote and its entries in the same write
		return ""
	}

	switch kind := m.GetType(); {
	case kind == raftpb.MsgVote && s.hard.GetVote() != m.GetFrom(),
		kind == raftpb.MsgVoteResp && !m.GetReject() && s.hard.GetVote() != m.GetTo():
		return "its vote"
	case confirmsEntries(m) && m.GetIndex() > s.lastIndex:
		return fmt.Sprint("entry ", m.GetIndex())
	}

	for _, entry := range m.GetEntries() {
		term, isAfterSnapshot := s.terms[entry.GetIndex()]
		if entry.GetIndex() > s.lastIndex || isAfterSnapshot && term != entry.GetTerm() {
			return fmt.Sprint("entry ", entry.GetIndex())
		}
	}
	return ""
}
