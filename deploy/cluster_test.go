//go:build integration && unix

package deploy

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/protocol/payload"
)

// Most tests run a cluster. With five of them on two cores, a container's health check took over 10 s.
func TestMain(m *testing.M) { testkit.Main(m, 3) }

type member struct {
	Node  string `json:"node"`
	State string `json:"state"`
}

type table struct {
	Term uint64 `json:"term"`
	Hash any    `json:"hash"`
	Full bool   `json:"full"`
}

// TestComposeCluster tests an operator's first steps. Three nodes start and form one cluster. Players on different nodes play
// together, up to the end of a show. Then a node is killed, and its players continue on the others.
func TestComposeCluster(t *testing.T) {
	t.Parallel()
	s := startStack(t)
	s.runSteps([]step{
		{"one cluster", s.testOneCluster},
		{"nothing but gamed in the container", s.testLocked},
		{"alerts and dashboards name metrics that exist", s.testMetrics},
		{"sockets, WebSockets, pages and the console behind one address", s.testOneAddress},
		{"the console avoids a node that is not ready", s.testConsoleIsReady},
		{"operators get through a full proxy", s.testFullProxy},
		{"chat across nodes", s.testChat},
		{"a show", s.testShow},
		{"a killed node", s.testKill},
		{"a restart of everything", s.testRestart},
		{"the profile load", s.testLoadProfile},
		{"a load test with faults", s.testLoadWithFaults},
	})
}

// agree checks that each of the given nodes sees want alive members, and that all have the same table.
func (s *stack) agree(want int, nodes ...int) error {
	var hash string
	for _, n := range nodes {
		var members []member
		if err := s.gamed(n, &members, "node", "list"); err != nil {
			return err
		}

		alive := 0
		for _, m := range members {
			if m.State == "alive" {
				alive++
			}
		}

		var tab table
		if err := s.gamed(n, &tab, "cluster", "table"); err != nil {
			return err
		}

		got := fmt.Sprint(tab.Term, " ", tab.Hash)
		if hash == "" {
			hash = got
		}
		if alive != want || got != hash || !tab.Full {
			return fmt.Errorf("%s: %d alive, table %s; others: table %s", s.node(n), alive, got, hash)
		}
	}
	return nil
}

func (s *stack) testOneCluster(*testing.T) {
	s.await(time.Minute, "all three nodes to have the same table", func() error { return s.agree(3, 0, 1, 2) })
}

func (s *stack) testLocked(t *testing.T) {
	c := s.container(0)
	for format, want := range map[string]string{
		"{{.Config.User}}": "65532:65532", "{{.HostConfig.ReadonlyRootfs}}": "true", "{{.HostConfig.CapDrop}}": "[ALL]",
		"{{.HostConfig.SecurityOpt}}": "[no-new-privileges:true]",
	} {
		if got := s.run("docker", "inspect", "--format", format, c); got != want {
			t.Errorf("docker inspect %s = %s, want %s", format, got, want)
		}
	}

	if out, err := s.try("docker", "exec", c, "/bin/sh", "-c", "true"); err == nil {
		t.Errorf("/bin/sh ran in the container, want an image without a shell: %s", out)
	}

	if roots := s.shell("docker cp " + c + ":" + caRoots + " - | tar -xOf -"); !strings.Contains(roots, "BEGIN CERTIFICATE") {
		t.Error("the image has no CA roots")
	}

	for _, volumes := range s.inspectNodes("{{.Config.Hostname}}{{range .Mounts}} {{.Name}}{{end}}") {
		words := strings.Fields(volumes)
		want := []string{s.project + "_" + words[0], s.project + "_node-secrets"}
		if got := slices.Sorted(slices.Values(words[1:])); !slices.Equal(got, want) {
			t.Errorf("volumes of %s = %v, want %v", words[0], got, want)
		}
	}

	ports := s.run("docker", "ps", "--filter", "label=com.docker.compose.project="+s.project, "--format", "{{.Ports}}")
	for _, match := range publishedPort.FindAllStringSubmatch(ports, -1) {
		if !strings.HasPrefix(match[1], "127.0.0.1:") && match[1] != s.players {
			t.Errorf("a port is published beyond loopback: %s", match[0])
		}
	}
}

var publishedPort = regexp.MustCompile(`(\S+)->\d+`)

func (s *stack) testOneAddress(t *testing.T) {
	s.awaitHealthy(3)
	for _, addr := range []string{s.players, "ws://" + s.players} {
		c, err := client.Dial(t.Context(), []string{addr}, client.Options{Guest: true})
		testkit.Must(t, err)
		call(t, c, "bank:", "balance", nil)
		testkit.Must(t, c.Close())
	}

	for _, page := range []string{s.players + "/trivia/", s.console + "/"} {
		if resp, body := get(t, nil, "http://"+page); resp.StatusCode != http.StatusOK || !strings.Contains(body, "<title>") {
			t.Errorf("GET %s = %s %.200s, want 200 with an HTML page", page, resp.Status, body)
		}
	}

	out := s.shell("./cluster.sh check 2>&1")
	if !strings.Contains(out, "3 nodes, the cluster is healthy") || strings.Contains(out, "Container") {
		t.Errorf("cluster.sh check printed %q, want 3 healthy nodes, and no progress of Compose", out)
	}
}

// testConsoleIsReady drains each node in turn, so it also covers the one that the proxy has chosen for this machine.
func (s *stack) testConsoleIsReady(t *testing.T) {
	isReady := func(addr string) bool {
		resp, _ := get(t, nil, "http://"+addr+"/readyz")
		return resp.StatusCode == http.StatusOK
	}

	for n, admin := range s.admin {
		s.run(testkit.Gamed(t), "node", "drain", s.node(n), "--admin", admin)
		testkit.Await(t, "a ready console without "+s.node(n), func() bool { return !isReady(admin) && isReady(s.console) })
		s.run(testkit.Gamed(t), "node", "drain", "--undo", s.node(n), "--admin", admin)
		s.awaitHealthy(3)
	}
}

// get fetches a page without following redirects.
func get(t *testing.T, config *tls.Config, url string) (http.Response, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), http.MethodGet, url, http.NoBody)
	testkit.Must(t, err)
	resp, err := (&http.Transport{TLSClientConfig: config, DisableKeepAlives: true}).RoundTrip(req)
	testkit.Must(t, err)
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	testkit.Must(t, err)
	return *resp, string(body)
}

var (
	metric = regexp.MustCompile(`\b(?:gamed|process)_[a-z0-9_]+`)
	label  = regexp.MustCompile(`\b((?:gamed)_[a-z0-9_]+)\{(?:[a-z]+="[^"]*",)?(reason|limit|by)=~?\\?"([a-z_|]+)`)
)

// testMetrics checks that nodes export every metric that alerts and dashboards use. An alert on a missing metric would never fire, and a
// panel would stay empty.
func (s *stack) testMetrics(t *testing.T) {
	files, _ := filepath.Glob("grafana/dashboards/*.json")
	if len(files) == 0 {
		t.Fatal("no dashboards found in grafana/dashboards")
	}

	for _, f := range files {
		b, err := os.ReadFile(f)
		if err != nil || !json.Valid(b) {
			t.Errorf("%s is unreadable or invalid JSON (read error: %v)", f, err)
		}
	}

	ctx, stop := context.WithTimeout(t.Context(), testkit.Timeout)
	defer stop()

	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+s.admin[0]+"/metrics", http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	defer http.DefaultClient.CloseIdleConnections()

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if err != nil || resp.StatusCode != http.StatusOK {
		t.Fatalf("GET /metrics = %s, %v; want 200", resp.Status, err)
	}

	reference, err := os.ReadFile("../docs/reference/metrics.md") // generated from the registered metrics
	if err != nil {
		t.Fatal(err)
	}

	for _, f := range append(files, "prometheus/alerts.yml") {
		text, err := os.ReadFile(f)
		if err != nil {
			t.Fatal(err)
		}

		names := metric.FindAllString(string(text), -1)
		if len(names) == 0 {
			t.Errorf("%s uses no metrics, want at least one", f)
		}

		for _, name := range names {
			if strings.HasPrefix(name, "gamed_node_certificate_") { // only nodes with certificates have these; see TestComposeSecure
				continue
			}
			// The metrics of games appear with their first use, and those of backups are not a node's.
			isElsewhere := strings.HasPrefix(name, "gamed_game_") || strings.HasPrefix(name, "gamed_backup_")
			if isElsewhere && strings.Contains(string(reference), "`"+name+"`") {
				continue
			}
			if !regexp.MustCompile(`(?m)^` + name + `[{ ]`).Match(body) {
				t.Errorf("%s uses metric %s, which the node does not export", f, name)
			}
		}

		for _, m := range label.FindAllStringSubmatch(string(text), -1) {
			for value := range strings.SplitSeq(m[3], "|") {
				if series := fmt.Sprintf(`(?m)^%s\{.*\b%s="%s"`, m[1], m[2], value); !regexp.MustCompile(series).Match(body) {
					t.Errorf("%s uses series %s{%s=%q}, which the node does not export", f, m[1], m[2], value)
				}
			}
		}
	}
}

// player logs in through the proxy, and retries until the proxy picks the requested node.
func (s *stack) player(t *testing.T, name string, at int, pushes chan client.Push) (c *client.Client) {
	t.Helper()
	testkit.Await(t, name+" to connect to "+s.node(at), func() bool {
		if c != nil {
			_ = c.Close()
		}
		c = logIn(t, s.players, name, pushes)
		return c.Node() == s.node(at)
	})
	return c
}

func logIn(t *testing.T, addr, name string, pushes chan client.Push) *client.Client {
	t.Helper()
	c, err := client.Dial(t.Context(), []string{addr}, client.Options{Name: name, OnPush: func(p client.Push) {
		if pushes != nil {
			pushes <- p
		}
	}})
	if err != nil {
		t.Fatalf("login of %s: %v", name, err)
	}

	t.Cleanup(func() { c.Close() })
	return c
}

// call calls an event and fails the test when the reply is not ok.
func call(t *testing.T, c *client.Client, topic, event string, payload any) *payload.Fields {
	t.Helper()
	p, err := c.Call(t.Context(), topic, event, payload)
	if err != nil {
		t.Fatalf("%s: %v", c.Player(), err)
	}

	fields := p.Fields()
	return &fields
}

// awaitPush waits for an event and drops all others.
func awaitPush(t *testing.T, pushes chan client.Push, event string) client.Push {
	t.Helper()
	limit := time.After(30 * time.Second)
	for {
		select {
		case p := <-pushes:
			if p.Event == event {
				return p
			}
		case <-limit:
			t.Fatalf("timed out waiting for push %s", event)
		}
	}
}

func (s *stack) testChat(t *testing.T) {
	heard := make(chan client.Push, 64)
	ann := s.player(t, "ann", 0, nil)
	bob := s.player(t, "bob", 1, heard)
	if ann.Node() == bob.Node() {
		t.Fatalf("both players are on %s, want different nodes", ann.Node())
	}

	call(t, ann, "chat:lobby", "join", nil)
	call(t, bob, "chat:lobby", "join", nil)
	said := call(t, ann, "chat:lobby", "say", part.NewMap().Text("text", "hi there"))
	got := awaitPush(t, heard, "said")
	f := got.Payload.Fields()
	if f.Text("from") != "ann" || f.Text("text") != "hi there" || got.Offset != uint64(said.Int("offset")) {
		t.Fatalf("bob received %+v, want ann's message at offset %d", got, said.Int("offset"))
	}
}

func (s *stack) testShow(t *testing.T) {
	const topic = "trivia:compose"
	host := s.player(t, "host", 0, nil)
	var crowd []*client.Client
	var pushes []chan client.Push
	for i := range 6 {
		ch := make(chan client.Push, 256)
		crowd = append(crowd, s.player(t, fmt.Sprintf("guest-%d", i), i%3, ch))
		pushes = append(pushes, ch)
		call(t, crowd[i], topic, "join", nil)
	}

	question := map[string]any{"text": "Two and two?", "choices": []string{"three", "four"}, "answer": 1, "seconds": 120}
	call(t, host, topic, "open", map[string]any{"questions": []any{question}, "prize": 100, "pause": 0})
	call(t, host, topic, "start", nil)

	for i, c := range crowd {
		q := awaitPush(t, pushes[i], "question").Payload.Fields()
		if q.Int("q") != 1 || q.Int("of") != 1 {
			t.Fatalf("got question %d of %d, want 1 of 1", q.Int("q"), q.Int("of"))
		}
		call(t, c, topic, "answer", part.NewMap().Int("q", 1).Int("choice", int64(i%2))) // every second player answers correctly
	}

	call(t, host, topic, "close", nil)
	for i := range crowd {
		r := awaitPush(t, pushes[i], "result").Payload.Fields()
		counts := r.List("counts")
		if r.Int("alive") != 3 || len(counts) != 2 || counts[0][0] != 3 || counts[1][0] != 3 {
			t.Fatalf("result: alive = %d, counts = %x; want 3 alive and 3 answers per choice", r.Int("alive"), counts)
		}
		w := awaitPush(t, pushes[i], "winners").Payload.Fields()
		if w.Int("count") != 3 || w.Int("share") != 33 {
			t.Fatalf("winners: count = %d, share = %d; want 3, 33", w.Int("count"), w.Int("share"))
		}
	}

	for i, c := range crowd {
		b := call(t, c, "bank:", "balance", nil)
		if want := int64(33 * (i % 2)); b.Int("balance") != want {
			t.Errorf("balance of guest-%d = %d, want %d", i, b.Int("balance"), want)
		}
	}
}

// ownedBy returns a player's name whose entity the node owns.
func (s *stack) ownedBy(t *testing.T, n int, prefix string) string {
	t.Helper()
	for i := range 100 {
		name := fmt.Sprintf("%s-%d", prefix, i)
		var at struct {
			Owner string `json:"owner"`
		}
		if err := s.gamed(0, &at, "cluster", "locate", "player/"+name); err != nil {
			t.Fatal(err)
		}
		if at.Owner == s.node(n) {
			return name
		}
	}

	t.Fatalf("%s owns none of 100 players, want at least one", s.node(n))
	return ""
}

// testKill kills a node. Players who were connected to it must continue on another node. Players whose entity it owned must keep their
// connections and everything that was acknowledged. Then all nodes must have one table again.
func (s *stack) testKill(t *testing.T) {
	moved := s.player(t, s.ownedBy(t, 0, "moved"), 1, nil)
	stays := s.player(t, s.ownedBy(t, 1, "stays"), 0, nil)
	for _, c := range []*client.Client{moved, stays} {
		call(t, c, "bank:", "deposit", part.NewMap().Int("amount", 7))
	}

	victim := s.container(1)
	begin := time.Now()
	s.run("docker", "kill", victim) // returns when the process is gone

	for _, c := range []*client.Client{moved, stays} {
		account := call(t, c, "bank:", "balance", nil)
		d := time.Since(begin)
		if b := account.Int("balance"); b != 7 {
			t.Errorf("balance of %s = %d after the crash, want 7", c.Player(), b)
		}
		t.Logf("%s recovered %v after the kill, on %s", c.Player(), d.Round(time.Millisecond), c.Node())
	}

	if moved.Stats().Connects < 2 || moved.Node() == s.node(1) {
		t.Errorf("the killed node's player is on %s after %d connects, want a reconnect to another node", moved.Node(), moved.Stats().Connects)
	}
	if n := stays.Stats().Connects; n != 1 {
		t.Errorf("Connects = %d for a player on a surviving node, want 1", n)
	}

	s.await(time.Minute, "the two surviving nodes to have the same table", func() error { return s.agree(2, 0, 2) })
	s.compose("up", "--detach", s.node(1))
	s.await(time.Minute, "the node to rejoin", func() error { return errors.Join(s.health(1, "healthy"), s.agree(3, 0, 1, 2)) })
}

// testRestart removes all containers and creates them again. The accounts are on volumes, so they must survive.
func (s *stack) testRestart(t *testing.T) {
	ann := s.player(t, "restart-ann", 0, nil)
	call(t, ann, "bank:", "deposit", part.NewMap().Int("amount", 7))
	_ = ann.Close()
	s.compose("down")
	s.compose("up", "--detach")
	s.await(time.Minute, "the cluster to restart", func() error {
		return errors.Join(s.health(0, "healthy"), s.health(1, "healthy"), s.health(2, "healthy"), s.agree(3, 0, 1, 2))
	})

	account := call(t, s.player(t, "restart-ann", 1, nil), "bank:", "balance", nil)
	if b := account.Int("balance"); b != 7 {
		t.Errorf("balance = %d after the restart, want 7", b)
	}
}
