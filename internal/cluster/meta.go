package cluster

import (
	"fmt"
	"strings"
	"unicode"

	"gamed/internal/shard"
	"gamed/protocol"
)

// meta is what a node publishes about itself in gossip (memberlist's NodeMeta).
type meta struct {
	Node     shard.NodeID
	Mesh     string // addresses
	Players  string
	Admin    string
	Version  string
	WireMin  uint16
	WireMax  uint16
	Config   uint64 // the result of ConfigHash
	Term     uint64 // term and hash of its table
	Hash     uint64
	Draining bool
	Gossip   string // address of its gossip, if that differs from the one that gossip itself announced at the start; otherwise ""
	Started  uint64 // wall clock at its start, in ms. It only decides which of two nodes with the same name started second
}

// metaMax is memberlist's limit for metadata, in bytes. memberlist panics above it.
const metaMax = 512

const metaFormat = 1

func (m *meta) append(dst []byte) []byte {
	dst = protocol.AppendArray(dst, 15)
	dst = protocol.AppendUint(dst, metaFormat)
	dst = protocol.AppendStr(dst, m.Node.Name)
	dst = protocol.AppendUint(dst, m.Node.Boot)
	dst = protocol.AppendStr(dst, m.Mesh)
	dst = protocol.AppendStr(dst, m.Players)
	dst = protocol.AppendStr(dst, m.Admin)
	dst = protocol.AppendStr(dst, m.Version)
	dst = protocol.AppendUint(dst, uint64(m.WireMin))
	dst = protocol.AppendUint(dst, uint64(m.WireMax))
	dst = protocol.AppendUint(dst, m.Config)
	dst = protocol.AppendUint(dst, m.Term)
	dst = protocol.AppendUint(dst, m.Hash)
	dst = protocol.AppendBool(dst, m.Draining)
	dst = protocol.AppendUint(dst, m.Started)
	return protocol.AppendStr(dst, m.Gossip)
}

// check reports an error if the metadata could become too long when the term grows.
func (m meta) check() error {
	m.Term, m.Hash, m.Started = 1<<63, 1<<63, 1<<63
	if n := len(m.append(nil)); n > metaMax {
		return fmt.Errorf("name, version and addresses make %d bytes of gossip metadata, at most %d fit: shorten the addresses", n, metaMax)
	}
	return nil
}

// parseMeta decodes the metadata of another node. Any process with the gossip key can send anything, so every field is checked.
func parseMeta(b []byte) (meta, error) {
	r := reader{Cursor: protocol.NewCursor(b)}
	if len(b) > metaMax || protocol.Check(b) != nil {
		return meta{}, fmt.Errorf("node metadata: %w", errWire)
	}
	fields := r.array(64)
	if fields < 14 || r.uint() != metaFormat {
		return meta{}, fmt.Errorf("node metadata: %w", errWire)
	}
	m := meta{Node: shard.NodeID{Name: r.text(64), Boot: r.uint()}, Mesh: r.text(metaMax), Players: r.text(metaMax), Admin: r.text(metaMax),
		Version: r.text(64), WireMin: uint16(r.uint()), WireMax: uint16(r.uint()), Config: r.uint(), Term: r.uint(), Hash: r.uint()}
	var ok bool
	m.Draining, ok = r.Bool()
	m.Started = r.uint()
	if fields > 14 {
		m.Gossip = r.text(metaMax)
	}
	texts := m.Mesh + m.Players + m.Admin + m.Version // operators see these texts in their terminals
	if strings.ContainsFunc(texts, func(r rune) bool { return !unicode.IsPrint(r) }) || r.bad || !ok || m.Node.Boot == 0 || !protocol.ValidPlayer(m.Node.Name) {
		return meta{}, fmt.Errorf("node metadata: %w", errWire)
	}
	return m, nil
}

// gossipName returns a name that is unique for each life of a node.
func gossipName(id shard.NodeID) string { return fmt.Sprintf("%s#%016x", id.Name, id.Boot) }

// unfit explains why a node can never be a member of this cluster. It returns "" when it can.
func (m *meta) unfit(self *meta) string {
	switch {
	case m.WireMin > self.WireMax || m.WireMax < self.WireMin:
		return fmt.Sprintf("it speaks wire versions %d to %d, this node %d to %d", m.WireMin, m.WireMax, self.WireMin, self.WireMax)
	case m.Config != self.Config:
		return fmt.Sprintf("its configuration hash is %016x, here it is %016x: store, policy, partitions or hasher differ. "+
			"Give all nodes the same --policy and the same kind of store (none, --data-dir or a database). "+
			"To change the store, see docs/operating/state.md", m.Config, self.Config)
	}
	return ""
}
