package poison

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/json"
	"time"
)

// A report tells a peer about crashed or stuck handlers. It is one UDP packet from a node or its crash reporter process to the peer's
// gossip port. It is encrypted with a key that the peer has handed out over the mesh, so the gossip key is not enough to forge one.
type report struct {
	Marks []Mark // at most one, so that the packet is not fragmented. Then the other fields are empty

	Node   string
	SentAt int64 // in Unix nanoseconds
	Stuck  []Site
	Source string // of a crash. It is logged even if no handler is to blame
}

func newReport(node string, stuck []Site) report {
	return report{Node: node, SentAt: time.Now().UnixNano(), Stuck: stuck}
}

const reportPrefix = "\xfegamed crash 1"

// Peer is a node that gets this node's crash reports.
type Peer struct {
	Addr string // of its gossip, as IP:PORT
	Key  []byte // its Guard.Key
}

// Key returns the secret with which reports for this node are encrypted. Give it only to members.
func (g *Guard) Key() []byte { return g.key }

func newKey() []byte {
	key := make([]byte, 32)
	_, _ = rand.Read(key) // never fails
	return key
}

func newCipher(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}

func (r report) seal(key []byte) ([]byte, error) {
	aead, err := newCipher(key)
	if err != nil {
		return nil, err
	}
	return aead.Seal([]byte(reportPrefix), nil, encode(r), nil), nil
}

// HandlePacket merges a crash report. It returns false if the packet is anything else.
func (g *Guard) HandlePacket(packet []byte) (isReport bool) {
	sealed, ok := bytes.CutPrefix(packet, []byte(reportPrefix))
	if !ok {
		return false
	}

	aead, _ := newCipher(g.key) // the key has a valid length
	var r report
	if plain, err := aead.Open(nil, nil, sealed, nil); err != nil || json.Unmarshal(plain, &r) != nil {
		return false
	}

	g.Merge(r.Marks...)
	if g.holds.update(r) && r.Source != "" {
		g.opt.Log.Warn("a node has crashed: its log has the traceback", "peer", r.Node, "at", r.Source)
	}
	return true
}
