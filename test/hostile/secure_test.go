//go:build integration

package hostile

import (
	"bytes"
	"crypto/tls"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/internal/wire"
	"gamed/protocol"
)

// enter sends HELLO with a token on a new connection and returns the reply: WELCOME or GOAWAY.
func (v *vault) enter(p *peer, token, session string) (w wire.Welcome, g wire.Goaway) {
	v.t.Helper()
	if _, err := p.Write(helloWith(token, session)); err != nil {
		v.t.Fatal(err)
	}

	b, err := p.frame()
	if err != nil {
		v.t.Fatalf("read the response to HELLO: %v", err)
	}

	w, _ = wire.ParseWelcome(b)
	g, _ = wire.ParseGoaway(b)
	return w, g
}

// TestLogin_RequiresValidToken: a client without a valid token must be rejected, whether its token is missing, broken, foreign or expired.
// The name and the role of a player must be those in the token.
func TestLogin_RequiresValidToken(t *testing.T) {
	t.Parallel()
	v := newVault(t, "a")
	foreign := newVault(t, "a")
	n := start(t, v.players()...)
	for name, tc := range map[string]struct {
		hello []byte
		want  protocol.Code
	}{
		"a name":          {hello("ann", ""), protocol.CodeBadToken},
		"garbage":         {helloWith("x.y.z", ""), protocol.CodeBadToken},
		"nothing":         {helloWith("", ""), protocol.CodeBadToken},
		"a foreign key":   {helloWith(foreign.token("ann"), ""), protocol.CodeBadToken},
		"another cluster": {helloWith(v.token("ann", "--cluster", "other"), ""), protocol.CodeBadToken},
		"expired":         {helloWith(v.expiredToken("ann"), ""), protocol.CodeExpiredToken},
		"truncated":       {helloWith(v.token("ann")[:100], ""), protocol.CodeBadToken},
	} {
		for _, p := range []*peer{dial(t, n.Players), v.dialTLS(n.Players)} {
			if _, err := p.Write(tc.hello); err != nil {
				t.Fatal(err)
			}
			if g, ok, err := p.last(); err != nil || !ok || g.Code != tc.want || g.RetryMS != -1 {
				t.Errorf("%s: GOAWAY = %+v, %v, want %s without a retry", name, g, err, tc.want)
			}
		}
	}

	p := v.dialTLS(n.Players)
	host := v.token("ann", "--role", "host")
	if w, g := v.enter(p, host, ""); w.Player != "ann" {
		t.Fatalf("login with a valid token = %+v, %+v, want WELCOME for the token's player", w, g)
	}

	guest := v.dialTLS(n.Players)
	if w, g := v.enter(guest, v.token("bob"), ""); w.Player != "bob" {
		t.Fatalf("login with a valid token = %+v, %+v, want WELCOME for the token's player", w, g)
	}

	question := part.NewMap().Text("text", "?").Raw("choices", part.PayloadOf([]string{"a", "b"})).
		Int("answer", 0).Raw("seconds", part.PayloadOf(1)).Payload()
	show := part.NewMap().Raw("questions", append(wire.AppendArray(nil, 1), question...)).Int("prize", 1).Payload()
	if r, err := guest.call(1, "trivia:x", "open", show); err != nil || r.Status != protocol.CodeForbidden {
		t.Errorf("open without the host role = %+v, %v, want forbidden", r, err)
	}
	if r, err := p.call(1, "trivia:x", "open", show); err != nil || r.Status != protocol.CodeOK {
		t.Errorf("open with the host role = %+v, %v, want ok", r, err)
	}

	words := dial(t, n.Players)
	if _, err := words.Write([]byte("hello " + host + "\nbye\n")); err != nil {
		t.Fatal(err)
	}
	if l, err := words.r.ReadString('\n'); err != nil || !strings.HasPrefix(l, "+ok") || !strings.Contains(l, `"ann"`) {
		t.Errorf("login in the words dialect = %q, %v, want +ok for ann", l, err)
	}
	if w, g := v.enter(dial(t, n.Players), v.token("ann", "--ttl", "1s"), ""); w.Player != "ann" {
		t.Errorf("login with a token within the allowed clock skew = %+v, want WELCOME", g)
	}
	n.calmWith(v)
}

// calmWith is calm for a node that requires tokens.
func (n *node) calmWith(v *vault) {
	n.t.Helper()
	if dead := n.metric("gamed_actor_dead_letters_total"); dead > 0 {
		n.t.Errorf("dead letters = %v, want 0", dead)
	}
	if w, g := v.enter(v.dialTLS(n.Players), v.token("after"), ""); w.Player != "after" {
		n.t.Errorf("valid login after the attack = %+v, want WELCOME", g)
	}
}

// TestStolenSession: the id of a session must not let another player resume it. An invented id must not open anything.
func TestStolenSession(t *testing.T) {
	t.Parallel()
	v := newVault(t, "a")
	n := start(t, v.players()...)
	ann := v.dialTLS(n.Players)

	w, _ := v.enter(ann, v.token("ann"), "")
	if len(w.Session) < 22 { // 128 bits need at least 22 characters of base64
		t.Fatalf("session ID = %q, want at least 22 characters", w.Session)
	}

	thief, g := v.enter(v.dialTLS(n.Players), v.token("eve"), w.Session)
	if thief.Player != "eve" || thief.Resumed || thief.Session == w.Session {
		t.Errorf("eve's login with ann's session ID = %+v, %+v, want a new session for eve", thief, g)
	}
	if made, _ := v.enter(v.dialTLS(n.Players), v.token("mallory"), "0123456789abcdef0123456789abcdef"); made.Resumed ||
		made.Player != "mallory" {
		t.Errorf("login with an invented session ID = %+v, want a new session for mallory", made)
	}
	if r, err := ann.call(1, "echo:", "e", nil); err != nil || r.Status != protocol.CodeOK {
		t.Errorf("ann's echo: status = %v, %v, want ok", r.Status, err)
	}
	if w2, _ := v.enter(v.dialTLS(n.Players), v.token("ann"), w.Session); !w2.Resumed || w2.Session != w.Session {
		t.Errorf("ann's login with her session ID = %+v, want that session resumed", w2)
	}
}

// TestKeys_RotateWhileServing changes the token keys, the players' certificate and the operators' tokens of a running server. The server
// must read the new files at SIGHUP or by itself. Connected players must stay connected.
func TestKeys_RotateWhileServing(t *testing.T) {
	tier.Require(t, tier.Full)
	t.Parallel()
	v := newVault(t, "a")

	n := start(t, v.players()...)
	reads := func(what, result string) float64 {
		return n.metric(`gamed_node_secret_reads_total{result="` + result + `",what="` + what + `"}`)
	}
	hup := func(what, result string) {
		t.Helper()
		before := reads(what, result)
		if err := n.Signal(syscall.SIGHUP); err != nil {
			t.Fatal(err)
		}
		testkit.Await(t, what+" "+result, func() bool { return reads(what, result) > before })
	}

	in := v.dialTLS(n.Players)
	old := v.token("ann")
	v.enter(in, v.token("inside"), "")

	v.gamed("token", "--new-key", "EdDSA", "--kid", "second", "--auth-key-file", v.file("sign.json"), "--public", v.file("check.json"))
	hup("auth_keys", "good")
	fresh := v.token("bob")
	for _, token := range []string{old, fresh} {
		if w, g := v.enter(dial(t, n.Players), token, ""); w.Player == "" {
			t.Errorf("login while both keys are valid = %+v, want WELCOME", g)
		}
	}

	v.gamed("token", "--drop-key", "first", "--auth-key-file", v.file("sign.json"), "--public", v.file("check.json"))
	hup("auth_keys", "good")
	if _, g := v.enter(dial(t, n.Players), old, ""); g.Code != protocol.CodeBadToken {
		t.Errorf("login with the dropped key = %+v, want bad_token", g)
	}
	if w, g := v.enter(dial(t, n.Players), fresh, ""); w.Player != "bob" {
		t.Errorf("login with the new key = %+v, want WELCOME", g)
	}
	if err := os.WriteFile(v.file("check.json"), []byte("{"), 0o600); err != nil {
		t.Fatal(err)
	}

	hup("auth_keys", "bad")
	if w, g := v.enter(dial(t, n.Players), fresh, ""); w.Player != "bob" {
		t.Errorf("login after reloading a malformed key file = %+v, want WELCOME", g)
	}

	serial := func() string {
		c, err := tls.Dial("tcp", n.Players, &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		return c.ConnectionState().PeerCertificates[0].SerialNumber.String()
	}

	first := serial()
	v.gamed("certs", "server", v.dir, "players", "127.0.0.1")
	testkit.Await(t, "the new certificate is served without SIGHUP", func() bool { return serial() != first })
	if err := os.WriteFile(v.file("players.pem"), []byte("none"), 0o600); err != nil {
		t.Fatal(err)
	}

	testkit.Await(t, "the malformed certificate is counted", func() bool { return reads("players_certificate", "bad") > 0 })
	serial()

	kick := func(token string) int { return n.post(t, "/api/v1/players/nobody/kick", token) }
	otto := strings.TrimSpace(v.read("operator.token"))
	if got := kick(otto); got == 401 || got == 403 {
		t.Errorf("kick as operator: status = %d, want neither 401 nor 403", got)
	}
	if got := kick("x"); got != 401 {
		t.Errorf("kick with an unknown token: status = %d, want 401", got)
	}

	vera := strings.TrimSpace(v.gamed("certs", "admin-token", v.file("admin.tokens"), "--role", "viewer", "--name", "vera"))
	hup("admin_tokens", "good")
	if got := kick(vera); got != 403 {
		t.Errorf("kick as viewer: status = %d, want 403", got)
	}
	if r, err := in.call(1, "echo:", "e", nil); err != nil || r.Status != protocol.CodeOK {
		t.Errorf("echo on the existing connection: status = %v, %v, want ok", r.Status, err)
	}

	testkit.Await(t, "the audit log names the operator and the viewer", func() bool {
		text := n.Log()
		return strings.Contains(text, "by=otto role=operator") && strings.Contains(text, "by=vera role=viewer")
	})
	n.forgiven = true // the log contains errors about the broken files
}

// TestSecrets_NeverInOutput searches all output of a node, with all features on and at the most detailed log
// level. It must not contain keys, tokens or complete session ids.
func TestSecrets_NeverInOutput(t *testing.T) {
	t.Parallel()
	v := newVault(t, "a", "b")
	a := start(t, append(append(v.cluster("a"), v.players()...), "--log-level", "debug")...)
	b := start(t, append(append(v.cluster("b"), v.players()...), "--log-level", "debug", "--log-format", "json", "--join", a.Gossip)...)
	testkit.Await(t, "a cluster of two", func() bool {
		return a.metric("gamed_cluster_table_nodes") == 2 && b.metric("gamed_cluster_table_nodes") == 2
	})

	secrets := map[string]string{"operator's token": strings.TrimSpace(v.read("operator.token"))}
	for _, name := range []string{"sign.json", "check.json"} {
		var set struct{ Keys []map[string]string }
		if err := json.Unmarshal([]byte(v.read(name)), &set); err != nil {
			t.Fatal(err)
		}
		for _, k := range set.Keys {
			if k["d"] != "" {
				secrets[name] = k["d"]
			}
		}
	}

	for _, name := range []string{"gossip.key", "a.key", "b.key", "players.key"} {
		for l := range strings.Lines(v.read(name)) {
			l = strings.TrimSpace(l)
			if l != "" && l[0] != '#' && l[0] != '-' {
				secrets[name] = l
			}
		}
	}

	token := v.token("ann")
	secrets["token"] = token
	secrets["token's signature"] = token[strings.LastIndexByte(token, '.')+1:]

	for _, n := range []*node{a, b} {
		p := v.dialTLS(n.Players)
		w, g := v.enter(p, token, "")
		if w.Player == "" {
			t.Fatalf("login = %+v, want WELCOME", g)
		}
		secrets["session on "+n.Node] = w.Session
		_, _ = p.call(1, "bank:", "deposit", part.NewMap().Int("amount", 5).Payload())
		v.enter(dial(t, n.Players), token[:len(token)-4], "") // must be rejected
		v.enter(dial(t, n.Players), token, w.Session)         // must resume the session
		v.enter(dial(t, n.Players), v.token("eve"), w.Session)
		n.post(t, "/api/v1/players/nobody/kick", secrets["operator's token"])
		n.post(t, "/api/v1/players/nobody/kick", token)
		_ = n.Signal(syscall.SIGHUP)
		testkit.Await(t, "the settings are reloaded", func() bool { return strings.Contains(n.Log(), "settings reloaded") })
	}

	said := map[string]string{}
	for _, n := range []*node{a, b} {
		for _, path := range []string{"/metrics", "/api/v1/members", "/api/v1/players", "/api/v1/players/ann",
			"/api/v1/events", "/api/v1/stats", "/api/v1/limits", "/readyz", "/"} {
			page, err := n.get(path)
			if err != nil {
				t.Errorf("%s: %v", path, err)
			}
			said[n.Node+" "+path] = string(page)
		}
		said[n.Node+" log"] = n.Log()
		cmdline, err := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", n.Pid()))
		if err != nil {
			t.Logf("the command line of another process cannot be read here: %v", err)
		}
		said[n.Node+" command line"] = string(bytes.ReplaceAll(cmdline, []byte{0}, []byte{' '}))
	}

	b.mayEnd = true // SIGQUIT ends the process and prints the stacks of all goroutines
	_ = b.Signal(syscall.SIGQUIT)
	select {
	case <-b.Done():
	case <-time.After(patience):
		t.Fatal("the node did not exit after SIGQUIT")
	}

	said["dump of b"] = b.Log()
	if !strings.Contains(said["dump of b"], "goroutine ") {
		t.Error("the dump has no stacks")
	}

	said["gamed node config"] = v.gamed(append(append([]string{"config"}, v.cluster("a")...), v.players()...)...)
	said["gamed node config -o json"] = v.gamed(append(append([]string{"config", "-o", "json"}, v.cluster("a")...), v.players()...)...)
	if len(secrets) < 9 || len(said["a log"]) < 1000 || len(said["b log"]) < 1000 {
		t.Fatalf("got %d secrets and logs of %d and %d bytes, want at least 9 and 1000 each",
			len(secrets), len(said["a log"]), len(said["b log"]))
	}

	for where, text := range said {
		for what, secret := range secrets {
			if len(secret) < 10 {
				t.Fatalf("%s is too short to search for: %q", what, secret)
			}
			if i := strings.Index(text, secret); i >= 0 {
				t.Errorf("%s shows the %s: …%s…", where, what, text[max(0, i-60):i])
			}
			if strings.HasPrefix(what, "session") && strings.Contains(text, secret[:12]) {
				t.Errorf("%s shows more than 6 characters of the %s", where, what)
			}
		}
	}
}

// TestFullSecurity tests a cluster with all security features. The nodes are linked by TLS. A player moves from one node to the other and
// back. The gossip key is replaced, and no node may lose the others.
func TestFullSecurity(t *testing.T) {
	t.Parallel()
	v := newVault(t, "a", "b")
	a := start(t, append(v.cluster("a"), v.players()...)...)
	b := start(t, append(append(v.cluster("b"), v.players()...), "--join", a.Gossip)...)
	two := func() bool {
		return a.metric("gamed_cluster_table_nodes") == 2 && b.metric("gamed_cluster_table_nodes") == 2
	}
	testkit.Await(t, "a cluster of two", two)

	session := ""
	for i, n := range []*node{a, b, a, b} {
		p := v.dialTLS(n.Players)
		w, g := v.enter(p, v.token("ann", "--role", "banker"), session)
		if w.Player != "ann" || w.Resumed != (i > 0) {
			t.Fatalf("login %d = %+v, %+v, want WELCOME for ann, resumed except the first time", i, w, g)
		}
		session = w.Session
		r, err := p.call(uint64(i+1), "bank:", "deposit", part.NewMap().Int("amount", 5).Payload())
		if want := part.NewMap().Int("balance", int64(5*(i+1))).Payload(); err != nil || !bytes.Equal(r.Payload, want) {
			t.Fatalf("deposit %d = %v, % x, %v, want a balance of 5 per deposit", i, r.Status, r.Payload, err)
		}
	}

	for _, step := range []string{"--add", "--use", "--drop"} {
		v.gamed("certs", "gossip-key", v.file("gossip.key"), step)
		for _, n := range []*node{a, b} {
			const read = `gamed_node_secret_reads_total{result="good",what="gossip_keys"}`
			before := n.metric(read)
			_ = n.Signal(syscall.SIGHUP)
			testkit.Await(t, "the gossip keys are reloaded", func() bool { return n.metric(read) > before })
		}
	}

	for range 30 {
		if !two() {
			t.Fatal("a node was lost while the key changed")
		}
		time.Sleep(100 * time.Millisecond)
	}

	c := start(t, "--node", "c", "--gossip-key-file", v.file("gossip.key"), "--join", a.Gossip, "--expect", "1") // it may serve alone
	if c.metric("gamed_cluster_table_nodes") != 1 || !two() {
		t.Error("a node without a certificate joined the cluster")
	}
	testkit.Await(t, "node a logs the certificate error", func() bool { return strings.Contains(a.Log(), "certificate") })
}

// TestDrainedNode_RedirectsClients: a drained node that keeps running must send new clients to the other nodes, instead of refusing the
// connection.
func TestDrainedNode_RedirectsClients(t *testing.T) {
	t.Parallel()
	a := start(t, "--node", "a")
	b := start(t, "--node", "b", "--join", a.Gossip)
	testkit.Await(t, "a cluster of two", func() bool {
		return a.metric("gamed_cluster_table_nodes") == 2 && b.metric("gamed_cluster_table_nodes") == 2
	})
	a.forgiven = true // at the end the test kills b first, with everything that a gave to it
	in, w := mustLogin(t, a.Players, "ann", "")

	if status := a.post(t, "/api/v1/nodes/a/drain", ""); status != 200 {
		t.Fatalf("drain: status = %d, want 200", status)
	}
	if g, ok, err := in.last(); err != nil || !ok || g.Code != protocol.CodeDraining {
		t.Fatalf("existing connection: GOAWAY = %+v, %v, want draining", g, err)
	}

	for range 3 {
		p := dial(t, a.Players)
		if _, err := p.Write(hello("ann", w.Session)); err != nil {
			t.Fatal(err)
		}
		if g, ok, err := p.last(); err != nil || !ok || g.Code != protocol.CodeDraining || len(g.Addrs) != 1 || g.Addrs[0] != b.Players {
			t.Fatalf("new connection: GOAWAY = %+v, %v, want draining with the address of b", g, err)
		}
	}

	p := dial(t, b.Players)
	if w, err := p.login("ann", w.Session); err != nil || !w.Resumed {
		t.Errorf("login on b = %+v, %v, want Resumed", w, err)
	}
}

// TestProxyHeader_OnlyFromProxyNetworks: connections from the configured networks must have the PROXY header. From all other addresses the
// server must not accept it.
func TestProxyHeader_OnlyFromProxyNetworks(t *testing.T) {
	t.Parallel()
	header := append([]byte("\r\n\r\n\x00\r\nQUIT\n\x21\x11\x00\x0c"), 203, 0, 113, 7, 127, 0, 0, 1, 1, 2, 3, 4)
	behind := start(t, "--proxy-networks", "127.0.0.0/8")
	direct := start(t, "--proxy-networks", "10.0.0.0/8")

	enter := func(n *node, first []byte) error {
		p := dial(t, n.Players)
		if _, err := p.Write(append(append([]byte{}, first...), hello("ann", "")...)); err != nil {
			return err
		}
		_, err := p.next(wire.KindWelcome)
		return err
	}

	if err := enter(behind, header); err != nil {
		t.Error(err)
	}
	if err := enter(behind, nil); err == nil {
		t.Error("login from a proxy network without a PROXY header succeeded, want an error")
	}
	if err := enter(direct, header); err == nil {
		t.Error("login with a PROXY header from another network succeeded, want an error")
	}
	if err := enter(direct, nil); err != nil {
		t.Error(err)
	}

	testkit.Await(t, "both rejected connections are counted", func() bool {
		return behind.metric(closedBy("proxy")) == 1 &&
			direct.metric(closedBy("garbage")) == 1
	})
}

// TestMemoryLimit_ShedsLogins: a server with little memory must reject new players before the kernel kills it, and send them to other
// nodes. Connected players must keep playing.
func TestMemoryLimit_ShedsLogins(t *testing.T) {
	tier.Require(t, tier.Full)
	t.Parallel()
	cmd := exec.Command(testkit.Gamed(t))
	cmd.Env = append(os.Environ(), "GOMEMLIMIT=16MiB") // an empty node uses most of it

	n := startAs(t, cmd)
	in, _ := mustLogin(t, n.Players, "ann", "")
	var crowd []*peer
	turned := 0
	for i := 0; i < 6000 && turned < 3; i++ {
		// A crowd from one address would be rejected as a large consumer, before the node sheds anybody.
		dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 1, byte(1+i%200))}}
		conn, err := dialer.DialContext(t.Context(), "tcp", n.Players)
		testkit.Must(t, err)

		testkit.Must(t, conn.SetDeadline(time.Now().Add(patience)))
		p := wrapPeer(conn.(stream))
		crowd = append(crowd, p)
		name := fmt.Sprintf("crowd-%d", i)
		if _, err = p.login(name, ""); err != nil {
			if !strings.Contains(err.Error(), string(protocol.CodeUnavailable)) {
				t.Fatalf("%s: %v", name, err)
			}
			turned++
		}

		if r, err := in.call(uint64(i)+1, "echo:", "e", nil); err != nil || r.Status != protocol.CodeOK &&
			r.Status != protocol.CodeRateLimited {
			t.Fatalf("connected player's echo: status = %v, %v, want ok or rate_limited", r.Status, err)
		}
	}

	defer func() {
		for _, p := range crowd {
			_ = p.Close()
		}
	}()

	if turned < 3 {
		t.Fatalf("fewer than 3 logins were shed; memory pressure = %v, used = %v bytes", n.metric("gamed_node_memory_pressure"),
			n.metric("gamed_node_memory_used_bytes"))
	}

	t.Logf("shedding began after %d players", len(crowd))
	testkit.Await(t, "a shed connection is counted", func() bool { return n.metric(closedBy("shed")) >= 1 })
}
