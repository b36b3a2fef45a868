package cluster

import (
	"errors"
	"fmt"
	"math"
	"strings"
	"unicode"

	"gamed/internal/envelope"
	"gamed/internal/shard"
	"gamed/protocol"
)

// nodeMeta is what a node publishes about itself in gossip (memberlist's NodeMeta).
type nodeMeta struct {
	Node      shard.NodeID
	Mesh      string // Mesh, Players and Admin are the addresses of its ports
	Players   string
	Admin     string
	Version   string
	WireMin   uint16
	WireMax   uint16
	Config    uint64 // the result of ConfigHash
	HasServed bool
	Draining  bool
	Gossip    string // address of its gossip, if that differs from the one that gossip itself announced at the start; otherwise ""
	Started   uint64 // wall clock at its start, in ms. It only decides which of two nodes with the same name started second
	Cluster   clusterMeta
}

// maxMetaSize is memberlist's limit for metadata, in bytes. memberlist panics above it.
const maxMetaSize = 512

const metaFormat = 2

// storedMeta is the encoded form of nodeMeta. Its keys are short, because all of it must fit into maxMetaSize.
type storedMeta struct {
	Format    int    `msgpack:"f"`
	Name      string `msgpack:"n"`
	Boot      uint64 `msgpack:"b"`
	Mesh      string `msgpack:"m"`
	Players   string `msgpack:"p"`
	Admin     string `msgpack:"a"`
	Version   string `msgpack:"v"`
	WireMin   uint16 `msgpack:"l"`
	WireMax   uint16 `msgpack:"h"`
	Config    uint64 `msgpack:"c"`
	HasServed bool   `msgpack:"s"`
	Draining  bool   `msgpack:"d"`
	Gossip    string `msgpack:"g"`
	Started   uint64 `msgpack:"t"`

	Cluster clusterMeta `msgpack:"k"`
}

func (m *nodeMeta) encode() []byte {
	return envelope.Marshal(&storedMeta{
		Format:    metaFormat,
		Name:      m.Node.Name,
		Boot:      m.Node.Boot,
		Mesh:      m.Mesh,
		Players:   m.Players,
		Admin:     m.Admin,
		Version:   m.Version,
		WireMin:   m.WireMin,
		WireMax:   m.WireMax,
		Config:    m.Config,
		HasServed: m.HasServed,
		Draining:  m.Draining,
		Gossip:    m.Gossip,
		Started:   m.Started,
		Cluster:   m.Cluster,
	})
}

// validateSize reports an error if the metadata is too long.
func (m nodeMeta) validateSize() error {
	m.HasServed = true
	m.Draining = true
	m.Cluster = clusterMeta{ID: math.MaxUint64, Parent: math.MaxUint64, Stage: shard.Formed, Members: math.MaxInt, HasMajority: true}
	if n := len(m.encode()); n > maxMetaSize {
		return fmt.Errorf("name, version and addresses make %d bytes of gossip metadata, at most %d fit: shorten the addresses", n, maxMetaSize)
	}
	return nil
}

var errMeta = errors.New("malformed node metadata")

// parseMeta decodes the metadata of another node. Any process with the gossip key can send anything, so every field is checked.
func parseMeta(b []byte) (nodeMeta, error) {
	var s storedMeta
	if len(b) > maxMetaSize || envelope.Unmarshal(b, &s) != nil || s.Format != metaFormat {
		return nodeMeta{}, errMeta
	}

	texts := s.Mesh + s.Players + s.Admin + s.Version + s.Gossip // operators see these texts in their terminals
	isPrintable := !strings.ContainsFunc(texts, func(r rune) bool { return !unicode.IsPrint(r) })
	if !isPrintable || s.Boot == 0 || !protocol.ValidPlayer(s.Name) {
		return nodeMeta{}, errMeta
	}

	return nodeMeta{
		Node:      shard.NodeID{Name: s.Name, Boot: s.Boot},
		Mesh:      s.Mesh,
		Players:   s.Players,
		Admin:     s.Admin,
		Version:   s.Version,
		WireMin:   s.WireMin,
		WireMax:   s.WireMax,
		Config:    s.Config,
		HasServed: s.HasServed,
		Draining:  s.Draining,
		Gossip:    s.Gossip,
		Started:   s.Started,
		Cluster:   s.Cluster,
	}, nil
}

// gossipName returns a name that is unique for each process of a node.
func gossipName(id shard.NodeID) string { return fmt.Sprintf("%s#%016x", id.Name, id.Boot) }

func (m *nodeMeta) sharesWireVersion(other *nodeMeta) bool {
	return m.WireMin <= other.WireMax && m.WireMax >= other.WireMin
}

// whyIncompatible explains why a node can never be a member of this cluster. It returns "" when it can.
func (m *nodeMeta) whyIncompatible(self *nodeMeta) string {
	switch {
	case !m.sharesWireVersion(self):
		return fmt.Sprintf("it speaks wire versions %d to %d, this node %d to %d%s", m.WireMin, m.WireMax, self.WireMin, self.WireMax,
			describeSkippedRelease(m, self))
	case m.Config != self.Config:
		return fmt.Sprintf("its configuration hash is %016x, here it is %016x: store, policy, partitions or hasher differ. "+
			"Give all nodes the same --policy and the same kind of store (none, --data-dir or a database). "+
			"To change the store, see docs/guides/storage.md", m.Config, self.Config)
	}
	return ""
}
