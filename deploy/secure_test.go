//go:build integration && unix

package deploy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/goccy/go-yaml"

	"gamed/client"
	"gamed/internal/base/wait"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/protocol"
)

// secureStack is a cluster with all security features.
type secureStack struct {
	*stack
	secrets string // directory with a copy of the keys
}

// bridgeAddress returns an address of this machine that is not loopback, and that containers can reach.
func bridgeAddress(t *testing.T) string {
	t.Helper()
	needDocker(t)
	bridge, err := net.InterfaceByName("docker0")
	testkit.Must(t, err)
	addrs, err := bridge.Addrs()
	if err != nil || len(addrs) == 0 {
		t.Fatalf("docker0 has no address: %v", err)
	}
	return addrs[0].(*net.IPNet).IP.String()
}

// TestComposeSecure checks that an address beyond loopback is all that "docker compose up" needs for a cluster with all security features.
// Then it runs the maintenance commands on that cluster.
func TestComposeSecure(t *testing.T) {
	t.Parallel()
	bind := bridgeAddress(t)
	s := &secureStack{startStack(t, "GAMED_BIND="+bind, "GAMED_HOSTS=play.example.com"), t.TempDir()}
	s.players = strings.Replace(s.players, "127.0.0.1", bind, 1)
	s.shell("./cluster.sh export-secrets | tar -xf - -C " + s.secrets)

	s.runSteps([]step{
		{"nothing but gamed in the container", s.testLocked},
		{"limits of memory and processes", s.testBounds},
		{"one cluster, seen with a token", s.testMembers},
		{"players with tokens and TLS", s.testPlayers},
		{"a changed gossip key", s.testRotation},
		{"Prometheus with the viewer's token", s.testPrometheus},
		{"secrets are not shown", s.testSilence},
		{"new certificates", s.testRenewal},
		{"an upgrade and a rollback", s.testUpgrade},
		{"a guest's account after the loss of all volumes", s.testRestore},
	})
}

// trust returns the settings of a client that trusts the CA in a file.
func trust(t *testing.T, caFile string) *tls.Config {
	t.Helper()
	ca, err := os.ReadFile(caFile)
	testkit.Must(t, err)

	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)
	return &tls.Config{RootCAs: pool, ServerName: "play.example.com"}
}

// dial logs in with TLS.
func (s *secureStack) dial(t *testing.T, opt client.Options) *client.Client {
	t.Helper()
	opt.TLS = trust(t, s.file("ca.pem"))
	c, err := client.Dial(t.Context(), []string{s.players}, opt)
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })
	return c
}

func (s *secureStack) testBounds(t *testing.T) {
	for n := range 3 {
		got := s.run("docker", "inspect", "--format",
			"{{.HostConfig.Memory}} {{.HostConfig.PidsLimit}} {{.Config.User}} {{.HostConfig.Privileged}}", s.container(n))
		f := strings.Fields(got)
		isLimit := func(field string) bool { return field[0] >= '1' && field[0] <= '9' } // unlimited is 0, -1 or <nil>
		if len(f) != 4 || !isLimit(f[0]) || !isLimit(f[1]) || strings.HasPrefix(f[2], "0") || f[2] == "root" || f[3] != "false" {
			t.Errorf("%s: memory limit, PID limit, user, privileged = %s; want limits and an unprivileged non-root user", s.node(n), got)
		}
	}
}

// host runs this tree's gamed on this machine, outside the containers.
func (s *secureStack) host(args ...string) (string, error) { return s.try(testkit.Gamed(s.t), args...) }

func (s *secureStack) file(name string) string { return filepath.Join(s.secrets, name) }

// members returns how many alive members a node reports. It uses a viewer's token.
func (s *secureStack) members(n int) (int, error) {
	out, err := s.host("node", "list", "-o", "json", "--admin", s.admin[n], "--admin-token-file", s.file("viewer.token"))
	if err != nil {
		return 0, fmt.Errorf("%w: %s", err, out)
	}

	var members []member
	if err := json.Unmarshal([]byte(out), &members); err != nil {
		return 0, err
	}

	alive := 0
	for _, m := range members {
		if m.State == "alive" {
			alive++
		}
	}
	return alive, nil
}

func (s *secureStack) all(want int) func() error {
	return func() error {
		for n := range 3 {
			if alive, err := s.members(n); err != nil || alive != want {
				return fmt.Errorf("%s: %d alive, %w", s.node(n), alive, err)
			}
		}
		return nil
	}
}

func (s *secureStack) testMembers(t *testing.T) {
	s.await(30*time.Second, "every node to see three live members", s.all(3))
	if out, err := s.host("node", "list", "--admin", s.admin[0]); err == nil || !strings.Contains(out, "GAMED_ADMIN_TOKEN_FILE") {
		t.Errorf("gamed node list without a token = %v, %q; want an error that names GAMED_ADMIN_TOKEN_FILE", err, out)
	}
	if out, err := s.host("node", "drain", "gamed-2", "--admin", s.admin[0], "--admin-token-file", s.file("viewer.token")); err == nil ||
		!strings.Contains(out, "operator") {
		t.Errorf("gamed node drain as a viewer = %v, %q; want an error that names the operator role", err, out)
	}
}

func (s *secureStack) testPlayers(t *testing.T) {
	token := s.shell("./cluster.sh token --role banker ann")
	c := s.dial(t, client.Options{Token: token})
	if c.Player() != "ann" {
		t.Errorf("Player = %s, want ann", c.Player())
	}

	for n := range 3 {
		if f := call(t, c, "bank:", "deposit", part.NewMap().Int("amount", 5)); f.Int("balance") != int64(5*(n+1)) {
			t.Errorf("balance = %d, want %d", f.Int("balance"), 5*(n+1))
		}
	}

	for _, refused := range []struct {
		who          *client.Client
		topic, event string
		want         protocol.Code
	}{
		{c, "chat:lobby", "join", protocol.CodeNotFound},
		{s.dial(t, client.Options{Guest: true}), "bank:", "deposit", protocol.CodeForbidden},
	} {
		_, err := refused.who.Call(t.Context(), refused.topic, refused.event, part.NewMap().Int("amount", 5))
		if err == nil || !strings.Contains(err.Error(), string(refused.want)) {
			t.Errorf("%s %s: %v, want %s", refused.topic, refused.event, err, refused.want)
		}
	}

	nameOnly := client.Options{Name: "ann", TLS: trust(t, s.file("ca.pem")), DialTimeout: 5 * time.Second}
	if _, err := client.Dial(t.Context(), []string{s.players}, nameOnly); err == nil ||
		!strings.Contains(err.Error(), string(protocol.CodeBadToken)) {
		t.Errorf("Dial without a token = %v, want bad_token", err)
	}

	for _, addr := range []string{s.players, "ws://" + s.players} {
		if plain, err := client.Dial(t.Context(), []string{addr}, client.Options{Token: token, DialTimeout: time.Second}); err == nil {
			t.Errorf("Dial(%s) without TLS succeeded, want an error", addr)
			_ = plain.Close()
		}
	}

	page := "://" + s.players + "/trivia/"
	if resp, _ := get(t, nil, "http"+page); resp.Header.Get("Location") != "https"+page {
		t.Errorf("GET without TLS = %s, Location %q; want a redirect to HTTPS", resp.Status, resp.Header.Get("Location"))
	}
	if resp, _ := get(t, nameOnly.TLS, "https"+page); resp.StatusCode != http.StatusOK {
		t.Errorf("GET with TLS = %s, want 200", resp.Status)
	}
}

// testRotation changes the gossip key of the running cluster, as an operator would do it.
func (s *secureStack) testRotation(t *testing.T) {
	const read = `gamed_node_secret_reads_total{result="good",what="gossip_keys"}`
	hangUp := []string{"kill", "--signal", "HUP", s.container(0), s.container(1), s.container(2)}
	for _, step := range []string{"--add", "--use", "--drop"} {
		s.shell("./cluster.sh certs gossip-key /secrets/gossip.key " + step)
		s.compose("run", "--rm", "-T", "init")
		var before [3]float64
		for n := range 3 {
			before[n], _ = s.metric(t, n, read) // ignore the error: the sample exists only after the first reload
		}

		s.run("docker", hangUp...)
		s.await(10*time.Second, "all nodes to reload the keys after "+step, func() error {
			for n := range 3 {
				if now, err := s.metric(t, n, read); err != nil || now <= before[n] {
					return fmt.Errorf("%s: %v reloads, %w", s.node(n), now, err)
				}
			}
			return nil
		})

		if err := s.all(3)(); err != nil {
			t.Fatalf("after %s: %v", step, err)
		}
	}

	for n := range 3 {
		if refused, err := s.metric(t, n, `gamed_cluster_gossip_refused_total{reason="key"}`); err != nil || refused > 0 {
			t.Errorf("%s rejected %v gossip packets, want 0 (error: %v)", s.node(n), refused, err)
		}
	}
}

// metric returns one sample of a node, by its name and labels as they are written in /metrics.
func (s *secureStack) metric(t *testing.T, n int, name string) (float64, error) {
	t.Helper()
	token, err := os.ReadFile(s.file("viewer.token"))
	if err != nil {
		t.Fatal(err)
	}

	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+s.admin[n]+"/metrics", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}

	req.Header.Set("Authorization", "Bearer "+strings.TrimSpace(string(token)))
	defer http.DefaultClient.CloseIdleConnections()

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return 0, err
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return 0, err
	}

	_, after, ok := strings.Cut(string(body), "\n"+name+" ")
	if !ok {
		return 0, fmt.Errorf("no %s: %s", name, resp.Status)
	}

	value, _, _ := strings.Cut(after, "\n")
	return strconv.ParseFloat(value, 64)
}

// testPrometheus checks that the files given to Prometheus allow it to read the metrics of all nodes, including those about keys, and
// nothing else.
func (s *secureStack) testPrometheus(t *testing.T) {
	var project struct {
		Services map[string]struct{ Volumes []any }
	}
	testkit.Must(t, yaml.Unmarshal([]byte(s.compose("--profile", "monitoring", "config")), &project))
	mounts := fmt.Sprint(project.Services["prometheus"].Volumes)
	hasOwnVolumes := strings.Contains(mounts, "monitoring-secrets") && strings.Contains(mounts, "/secrets/monitoring")
	if !hasOwnVolumes || strings.Count(mounts, "/secrets") != 1 {
		t.Errorf("Prometheus volumes = %s, want the monitoring secrets and no other secrets", mounts)
	}

	text, err := os.ReadFile("prometheus/prometheus.yml")
	testkit.Must(t, err)
	_, name, _ := strings.Cut(string(text), "credentials_file: /secrets/")
	name, _, _ = strings.Cut(name, "\n")
	file := s.file(name)

	// Prometheus runs as the user nobody
	for path, want := range map[string]os.FileMode{file: 0o644, s.file("monitoring"): 0o755} {
		if info, err := os.Stat(path); err != nil || info.Mode().Perm() != want {
			t.Errorf("%s: %v, want mode %v", path, err, want)
		}
	}

	token, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	defer http.DefaultClient.CloseIdleConnections()

	ask := func(method, url, token string) (int, string) {
		t.Helper()
		req, err := http.NewRequestWithContext(t.Context(), method, url, http.NoBody)
		if err != nil {
			t.Fatal(err)
		}
		if token != "" {
			req.Header.Set("Authorization", "Bearer "+token)
		}

		resp, err := http.DefaultClient.Do(req)
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()

		body, err := io.ReadAll(resp.Body)
		if err != nil {
			t.Fatal(err)
		}
		return resp.StatusCode, string(body)
	}

	bearer := strings.TrimSpace(string(token)) // the request that Prometheus sends
	for n := range 3 {
		page := "http://" + s.admin[n] + "/metrics"
		if status, body := ask(http.MethodGet, page, bearer); status != http.StatusOK ||
			!strings.Contains(body, `gamed_node_certificate_not_after_seconds{what="mesh_ca"}`) ||
			!strings.Contains(body, `gamed_node_certificate_renew_by_seconds{what="mesh_ca"}`) {
			t.Errorf("GET %s = %d, want 200 with the expiry and renewal times of the mesh CA", page, status)
		}
		if status, _ := ask(http.MethodGet, page, ""); status != http.StatusUnauthorized {
			t.Errorf("GET %s without a token = %d, want 401", page, status)
		}
	}

	if status, _ := ask(http.MethodPost, "http://"+s.admin[0]+"/api/v1/nodes/gamed-2/drain", bearer); status != http.StatusForbidden {
		t.Errorf("drain with the Prometheus token = %d, want 403", status)
	}
}

// testSilence checks that neither the logs nor Docker's data about the containers contain a secret.
func (s *secureStack) testSilence(t *testing.T) {
	s.shell("./cluster.sh export-secrets | tar -xf - -C " + s.secrets) // the gossip key has changed
	said := s.compose("logs", "--no-color")
	for n := range 3 {
		said += s.run("docker", "inspect", s.container(n))
	}
	if len(said) < 2000 || !strings.Contains(said, "reloaded") {
		t.Fatalf("logs and container data have %d bytes, want at least 2000 and a logged reload", len(said))
	}

	for _, name := range []string{"gossip.key", "players.key", "nodes.key", "admin.token", "operator.token", "viewer.token"} {
		text, err := os.ReadFile(s.file(name))
		if err != nil {
			t.Fatal(err)
		}
		for l := range strings.Lines(string(text)) {
			l = strings.TrimSpace(l)
			if len(l) > 15 && l[0] != '#' && l[0] != '-' && strings.Contains(said, l) {
				t.Errorf("secret %s appears in the logs or in docker inspect", name)
			}
		}
	}
}

// servedCertificate returns the certificate that the next player gets.
func (s *secureStack) servedCertificate(config *tls.Config) (*x509.Certificate, error) {
	conn, err := tls.Dial("tcp", s.players, config)
	if err != nil {
		return nil, err
	}
	defer conn.Close()
	return conn.ConnectionState().PeerCertificates[0], nil
}

// awaitOtherCertificate waits until no node serves the old certificate. The proxy picks nodes round-robin.
func (s *secureStack) awaitOtherCertificate(config *tls.Config, old *x509.Certificate) {
	s.t.Helper()
	s.await(time.Minute, "a new certificate on all nodes", func() error {
		for range 3 {
			if now, err := s.servedCertificate(config); err != nil || now.Equal(old) {
				return errors.Join(err, errors.New("a node still serves the old certificate"))
			}
		}
		return nil
	})
}

func (s *secureStack) testRenewal(t *testing.T) {
	const meshReads = `gamed_node_secret_reads_total{result="good",what="mesh_certificate"}`
	ann := s.dial(t, client.Options{Guest: true})
	own := trust(t, s.file("ca.pem"))
	old, err := s.servedCertificate(own)
	testkit.Must(t, err)
	readsBefore, err := s.metric(t, 0, meshReads)
	testkit.Must(t, err)

	s.shell("./cluster.sh renew")
	s.awaitOtherCertificate(own, old)
	if reads, err := s.metric(t, 0, meshReads); err != nil || reads <= readsBefore {
		t.Errorf("the mesh certificate was not reloaded after the renewal (error: %v)", err)
	}

	public := t.TempDir() // stands for a public CA
	s.run(testkit.Gamed(t), "certs", "ca", public)
	s.run(testkit.Gamed(t), "certs", "server", public, "players", "play.example.com")
	s.mustFail("./cluster.sh renew "+public+"/players.pem", "its key")
	s.shell(fmt.Sprintf("./cluster.sh renew <(cat %s/players.pem %[1]s/players.key)", public))
	s.awaitOtherCertificate(trust(t, public+"/ca.pem"), old)
	testkit.Must(t, os.Rename(public+"/ca.pem", s.file("ca.pem"))) // the players of the next steps trust it

	call(t, ann, "bank:", "balance", nil)
	if n := ann.Stats().Connects; n != 1 {
		t.Errorf("Connects = %d after the renewal, want 1", n)
	}
}

// testUpgrade replaces all nodes twice, while a player deposits. No call may fail.
func (s *secureStack) testUpgrade(t *testing.T) {
	old := s.imageID(s.image)
	next := s.project + ":next"
	s.shell(fmt.Sprintf(`printf 'FROM %s\nLABEL version=next\n' | docker build --tag %s -`, s.image, next))

	ann := s.dial(t, client.Options{Token: s.shell("./cluster.sh token --role banker upgrade-ann")})
	ctx, stop := context.WithCancel(t.Context())
	var deposits int64
	var playing sync.WaitGroup
	defer playing.Wait()
	defer stop()

	playing.Go(func() {
		for range wait.Ticks(ctx, 50*time.Millisecond) {
			if _, err := ann.Call(t.Context(), "bank:", "deposit", part.NewMap().Int("amount", 1)); err != nil {
				t.Errorf("deposit during the upgrade: %v", err)
				return
			}
			deposits++
		}
	})

	s.shell("./cluster.sh upgrade " + next)
	s.expectImage(s.imageID(next))
	s.expectUpChangesNothing()
	s.shell("./cluster.sh rollback")
	s.expectImage(old)

	stop()
	playing.Wait()
	if balance := call(t, ann, "bank:", "balance", nil).Int("balance"); balance != deposits || deposits == 0 {
		t.Errorf("balance = %d after %d deposits, want them equal and not 0", balance, deposits)
	}
}

// testRestore checks that a guest still finds the account. That needs the backup, and the key that has signed the guest's token.
func (s *secureStack) testRestore(t *testing.T) {
	guest := s.dial(t, client.Options{Guest: true})
	banker := s.dial(t, client.Options{Token: s.shell("./cluster.sh token --role banker restore-banker")})
	call(t, banker, "bank:", "deposit", part.NewMap().Int("amount", 7))
	call(t, banker, "bank:", "transfer", part.NewMap().Text("to", guest.Player()).Int("amount", 7))
	testkit.Await(t, "the guest's coins", func() bool { return call(t, guest, "bank:", "balance", nil).Int("balance") == 7 })
	testkit.Must(t, banker.Close())
	testkit.Must(t, guest.Close())
	if token := s.shell("./cluster.sh secret backup.token"); len(token) < 16 {
		t.Errorf("backup token = %q, want at least 16 characters", token)
	}

	saved := t.TempDir()
	s.run(testkit.Gamed(t), "backup", saved+"/monday.gamed", "--admin", s.console, "--admin-token-file", s.file("backup.token"))
	s.shell("./cluster.sh export-secrets >" + saved + "/secrets.tar")
	s.compose("down", "--volumes", "--timeout=0")
	s.shell("./cluster.sh import-secrets <" + saved + "/secrets.tar")
	s.shell("./cluster.sh restore " + saved + "/monday.gamed")

	back := s.dial(t, client.Options{Token: guest.Token()})
	if balance := call(t, back, "bank:", "balance", nil).Int("balance"); balance != 7 {
		t.Errorf("guest's balance = %d after the restore, want 7", balance)
	}
}
