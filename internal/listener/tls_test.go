package listener

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
	"unsafe"

	"gamed/internal/auth"
	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// writeCert writes a new self-signed certificate for name.
func writeCert(t testing.TB, certFile, keyFile, name string) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}

	tmpl := &x509.Certificate{SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: name}, DNSNames: []string{name},
		NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, tmpl, tmpl, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}

	keyDER, err := x509.MarshalECPrivateKey(key)
	if err != nil {
		t.Fatal(err)
	}

	for file, block := range map[string]*pem.Block{certFile: {Type: "CERTIFICATE", Bytes: der},
		keyFile: {Type: "EC PRIVATE KEY", Bytes: keyDER}} {
		if err := os.WriteFile(file, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

// files are the files of a certificate that can be loaded again.
type files struct {
	*auth.Certificate
	cert, key string
}

func startTLS(t testing.TB, h Handler, change func(*Options)) (*Server, files) {
	dir := t.TempDir()
	certFile := filepath.Join(dir, "cert.pem")
	keyFile := filepath.Join(dir, "key.pem")
	writeCert(t, certFile, keyFile, "one.test")

	cert, err := auth.LoadCertificate(certFile, keyFile, "")
	if err != nil {
		t.Fatal(err)
	}

	return start(t, h, func(o *Options) {
		o.TLS = cert.ServerConfig()
		if change != nil {
			change(o)
		}
	}), files{cert, certFile, keyFile}
}

func dialTLS(t testing.TB, s *Server, change func(*tls.Config)) (*peer, *tls.Conn) {
	t.Helper()
	cfg := &tls.Config{InsecureSkipVerify: true}
	if change != nil {
		change(cfg)
	}
	conn, err := tls.Dial("tcp", s.Addr().String(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return wrap(t, conn), conn
}

func TestTLS(t *testing.T) {
	h := newEcho()
	s, cert := startTLS(t, h, nil)
	p, conn := dialTLS(t, s, nil)
	if st := conn.ConnectionState(); st.Version != tls.VersionTLS13 || st.PeerCertificates[0].Subject.CommonName != "one.test" {
		t.Fatalf("TLS version = %x, certificate = %v, want TLS 1.3 and one.test", st.Version, st.PeerCertificates[0].Subject)
	}

	p.hello("ann")
	big := strings.Repeat("z", 60_000)
	for ref := range uint64(20) {
		p.send(call(ref+1, "small"), call(ref+101, big))
		p.expectReply(ref+1, "small")
		p.expectReply(ref+101, big)
	}

	p.send(raw(0xc0))
	p.expectGoaway(protocol.CodeBadFrame) // then comes close_notify, so the client sees a clean end
	if r := h.reason(t); r != Reason(protocol.CodeBadFrame) {
		t.Fatalf("close reason = %v, want bad_frame", r)
	}

	text, _ := dialTLS(t, s, nil)
	text.send([]byte("[1,{\"v\":1,\"name\":\"bob\"}]\n"))
	if l := text.line(); !strings.HasPrefix(l, `[2,{"player":"bob"`) {
		t.Fatalf("line = %s, want WELCOME for bob", l)
	}

	plain := dial(t, s) // the same port also accepts clients without TLS
	plain.hello("cid")

	writeCert(t, cert.cert, cert.key, "two.test")
	if err := cert.Reload(); err != nil {
		t.Fatal(err)
	}

	_, conn = dialTLS(t, s, nil)
	if name := conn.ConnectionState().PeerCertificates[0].Subject.CommonName; name != "two.test" {
		t.Fatalf("certificate after Reload = %s, want two.test", name)
	}
	if err := os.WriteFile(cert.key, []byte("no key"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := cert.Reload(); err == nil {
		t.Fatal("Reload with an invalid key succeeded, want an error")
	}

	_, conn = dialTLS(t, s, nil)
	if name := conn.ConnectionState().PeerCertificates[0].Subject.CommonName; name != "two.test" {
		t.Fatalf("certificate after a failed Reload = %s, want two.test", name)
	}
}

// A client that distrusts the certificate may close the socket without a TLS alert. The failure must still be logged.
func TestTLS_LogsFailedHandshake(t *testing.T) {
	plainOnly(t)
	log := make(logLines, 16)
	s, _ := startTLS(t, newEcho(), func(o *Options) { o.Logger = slog.New(slog.NewTextHandler(log, nil)) })
	p := dial(t, s)
	hangUp := func(tls.ConnectionState) error { return errors.Join(errors.New("not trusted"), p.Close()) }
	_ = tls.Client(p.Conn, &tls.Config{InsecureSkipVerify: true, VerifyConnection: hangUp}).Handshake()
	testkit.Await(t, "a line in the log", func() bool { return len(log) > 0 })
	if line := <-log; !strings.Contains(line, "must trust the certificate") {
		t.Errorf("log line = %s, want advice to trust the certificate", line)
	}
}

type logLines chan string

func (l logLines) Write(line []byte) (int, error) {
	l <- string(line)
	return len(line), nil
}

func TestTLS_RejectsBadHandshakes(t *testing.T) {
	t.Parallel()
	plainOnly(t)
	s, _ := startTLS(t, newEcho(), nil)
	for what, old := range map[string]*tls.Config{
		"TLS 1.1":               {MinVersion: tls.VersionTLS10, MaxVersion: tls.VersionTLS11},
		"a cipher without AEAD": {MaxVersion: tls.VersionTLS12, CipherSuites: []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA}},
	} {
		old.InsecureSkipVerify = true
		if _, err := tls.Dial("tcp", s.Addr().String(), old); err == nil {
			t.Fatalf("%s was accepted", what)
		}
	}

	unity, _ := dialTLS(t, s, func(c *tls.Config) { c.MaxVersion = tls.VersionTLS12 })
	unity.hello("ann")
	unity.send(call(1, "over TLS 1.2"))
	unity.expectReply(1, "over TLS 1.2")
	p := dial(t, s)
	p.send([]byte("\x16garbage that is no handshake"))
	_ = p.frameOrEnd()
	s.clock.advanceUntil(t, "three handshakes have failed", func() bool { return value(t, s.metrics.closed[ReasonTLS]) == 3 })
	inner, _ := dialTLS(t, s, nil)
	inner.send([]byte{0x16}) // a TLS handshake inside TLS
	inner.expectClosed()
	testkit.Await(t, "the nested handshake is rejected", func() bool { return value(t, s.metrics.closed[ReasonGarbage]) == 1 })
}

// The time for HELLO includes the TLS handshake.
func TestTLSSilence(t *testing.T) {
	t.Parallel()
	plainOnly(t)
	s, _ := startTLS(t, newEcho(), nil)
	p := dial(t, s)
	c := awaitConn(t, s)
	p.sendAndAwaitRead(s, []byte{0x16, 3, 1, 0x1f, 0})
	awaitHelloTimeout(t, c, s.opt.HelloTimeout)
	for range s.opt.HelloTimeout/time.Second - 1 {
		s.clock.advance(time.Second)
		p.send([]byte("x"))
	}
	expectTimeout(t, c, time.Second)
	_ = p.frameOrEnd()

	s, _ = startTLS(t, newEcho(), nil)
	quiet, _ := dialTLS(t, s, nil)
	expectTimeout(t, awaitConn(t, s), s.opt.HelloTimeout)
	quiet.expectClosed()
}

func TestTLSSlowClient(t *testing.T) {
	h := newEcho()
	s, _ := startTLS(t, h, slowOptions)
	p, conn := dialTLS(t, s, nil)
	_ = conn.NetConn().(*net.TCPConn).SetReadBuffer(64 << 10)
	p.hello("ann")

	c := h.only(t)
	frame := wire.AppendPush(nil, "chat:x", 1, "said", wire.AppendStr(nil, strings.Repeat("x", 8000)))
	testkit.Await(t, "the connection is closed", func() bool {
		for range 10 {
			c.Send(frame)
		}
		h.mu.Lock()
		defer h.mu.Unlock()
		return len(h.closed) > 0
	})

	if r := h.reason(t); r != ReasonSlowConsumer {
		t.Fatalf("close reason = %v, want ReasonSlowConsumer", r)
	}

	for { // everything that was encrypted arrives in order, then GOAWAY
		body := p.frame()
		if g, ok := wire.ParseGoaway(body); ok {
			if g.Code != protocol.CodeSlowConsumer {
				t.Fatalf("GOAWAY = %+v, want slow_consumer", g)
			}
			break
		}
	}
}

// The buffers of a finished handshake are freed. This test fails if a new version of Go has other fields, see tlsbuffers.go.
func TestTLS_ReleasesBuffers(t *testing.T) {
	if !hasRawInputField || !hasHandField || !hasInputField {
		t.Error("the buffer fields of crypto/tls have changed: update tlsbuffers.go")
	}

	h := newEcho()
	s, _ := startTLS(t, h, nil)
	p, _ := dialTLS(t, s, nil)
	p.hello("ann")
	long := strings.Repeat("x", 60_000)
	p.send(call(1, long))
	p.expectReply(1, long)
	p.send(call(2, "x"))
	p.expectReply(2, "x")
	conn := h.only(t)
	_ = p.Close()
	h.reason(t) // then the reader has finished serveOnce

	for name, offset := range map[string]uintptr{"rawInput": tlsRawInput, "hand": tlsHand} {
		if n := (*bytes.Buffer)(unsafe.Add(unsafe.Pointer(conn.tls.conn), offset)).Cap(); n > 1024 { // enough for HELLO and a call
			t.Errorf("capacity of %s = %d bytes, want at most 1024", name, n)
		}
	}
}

// At the limit a computed handshake stays, until its client has kept the node waiting.
func TestTLS_EvictsOnlyStalledHandshakes(t *testing.T) {
	plainOnly(t)
	const limit = 20
	s, _ := startTLS(t, newEcho(), func(o *Options) { o.MaxPreHello = limit })
	hello := clientHello(t)
	for range limit {
		dial(t, s).send(hello)
	}
	testkit.Await(t, "all handshakes are computed", func() bool { return value(t, s.metrics.handshakes) == limit })
	dial(t, s).expectClosed()

	s.clock.advanceUntil(t, "a client has stalled", func() bool {
		s.arrivals.mu.Lock()
		defer s.arrivals.mu.Unlock()
		return s.arrivals.all.oldest(stalled) != nil
	})
	p, _ := dialTLS(t, s, nil)
	p.hello("ann")
	testkit.Await(t, "two connections are evicted", func() bool { return value(t, s.metrics.closed[ReasonCrowded]) == 2 })
}

// clientHello returns the first message of a TLS client.
func clientHello(t *testing.T) []byte {
	t.Helper()
	here, there := net.Pipe()
	go func() { _ = tls.Client(here, &tls.Config{InsecureSkipVerify: true}).Handshake() }()
	b := make([]byte, 16<<10)
	n, err := there.Read(b)
	if err != nil {
		t.Fatal(err)
	}
	_, _ = here.Close(), there.Close()
	return b[:n]
}

// In TLS 1.3 the client finishes its handshake first. All data that it sends then, and its EOF, wait for the server's handshake.
func TestTLS_InputBeforeHandshakeCompletes(t *testing.T) {
	plainOnly(t) // it has a server with TLS of its own
	held := make(chan struct{})
	release := make(chan struct{})
	s, _ := startTLS(t, newEcho(), func(o *Options) {
		withRoute("POST /", func(w http.ResponseWriter, r *http.Request) {
			n, _ := io.Copy(io.Discard, r.Body)
			_, _ = fmt.Fprint(w, n)
		})(o)
		o.TLS.ClientAuth = tls.RequestClientCert // the server then verifies after the client's last message
		o.TLS.VerifyConnection = func(tls.ConnectionState) error {
			close(held)
			<-release
			return nil
		}
	})

	p, conn := dialTLS(t, s, nil)
	<-held
	p.send(fmt.Appendf(nil, "POST / HTTP/1.0\r\nContent-Length: %d\r\n\r\n%s", maxBody, strings.Repeat("x", maxBody)))
	if err := errors.Join(conn.CloseWrite(), conn.NetConn().(*net.TCPConn).CloseWrite()); err != nil {
		t.Fatal(err)
	}

	for range 20 { // gives the loop time to read what it should not
		other := dial(t, s)
		other.send([]byte{0xff})
		_, _ = io.Copy(io.Discard, other.r)
		_ = other.Close()
	}

	close(release)
	if _, got := p.answer("POST"); got != fmt.Sprint(maxBody) {
		t.Fatalf("the handler got %s bytes, want maxBody", got)
	}
}
