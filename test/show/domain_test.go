//go:build integration && unix

package show

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"os/exec"
	"strings"
	"testing"

	"gamed/internal/testkit"
	"gamed/internal/testkit/port"
	"gamed/internal/testkit/tier"
)

const domain = "quiz.localhost" // Chromium resolves it by itself

// authority is Pebble, Let's Encrypt's ACME test server. It really connects to the player port.
type authority struct {
	directory, playersAddr string
	env                    []string // makes a node trust it
	process                *exec.Cmd
}

func startAuthority(t *testing.T, validSeconds int) authority {
	t.Helper()
	dir := t.TempDir()
	gamed(t, dir, "certs", "ca", ".")
	gamed(t, dir, "certs", "server", ".", "acme", "127.0.0.1")
	start := func(addr, program string, args ...string) *exec.Cmd {
		cmd := exec.CommandContext(t.Context(), tier.RequireProgram(t, program, "pebble"), args...)
		cmd.Dir = dir
		cmd.Env = []string{"PEBBLE_VA_NOSLEEP=1", "PEBBLE_WFE_NONCEREJECT=0", "PEBBLE_AUTHZREUSE=0"}
		cmd.Stderr = t.Output()
		testkit.Must(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Wait() }) // killed when the test's context is canceled
		testkit.Await(t, program, func() bool {
			conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", addr)
			return err == nil && conn.Close() == nil
		})
		return cmd
	}
	freeAddr := func() string { return fmt.Sprintf("127.0.0.1:%d", port.Free(t)) }

	dns := freeAddr()
	start(dns, "pebble-challtestsrv", "-dns01", dns, "-management", freeAddr(), "-http01=", "-https01=", "-tlsalpn01=", "-defaultIPv6=")

	addr := freeAddr()
	playersPort := port.Free(t)
	write(t, dir, "pebble.json", fmt.Sprintf(`{"pebble": {"listenAddress": %q, "certificate": "acme.pem", "privateKey": "acme.key",
		"tlsPort": %d, "certificateValidityPeriod": %d}}`, addr, playersPort, validSeconds))
	return authority{directory: "https://" + addr + "/dir", playersAddr: fmt.Sprintf("127.0.0.1:%d", playersPort),
		env: []string{"SSL_CERT_FILE=" + dir + "/ca.pem"}, process: start(addr, "pebble", "-config", "pebble.json", "-dnsserver", dns)}
}

func (a authority) startNode(t *testing.T, dataDir string) {
	t.Helper()
	cmd := exec.Command(testkit.Gamed(t))
	cmd.Env = a.env
	testkit.Serve(t, cmd, "--listen", a.playersAddr, "--domain", domain, "--acme-directory", a.directory, "--data-dir", dataDir)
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
	a := startAuthority(t, 86400)
	link := startEvening(t, t.TempDir(), a.env, "--domain", domain, "--listen", a.playersAddr, "--", "--acme-directory", a.directory)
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
	a := startAuthority(t, 8)
	a.startNode(t, t.TempDir())
	first := a.awaitCertificate(t)
	testkit.Await(t, "a renewed certificate", func() bool { return a.awaitCertificate(t).NotAfter.After(first.NotAfter) })
}

func TestCertificate_SurvivesRestart(t *testing.T) {
	long(t)
	a := startAuthority(t, 86400)
	dir := t.TempDir()
	t.Run("first start", func(t *testing.T) {
		a.startNode(t, dir)
		a.awaitCertificate(t)
	})

	testkit.Must(t, a.process.Process.Kill())
	a.startNode(t, dir)
	a.awaitCertificate(t)
}
