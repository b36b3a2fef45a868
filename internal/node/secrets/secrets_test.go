package secrets

import (
	"bufio"
	"io"
	"log/slog"
	"strings"
	"testing"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/config"
)

func TestWatch_RedactsURLOfKeys(t *testing.T) {
	cfg := config.Config{Auth: "jwt", AuthIssuer: "login", AuthJWKSURL: "http://127.0.0.1:0/keys?apikey=hunter2"}
	s, err := Load(&cfg, slog.New(slog.DiscardHandler), prometheus.NewRegistry())
	if err != nil {
		t.Fatal(err)
	}

	reader, writer := io.Pipe()
	defer reader.Close()
	s.log = slog.New(slog.NewTextHandler(writer, nil))
	go s.Watch(t.Context())

	line, _ := bufio.NewReader(reader).ReadString('\n')
	if !strings.Contains(line, "/keys?xxxxx") || strings.Contains(line, "hunter2") {
		t.Errorf("log = %s, want the URL without its API key", line)
	}
}
