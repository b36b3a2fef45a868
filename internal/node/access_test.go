//go:build integration

package node

import (
	"bufio"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/games"
	"gamed/internal/admin"
	"gamed/internal/auth"
	"gamed/internal/cli/catalog"
	"gamed/internal/config"
	"gamed/internal/listener/routes"
	"gamed/internal/testkit"
)

// issuer mints the tokens for a test's cluster.
type issuer struct {
	t    *testing.T
	key  *auth.Key
	file string
}

func newIssuer(t *testing.T) *issuer {
	key, _ := auth.NewKey(auth.EdDSA, "")
	i := &issuer{t: t, key: key, file: filepath.Join(t.TempDir(), "keys.json")}
	testkit.Must(t, auth.WriteKeys(i.file, []*auth.Key{key}))
	return i
}

func (i *issuer) secure(c *config.Config) {
	c.Auth = "jwt"
	c.AuthKeyFile = i.file
	c.Guests = true
}

func (i *issuer) mint(n *running, c auth.Claims) string {
	token, err := auth.Mint(i.key, n.opt.Config.Cluster, c, time.Now(), time.Now().Add(time.Hour))
	testkit.Must(i.t, err)
	return token
}

// jsonSocket is a client that speaks JSON.
type jsonSocket struct {
	conn  net.Conn
	lines *bufio.Reader
	ref   int
}

func awaitReady(t *testing.T, nodes ...*running) {
	t.Helper()
	for _, n := range nodes {
		testkit.Await(t, n.name+" to be ready", func() bool { ok, _ := n.Ready(); return ok })
	}
}

func openSocket(t *testing.T, n *running, token string) *jsonSocket {
	t.Helper()
	awaitReady(t, n)
	c, err := net.Dial("tcp", n.Addrs().Players)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	_ = c.SetDeadline(time.Now().Add(testkit.Timeout))

	s := &jsonSocket{conn: c, lines: bufio.NewReader(c)}
	_, _ = fmt.Fprintf(c, "[1,{\"v\":1,\"token\":%q}]\n", token)
	if line := s.readFrame("[2,"); !strings.HasPrefix(line, "[2,") {
		t.Fatalf("first frame = %s, want WELCOME", line)
	}
	return s
}

// readFrame returns the next frame with a prefix, or the GOAWAY or error that comes instead.
func (s *jsonSocket) readFrame(prefix string) string {
	for {
		line, err := s.lines.ReadString('\n')
		if err != nil {
			return err.Error()
		}
		if strings.HasPrefix(line, prefix) || strings.HasPrefix(line, "[8,") {
			return line
		}
	}
}

func (s *jsonSocket) expect(t *testing.T, topic, event, payload, want string) {
	t.Helper()
	s.ref++
	_, _ = fmt.Fprintf(s.conn, "[3,%d,%q,%q,%s]\n", s.ref, topic, event, payload)
	if got := s.readFrame("[4,"); !strings.Contains(got, want) {
		t.Errorf("reply to %s %s = %s, want %s", topic, event, got, want)
	}
}

func postGuest(t *testing.T, n *running, oldToken string) (guest routes.Guest, status int) {
	t.Helper()
	request, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+n.Addrs().Players+"/guest", nil)
	if oldToken != "" {
		request.Header.Set("Authorization", "Bearer "+oldToken)
	}
	answer, err := http.DefaultClient.Do(request)
	testkit.Must(t, err)
	defer answer.Body.Close()
	_ = json.NewDecoder(answer.Body).Decode(&guest)
	return guest, answer.StatusCode
}

func TestRevocation_PropagatesAndPersists(t *testing.T) {
	keys := newIssuer(t)
	dir := t.TempDir()
	configure := func(c *config.Config) {
		keys.secure(c)
		c.DataDir = filepath.Join(dir, c.Node)
	}
	nodes := startCluster(t, 3, configure)
	join := func(name string, seed *running) *running {
		return start(t, name, func(c *config.Config) {
			configure(c)
			c.Join = []string{seed.Addrs().Gossip}
		})
	}

	var stolen []string
	bystander := openSocket(t, nodes[1], keys.mint(nodes[0], auth.Claims{Player: "bob"}))
	for i, n := range nodes {
		host := auth.Claims{Player: fmt.Sprint("host-", i), Role: "host"}
		stolen = append(stolen, keys.mint(n, host))
		thief := openSocket(t, n, stolen[i])
		testkit.Must(t, admin.RevokeTokens.Call(t.Context(), &admin.Client{URL: "http://" + nodes[0].Addrs().Admin}, host.Player))
		if got := thief.readFrame("[8,"); !strings.Contains(got, "bad_token") {
			t.Errorf("frame on %s after the revocation = %s, want GOAWAY bad_token", n.name, got)
		}
		wantLogin(t, nodes[(i+1)%3], stolen[i], "revoked")
		openSocket(t, n, keys.mint(n, host))
	}
	bystander.expect(t, "echo:", "x", "{}", `"ok"`)

	nodes[2].Kill()
	<-nodes[2].done
	stolen = append(stolen, keys.mint(nodes[0], auth.Claims{Player: "ann"}))
	testkit.Await(t, "a revocation without n3", func() bool { return nodes[0].ops.Revoke(t.Context(), "ann") == nil })
	nodes = append(nodes[:2], join("n3", nodes[0]))

	expectRefused := func(nodes ...*running) {
		t.Helper()
		for _, n := range nodes {
			for _, token := range stolen {
				testkit.Await(t, "a final reply from "+n.name, func() bool { return !strings.Contains(loginWith(t, n, token), "unavailable") })
				wantLogin(t, n, token, "revoked")
			}
		}
	}
	expectRefused(nodes...)
	awaitReady(t, nodes...)

	for _, n := range nodes {
		n.Kill()
	}
	for _, n := range nodes {
		<-n.done
	}
	first := start(t, "n1", configure)
	wantLogin(t, first, stolen[0], `[8,`) // the node cannot load the revocations yet
	nodes = []*running{first, join("n2", first), join("n3", first), join("n4", first)}
	expectRefused(nodes...)

	testkit.Await(t, "Unrevoke to succeed", func() bool { return nodes[3].ops.Unrevoke(t.Context(), "ann") == nil })
	openSocket(t, nodes[1], stolen[3])
}

func TestGuest_RenewsTokenUntilRevoked(t *testing.T) {
	keys := newIssuer(t)
	n := startCluster(t, 1, keys.secure)[0]
	awaitReady(t, n)
	guest, _ := postGuest(t, n, "")
	renewed, _ := postGuest(t, n, guest.Token)
	if renewed.Player != guest.Player {
		t.Fatalf("player after renewal = %q, want %q", renewed.Player, guest.Player)
	}
	openSocket(t, n, renewed.Token).expect(t, "bank:", "deposit", `{"amount":1}`, "forbidden")

	testkit.Must(t, n.ops.Revoke(t.Context(), guest.Player))
	for _, token := range []string{renewed.Token, "garbage", keys.mint(n, auth.Claims{Player: "ann"})} {
		if got, status := postGuest(t, n, token); status != http.StatusUnauthorized {
			t.Errorf("POST /guest = %d %+v, want 401", status, got)
		}
	}
}

func TestGuest_UnrestrictedWithoutAuth(t *testing.T) {
	n := startCluster(t, 1, func(c *config.Config) { c.Guests = true })[0]
	guest, _ := postGuest(t, n, "")
	openSocket(t, n, guest.Token).expect(t, "bank:", "deposit", `{"amount":1}`, `"ok"`)
	if err := n.ops.Revoke(t.Context(), "ann"); !errors.Is(err, admin.ErrConflict) {
		t.Errorf("Revoke without authentication = %v, want ErrConflict", err)
	}
}

type lockedText struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *lockedText) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

func (l *lockedText) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.String()
}

func TestAuditLog_RecordsPrivilegedCalls(t *testing.T) {
	keys := newIssuer(t)
	var log lockedText
	n := startTelling(t, "n1", slog.NewTextHandler(&log, &slog.HandlerOptions{Level: slog.LevelError}), keys.secure)
	token := keys.mint(n, auth.Claims{Player: "ann", Role: "host", Topics: "trivia:a", MaxPrize: new(int64(5))})
	ann := openSocket(t, n, token)
	const show = `{"questions":[{"text":"Riddle","choices":["x","y"],"answer":1,"seconds":9}],"code":"SESAME","prize":%d}`
	ann.expect(t, "trivia:a", "open", fmt.Sprintf(show, 6), "forbidden")
	ann.expect(t, "trivia:a", "open", fmt.Sprintf(show, 5), `"ok"`)
	ann.expect(t, "trivia:a", "status", "{}", `"ok"`)
	ann.expect(t, "trivia:a", "stage", "{}", `"ok"`)
	ann.expect(t, "trivia:b", "status", "{}", "forbidden")
	openSocket(t, n, keys.mint(n, auth.Claims{Player: "bob", Role: "host"})).expect(t, "trivia:a", "ban", `{"player":"x"}`, "forbidden")
	openSocket(t, n, keys.mint(n, auth.Claims{Player: "cid"})).expect(t, "bank:", "deposit", `{"amount":1}`, "forbidden")

	for _, want := range []string{
		"audit=true by=ann role=host remote=127.0.0.1:",
		`by=ann role=host topic=trivia:a event=open outcome=forbidden note="prize 6`,
		`by=ann role=host topic=trivia:a event=open outcome=ok note="prize 5`,
		"by=ann role=host topic=trivia:a event=status outcome=ok",
		"by=ann role=host topic=trivia:b event=status outcome=forbidden",
		"by=bob role=host topic=trivia:a event=ban outcome=forbidden",
		`by=cid role="" topic=bank: event=deposit outcome=forbidden`,
	} {
		if !strings.Contains(log.String(), want) {
			t.Errorf("audit log is missing %s:\n%s", want, &log)
		}
	}
	for _, unwanted := range []string{token[len(token)-20:], "SESAME", "Riddle", "event=stage"} {
		if strings.Contains(log.String(), unwanted) {
			t.Errorf("audit log must not contain %s:\n%s", unwanted, &log)
		}
	}
}

func TestNode_ServesOnlyConfiguredGames(t *testing.T) {
	keys := newIssuer(t)
	n := startCluster(t, 1, func(c *config.Config) {
		keys.secure(c)
		c.Games = []string{"trivia", "bank"}
	})[0]
	ann := openSocket(t, n, keys.mint(n, auth.Claims{Player: "ann"}))
	ann.expect(t, "bank:", "balance", "{}", `"ok"`)
	ann.expect(t, "chat:lobby", "join", "{}", "not_found")
	ann.expect(t, "gamed-door:revoked", "x", `{"Follows":0,"List":{"Version":1}}`, "not_found")
	if status, _ := fetch(t, n, http.MethodGet, "/duel/"); status != http.StatusNotFound {
		t.Errorf("GET of a disabled game's page = %d, want 404", status)
	}

	for name, want := range map[string]string{"chess": "choose from bank", "trivia": "sends messages to bank"} {
		if _, err := selectGames(catalog.Of(games.All()...), []string{name}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("selectGames(%s) = %v, want an error with %q", name, err, want)
		}
	}
}

func TestEmbedding_OnlyPlayerPage(t *testing.T) {
	n := startCluster(t, 1, newIssuer(t).secure)[0]
	for path, mayBeEmbedded := range map[string]bool{"/duel/": true, "/duel/app.js": false, "/duel/host.html": false} {
		request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, "http://"+n.Addrs().Players+path, nil)
		answer, err := http.DefaultClient.Do(request)
		testkit.Must(t, err)
		testkit.Must(t, answer.Body.Close())

		policy := answer.Header.Get("Content-Security-Policy")
		isStrict := strings.Contains(policy, "default-src 'self'") && answer.Header.Get("Referrer-Policy") == "no-referrer"
		if !isStrict || strings.Contains(policy, "frame-ancestors 'none'") == mayBeEmbedded {
			t.Errorf("%s: headers = %v, want a strict policy, with embedding allowed: %t", path, answer.Header, mayBeEmbedded)
		}
	}
}
