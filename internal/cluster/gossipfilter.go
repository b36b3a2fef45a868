package cluster

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"io"
	"slices"

	"github.com/hashicorp/memberlist"

	"gamed/internal/wire"
)

// gossipFilter checks what arrives at the gossip port before memberlist sees it. memberlist allocates far more memory than a message has
// bytes: 40 MB for a compressed message of 30 KB, and 100 MB for a stream that announces a million nodes. 64 such streams crashed a node.
// gamed's own nodes send neither kind.
//
// The numbers below are memberlist's wire format (its net.go and security.go). New ones may be added, but the existing ones must not
// change.
type gossipFilter struct {
	ring  *memberlist.Keyring // nil: gossip is not encrypted
	label string
}

// Types of gossip messages.
const (
	gossipPing       = 0
	gossipIndirect   = 1
	gossipAck        = 2
	gossipSuspect    = 3
	gossipAlive      = 4
	gossipDead       = 5
	gossipState      = 6 // only on streams: all nodes that the sender knows
	gossipCompound   = 7
	gossipCompressed = 9
	gossipEncrypted  = 10
	gossipNack       = 11
	gossipChecked    = 12 // with a checksum
	gossipError      = 13
	gossipLabel      = 244
)

const (
	gossipNonce = 12
	stateBytes  = 20 // the smallest size of one node's state
)

var (
	errNoKey             = errors.New("no installed keys could decrypt the message")
	errUnexpectedMessage = errors.New("rejected a gossip stream: it has a message that gamed nodes never send")
)

// decrypt decrypts a message with the matching key.
func (i *gossipFilter) decrypt(msg, additionalData []byte) ([]byte, error) {
	if len(msg) < 1+gossipNonce || msg[0] > 1 {
		return nil, errNoKey
	}

	for _, key := range i.ring.GetKeys() {
		block, err := aes.NewCipher(key)
		if err != nil {
			return nil, err
		}
		gcm, err := cipher.NewGCM(block)
		if err != nil {
			return nil, err
		}
		if plain, err := gcm.Open(nil, msg[1:1+gossipNonce], msg[1+gossipNonce:], additionalData); err == nil {
			return plain, nil
		}
	}
	return nil, errNoKey
}

// allowsPacket reports whether memberlist may see a packet. Packets from senders without the key may pass: memberlist rejects them at no
// cost, and counts them.
func (i *gossipFilter) allowsPacket(packet []byte) bool {
	if len(packet) > 2 && packet[0] == gossipLabel && len(packet) >= 2+int(packet[1]) {
		packet = packet[2+int(packet[1]):]
	}

	if i.ring != nil {
		plain, err := i.decrypt(packet, []byte(i.label))
		if err != nil {
			return true
		}
		packet = plain
	}

	if len(packet) >= 5 && packet[0] == gossipChecked {
		packet = packet[5:]
	}
	return isExpectedPacket(packet, true)
}

// isExpectedPacket reports whether gamed nodes send such a message in a packet.
func isExpectedPacket(b []byte, allowCompound bool) bool {
	if len(b) == 0 {
		return false
	}

	switch b[0] {
	case gossipPing, gossipIndirect, gossipAck, gossipSuspect, gossipAlive, gossipDead, gossipNack:
		return true
	case gossipCompound:
		if !allowCompound || len(b) < 2 || len(b) < 2+2*int(b[1]) {
			return false
		}
		lengths := b[2 : 2+2*int(b[1])]
		rest := b[2+2*int(b[1]):]
		for ; len(lengths) > 0; lengths = lengths[2:] {
			n := int(binary.BigEndian.Uint16(lengths))
			if n > len(rest) || !isExpectedPacket(rest[:n], false) {
				return false
			}
			rest = rest[n:]
		}
		return true
	}
	return false
}

// readAndValidateStream reads the first message of a stream, if gossip is encrypted. It returns all bytes that it has read. After an error
// memberlist must not see the stream. If hasLabel is set, the other side opened the stream, so the cluster's label comes first.
func (i *gossipFilter) readAndValidateStream(r io.Reader, hasLabel bool) ([]byte, error) {
	if i.ring == nil {
		return nil, nil // an unencrypted message has no length prefix; without keys there is no protection from outsiders anyway
	}

	head := make([]byte, 0, 512)
	read := func(n int) ([]byte, error) {
		at := len(head)
		head = head[:at+n]
		_, err := io.ReadFull(r, head[at:])
		return head[at:], err
	}

	if hasLabel {
		b, err := read(2)
		if err != nil || b[0] != gossipLabel { // memberlist rejects and counts streams with a wrong label or none
			return head, err
		}
		if b, err = read(int(b[1])); err != nil || string(b) != i.label {
			return head, err
		}
	}

	b, err := read(5)
	if err != nil || b[0] != gossipEncrypted { // memberlist rejects this, too
		return head, err
	}

	size := binary.BigEndian.Uint32(b[1:])
	if size > maxStreamBytes {
		return nil, errTooLong
	}

	msg, err := io.ReadAll(io.LimitReader(r, int64(size))) // the buffer grows only as bytes arrive
	if err != nil {
		return nil, err
	}

	plain, err := i.decrypt(msg, append(b[:5:5], i.label...))
	if err != nil {
		return nil, err
	}
	if !isExpectedStream(plain) {
		return nil, errUnexpectedMessage
	}
	return append(head, msg...), nil
}

// isExpectedStream reports whether gamed nodes send such a message on a stream. The number of nodes that it announces must fit into its
// length.
func isExpectedStream(b []byte) bool {
	if len(b) == 0 || b[0] != gossipState {
		return len(b) > 0 && slices.Contains([]byte{gossipPing, gossipAck, gossipError}, b[0])
	}

	c := wire.NewCursor(b[1:])
	fields, ok := c.Map()
	for range fields {
		name, named := c.Text()
		if !ok || !named {
			return false
		}
		switch string(name) {
		case "Nodes":
			n, number := c.Uint()
			ok = number && n <= uint64(len(b)/stateBytes)
		case "UserStateLen":
			n, number := c.Uint()
			ok = number && n == 0
		default:
			ok = c.Skip()
		}
	}
	return ok
}
