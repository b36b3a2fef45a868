package admin

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// fake is the Source of a cluster with one node and the player ann.
type fake struct {
	Source   // the tests of package node use the real one
	mu       sync.Mutex
	ready    bool
	degraded []string
	events   []Event
	done     []string
}

func (f *fake) Live() bool { return true }
func (f *fake) Ready() (bool, []string, []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.ready {
		return true, nil, f.degraded
	}
	return false, []string{"waiting for 3 nodes, 1 met"}, f.degraded
}
func (f *fake) Members(context.Context) []Member {
	return []Member{{Node: "a", Boot: "1f", State: "alive", Addr: "127.0.0.1:7300", Partitions: 1021, Players: 1},
		{Node: "b", State: "dead", Error: "no answer"}}
}
func (f *fake) ClusterFindings() []Finding { return nil }
func (f *fake) Table() Table {
	return Table{Term: 7, Hash: "ab", Partitions: []Partition{{Owner: "a", Copies: []string{"b"}, Filling: []string{}, Term: 7}}}
}
func (f *fake) Locate(_ context.Context, q LocateQuery) (Location, error) {
	key := q.Key
	if !strings.Contains(key, "/") {
		return Location{}, fmt.Errorf("key %q: %w", key, ErrInvalid)
	}
	return Location{Partition: 12, Owner: "a", Copies: []string{"b"}, Term: 7}, nil
}
func (f *fake) Players(_ context.Context, query ListQuery) (PlayersPage, error) {
	if query.Cursor == "end" {
		return PlayersPage{}, nil
	}
	return PlayersPage{Players: []PlayerRow{{Player: "ann", Owner: "a", Topics: query.Limit}}, Cursor: "end"}, nil
}
func (f *fake) Player(_ context.Context, id string) (Player, error) {
	if id != "ann" {
		return Player{}, fmt.Errorf("player %s: %w", id, ErrNotFound)
	}
	return Player{Copies: []string{"b"}, Player: id, Owner: "a", Session: "0a1b2c", Refs: []uint64{1, 2}, Topics: []string{"chat:lobby"}}, nil
}
func (f *fake) Events(after uint64) []Event {
	f.mu.Lock()
	defer f.mu.Unlock()
	return append([]Event(nil), f.events[min(int(after), len(f.events)):]...)
}
func (f *fake) add(kind string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.events = append(f.events, Event{Seq: uint64(len(f.events) + 1), Kind: kind, Node: "b"})
}
func (f *fake) Debug(context.Context, string) (map[string][]byte, error) {
	return map[string][]byte{"settings.yaml": []byte("node: a")}, nil
}
func (f *fake) Limits() []Limit { return []Limit{{Name: "connections", Limit: 10, Used: 1}} }
func (f *fake) Stats() Stats    { return Stats{Node: "a", Term: 7, Sessions: 1} }
func (f *fake) note(what, id string) error {
	if strings.HasPrefix(id, "no") {
		return fmt.Errorf("%s %s: %w", what, id, ErrNotFound)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.done = append(f.done, what+" "+id)
	return nil
}
func (f *fake) Forget(_ context.Context, node string) error { return f.note("forget", node) }
func (f *fake) Drain(_ context.Context, node string) error  { return f.note("drain", node) }
func (f *fake) Kick(_ context.Context, p string) error      { return f.note("kick", p) }
func (f *fake) RetryLetter(context.Context, string) error   { return nil }

func (f *fake) DropLetter(context.Context, string) error { return nil }

func (f *fake) CloseRoom(_ context.Context, t string) error {
	if t == "chat:broken" {
		return errors.New("wrong")
	}
	return f.note("close", t)
}

// start runs a Server on a free loopback port until the test ends.
func start(t *testing.T, f *fake, change func(*Options)) string {
	t.Helper()
	url, _ := startStop(t, f, change)
	return url
}

// startStop is start with a function that stops the server. It fails the test if that hangs.
func startStop(t *testing.T, f *fake, change func(*Options)) (url string, stop func()) {
	t.Helper()
	reg := prometheus.NewRegistry()
	opt := Options{Addr: "127.0.0.1:0", Source: f, Handlers: f.handlers(), Gatherer: reg, Registerer: reg, Log: slog.New(slog.DiscardHandler),
		EventPoll: time.Millisecond, StatsEvery: time.Millisecond}
	if change != nil {
		change(&opt)
	}

	s, err := New(opt)
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() { done <- s.Run(ctx) }()

	var once sync.Once
	stop = func() {
		once.Do(func() {
			cancel()
			select {
			case err := <-done:
				if err != nil {
					t.Error(err)
				}
			case <-time.After(time.Minute):
				t.Error("Run did not return within a minute of cancellation")
			}
		})
	}

	t.Cleanup(stop)
	return "http://" + s.Addr().String(), stop
}

var client = &http.Client{Timeout: time.Minute, Transport: &http.Transport{DisableKeepAlives: true}}

func do(t *testing.T, method, url string, header ...string) (int, string) {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	if err != nil {
		t.Fatal(err)
	}

	for i := 0; i+1 < len(header); i += 2 {
		if header[i] == "Host" {
			req.Host = header[i+1]
		}
		req.Header.Set(header[i], header[i+1])
	}

	res, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()

	b, err := io.ReadAll(res.Body)
	if err != nil {
		t.Fatal(err)
	}
	return res.StatusCode, string(b)
}

func TestAPI_Responses(t *testing.T) {
	f := &fake{ready: true}
	url := start(t, f, nil)
	for _, tc := range []struct {
		method, path string
		status       int
		want         string
	}{
		{"GET", "/livez", 200, `{"live":true}`},
		{"GET", "/readyz", 200, `{"ready":true,"reasons":[],"degraded":[]}`},
		{"GET", "/api/v1/members", 200,
			`[{"node":"a","boot":"1f","state":"alive","role":"","zone":"","addr":"127.0.0.1:7300","rtt_ms":0,"partitions":1021,"players":1},` +
				`{"node":"b","boot":"","state":"dead","role":"","zone":"","addr":"","rtt_ms":0,"partitions":0,"players":0,"error":"no answer"}]`},
		{"GET", "/api/v1/table", 200,
			`{"cluster":"","term":7,"hash":"ab","full":false,"partitions":[{"owner":"a","copies":["b"],"filling":[],"term":7}]}`},
		{"GET", "/api/v1/locate?key=player/ann", 200, `{"partition":12,"owner":"a","copies":["b"],"term":7}`},
		{"GET", "/api/v1/locate?key=ann", 400, `{"error":"key \"ann\": invalid","hint":"check the request"}`},
		{"GET", "/api/v1/locate", 400,
			`{"error":"invalid","hint":"the key is missing from the query. A key such as player/ann or chat/lobby."}`},
		{"GET", "/api/v1/players?limit=5", 200, `{"players":[{"player":"ann","owner":"a","gateway":"","topics":5}],"cursor":"end"}`},
		{"GET", "/api/v1/players?cursor=end", 200, `{"players":[],"cursor":""}`},
		{"GET", "/api/v1/players?limit=many", 400, `{"error":"invalid","hint":"limit: want a whole number up to 1000"}`},
		{"GET", "/api/v1/players/ann", 200,
			`{"player":"ann","owner":"a","copies":["b"],"gateway":"","session":"0a1b2c","mailbox":0,"refs":[1,2],"topics":["chat:lobby"]}`},
		{"GET", "/api/v1/players/bob", 404, `{"error":"player bob: not found","hint":"check the name"}`},
		{"GET", "/api/v1/events", 200, `[]`},
		{"POST", "/api/v1/nodes/a/drain", 202, `{"action":"drain","target":"a"}`},
		{"POST", "/api/v1/nodes/b/forget", 200, `{"action":"forget","target":"b"}`},
		{"POST", "/api/v1/nodes/nobody/forget", 404, `{"error":"forget nobody: not found","hint":"check the name"}`},
		{"POST", "/api/v1/nodes/nobody/drain", 404, `{"error":"drain nobody: not found","hint":"check the name"}`},
		{"POST", "/api/v1/players/ann/kick", 200, `{"action":"kick","target":"ann"}`},
		{"POST", "/api/v1/rooms/chat:lobby/close", 200, `{"action":"close","target":"chat:lobby"}`},
		{"POST", "/api/v1/rooms/chat:broken/close", 500, `{"error":"wrong","hint":"see the log of the node"}`},
		{"GET", "/api/v1/nodes/a/drain", 404, ""},
		{"GET", "/api/v2", 404, ""},
		{"POST", "/api/v1/members", 404, ""},
		{"GET", "/console/console.js", 200, ""},
		{"GET", "/console/uPlot.LICENSE", 200, ""},
		{"GET", "/console/none.js", 404, ""},
		{"GET", "/debug/pprof/", 200, ""},
		{"GET", "/debug/pprof/goroutine?debug=1", 200, ""},
	} {
		status, body := do(t, tc.method, url+tc.path)
		if status != tc.status || tc.want != "" && strings.TrimSpace(body) != tc.want {
			t.Errorf("%s %s: %d %s\nwant %d %s", tc.method, tc.path, status, body, tc.status, tc.want)
		}
	}

	if got := fmt.Sprint(f.done); got != "[drain a forget b kick ann close chat:lobby]" {
		t.Errorf("executed actions = %s, want one drain, forget, kick and close", got)
	}
	if _, body := do(t, "GET", url+"/"); !strings.Contains(body, "console/console.js") {
		t.Errorf("GET / = %.80s, want the console", body)
	}
}

func TestReadyz_ReportsReasons(t *testing.T) {
	url := start(t, &fake{degraded: []string{"store is down"}}, nil)
	if status, body := do(t, "GET", url+"/readyz"); status != 503 || !strings.Contains(body, "waiting for 3 nodes") {
		t.Errorf("GET /readyz = %d %s, want 503 with the reason", status, body)
	}
	if status, body := do(t, "GET", url+"/readyz", "Accept", "text/plain"); status != 503 ||
		body != "not ready\nwaiting for 3 nodes, 1 met\ndegraded: store is down\n" {
		t.Errorf("GET /readyz as text = %d %q, want 503 with one reason per line", status, body)
	}
}

func TestReadyz_ReadyDuringStoreOutage(t *testing.T) {
	url := start(t, &fake{ready: true, degraded: []string{"store is down"}}, nil)
	if status, body := do(t, "GET", url+"/readyz"); status != 200 || !strings.Contains(body, `"degraded":["store is down"]`) {
		t.Errorf("GET /readyz = %d %s, want 200 with the store listed as degraded", status, body)
	}
}

func TestMetrics_CountEveryOutcome(t *testing.T) {
	url := start(t, &fake{}, nil)
	do(t, "GET", url+"/api/v1/players/bob")
	do(t, "GET", url+"/", "Host", "evil.example")
	do(t, "GET", url+"/readyz")

	_, body := do(t, "GET", url+"/metrics", "Accept", "application/openmetrics-text; version=1.0.0")
	for _, want := range []string{`gamed_admin_requests_total{outcome="request"} 1`, `{outcome="refused"} 1`, `{outcome="failed"} 1`,
		`{outcome="ok"} 0`, "gamed_admin_streams 0", "# EOF"} {
		if !strings.Contains(body, want) {
			t.Errorf("metrics are missing %s:\n%s", want, body)
		}
	}
}

// A page of another site must neither read nor change anything through the visitor's browser.
func TestAPI_RejectsCrossSiteRequests(t *testing.T) {
	f := &fake{}
	url := start(t, f, nil)
	for _, tc := range []struct {
		method string
		header []string
		status int
	}{
		{"GET", []string{"Host", "evil.example"}, 421},
		{"GET", []string{"Host", "localhost:1"}, 200},
		{"GET", []string{"Host", "[::1]:1"}, 200},
		{"POST", []string{"Host", "evil.example"}, 421},
		{"POST", []string{"Sec-Fetch-Site", "cross-site"}, 403},
		{"POST", []string{"Origin", "http://evil.example"}, 403},
		{"POST", []string{"Sec-Fetch-Site", "same-origin"}, 202},
	} {
		path := "/api/v1/members"
		if tc.method == "POST" {
			path = "/api/v1/nodes/a/drain"
		}
		if status, body := do(t, tc.method, url+path, tc.header...); status != tc.status {
			t.Errorf("%s %v: %d %s, want %d", tc.method, tc.header, status, body, tc.status)
		}
	}

	if len(f.done) != 1 {
		t.Errorf("executed actions = %v, want only the same-origin drain", f.done)
	}
}

func TestLoopback_RequiresTokenForChanges(t *testing.T) {
	url := start(t, &fake{ready: true}, func(o *Options) { o.Who = crew })
	for _, tc := range []struct {
		method, path, token string
		status              int
	}{
		{"GET", "/api/v1/members", "", 200},
		{"POST", "/api/v1/nodes/a/drain", "", 401},
		{"POST", "/api/v1/nodes/a/drain", "s3creT", 401},
		{"POST", "/api/v1/nodes/a/drain", "s3cret", 202},
		{"GET", "/debug/pprof/symbol", "", 401},
	} {
		if status, body := do(t, tc.method, url+tc.path, "Authorization", "Bearer "+tc.token); status != tc.status {
			t.Errorf("%+v: response = %d %s, want %d", tc, status, body, tc.status)
		}
	}
}

// beyond is a listener whose address looks reachable from other machines.
type beyond struct{ net.Listener }

func (beyond) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 7303} }

func TestNonLoopback_RequiresTokenForReads(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	start(t, &fake{ready: true}, func(o *Options) {
		o.Listener = beyond{ln}
		o.Who = crew
	})
	url := "http://" + ln.Addr().String()
	for path, status := range map[string]int{"/livez": 200, "/readyz": 200, "/": 200, "/console/console.js": 200,
		"/metrics": 401, "/api/v1/members": 401, "/api/v1/stats/stream": 401, "/debug/pprof/": 401} {
		if got, body := do(t, "GET", url+path, "Host", "node.example"); got != status {
			t.Errorf("%s: %d %s, want %d", path, got, body, status)
		}
	}

	if got, _ := do(t, "GET", url+"/metrics", "Authorization", "Bearer s3cret"); got != 200 {
		t.Errorf("GET /metrics with a token = %d, want 200", got)
	}
}

func TestNew_RejectsNonLoopbackWithoutToken(t *testing.T) {
	reg := prometheus.NewRegistry()
	opt := Options{Addr: "0.0.0.0:0", Source: &fake{}, Gatherer: reg, Registerer: reg, Log: slog.New(slog.DiscardHandler)}
	if s, err := New(opt); err == nil {
		s.Close()
		t.Fatal("New on 0.0.0.0 without tokens succeeded, want an error")
	} else if !strings.Contains(err.Error(), "token") {
		t.Errorf("New = %v, want an error that mentions tokens", err)
	}

	opt.Insecure = true
	s, err := New(opt)
	if err != nil {
		t.Fatal(err)
	}

	s.Close()
	opt.Insecure, opt.Registerer, opt.Addr = false, prometheus.NewRegistry(), "127.0.0.1:0"
	first, err := New(opt)
	if err != nil {
		t.Fatal(err)
	}
	defer first.Close()

	opt.Registerer, opt.Addr = prometheus.NewRegistry(), first.Addr().String()
	if _, err := New(opt); err == nil || !strings.Contains(err.Error(), "--admin") {
		t.Errorf("New on a port in use = %v, want an error that mentions --admin", err)
	}
}

// events reads n events from a stream.
func events(t *testing.T, url string, n int, header ...string) []Event {
	t.Helper()
	req, err := http.NewRequestWithContext(t.Context(), "GET", url, nil)
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; i+1 < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}

	res, err := client.Do(req)
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()

	if ct := res.Header.Get("Content-Type"); ct != "text/event-stream" {
		t.Fatalf("Content-Type = %q, want text/event-stream", ct)
	}

	var out []Event
	for sc := bufio.NewScanner(res.Body); len(out) < n && sc.Scan(); {
		if data, ok := bytes.CutPrefix(sc.Bytes(), []byte("data: ")); ok {
			var e Event
			if err := json.Unmarshal(data, &e); err != nil {
				t.Fatal(err)
			}
			out = append(out, e)
		}
	}
	return out
}

func TestEventStream_DeliversEachEventOnce(t *testing.T) {
	f := &fake{}
	url := start(t, f, nil)
	f.add("one")
	f.add("two")
	go f.add("three")

	got := events(t, url+"/api/v1/events/stream", 3)
	if len(got) != 3 || got[0].Kind != "one" || got[2].Kind != "three" || got[2].Seq != 3 {
		t.Errorf("events = %+v, want one, two and three", got)
	}
	if got := events(t, url+"/api/v1/events/stream?after=1", 1, "Last-Event-ID", "2"); len(got) != 1 || got[0].Kind != "three" {
		t.Errorf("events after Last-Event-ID 2 = %+v, want only event three", got)
	}
}

func TestStatsStream_Repeats(t *testing.T) {
	url := start(t, &fake{}, nil)
	if got := events(t, url+"/api/v1/stats/stream", 3); len(got) != 3 || got[2].Node != "a" {
		t.Errorf("stats = %+v, want 3 samples from node a", got)
	}
}

func TestStreams_BoundedAndReleased(t *testing.T) {
	url := start(t, &fake{}, nil)
	var bodies []io.Closer
	for range maxStreams {
		res, err := client.Get(url + "/api/v1/events/stream")
		if err != nil {
			t.Fatal(err)
		}
		bodies = append(bodies, res.Body)
	}

	if status, body := do(t, "GET", url+"/api/v1/stats/stream"); status != 503 || !strings.Contains(body, "at most 64") {
		t.Errorf("stream over the limit = %d %s, want 503 with the limit", status, body)
	}
	for _, b := range bodies {
		b.Close()
	}

	await(t, "all streams to be released", func() bool {
		_, body := do(t, "GET", url+"/metrics")
		return strings.Contains(body, "gamed_admin_streams 0")
	})
}

// await stands in for testkit.Await, because importing testkit would be an import cycle.
func await(t *testing.T, what string, cond func() bool) {
	t.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(time.Minute); !cond(); <-tick.C {
		if time.Now().After(deadline) {
			t.Fatal("waited a minute for " + what)
		}
	}
}

// Run must not wait for event streams, because they never end by themselves.
func TestRun_ClosesOpenStreams(t *testing.T) {
	url, stop := startStop(t, &fake{}, nil)
	res, err := client.Get(url + "/api/v1/events/stream")
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	stop()
	if _, err := io.ReadAll(res.Body); err != nil {
		t.Errorf("reading the stream after shutdown = %v, want a clean EOF", err)
	}
}

func TestAuditLog_RecordsChanges(t *testing.T) {
	var mu sync.Mutex
	var log bytes.Buffer
	url := start(t, &fake{}, func(o *Options) { o.Log = slog.New(slog.NewTextHandler(&locked{&mu, &log}, nil)) })
	do(t, "POST", url+"/api/v1/players/ann/kick")
	mu.Lock()
	defer mu.Unlock()

	for _, want := range []string{"audit=true", "action=kick", "target=ann", "remote=127.0.0.1"} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("audit log is missing %s:\n%s", want, log.String())
		}
	}
}

type locked struct {
	mu *sync.Mutex
	w  io.Writer
}

func (l *locked) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.w.Write(b)
}

func (*fake) Recovery(context.Context, None) (Recovery, error) { return Recovery{}, nil }

func (f *fake) Recover(context.Context, None) error {
	return f.note("recover", "")
}

func (f *fake) handlers() []Handler {
	return []Handler{
		Locate.HandledBy(f.Locate),
		ListPlayers.HandledBy(f.Players),
		GetPlayer.HandledBy(f.Player),
		GetDebugFiles.HandledBy(f.Debug),
		ForgetNode.HandledBy(f.Forget),
		DrainNode.HandledBy(f.Drain),
		KickPlayer.HandledBy(f.Kick),
		RetryLetter.HandledBy(f.RetryLetter),
		DropLetter.HandledBy(f.DropLetter),
		CloseRoom.HandledBy(f.CloseRoom),
		GetRecovery.HandledBy(f.Recovery),
		Recover.HandledBy(f.Recover),
		ErasePlayer.HandledBy(f.Erase),
		GetAccount.HandledBy(f.Account),
		LinkGuest.HandledBy(f.Link),
		BanPlayer.HandledBy(f.Ban),
		UnbanPlayer.HandledBy(f.Unban),
		GetRoomState.HandledBy(f.RoomState),
		GetPlayerState.HandledBy(f.PlayerState),
		Deliver.HandledBy(f.Deliver),
		GetSupervision.HandledBy(f.Supervision),
		ListDeadLetters.HandledBy(f.DeadLetters),
	}
}
