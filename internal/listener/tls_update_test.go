package listener

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"encoding/hex"
	"strings"
	"testing"

	"gamed/internal/testkit"
	"gamed/internal/wire"
)

// sealer writes a TLS client's records itself, so that it can send what crypto/tls does not send: requests for new keys.
type sealer struct {
	secret []byte
	seq    uint64 // number of the next record with these keys
}

// Write gets the secret from the key log that crypto/tls writes.
func (s *sealer) Write(line []byte) (int, error) {
	if f := strings.Fields(string(line)); len(f) == 3 && f[0] == "CLIENT_TRAFFIC_SECRET_0" {
		s.secret, _ = hex.DecodeString(f[2])
	}
	return len(line), nil
}

func (s *sealer) expand(label string, n int) []byte {
	info := append([]byte{0, byte(n), byte(len("tls13 " + label))}, "tls13 "+label...)
	out, err := hkdf.Expand(sha256.New, s.secret, string(append(info, 0)), n)
	if err != nil {
		panic(err)
	}
	return out
}

// record returns one record, encrypted with the current keys.
func (s *sealer) record(kind byte, text []byte) []byte {
	block, err := aes.NewCipher(s.expand("key", 16))
	if err != nil {
		panic(err)
	}

	aead, err := cipher.NewGCM(block)
	if err != nil {
		panic(err)
	}

	nonce := s.expand("iv", aead.NonceSize())
	for i, b := range binary.BigEndian.AppendUint64(nil, s.seq) {
		nonce[len(nonce)-8+i] ^= b
	}

	s.seq++
	plain := append(append([]byte(nil), text...), kind)
	head := []byte{23, 3, 3, byte((len(plain) + 16) >> 8), byte(len(plain) + 16)}
	return aead.Seal(head, nonce, plain, head)
}

// update requests new keys, and uses new keys for itself from then on.
func (s *sealer) update() []byte {
	b := s.record(22, []byte{24, 0, 0, 1, 1})
	s.secret = s.expand("traffic upd", len(s.secret))
	s.seq = 0
	return b
}

// TestTLSKeyUpdates: a client may request new keys now and then. A client that requests them all the time only makes the server compute,
// and is disconnected.
func TestTLSKeyUpdates(t *testing.T) {
	h := newEcho()
	s, _ := startTLS(t, h, nil)
	keys := &sealer{seq: 1} // HELLO was the first record
	p, conn := dialTLS(t, s, func(c *tls.Config) { c.KeyLogWriter = keys })
	if suite := conn.ConnectionState().CipherSuite; suite != tls.TLS_AES_128_GCM_SHA256 {
		t.Skipf("the test does not know the cipher %s", tls.CipherSuiteName(suite))
	}

	p.hello("ann")
	under := conn.NetConn()
	var b []byte
	for range 10 {
		b = append(b, keys.update()...)
	}

	b = append(b, keys.record(23, call(1, "x"))...)
	for len(b) > 0 { // in pieces that end inside the records
		n := min(len(b), 7)
		if _, err := under.Write(b[:n]); err != nil {
			t.Fatal(err)
		}
		b = b[n:]
	}

	p.expectReply(1, "x")
	for range 1000 {
		for range 10 { // crypto/tls accepts at most 16 in a row
			b = append(b, keys.update()...)
		}
		b = append(b, keys.record(23, wire.AppendPong(nil, nil))...)
		if _, err := under.Write(b); err != nil {
			break
		}
		b = b[:0]
	}

	h.reason(t)
	testkit.Await(t, "the close is counted as a TLS error", func() bool { return value(t, s.metrics.closed[ReasonTLS]) == 1 })
	l := h.only(t).tls
	l.mu.Lock()
	defer l.mu.Unlock()

	if n := len(l.out); n > 64<<10 {
		t.Errorf("pending TLS output = %d bytes, want at most 64 KiB", n)
	}
}
