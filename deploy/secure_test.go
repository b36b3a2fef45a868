package deploy

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/part"
	"gamed/protocol"
	"gamed/test/testkit/tier"
)

// secureStack is a cluster with all security features.
type secureStack struct {
	*stack
	dir string // directory of the keys
}

// TestComposeSecure checks that make up SECURE=1 starts a cluster with all security features, on a machine that has only this tree.
func TestComposeSecure(t *testing.T) {
	tier.Require(t, tier.CI)
	t.Parallel()
	dir := t.TempDir()
	env := []string{"SECURE=1", "GAMED_SECRETS=" + dir, "COMPOSE_FILE=docker-compose.secure.yml"}

	s := &secureStack{startStack(t, env...), dir}
	for _, step := range []struct {
		name string
		test func(*testing.T)
	}{
		{"nothing but gamed in the container", s.testLocked},
		{"limits of memory and processes", s.testBounds},
		{"one cluster, seen with a token", s.testMembers},
		{"players with tokens and TLS", s.testPlayers},
		{"a changed gossip key", s.testRotation},
		{"Prometheus with the viewer's token", s.testPrometheus},
		{"secrets are not shown", s.testSilence},
	} {
		t.Run(step.name, func(t *testing.T) {
			s.t = t
			defer func() { s.t = nil }()
			step.test(t)
		})
	}
}

func (s *secureStack) testBounds(t *testing.T) {
	for n := range 3 {
		got := s.run("docker", "inspect", "--format",
			"{{.HostConfig.Memory}} {{.HostConfig.PidsLimit}} {{.Config.User}} {{.HostConfig.Privileged}}", s.container(n))
		f := strings.Fields(got)
		if len(f) != 4 || f[0] == "0" || f[1] == "0" || strings.HasPrefix(f[2], "0") || f[2] == "root" || f[3] != "false" {
			t.Errorf("%s: memory, processes, user, privileged: %s", s.node(n), got)
		}
	}
}

// host runs this tree's gamed on this machine, outside the containers.
func (s *secureStack) host(args ...string) (string, error) { return s.try("../bin/gamed", args...) }

func (s *secureStack) file(name string) string { return filepath.Join(s.dir, name) }

// members returns how many alive members a node reports. It uses a viewer's token.
func (s *secureStack) members(n int) (int, error) {
	out, err := s.host("members", "-o", "json", "--admin", s.admin[n], "--admin-token-file", s.file("viewer.token"))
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
	s.await(30*time.Second, "three alive on all three", s.all(3))
	if out, err := s.host("members", "--admin", s.admin[0]); err == nil || !strings.Contains(out, "GAMED_ADMIN_TOKEN_FILE") {
		t.Errorf("without a token: %v %s", err, out)
	}
	if out, err := s.host("drain", "gamed-2", "--admin", s.admin[0], "--admin-token-file", s.file("viewer.token")); err == nil ||
		!strings.Contains(out, "operator") {
		t.Errorf("a viewer drains: %v %s", err, out)
	}
}

func (s *secureStack) token(t *testing.T, player string) string {
	t.Helper()
	out, err := s.host("token", "--auth-key-file", s.file("sign.json"), "--cluster", "compose", player)
	if err != nil {
		t.Fatal(out, err)
	}
	return out
}

func (s *secureStack) testPlayers(t *testing.T) {
	ca, err := os.ReadFile(s.file("ca.pem"))
	if err != nil {
		t.Fatal(err)
	}

	pool := x509.NewCertPool()
	pool.AppendCertsFromPEM(ca)
	token := s.token(t, "ann")
	c, err := client.Dial(t.Context(), s.players[:], client.Options{Token: token, TLS: &tls.Config{RootCAs: pool}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()

	if c.Player() != "ann" {
		t.Errorf("the player is %s", c.Player())
	}

	for n := range 3 {
		if f := call(t, c, "bank:", "deposit", part.NewMap().Int("amount", 5)); f.Int("balance") != int64(5*(n+1)) {
			t.Errorf("balance %d", f.Int("balance"))
		}
	}

	if _, err := client.Dial(t.Context(), s.players[:1], client.Options{Name: "ann", TLS: &tls.Config{RootCAs: pool},
		DialTimeout: 5 * time.Second}); err == nil || !strings.Contains(err.Error(), string(protocol.CodeBadToken)) {
		t.Errorf("with a name only: %v", err)
	}

	plain, err := net.Dial("tcp", s.players[0]) // not from the container's own loopback, so TLS is required
	if err != nil {
		t.Fatal(err)
	}
	defer plain.Close()

	_ = plain.SetDeadline(time.Now().Add(10 * time.Second))
	if _, err := fmt.Fprintf(plain, "hello %s\n", token); err != nil {
		t.Fatal(err)
	}

	b := make([]byte, 1000)
	n, _ := plain.Read(b)
	if !strings.Contains(string(b[:n]), string(protocol.CodeForbidden)) {
		t.Errorf("without TLS: %q", b[:n])
	}
}

// testRotation changes the gossip key of the running cluster, as an operator would do it.
func (s *secureStack) testRotation(t *testing.T) {
	const read = `gamed_node_secret_reads_total{result="good",what="gossip_keys"}`
	hangUp := []string{"kill", "--signal", "HUP", s.container(0), s.container(1), s.container(2)}
	for _, step := range []string{"--add", "--use", "--drop"} {
		if out, err := s.host("certs", "gossip-key", s.file("gossip.key"), step); err != nil {
			t.Fatal(out, err)
		}

		s.run("sh", "secrets.sh", s.dir)
		var before [3]float64
		for n := range 3 {
			before[n], _ = s.metric(t, n, read) // ignore the error: the sample exists only after the first reload
		}

		s.run("docker", hangUp...)
		s.await(10*time.Second, "all have read the keys again after "+step, func() error {
			for n := range 3 {
				if now, err := s.metric(t, n, read); err != nil || now <= before[n] {
					return fmt.Errorf("%s: %v times, %w", s.node(n), now, err)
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
			t.Errorf("%s refused %v packets of the others: %v", s.node(n), refused, err)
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
	const config, tokens = "prometheus.secure.yml", "/run/gamed/"
	service := s.run("docker-compose", "--profile", "metrics", "-p", s.project, "config")
	for _, want := range []string{"--config.file=/etc/prometheus/" + config,
		s.file("prometheus") + ":" + strings.TrimSuffix(tokens, "/") + ":ro", "/prometheus:/etc/prometheus:ro"} {
		if !strings.Contains(service, want) {
			t.Errorf("the service has no %s:\n%s", want, service)
		}
	}

	text, err := os.ReadFile(filepath.Join("prometheus", config))
	if err != nil {
		t.Fatal(err)
	}

	_, name, ok := strings.Cut(string(text), "credentials_file: "+tokens)
	if name, _, _ = strings.Cut(name, "\n"); !ok || name == "" {
		t.Fatalf("%s names no token in %s", config, tokens)
	}
	file := filepath.Join(s.file("prometheus"), name)

	// Prometheus runs as the user nobody
	for path, want := range map[string]os.FileMode{file: 0o444, s.file("prometheus"): 0o755, s.dir: 0o700} {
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
			!strings.Contains(body, `gamed_node_certificate_not_after_seconds{what="mesh_ca"}`) {
			t.Errorf("%s: %d", page, status)
		}
		if status, _ := ask(http.MethodGet, page, ""); status != http.StatusUnauthorized {
			t.Errorf("%s without a token: %d", page, status)
		}
	}

	if status, _ := ask(http.MethodPost, "http://"+s.admin[0]+"/api/v1/nodes/gamed-2/drain", bearer); status != http.StatusForbidden {
		t.Errorf("it drains a node: %d", status)
	}
}

// testSilence checks that neither the logs nor Docker's data about the containers contain a secret.
func (s *secureStack) testSilence(t *testing.T) {
	said := s.run("docker-compose", "-p", s.project, "logs", "--no-color")
	for n := range 3 {
		said += s.run("docker", "inspect", s.container(n))
	}
	if len(said) < 2000 || !strings.Contains(said, "read again") {
		t.Fatalf("%d bytes are no search", len(said))
	}

	for _, name := range []string{"gossip.key", "players.key", "gamed-1.key", "operator.token", "viewer.token"} {
		text, err := os.ReadFile(s.file(name))
		if err != nil {
			t.Fatal(err)
		}
		for l := range strings.Lines(string(text)) {
			l = strings.TrimSpace(l)
			if len(l) > 15 && l[0] != '#' && l[0] != '-' && strings.Contains(said, l) {
				t.Errorf("%s is shown", name)
			}
		}
	}
}
