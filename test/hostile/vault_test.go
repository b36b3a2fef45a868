//go:build integration

package hostile

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"gamed/internal/auth"
	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// vault is a directory with the keys and certificates of a cluster. gamed's own commands create them.
type vault struct {
	t   testing.TB
	dir string
}

// newVault creates everything that nodes with these names need, with a player port on loopback.
func newVault(t testing.TB, names ...string) *vault {
	t.Helper()
	v := &vault{t: t, dir: t.TempDir()}
	v.gamed("certs", "ca", v.dir)
	v.gamed(append([]string{"certs", "node", v.dir}, names...)...)
	v.gamed("certs", "server", v.dir, "players", "127.0.0.1", "localhost")
	v.gamed("certs", "gossip-key", v.file("gossip.key"))
	v.gamed("token", "--new-key", "EdDSA", "--kid", "first", "--auth-key-file", v.file("sign.json"), "--public", v.file("check.json"))
	v.write("operator.token", v.gamed("certs", "admin-token", v.file("admin.tokens"), "--role", "operator", "--name", "otto"))
	return v
}

func (v *vault) file(name string) string { return filepath.Join(v.dir, name) }

func (v *vault) write(name, text string) {
	v.t.Helper()
	if err := os.WriteFile(v.file(name), []byte(text), 0o600); err != nil {
		v.t.Fatal(err)
	}
}

func (v *vault) read(name string) string {
	v.t.Helper()
	b, err := os.ReadFile(v.file(name))
	if err != nil {
		v.t.Fatal(err)
	}
	return string(b)
}

// gamed runs a gamed command and returns its output.
func (v *vault) gamed(args ...string) string {
	v.t.Helper()
	cmd := exec.Command(testkit.Gamed(v.t), args...)
	var errs bytes.Buffer
	cmd.Stderr = &errs
	out, err := cmd.Output()
	if err != nil {
		v.t.Fatalf("gamed %s: %v: %s", strings.Join(args, " "), err, errs.String())
	}
	return string(out)
}

// cluster returns a node's flags for mesh and gossip.
func (v *vault) cluster(name string) []string {
	return []string{"--node", name, "--mesh-ca", v.file("ca.pem"), "--mesh-cert", v.file(name + ".pem"),
		"--mesh-key", v.file(name + ".key"),
		"--gossip-key-file", v.file("gossip.key")}
}

// players returns the flags for the security of players and operators.
func (v *vault) players() []string {
	return []string{"--auth", "jwt", "--auth-key-file", v.file("check.json"), "--tls-cert", v.file("players.pem"),
		"--tls-key", v.file("players.key"),
		"--admin-token-file", v.file("admin.tokens")}
}

// token returns a token for a player. more are further flags of gamed token.
func (v *vault) token(player string, more ...string) string {
	v.t.Helper()
	return strings.TrimSpace(v.gamed(append([]string{"token", "--auth-key-file", v.file("sign.json"), player}, more...)...))
}

// expiredToken returns a correctly signed token that has expired, even with the allowed clock skew.
func (v *vault) expiredToken(player string) string {
	v.t.Helper()
	keys, err := auth.ReadKeys(v.file("sign.json"))
	if err != nil {
		v.t.Fatal(err)
	}

	expiry := time.Now().Add(-2 * auth.Skew)
	token, err := auth.Mint(keys[0], "gamed", auth.Claims{Player: player}, expiry.Add(-time.Hour), expiry)
	if err != nil {
		v.t.Fatal(err)
	}
	return token
}

// dialTLS is dial with TLS. It checks the certificate.
func (v *vault) dialTLS(addr string) *peer {
	v.t.Helper()
	text, err := os.ReadFile(v.file("ca.pem"))
	if err != nil {
		v.t.Fatal(err)
	}

	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(text)
	c, err := tls.Dial("tcp", addr, &tls.Config{RootCAs: pool, MinVersion: tls.VersionTLS12})
	if err != nil {
		v.t.Fatal(err)
	}

	_ = c.SetDeadline(time.Now().Add(2 * patience))
	v.t.Cleanup(func() { _ = c.Close() })
	return wrapPeer(c)
}

func helloWith(token, session string) []byte {
	return wire.AppendHello(nil, wire.Hello{V: protocol.Version, Token: token, HasToken: true, Session: session})
}
