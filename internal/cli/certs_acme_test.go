package cli

import (
	"crypto/tls"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"

	"gamed/internal/base/logging"
	"gamed/internal/testkit"
)

func TestACME_StalledClientsKeepNoChallengeOut(t *testing.T) {
	const maxConns = 4
	l, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)

	var logged strings.Builder // the warning is written before the handshake begins
	logAtHandshake := make(chan string, 1)
	settings := &tls.Config{MinVersion: tls.VersionTLS12, GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		logAtHandshake <- logged.String()
		return nil, errors.New("no order is in progress")
	}}
	server := serveChallenges(l, maxConns, settings, &logging.Throttle{To: slog.New(slog.NewTextHandler(&logged, nil))})
	defer server.Close()

	var conns []net.Conn
	for range maxConns + 1 {
		c, err := net.Dial("tcp", l.Addr().String())
		testkit.Must(t, err)
		defer c.Close()
		conns = append(conns, c)
	}

	authority := tls.Client(conns[maxConns], &tls.Config{MinVersion: tls.VersionTLS12, ServerName: "play.example.com"})
	err = authority.HandshakeContext(t.Context())
	select {
	case text := <-logAtHandshake:
		if !strings.Contains(text, "the challenge port is full") {
			t.Errorf("log = %q, want a warning about the full port", text)
		}
	default:
		t.Fatalf("the handshake did not reach the solver: %v", err)
	}
	if _, err := conns[0].Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("read from the oldest connection = %v, want EOF", err)
	}
}
