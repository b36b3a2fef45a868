// Package acmetest runs Pebble, Let's Encrypt's ACME test server. It really connects to the port that it validates.
package acmetest

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"gamed/internal/auth"
	"gamed/internal/testkit"
	"gamed/internal/testkit/port"
	"gamed/internal/testkit/tier"
)

// Authority is a certificate authority for which every name resolves to one address of this machine.
type Authority struct {
	Directory string // the URL for --acme-directory
	CAFile    string // the CA of that URL, for SSL_CERT_FILE
	RootsFile string // the CAs of all certificates that it has issued

	owner                 *testing.T // the test that owns the processes
	dir                   string
	dns, addr, management string
	validatedPort         int
	pebble                *exec.Cmd
}

// New returns an authority that listens on ip, and validates each name at ip and validatedPort. It is down until [Authority.Start].
func New(t *testing.T, ip string, validatedPort int) *Authority {
	t.Helper()
	freeAddr := func() string { return net.JoinHostPort(ip, strconv.Itoa(port.Free(t))) }
	a := &Authority{owner: t, dir: t.TempDir(), dns: freeAddr(), addr: freeAddr(), management: freeAddr(), validatedPort: validatedPort}
	a.Directory = "https://" + a.addr + "/dir"
	a.CAFile = filepath.Join(a.dir, "ca.pem")
	a.RootsFile = filepath.Join(a.dir, "roots.pem")

	ca, caPair, err := auth.NewCA("acme", 24*time.Hour)
	testkit.Must(t, err)
	server, err := ca.IssueServer(24*time.Hour, ip)
	testkit.Must(t, err)
	testkit.Must(t, caPair.Write(filepath.Join(a.dir, "ca")))
	testkit.Must(t, server.Write(filepath.Join(a.dir, "server")))

	a.startProgram(a.dns, "pebble-challtestsrv", "-dns01", a.dns, "-management", freeAddr(), "-http01=", "-https01=", "-tlsalpn01=",
		"-defaultIPv4="+ip, "-defaultIPv6=")
	return a
}

// Start makes the authority issue certificates that are valid for some time. Each start has a new root, and knows no account.
func (a *Authority) Start(validFor time.Duration) {
	a.owner.Helper()
	settings := fmt.Appendf(nil, `{"pebble": {"listenAddress": %q, "managementListenAddress": %q, "certificate": "server.pem",
		"privateKey": "server.key", "tlsPort": %d, "certificateValidityPeriod": %.0f}}`,
		a.addr, a.management, a.validatedPort, validFor.Seconds())
	testkit.Must(a.owner, os.WriteFile(filepath.Join(a.dir, "pebble.json"), settings, 0o600))
	a.pebble = a.startProgram(a.addr, "pebble", "-config", "pebble.json", "-dnsserver", a.dns)

	roots, _ := os.ReadFile(a.RootsFile) // the first start finds none
	testkit.Must(a.owner, os.WriteFile(a.RootsFile, append(roots, a.fetchRoot()...), 0o600))
}

// Stop kills the authority.
func (a *Authority) Stop() {
	_ = a.pebble.Process.Kill() // it fails only if the process has exited
	_ = a.pebble.Wait()
}

// Roots returns the CAs of [Authority.RootsFile].
func (a *Authority) Roots() *x509.CertPool { return a.readPool(a.RootsFile) }

func (a *Authority) readPool(file string) *x509.CertPool {
	roots, err := auth.LoadRoots(file, nil)
	testkit.Must(a.owner, err)
	return roots.Pool()
}

func (a *Authority) fetchRoot() (root []byte) {
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: a.readPool(a.CAFile)}, DisableKeepAlives: true}
	request, err := http.NewRequestWithContext(a.owner.Context(), http.MethodGet, "https://"+a.management+"/roots/0", http.NoBody)
	testkit.Must(a.owner, err)

	testkit.Await(a.owner, "the root of pebble", func() bool {
		response, err := transport.RoundTrip(request)
		if err != nil {
			return false
		}
		defer response.Body.Close()

		root, err = io.ReadAll(response.Body)
		return err == nil
	})
	return root
}

func (a *Authority) startProgram(addr, program string, args ...string) *exec.Cmd {
	t := a.owner
	t.Helper()
	cmd := exec.CommandContext(t.Context(), tier.RequireProgram(t, program, "pebble"), args...)
	cmd.Dir = a.dir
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
