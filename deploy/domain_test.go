//go:build integration && unix

package deploy

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/testkit"
	"gamed/internal/testkit/acmetest"
	"gamed/internal/testkit/port"
	"gamed/internal/testkit/tier"
)

// TestDomain_ReachesNodesAndIsRenewed runs the services acme and init as processes, which is much quicker than with Docker.
func TestDomain_ReachesNodesAndIsRenewed(t *testing.T) {
	t.Parallel()
	secrets, data := t.TempDir(), t.TempDir()
	freeAddr := func() string { return fmt.Sprint("127.0.0.1:", port.Free(t)) }
	challengePort, health := port.Free(t), freeAddr()
	authority := acmetest.New(t, "127.0.0.1", challengePort)

	start := func(args ...string) (stop func()) {
		cmd := exec.CommandContext(t.Context(), testkit.Gamed(t), args...)
		cmd.Env = []string{"SSL_CERT_FILE=" + authority.CAFile, "GAMED_DOMAIN=play.example.com", "GAMED_INIT_ACME_FILE=" + data + "/current.pem",
			"GAMED_INIT_HOLD=" + freeAddr()}
		cmd.Stderr = t.Output()
		testkit.Must(t, cmd.Start())
		stop = func() { _, _ = cmd.Process.Kill(), cmd.Wait() } // both fail if it has ended already
		t.Cleanup(stop)
		return stop
	}
	startService := func() (stop func()) {
		return start("certs", "acme", data, "--domain=play.example.com", "--acme-directory="+authority.Directory, "--admin="+health,
			fmt.Sprint("--listen=127.0.0.1:", challengePort))
	}
	awaitHealth := func(want string) {
		t.Helper()
		testkit.Await(t, "the service to report "+want, func() bool {
			out, _ := exec.CommandContext(t.Context(), testkit.Gamed(t), "node", "health", "--admin", health).Output() // the text counts
			return strings.Contains("\n"+string(out), want)
		})
	}
	awaitCertificate := func(validUntil time.Time) {
		t.Helper()
		testkit.Await(t, "a new public certificate for the nodes", func() bool {
			pair, err := tls.LoadX509KeyPair(secrets+"/node/players.pem", secrets+"/node/players.key")
			return err == nil && strings.HasPrefix(pair.Leaf.Issuer.CommonName, "Pebble") && pair.Leaf.NotAfter.After(validUntil)
		})
	}

	start("init", secrets)
	stop := startService()
	awaitHealth("port 443")
	stop()

	authority.Start(12 * time.Second)
	stop = startService()
	awaitCertificate(time.Time{})
	awaitCertificate(time.Now().Add(12 * time.Second))
	stop()

	authority.Stop()
	authority.Start(24 * time.Hour)
	stop = startService()
	awaitCertificate(time.Now().Add(time.Hour))
	stop()

	authority.Stop()
	testkit.Must(t, os.Remove(data+"/current.pem"))
	startService()
	awaitHealth("\nready") // the authority is down, so this is the stored certificate
}

// shortLifetime leaves the nodes, which poll their files, time to get each certificate on a busy machine.
const shortLifetime = 90 * time.Second

// domainStack is a cluster that gets its certificate from Pebble.
type domainStack struct {
	*production
	authority *acmetest.Authority
	oldImage  string
}

// TestCompose_Domain upgrades a secure cluster of the predecessor, and then gives it GAMED_DOMAIN.
func TestCompose_Domain(t *testing.T) {
	tier.Require(t, tier.Full)
	t.Parallel()
	s := &domainStack{production: newProduction(t, "")}
	players := netip.MustParseAddrPort(s.players)
	s.authority = acmetest.New(t, players.Addr().String(), int(players.Port()))
	s.env = append(s.env, "GAMED_HOSTS=")

	old := module{root: testkit.PredecessorSource(t, ".."), packages: []string{"./cmd/gamed"}}
	s.run("docker", "build", "--build-arg", "GO_IMAGE="+old.importGoImage(t, s.project+"-go"), "--tag", s.image, old.root)
	s.oldImage = s.imageID(s.image)
	s.shell(fmt.Sprintf("cp -r %s/{compose.yaml,deploy} . && : >.env", old.root))

	// Compose 1.29 replaces all containers when a second file appears, so this one is there from the start.
	s.shell("echo 'services: {init: {}}' >compose.override.yaml")

	s.runSteps([]step{
		{"an upgrade keeps the certificate", s.testUpgradeKeepsCertificate},
		{"check names what is missing", s.testMissingParts},
		{"the first certificate", s.testFirstCertificate},
		{"a rollback, and a renewal under load", s.testRenewalUnderLoad},
		{"the authority is down", s.testAuthorityIsDown},
		{"an upgrade and a restart order nothing", s.testRestartOrdersNothing},
		{"a restore with an expired certificate", s.testRestoreWithExpired},
	})
}

func (s *domainStack) trustAuthority() *tls.Config {
	return &tls.Config{RootCAs: s.authority.Roots(), ServerName: "play.example.com"}
}

func (s *domainStack) publicCertificate() *x509.Certificate {
	s.t.Helper()
	served, err := s.servedCertificate(s.trustAuthority())
	testkit.Must(s.t, err)
	return served
}

// awaitCheckOutput waits until ./cluster.sh check fails with the words, or passes if they are "".
func (s *domainStack) awaitCheckOutput(words string) {
	s.t.Helper()
	s.await(3*time.Minute, fmt.Sprintf("check to report %q", words), func() error {
		if out, err := s.try("./cluster.sh", "check"); (err == nil) != (words == "") || !strings.Contains(out, words) {
			return errors.New(out)
		}
		return nil
	})
}

func (s *domainStack) testUpgradeKeepsCertificate(t *testing.T) {
	s.compose("up", "--detach")
	s.awaitCheck()
	keys, proxy := s.nodeKeys(), s.service("proxy")

	output(t, "..", nil, "cp", "-r", "compose.yaml", "deploy", s.dir)
	s.shell("./cluster.sh upgrade " + serverImage(t))
	s.expectUpChangesNothing()
	if s.nodeKeys() != keys || s.service("proxy") != proxy || s.service("acme") != "" {
		t.Error("the keys have changed, the proxy was replaced, or the service acme was started")
	}
}

func (s *domainStack) testMissingParts(t *testing.T) {
	override := fmt.Sprintf("services: {acme: {environment: {SSL_CERT_FILE: /ca.pem}, volumes: ['%s:/ca.pem:ro']}}", s.authority.CAFile)
	testkit.Must(t, os.WriteFile(s.dir+"/compose.override.yaml", []byte(override), 0o600))
	started := s.inspectNodes("{{.State.StartedAt}}")

	s.shell("printf 'GAMED_DOMAIN=play.example.com\nGAMED_ACME_DIRECTORY=" + s.authority.Directory + "\n' >>.env")
	s.compose("up", "--detach")
	s.awaitCheckOutput("Add acme to COMPOSE_PROFILES")

	s.shell("echo COMPOSE_PROFILES=acme >>.env")
	s.compose("up", "--detach")
	s.awaitCheckOutput("port 443")

	if !slices.Equal(started, s.inspectNodes("{{.State.StartedAt}}")) {
		t.Error("the nodes were restarted")
	}
	if mounts := s.run("docker", "inspect", "--format", "{{range .Mounts}}{{.Name}}{{end}}", s.service("acme")); mounts != s.project+"_acme" {
		t.Errorf("the service acme has the volumes %s, want only its own", mounts)
	}
}

func (s *domainStack) testFirstCertificate(t *testing.T) {
	s.authority.Start(shortLifetime)
	s.compose("restart", "acme")
	s.awaitOtherCertificate(s.trustAuthority(), nil)
	s.awaitCheckOutput("")

	guest, err := client.Dial(t.Context(), []string{s.players}, client.Options{Guest: true, TLS: s.trustAuthority()})
	testkit.Must(t, err)
	s.guestToken = guest.Token()
	testkit.Must(t, guest.Close())
	s.shell("./cluster.sh export-secrets secrets.tar && ./cluster.sh backup monday.gamed")
}

func (s *domainStack) testRenewalUnderLoad(t *testing.T) {
	s.shell("./cluster.sh rollback")
	s.expectImage(s.oldImage)
	s.expectUpChangesNothing()

	before := s.publicCertificate()
	s.shell("(umask 077 && ./cluster.sh secret auth.json >auth.json)")
	s.run(testkit.Gamed(t), "load", "bank", "--compose", s.project, "--ca", s.authority.RootsFile, "--auth-key-file", "auth.json",
		"--players=20", "--stages", fmt.Sprint(shortLifetime.Seconds(), "s:3"))
	if s.publicCertificate().Equal(before) {
		t.Error("the certificate was not renewed during the load test")
	}
}

func (s *domainStack) testAuthorityIsDown(*testing.T) {
	s.authority.Stop()
	s.awaitCheckOutput("the last order has failed")

	s.authority.Start(45 * 24 * time.Hour)
	s.await(6*time.Minute, "a retry", func() error {
		served, err := s.servedCertificate(s.trustAuthority())
		if err == nil && time.Until(served.NotAfter) < shortLifetime {
			err = errors.New("a node serves the old certificate")
		}
		return err
	})
}

func (s *domainStack) testRestartOrdersNothing(t *testing.T) {
	s.shell("./cluster.sh upgrade " + serverImage(t))
	s.awaitCheckOutput("")
	before := s.publicCertificate()

	s.compose("down")
	s.compose("up", "--detach")
	s.awaitCheckOutput("")
	if log := s.compose("logs", "acme"); strings.Contains(log, "certificate") || !s.publicCertificate().Equal(before) {
		t.Errorf("the certificate has changed, or the service has ordered one: %s", log)
	}
}

func (s *domainStack) testRestoreWithExpired(t *testing.T) {
	s.compose("down", "--volumes", "--timeout=0")
	s.shell("echo GAMED_HELPER_SUFFIX=-helper >>.env") // as in a copy that was made after the rollback
	s.shell("./cluster.sh import-secrets <secrets.tar && ./cluster.sh restore monday.gamed")
	s.awaitOtherCertificate(s.trustAuthority(), nil)
	s.awaitCheckOutput("")

	guest, err := client.Dial(t.Context(), []string{s.players}, client.Options{Token: s.guestToken, TLS: s.trustAuthority()})
	testkit.Must(t, err)
	testkit.Must(t, guest.Close())
}
