//go:build integration

package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"gamed/internal/cli/cmdkit"
)

// TestPlay_UsesTLSAndToken: the commands for players work with a node that requires a token and TLS.
func TestPlay_UsesTLSAndToken(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	ok(t, "certs", "ca", dir)
	ok(t, "certs", "server", dir, "players", "127.0.0.1")
	keys := filepath.Join(dir, "keys.json")
	ok(t, "token", "--new-key", "HS256", "--auth-key-file", keys)

	token := filepath.Join(dir, "ann.token")
	if err := os.WriteFile(token, []byte(ok(t, "token", "ann", "--auth-key-file", keys)), 0o600); err != nil {
		t.Fatal(err)
	}

	p := serveProcess(t, "--auth", "jwt", "--auth-key-file", keys, "--tls-cert", filepath.Join(dir, "players.pem"), "--tls-key",
		filepath.Join(dir, "players.key"))
	play := func(args ...string) (string, int) {
		tm := newTerminal()
		tm.Stdin = strings.NewReader("balance\n")
		code := tm.run(append([]string{"play", "--addr", p.Players}, args...)...)
		return tm.out.String() + tm.err.String(), code
	}

	if text, code := play("--tls-ca", filepath.Join(dir, "ca.pem"), "--token-file", token); code != cmdkit.ExitOK ||
		!strings.Contains(text, `{"balance":0}`) {
		t.Errorf("play: exit code %d, want 0 and a balance: %s", code, text)
	}
	if text, code := play("--tls", "--token-file", token); code == cmdkit.ExitOK || !strings.Contains(text, "certificate") {
		t.Errorf("play with the system's CAs: exit code %d, want a certificate error: %s", code, text)
	}
	if text, code := play("--tls-ca", filepath.Join(dir, "ca.pem"), "--as", "ann"); code == cmdkit.ExitOK || !strings.Contains(text, "token") {
		t.Errorf("play without a token: exit code %d, want a token error: %s", code, text)
	}
}
