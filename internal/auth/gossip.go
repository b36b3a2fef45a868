package auth

import (
	"bytes"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"strings"

	"gamed/internal/config/textfile"
)

// GossipKeys are the keys that encrypt gossip. A node encrypts with the first one and can decrypt with each of them. There are at most two,
// so that a key can be rotated gradually.
type GossipKeys [][]byte

// maxGossipKeys is 2: the old and the new key, during a rotation.
const maxGossipKeys = 2

// NewGossipKey returns a random AES-256 key.
func NewGossipKey() []byte {
	k := make([]byte, 32)
	_, _ = rand.Read(k) // never returns an error
	return k
}

// ParseGossipKeys reads one or two keys, each on its own line: 16, 24 or 32 bytes in base64. Empty lines and lines that begin with # are
// ignored.
func ParseGossipKeys(text string) (GossipKeys, error) {
	var keys GossipKeys
	for _, line := range contentLines(text) {
		k, err := base64.StdEncoding.DecodeString(line)
		if err != nil || len(k) != 16 && len(k) != 24 && len(k) != 32 {
			return nil, fmt.Errorf("gossip key %d: want base64 of 16, 24 or 32 bytes; gamed certs gossip-key creates one", len(keys)+1)
		}
		if len(keys) > 0 && bytes.Equal(keys[0], k) {
			return nil, errors.New("both gossip keys are the same")
		}
		keys = append(keys, k)
		if len(keys) > maxGossipKeys {
			return nil, fmt.Errorf("more than %d gossip keys: remove the oldest before you add another", maxGossipKeys)
		}
	}

	if len(keys) == 0 {
		return nil, errors.New("no gossip key: gamed certs gossip-key creates one")
	}
	return keys, nil
}

// Text returns the content of a key file with these keys.
func (g GossipKeys) Text() string {
	var b strings.Builder
	b.WriteString("# The first key sends, each opens. To rotate, on all nodes at each step: add, use, drop (gamed certs gossip-key --help).\n")
	for _, k := range g {
		b.WriteString(base64.StdEncoding.EncodeToString(k) + "\n")
	}
	return b.String()
}

// ReadGossipKeys is ParseGossipKeys for a file.
func ReadGossipKeys(file string) (GossipKeys, error) {
	text, err := ReadFile(file)
	if err != nil {
		return nil, err
	}
	return ParseGossipKeys(string(text))
}

// ReadFile reads a file of keys or tokens, of at most 64 KiB. A byte order mark is removed.
func ReadFile(file string) ([]byte, error) {
	b, err := textfile.Read(file, maxFileBytes)
	if err != nil {
		return nil, fmt.Errorf("read keys: %w", err)
	}
	return b, nil
}

// contentLines returns the lines of a text without comments, empty lines, and white space at both ends.
func contentLines(text string) (out []string) {
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if line != "" && line[0] != '#' {
			out = append(out, line)
		}
	}
	return out
}
