package auth

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// office creates a CA in a directory.
func office(t *testing.T) (dir string, ca *CA, roots *Roots) {
	t.Helper()
	dir = t.TempDir()
	ca, p, err := NewCA("show", time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Write(filepath.Join(dir, "ca")); err != nil {
		t.Fatal(err)
	}
	if roots, err = LoadRoots(filepath.Join(dir, "ca.pem"), nil); err != nil {
		t.Fatal(err)
	}
	return dir, ca, roots
}

func node(t *testing.T, dir string, ca *CA, name string) *Certificate {
	t.Helper()
	p, err := ca.IssueNode(name, 24*time.Hour)
	if err != nil {
		t.Fatal(err)
	}

	file := filepath.Join(dir, name)
	if err := p.Write(file); err != nil {
		t.Fatal(err)
	}

	c, err := LoadCertificate(file+".pem", file+".key", name)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// shake performs a mutual TLS handshake. The client expects a node with the given name.
func shake(server, client *tls.Config, name string) error {
	a, b := net.Pipe()
	defer a.Close()
	defer b.Close()

	server.ClientAuth = tls.RequireAndVerifyClientCert
	client.ServerName = name
	done := make(chan error, 1)
	go func() {
		conn := tls.Server(a, server)
		err := conn.Handshake()
		if err == nil {
			_, err = conn.Write([]byte{1})
		}
		a.Close()
		done <- err
	}()

	c := tls.Client(b, client)
	_, err := c.Read(make([]byte, 1)) // the server verifies the client only after the client's handshake has completed
	b.Close()
	if other := <-done; err == nil {
		err = other
	}
	return err
}

func TestCA_MutualAuthentication(t *testing.T) {
	dir, ca, pool := office(t)
	a := node(t, dir, ca, "gamed-1")
	b := node(t, dir, ca, "Node_2.x")
	if err := shake(a.MutualConfig(pool), b.MutualConfig(pool), "gamed-1"); err != nil {
		t.Error(err)
	}
	if err := shake(b.MutualConfig(pool), a.MutualConfig(pool), "Node_2.x"); err != nil {
		t.Error(err)
	}
	if err := shake(a.MutualConfig(pool), b.MutualConfig(pool), "gamed-2"); err == nil {
		t.Error("handshake with the wrong server name succeeded, want an error")
	}

	otherDir, otherCA, otherPool := office(t)
	stranger := node(t, otherDir, otherCA, "gamed-1")
	if err := shake(stranger.MutualConfig(pool), b.MutualConfig(pool), "gamed-1"); err == nil {
		t.Error("handshake with a server of another CA succeeded, want an error")
	}
	if err := shake(a.MutualConfig(pool), stranger.MutualConfig(pool), "gamed-1"); err == nil {
		t.Error("handshake with a client of another CA succeeded, want an error")
	}
	if err := shake(a.MutualConfig(pool), b.MutualConfig(otherPool), "gamed-1"); err == nil {
		t.Error("handshake succeeded although the client does not trust the CA, want an error")
	}
	if life := time.Until(a.Expiry().NotAfter); life > time.Hour {
		t.Errorf("certificate lifetime = %v, want at most the CA's 1h", life)
	}

	p, err := ca.IssueServer(time.Hour, "127.0.0.1", "game.example")
	if err != nil {
		t.Fatal(err)
	}

	server, err := tls.X509KeyPair(p.Cert, p.Key)
	if err != nil {
		t.Fatal(err)
	}

	asClient := a.MutualConfig(pool)
	asClient.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &server, nil }
	if err := shake(b.MutualConfig(pool), asClient, "Node_2.x"); err == nil {
		t.Error("the player port's certificate was accepted as a node certificate")
	}
}

func TestCA_RejectsInvalidNamesAndFiles(t *testing.T) {
	dir, ca, _ := office(t)
	for _, name := range []string{"10.0.0.1", "::1"} {
		if _, err := ca.IssueNode(name, time.Hour); err == nil || !strings.Contains(err.Error(), "gamed-1") {
			t.Errorf("IssueNode(%q) = %v, want an error that suggests a host name", name, err)
		}
	}

	node(t, dir, ca, "a")
	if _, err := LoadCertificate(filepath.Join(dir, "a.pem"), filepath.Join(dir, "a.key"), "b"); err == nil ||
		!strings.Contains(err.Error(), "gamed certs node DIR b") {
		t.Errorf("LoadCertificate for another node = %v, want an error that suggests gamed certs node", err)
	}

	for _, file := range []string{"a.key", "ca.key"} {
		if info, err := os.Stat(filepath.Join(dir, file)); err != nil || info.Mode().Perm() != 0o600 {
			t.Errorf("mode of %s = %v, %v, want 0600", file, info.Mode(), err)
		}
	}

	if _, err := ReadCA(filepath.Join(dir, "ca")); err != nil {
		t.Error(err)
	}
	if _, err := ReadCA(filepath.Join(dir, "a")); err == nil {
		t.Error("ReadCA of a node certificate succeeded, want an error")
	}

	_, good, _ := NewCA("test", time.Hour)
	for what, p := range map[string]Pair{"nothing": {}, "no key": {Cert: good.Cert, Key: good.Cert}} {
		if _, err := ParseCA(p); err == nil {
			t.Errorf("%s: ParseCA succeeded, want an error", what)
		}
	}
}

func TestCertificate_InvalidIsIgnored(t *testing.T) {
	dir, ca, _ := office(t)
	c := node(t, dir, ca, "a")
	before := c.current.Load()
	if err := os.WriteFile(filepath.Join(dir, "a.pem"), []byte("no"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := c.Reload(); err == nil || c.current.Load() != before {
		t.Errorf("Reload of a corrupt file = %v, want an error and an unchanged certificate", err)
	}

	p, err := ca.IssueNode("b", time.Hour) // a valid certificate, but for another node
	if err != nil {
		t.Fatal(err)
	}
	if err := p.Write(filepath.Join(dir, "a")); err != nil {
		t.Fatal(err)
	}
	if err := c.Reload(); err == nil || c.current.Load() != before {
		t.Errorf("Reload of another node's certificate = %v, want an error and an unchanged certificate", err)
	}
	if _, err := LoadRoots(filepath.Join(dir, "a.key"), nil); err == nil {
		t.Error("LoadRoots of a private key succeeded, want an error")
	}
}

// A CA rotation has three steps: trust both CAs, replace the node's certificate, and drop the old CA. A file
// that would lock the node out is rejected.
func TestRoots_Rotation(t *testing.T) {
	dir, ca, _ := office(t)
	newDir, newCA, _ := office(t)
	a := node(t, dir, ca, "a")
	peer := node(t, newDir, newCA, "b")

	file := filepath.Join(dir, "trusted.pem")
	give := func(dirs ...string) {
		var text []byte
		for _, d := range dirs {
			b, err := os.ReadFile(filepath.Join(d, "ca.pem"))
			if err != nil {
				t.Fatal(err)
			}
			text = append(text, b...)
		}
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
	}

	give(dir)
	r, err := LoadRoots(file, a)
	if err != nil {
		t.Fatal(err)
	}

	trusts := func(c *Certificate) bool { return VerifyNodeChain(chain(t, c), r.Pool()) == nil }
	if !trusts(a) || trusts(peer) {
		t.Error("with only the old CA: want a trusted and b untrusted")
	}

	for what, dirs := range map[string][]string{"a CA that does not vouch for the node": {newDir}, "nothing": nil} {
		give(dirs...)
		if err := r.Reload(); err == nil || !trusts(a) || trusts(peer) {
			t.Errorf("%s: Reload = %v, want an error and unchanged roots", what, err)
		}
	}

	give(dir, newDir)
	if err := r.Reload(); err != nil || !trusts(a) || !trusts(peer) {
		t.Errorf("with both CAs: Reload = %v, want nil and both nodes trusted", err)
	}

	p, err := newCA.IssueNode("a", time.Hour)
	if err != nil {
		t.Fatal(err)
	}

	old := chain(t, a)
	if err := p.Write(filepath.Join(dir, "a")); err != nil {
		t.Fatal(err)
	}
	if err := a.Reload(); err != nil {
		t.Fatal(err)
	}

	give(newDir)
	if err := r.Reload(); err != nil || !trusts(a) || !trusts(peer) || VerifyNodeChain(old, r.Pool()) == nil {
		t.Errorf("with only the new CA: Reload = %v, want nil and only its certificates trusted", err)
	}
}

func chain(t *testing.T, c *Certificate) (all []*x509.Certificate) {
	t.Helper()
	for _, der := range c.current.Load().Certificate {
		one, err := x509.ParseCertificate(der)
		if err != nil {
			t.Fatal(err)
		}
		all = append(all, one)
	}
	return all
}
