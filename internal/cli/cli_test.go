package cli

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/rogpeppe/go-internal/testscript"

	"gamed/games"
	"gamed/internal/admin"
	"gamed/internal/cli/catalog"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/node"
	"gamed/internal/testkit"
)

var update = flag.Bool("update", false, "write the golden files anew")

// TestMain makes this test binary behave like gamed when it is called by that name. So tests can start real processes.
func TestMain(m *testing.M) {
	testscript.Main(leakChecked{m}, map[string]func(){
		"gamed": func() { os.Exit(Program{Games: catalog.Of(games.All()...)}.Main(os.Args[1:])) },
	})
}

type leakChecked struct{ *testing.M }

func (m leakChecked) Run() int {
	// Most parallel tests run a cluster in this process. With many of them on a busy machine, gamed check rightly finds their nodes slow.
	_ = flag.Set("test.parallel", "4") // a flag on the command line still wins
	return testkit.Run(m.M)
}

// buffer is an io.Writer that may be read while it is written.
type buffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// terminal contains the input, output and signals of a command in a test.
type terminal struct {
	Env
	out, err buffer
	signals  chan os.Signal
}

func newTerminal(environ ...string) *terminal {
	t := &terminal{signals: make(chan os.Signal, 4)}
	t.Env = Env{Games: catalog.Of(games.All()...),
		Stdin: strings.NewReader(""), Stdout: &t.out, Stderr: &t.err, Environ: environ,
		Signals: t.signals, newServer: noNode}
	return t
}

func noNode(node.Options) (Server, error) { return nil, errors.New("players' port is taken") }

func (t *terminal) run(args ...string) int { return Run(args, &t.Env) }

// A usage error prints one line of advice, and exits with code 2.
func TestUsageErrors(t *testing.T) {
	for _, tc := range []struct {
		args string
		want []string
	}{
		{"--lisen 127.0.0.1:1", []string{"unknown flag: --lisen", "did you mean --listen?", "gamed --help"}},
		{"serve --joni x", []string{"did you mean --join?"}},
		{"membres", []string{`unknown command "membres"`, "did you mean gamed node list?"}},
		{"player bann ann", []string{"did you mean gamed player ban?"}},
		{"player unban ann", []string{"did you mean gamed player ban --undo?"}},
		{"room state lobby", []string{"want GAME:ID"}},
		{"members extra", []string{"extra"}},
		{"locate", []string{"KEY is missing", "gamed cluster locate KEY", "gamed cluster locate --help"}},
		{"drain a b", []string{`"b"`, "gamed node drain NODE"}},
		{"--listen 0.0.0.0:7300", []string{"--listen", "--insecure"}},
		{"--join nowhere", []string{"--join", "HOST:PORT"}},
		{"--store mem --data-dir x", []string{"--data-dir"}},
		{"--store bolt", []string{"--data-dir DIR"}},
		{"--rate-limit fast", []string{"--rate-limit"}},
		{"--config /nowhere/gamed.yaml", []string{"/nowhere/gamed.yaml"}},
		{"--listen 127.0.0.1:0", []string{"players' port is taken"}},
		{"members -o xml", []string{"--output", "text or json"}},
		{"members --watch=1ms", []string{"--watch", "100ms"}},
		{"members --admin ftp://x", []string{"--admin", "HOST:PORT"}},
		{"check --ignore nodes", []string{"--ignore", "settings"}},
		{"players --limit 0", []string{"--limit"}},
		{"play", []string{"--as NAME"}},
		{"play --as a/b", []string{`"a/b"`, "1 to 64"}},
		{"play --as ann --token x --token-file y", []string{"token"}},
	} {
		tm := newTerminal()
		if code := tm.run(strings.Fields(tc.args)...); code != cmdkit.ExitUsage {
			t.Errorf("%s: exit code %d, want 2: %s", tc.args, code, tm.err.String())
		}
		text := tm.err.String()
		if strings.Count(text, "\n") != 1 || !strings.HasPrefix(text, "gamed: ") || tm.out.String() != "" {
			t.Errorf("%s: want one line on standard error and nothing else, got %q and %q", tc.args, text, tm.out.String())
		}
		for _, w := range tc.want {
			if !strings.Contains(text, w) {
				t.Errorf("%s: %q does not mention %q", tc.args, text, w)
			}
		}
	}
}

func TestCommands_ReportUnreachableNode(t *testing.T) {
	const addr = "127.0.0.1:1"
	for _, args := range []string{"members", "table", "locate player/ann", "players", "player ann", "events", "events --watch", "top", "check",
		"health", "drain a", "kick ann", "close chat:x"} {
		tm := newTerminal("GAMED_SERVER=" + addr)
		if code := tm.run(strings.Fields(args)...); code != cmdkit.ExitUnreachable || !strings.Contains(tm.err.String(), "--admin HOST:PORT") {
			t.Errorf("%s: exit code %d, stderr %q, want exitUnreachable and a hint about --admin", args, code, tm.err.String())
		}
	}
}

func TestHelp_MatchesGolden(t *testing.T) {
	tm := newTerminal()
	if code := tm.run("--help"); code != cmdkit.ExitOK {
		t.Fatalf("--help: exit code %d, want 0: %s", code, tm.err.String())
	}

	golden := filepath.Join("testdata", "help.golden")
	if *update {
		if err := os.WriteFile(golden, []byte(tm.out.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}

	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if tm.out.String() != string(want) {
		t.Errorf("gamed --help differs from the golden file (run go test ./internal/cli -run Help -update):\n%s", tm.out.String())
	}

	for _, c := range NewRoot(&tm.Env).Commands() {
		tm := newTerminal()
		if code := tm.run(c.Name(), "--help"); code != cmdkit.ExitOK || c.Short == "" {
			t.Errorf("%s --help: exit code %d, want 0 and a short description", c.Name(), code)
		}
	}
}

// The names of commands and flags are a contract: scripts depend on them.
func TestCommands_NamesAndFlagsAreStable(t *testing.T) {
	tm := newTerminal()
	root := NewRoot(&tm.Env)
	for name := range strings.FieldsSeq("serve play members table locate players player events top check drain config health version " +
		"completion") {
		root.InitDefaultCompletionCmd()
		if c, _, err := root.Find([]string{name}); err != nil || c == root {
			t.Errorf("command %s is missing", name)
		}
	}

	serve, _, _ := root.Find([]string{"serve"})
	for name := range strings.FieldsSeq(`node cluster listen mesh gossip admin advertise advertise-players join
		expect rate-limit heartbeat session-ttl drain-timeout
		data-dir store policy copies dispatch workers restore auth auth-key-file tls-cert tls-key
		gossip-key-file mesh-ca mesh-cert mesh-key insecure config log-level log-format`) {
		if serve.Flags().Lookup(name) == nil || root.Flags().Lookup(name) == nil {
			t.Errorf("flag --%s is missing", name)
		}
	}
}

func TestConfig_ShowsOrigins(t *testing.T) {
	file := filepath.Join(t.TempDir(), "gamed.yaml")
	if err := os.WriteFile(file, []byte("heartbeat: 3s\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	tm := newTerminal("GAMED_CONFIG="+file, "GAMED_EXPECT=3")
	if code := tm.run("config", "--rate-limit", "off", "--insecure", "--join", "10.0.0.1:7302,10.0.0.2:7302", "--join", "10.0.0.3:7302", "-o",
		"yaml"); code != cmdkit.ExitOK {
		t.Fatalf("config: exit code %d, want 0: %s", code, tm.err.String())
	}

	for _, want := range []string{"heartbeat: 3s # " + file + ":1\n", "expect: 3 # env GAMED_EXPECT\n", "rate-limit: 0 # flag --rate-limit\n",
		"insecure: true # flag --insecure\n", "listen: 127.0.0.1:7300 # default\n"} {
		if !strings.Contains(tm.out.String(), want) {
			t.Errorf("output is missing %q:\n%s", want, tm.out.String())
		}
	}

	// The output is a configuration file that gives the same settings.
	again := filepath.Join(t.TempDir(), "again.yaml")
	if err := os.WriteFile(again, []byte(tm.out.String()), 0o600); err != nil {
		t.Fatal(err)
	}

	var shown [2]string
	for i, args := range [][]string{{"config", "--rate-limit", "off", "--insecure", "--join", "10.0.0.1:7302,10.0.0.2:7302,10.0.0.3:7302"},
		{"config", "--config", again}} {
		tm := newTerminal("GAMED_CONFIG="+file, "GAMED_EXPECT=3")
		if code := tm.run(args...); code != cmdkit.ExitOK {
			t.Fatalf("%v: exit code %d, want 0: %s", args, code, tm.err.String())
		}
		for line := range strings.Lines(tm.out.String()) {
			f := strings.Fields(line)
			shown[i] += strings.Join(f[:min(2, len(f))], " ") + "\n"
		}
	}

	if !strings.Contains(shown[1], "join 10.0.0.1:7302,10.0.0.2:7302,10.0.0.3:7302") {
		t.Errorf("the join addresses did not survive the round trip:\n%s", shown[1])
	}
}

// source is the data that the admin port of a small cluster shows.
type source struct {
	admin.Source // backup_test.go uses real nodes
	mu           sync.Mutex
	ready        bool
	left         int // number of partitions that node b still owns
	done         []string

	limits []admin.Limit
}

func (s *source) Live() bool { return true }
func (s *source) Ready() (bool, []string, []string) {
	if s.ready {
		return true, nil, nil
	}
	return false, []string{"1 of 3 nodes met"}, nil
}
func (s *source) Members(context.Context) []admin.Member {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.done) > 0 && s.left > 0 {
		s.left--
	}
	_, notReady, _ := s.Ready()
	findings := admin.NodeFindings(notReady, nil, s.limits)
	return []admin.Member{{Node: "a", State: "alive", Addr: "127.0.0.1:7300", Partitions: 2, Players: 1, Findings: findings},
		{Node: "b", State: "alive", Partitions: s.left}}
}
func (s *source) ClusterFindings() []admin.Finding { return nil }
func (s *source) Table() admin.Table {
	t := admin.Table{Term: 4, Hash: "cafe", Partitions: []admin.Partition{{Owner: "a", Copies: []string{"b"}, Filling: []string{}, Term: 4},
		{Owner: "b", Copies: []string{"a"}, Filling: []string{}, Term: 3}}}
	if !s.ready {
		t.Partitions[1] = admin.Partition{Owner: "c"}
	}
	return t
}
func (s *source) Locate(_ context.Context, q admin.LocateQuery) (admin.Location, error) {
	return admin.Location{Partition: 9, Owner: "a", Copies: []string{"b"}, Term: 4}, nil
}
func (s *source) Players(_ context.Context, query admin.ListQuery) (admin.PlayersPage, error) {
	if query.Cursor == "" {
		return admin.PlayersPage{Players: []admin.PlayerRow{{Player: "ann", Owner: "a", Gateway: "b"}}, Cursor: "ann"}, nil
	}
	return admin.PlayersPage{Players: []admin.PlayerRow{{Player: "bob", Owner: "b"}}}, nil
}
func (s *source) Player(_ context.Context, id string) (admin.Player, error) {
	if id != "ann" {
		return admin.Player{}, fmt.Errorf("player %s: %w", id, admin.ErrNotFound)
	}
	return admin.Player{Player: id, Owner: "a", Topics: []string{"chat:lobby"}}, nil
}
func (s *source) Events(after uint64) []admin.Event {
	if after > 0 {
		return nil
	}
	return []admin.Event{{Seq: 1, Kind: "member_joined", Node: "b"}}
}
func (s *source) Debug(_ context.Context, node string) (map[string][]byte, error) {
	return map[string][]byte{"settings.yaml": []byte("node: " + node)}, nil
}
func (s *source) Limits() []admin.Limit { return s.limits }
func (s *source) Stats() admin.Stats {
	return admin.Stats{Time: time.Now(), Node: "a", Term: 4, Nodes: []admin.NodeStats{{Node: "a", State: "alive"}}}
}
func (s *source) Drain(_ context.Context, node string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.done = append(s.done, "drain "+node)
	return nil
}
func (*source) Loss(_ context.Context, node string) (admin.Loss, error) {
	return admin.Loss{Node: node, Text: "nothing"}, nil
}
func (s *source) Forget(_ context.Context, node string) error {
	s.done = append(s.done, "forget "+node)
	return nil
}
func (s *source) Kick(_ context.Context, player string) error {
	s.done = append(s.done, "kick "+player)
	return nil
}
func (s *source) RetryLetter(context.Context, string) error { return nil }

func (s *source) DropLetter(context.Context, string) error { return nil }

func (s *source) CloseRoom(_ context.Context, topic string) error {
	s.done = append(s.done, "close "+topic)
	return nil
}

type fakeNode interface {
	admin.Source
	handlers() []admin.Handler
}

// adminPort serves s until the test ends.
func adminPort(t *testing.T, s fakeNode) string {
	t.Helper()
	reg := prometheus.NewRegistry()
	srv, err := admin.New(admin.Options{Addr: "127.0.0.1:0", Source: s, Handlers: s.handlers(),
		Gatherer: reg, Registerer: reg, Log: slog.New(slog.DiscardHandler),
		StatsEvery: time.Millisecond, EventPoll: time.Millisecond})
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- srv.Run(ctx) }()

	t.Cleanup(func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	})
	return srv.Addr().String()
}

func TestCommands_InspectCluster(t *testing.T) {
	addr := adminPort(t, &source{ready: true, left: 3})
	for _, tc := range []struct {
		args string
		code int
		want []string
	}{
		{"members", 0, []string{"NODE", "a     alive  -     127.0.0.1:7300"}},
		{"members -o json", 0, []string{`[{"node":"a","boot":"","state":"alive"`}},
		{"table", 0, []string{"term 4  hash cafe", "a     1     1"}},
		{"table --all", 0, []string{"1          b      a                3"}},
		{"table -o json", 0, []string{`"partitions":[{"owner":"a","copies":["b"],"filling":[],"term":4}`}},
		{"locate player/ann", 0, []string{"9          a      b       4"}},
		{"locate player/ann -o json", 0, []string{`{"partition":9,"owner":"a","copies":["b"],"term":4}`}},
		{"players", 0, []string{"ann     a      b", "more: gamed player list --cursor ann"}},
		{"players --all", 0, []string{"bob     b      (away)"}},
		{"player ann", 0, []string{"chat:lobby"}},
		{"player show bob", 1, []string{"not found"}},
		{"player bob", 1, []string{"not found"}},
		{"supervision", 1, []string{"worker 0    blocked      3         7        1         player/ann (call bad: block) for 12.5s",
			"player/bob  quarantined", "for another 2s", "does not answer: silent"}},
		{"supervision -o json", 1, []string{`{"nodes":[{"node":"a",`}},
		{"deadletters", 0, []string{"bad: panic", "for 4s", "3 in all", "incomplete: c: silent"}},
		{"deadletters b --limit 7 -o json", 0, []string{`"cause":"b 7","stack":"main"`}},
		{"events", 0, []string{"member_joined"}},
		{"events -o json", 0, []string{`[{"seq":1,`}},
		{"top --count 2", 0, []string{"term 4", "NODE"}},
		{"top --count 1 -o json", 0, []string{`"node":"a"`}},
		{"top", 0, []string{"term 4", "/s"}}, // once, because the output is not a terminal
		{"top -o json", 0, []string{`"node":"a"`}},
		{"check", 0, []string{"✓ 2 nodes"}},
		{"check -o json", 0, []string{`{"findings":[],"level":"well","limits":[],"ok":true,"rooms":[],"survives":"2 nodes`,
			`"title":"The cluster is healthy"}`}},
		{"health", 0, []string{"ready"}},
		{"version", 0, []string{"gamed ", "wire versions 7 to"}},
		{"version -o json", 0, []string{`"version":`}},
		{"version -o json --admin " + addr, 0, []string{`"nodes":{"a":`}},
		{"serve --help", 0, []string{"\nCluster:\n      --node ", "\nStorage:\n      --data-dir "}},
		{"--version", 0, []string{"gamed "}},
		{"completion bash", 0, []string{"gamed"}},
	} {
		tm := newTerminal("GAMED_SERVER=" + addr)
		code := tm.run(strings.Fields(tc.args)...)
		text := tm.out.String() + tm.err.String()
		if code != tc.code {
			t.Errorf("%s: exit code %d, want %d: %s", tc.args, code, tc.code, text)
		}
		for _, w := range tc.want {
			if !strings.Contains(text, w) {
				t.Errorf("%s: output is missing %q:\n%s", tc.args, w, text)
			}
		}
	}
}

// With --watch, a command that inspects a cluster repeats until it is interrupted.
func TestWatch(t *testing.T) {
	addr := adminPort(t, &source{ready: true, left: 3})
	for _, args := range []string{"members", "table", "locate player/ann", "players", "player ann", "top", "check", "health"} {
		tm := newTerminal("GAMED_SERVER=" + addr)
		done := make(chan int)
		watch := "--watch=100ms"
		if args == "top" {
			watch = "--watch" // top has its own interval
		}
		go func() { done <- tm.run(append(strings.Fields(args), "-o", "json", watch)...) }()
		testkit.Await(t, args+" to be shown twice", func() bool { return strings.Count(tm.out.String(), "\n") >= 2 })
		tm.signals <- os.Interrupt
		if code := <-done; code != cmdkit.ExitOK {
			t.Errorf("%s: exit code %d, want 0: %s", args, code, tm.err.String())
		}
	}
}

func TestCheck_ReportsUnhealthyCluster(t *testing.T) {
	addr := adminPort(t, &source{})
	tm := newTerminal()
	if code := tm.run("check", "--admin", addr); code != cmdkit.ExitProblem {
		t.Errorf("check: exit code %d, want 1", code)
	}

	for _, want := range []string{"not ready: 1 of 3 nodes met", "1 partition owned by c, which is not alive",
		"1 partition without a living copy"} {
		if !strings.Contains(tm.out.String(), want) {
			t.Errorf("output is missing %q:\n%s", want, tm.out.String())
		}
	}

	tm = newTerminal()
	if code := tm.run("health", "--admin", addr); code != cmdkit.ExitProblem || !strings.Contains(tm.out.String(), "1 of 3 nodes met") {
		t.Errorf("health: exit code %d, want 1 and the reason: %s", code, tm.out.String())
	}
}

func TestCommands_ChangeCluster(t *testing.T) {
	s := &source{ready: true, left: 3}
	addr := adminPort(t, s)
	for _, args := range []string{"drain b", "forget b", "kick ann", "close chat:lobby"} {
		tm := newTerminal()
		if code := tm.run(append(strings.Fields(args), "--admin", addr)...); code != cmdkit.ExitOK {
			t.Errorf("%s: exit code %d, want 0: %s", args, code, tm.err.String())
		}
		if strings.HasPrefix(args, "drain") && !strings.Contains(tm.out.String(), "b is empty") {
			t.Errorf("%s printed %q, want a report that b is empty", args, tm.out.String())
		}
	}

	if got := strings.Join(s.done, ", "); got != "drain b, forget b, kick ann, close chat:lobby" {
		t.Errorf("executed actions = %s, want one drain, forget, kick and close", got)
	}
}

// Ctrl-C cancels a command that waits for a response. The node must not be reported as unreachable.
func TestInterrupt_CancelsRequest(t *testing.T) {
	for args, want := range map[string]int{
		"recover": cmdkit.ExitProblem, "debug bundle": cmdkit.ExitProblem, "state ann": cmdkit.ExitProblem, "kick ann": cmdkit.ExitProblem,
		"deadletters": cmdkit.ExitProblem,
		"version":     cmdkit.ExitProblem, "members": cmdkit.ExitProblem, "drain b": cmdkit.ExitProblem, "members --watch": cmdkit.ExitOK,
	} {
		tm := newTerminal()
		silent := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			tm.signals <- syscall.SIGINT
			<-r.Context().Done()
		}))
		code := tm.run(append(strings.Fields(args), "--admin", silent.URL)...)
		silent.Close()
		if code != want || want != cmdkit.ExitOK && tm.err.String() != "gamed: interrupted\n" {
			t.Errorf("%s: exit code %d, want %d: %s", args, code, want, tm.err.String())
		}
	}
}

func TestInterrupt_IgnoresSIGHUP(t *testing.T) {
	tm := newTerminal()
	tm.signals <- syscall.SIGHUP
	tm.signals <- syscall.SIGINT
	tm.awaitInterrupt(t.Context())
	if len(tm.signals) > 0 {
		t.Error("awaitInterrupt returned on SIGHUP, want it to wait for SIGINT")
	}
}

func TestWatch_RepeatsUntilInterrupted(t *testing.T) {
	addr := adminPort(t, &source{ready: true})
	tm := newTerminal("GAMED_SERVER=" + addr)
	done := make(chan int)
	go func() { done <- tm.run("members", "--watch=100ms", "-o", "json") }()
	testkit.Await(t, "two lines of output", func() bool { return strings.Count(tm.out.String(), "\n") >= 2 })
	tm.signals <- syscall.SIGINT
	if code := <-done; code != cmdkit.ExitOK {
		t.Errorf("exit code %d, want 0: %s", code, tm.err.String())
	}
}

func TestAdminToken_ReadFromFile(t *testing.T) {
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("s3cret\n"), 0o600); err != nil {
		t.Fatal(err)
	}

	reg := prometheus.NewRegistry()
	s := &source{ready: true}
	srv, err := admin.New(admin.Options{Addr: "127.0.0.1:0", Source: s, Handlers: s.handlers(),
		Who: func(token string) (admin.Bearer, bool) {
			return admin.Bearer{Name: "ada", Role: admin.Admin}, token == "s3cret"
		}, Gatherer: reg, Registerer: reg, Log: slog.New(slog.DiscardHandler)})
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- srv.Run(ctx) }()
	defer func() { cancel(); <-done }()

	tm := newTerminal("GAMED_SERVER=" + srv.Addr().String())
	if code := tm.run("kick", "ann"); code != cmdkit.ExitUsage || !strings.Contains(tm.err.String(), "GAMED_ADMIN_TOKEN_FILE") {
		t.Errorf("without a token: exit code %d, want 2 and a hint about the token file: %s", code, tm.err.String())
	}

	tm = newTerminal("GAMED_SERVER="+srv.Addr().String(), "GAMED_ADMIN_TOKEN_FILE="+file)
	if code := tm.run("kick", "ann"); code != cmdkit.ExitOK {
		t.Errorf("with a token: exit code %d, want 0: %s", code, tm.err.String())
	}
}

// say types a line at the prompt.
func say(t *testing.T, in io.Writer, line string) {
	t.Helper()
	if _, err := io.WriteString(in, line+"\n"); err != nil {
		t.Fatal(err)
	}
}

func (t *terminal) has(text string) func() bool {
	return func() bool { return strings.Contains(t.out.String(), text) }
}

func (*source) Recovery(context.Context, admin.None) (admin.Recovery, error) {
	return admin.Recovery{}, nil
}

func (s *source) Recover(context.Context, admin.None) error {
	s.done = append(s.done, "recover")
	return nil
}

func (s *source) handlers() []admin.Handler {
	return []admin.Handler{
		admin.RevokeTokens.HandledBy(func(context.Context, string) error { return nil }),
		admin.Locate.HandledBy(s.Locate),
		admin.ListPlayers.HandledBy(s.Players),
		admin.GetPlayer.HandledBy(s.Player),
		admin.GetDebugFiles.HandledBy(s.Debug),
		admin.DrainNode.HandledBy(s.Drain),
		admin.GetLoss.HandledBy(s.Loss),
		admin.ForgetNode.HandledBy(s.Forget),
		admin.KickPlayer.HandledBy(s.Kick),
		admin.RetryLetter.HandledBy(s.RetryLetter),
		admin.DropLetter.HandledBy(s.DropLetter),
		admin.CloseRoom.HandledBy(s.CloseRoom),
		admin.GetRecovery.HandledBy(s.Recovery),
		admin.Recover.HandledBy(s.Recover),
		admin.GetSupervision.HandledBy(s.Supervision),
		admin.ListDeadLetters.HandledBy(s.DeadLetters),
	}
}
