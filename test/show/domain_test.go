//go:build integration && unix

package show

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/testkit/acmetest"
	"gamed/internal/testkit/port"
)

const domain = "quiz.localhost" // Chromium resolves it by itself

// authority is a certificate authority that validates the player port.
type authority struct {
	*acmetest.Authority

	playersAddr string
	env         []string // makes a node trust it
}

func startAuthority(t *testing.T, validFor time.Duration) authority {
	t.Helper()
	playersPort := port.Free(t)
	a := acmetest.New(t, "127.0.0.1", playersPort)
	a.Start(validFor)
	return authority{Authority: a, playersAddr: fmt.Sprintf("127.0.0.1:%d", playersPort), env: []string{"SSL_CERT_FILE=" + a.CAFile}}
}

func (a authority) startNode(t *testing.T, dataDir string) {
	t.Helper()
	cmd := exec.Command(testkit.Gamed(t))
	cmd.Env = a.env
	testkit.Serve(t, cmd, "--listen", a.playersAddr, "--domain", domain, "--acme-directory", a.Directory, "--data-dir", dataDir)
}

// awaitCertificate waits until the player port serves a certificate, and returns it.
func (a authority) awaitCertificate(t *testing.T) (leaf *x509.Certificate) {
	t.Helper()
	dialer := tls.Dialer{Config: &tls.Config{ServerName: domain, InsecureSkipVerify: true}}
	testkit.Await(t, "a certificate", func() bool {
		conn, err := dialer.DialContext(t.Context(), "tcp", a.playersAddr)
		if err == nil {
			defer conn.Close()
			leaf = conn.(*tls.Conn).ConnectionState().PeerCertificates[0]
		}
		return err == nil
	})

	if err := leaf.VerifyHostname(domain); err != nil || !strings.HasPrefix(leaf.Issuer.CommonName, "Pebble") {
		t.Fatalf("certificate issuer = %s, VerifyHostname = %v; want Pebble, nil", leaf.Issuer, err)
	}
	return leaf
}

func TestShow_WithDomain(t *testing.T) {
	long(t)
	a := startAuthority(t, 24*time.Hour)
	link := startEvening(t, t.TempDir(), a.env, "--domain", domain, "--listen", a.playersAddr, "--", "--acme-directory", a.Directory)
	site := "https://" + strings.Replace(a.playersAddr, "127.0.0.1", domain, 1)
	if !strings.HasPrefix(link, site+"/") {
		t.Fatalf("host link = %s, want prefix %s/", link, site)
	}

	a.awaitCertificate(t)
	browser := startBrowser(t)
	host := visit(browser, t, "host", link, 390, 664)
	host.addQuestion("Safe?", "yes", "no")
	host.openLobby()
	visit(browser, t, "ann", site, 390, 664).enterName("Ann")
}

func TestCertificate_IsRenewed(t *testing.T) {
	long(t)
	a := startAuthority(t, 8*time.Second)
	a.startNode(t, t.TempDir())
	first := a.awaitCertificate(t)
	testkit.Await(t, "a renewed certificate", func() bool { return a.awaitCertificate(t).NotAfter.After(first.NotAfter) })
}

func TestCertificate_SurvivesRestart(t *testing.T) {
	long(t)
	a := startAuthority(t, 24*time.Hour)
	dir := t.TempDir()
	t.Run("first start", func(t *testing.T) {
		a.startNode(t, dir)
		a.awaitCertificate(t)
	})

	a.Stop()
	a.startNode(t, dir)
	a.awaitCertificate(t)
}
