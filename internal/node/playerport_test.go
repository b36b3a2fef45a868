//go:build integration

package node

import (
	"bufio"
	"crypto"
	"crypto/rand"
	"crypto/rsa"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"gamed/internal/auth"
	"gamed/internal/config"
	"gamed/internal/envelope"
	"gamed/internal/listener/routes"
	"gamed/internal/shard"
	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// loginWith sends HELLO with a token and returns the server's first line.
func loginWith(t *testing.T, n *running, token string) string {
	t.Helper()
	c, err := net.Dial("tcp", n.Addrs().Players)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(15 * time.Second))
	_, _ = fmt.Fprintf(c, "[1,{\"v\":1,\"token\":%q}]\n", token)
	line, _ := bufio.NewReader(c).ReadString('\n')
	return line
}

func wantLogin(t *testing.T, n *running, token, want string) {
	t.Helper()
	if got := loginWith(t, n, token); !strings.Contains(got, want) {
		t.Fatalf("reply to HELLO = %s, want %s", got, want)
	}
}

// serviceKey returns the key set of a login service with one new key, and an RS256 token of that key.
func serviceKey(t *testing.T, kid string) (keySet, token string) {
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	if err != nil {
		t.Fatal(err)
	}

	encode := base64.RawURLEncoding.EncodeToString
	signed := encode(fmt.Appendf(nil, `{"alg":"RS256","kid":%q}`, kid)) + "." +
		encode(fmt.Appendf(nil, `{"sub":"auth0|123","iss":"login","aud":"app","exp":%d}`, time.Now().Add(time.Hour).Unix()))
	sum := sha256.Sum256([]byte(signed))
	signature, err := rsa.SignPKCS1v15(nil, key, crypto.SHA256, sum[:])
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf(`{"keys":[{"kty":"RSA","kid":%q,"e":"AQAB","n":%q}]}`, kid, encode(key.N.Bytes())), signed + "." + encode(signature)
}

func TestLoginService_KeyRotation(t *testing.T) {
	t.Parallel()
	var published atomic.Value
	var fetches atomic.Int64
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		fetches.Add(1)
		_, _ = io.WriteString(w, published.Load().(string))
	}))
	defer service.Close()

	oldKeys, oldToken := serviceKey(t, "old")
	newKeys, newToken := serviceKey(t, "new")
	published.Store(oldKeys)
	began := time.Now()

	n := startCluster(t, 1, func(c *config.Config) {
		c.Auth = "jwt"
		c.AuthJWKSURL = service.URL
		c.AuthIssuer = "login"
		c.AuthAudience = "app"
	})[0]

	welcome := `[2,{"player":"` + auth.PlayerOf("auth0|123")
	wantLogin(t, n, oldToken, welcome)
	published.Store(newKeys)
	wantLogin(t, n, newToken, welcome) // at the first attempt
	wantLogin(t, n, oldToken, `"bad_token"`)

	published.Store("the service is down")
	wantLogin(t, n, oldToken, `"unavailable"`)
	wantLogin(t, n, newToken, welcome)
	if len(n.secrets.Findings()) != 1 {
		t.Errorf("Findings = %v, want one about the login service's outage", n.secrets.Findings())
	}
	if most := 1 + int64(time.Since(began).Seconds()); fetches.Load() > most {
		t.Errorf("%d fetches, want at most one a second", fetches.Load())
	}
}

func TestLoginService_NodeNotReadyWithoutKeys(t *testing.T) {
	t.Parallel()
	var published atomic.Value
	published.Store("the service is down")
	service := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		_, _ = io.WriteString(w, published.Load().(string))
	}))
	defer service.Close()

	n := startCluster(t, 1, func(c *config.Config) {
		c.Auth = "jwt"
		c.AuthJWKSURL = service.URL
		c.AuthIssuer = "login"
		c.AuthAudience = "app"
	})[0]

	keys, token := serviceKey(t, "one")
	wantLogin(t, n, token, `"unavailable"`)
	if status, _ := fetch(t, n, http.MethodGet, "/healthz"); status != http.StatusServiceUnavailable {
		t.Errorf("GET /healthz without login keys = %d, want 503", status)
	}

	published.Store(keys)
	wantLogin(t, n, token, `[2,{"player"`)
	published.Store("the service is down again")
	testkit.Await(t, "the node to be ready", func() bool { ok, _ := n.Ready(); return ok })
}

// fetch makes an HTTP request to the player port.
func fetch(t *testing.T, n *running, method, path string) (status int, body []byte) {
	t.Helper()
	request, _ := http.NewRequestWithContext(t.Context(), method, "http://"+n.Addrs().Players+path, nil)
	answer, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()
	body, _ = io.ReadAll(answer.Body)
	return answer.StatusCode, body
}

func TestGuest_AcceptedByEveryNode(t *testing.T) {
	file := filepath.Join(t.TempDir(), "keys.json")
	key, _ := auth.NewKey(auth.EdDSA, "")
	if err := auth.WriteKeys(file, []*auth.Key{key}); err != nil {
		t.Fatal(err)
	}

	for mode, keyFile := range map[string]string{"none": "", "jwt": file} {
		t.Run(mode, func(t *testing.T) {
			nodes := startCluster(t, 2, func(c *config.Config) {
				c.Guests = true
				c.Auth = mode
				c.AuthKeyFile = keyFile
			})
			var guest routes.Guest
			if _, body := fetch(t, nodes[0], "POST", "/guest"); json.Unmarshal(body, &guest) != nil {
				t.Fatalf("POST /guest = %s, want a guest as JSON", body)
			}
			wantLogin(t, nodes[1], guest.Token, `[2,{"player":"`+guest.Player+`"`)
			wantLogin(t, nodes[1], guest.Token+"x", `"bad_token"`)
			if mode == "none" {
				rawDial(t, nodes[1], wire.Hello{Name: "ann"})
			}
		})
	}
}

func TestWelcome_NamesOwner(t *testing.T) {
	nodes := startCluster(t, 3, nil)
	for _, name := range []string{"ann", "bob", "cyd", "dan", "eve", "fay"} {
		testkit.Await(t, "a WELCOME with the owner of "+name, func() bool { // a partition may move between WELCOME and the check
			c, err := net.Dial("tcp", nodes[0].Addrs().Players)
			testkit.Must(t, err)
			_, _ = fmt.Fprintf(c, "[1,{\"v\":1,\"name\":%q}]\n", name)
			var welcome struct{ Owner string }
			testkit.Must(t, errors.Join(json.NewDecoder(c).Decode(&[]any{nil, &welcome}), c.Close()))
			owner, _ := nodes[0].router.Table().OwnerOf(shard.PartitionOf(envelope.PlayerPrefix + name))
			want := map[string]string{"n2": nodes[1].Addrs().Players, "n3": nodes[2].Addrs().Players}[owner.Name]
			return welcome.Owner == want
		})
	}
}

func TestPagesAndAdvertisedAddresses(t *testing.T) {
	t.Parallel()
	nodes := startCluster(t, 3, func(c *config.Config) {
		c.AdvertisePlayers = map[string]string{"n2": config.Off, "n3": "wss://play.example.com/game"}[c.Node]
	})
	if addrs := nodes[0].playerPortAddrsOfPeers(); len(addrs) != 1 || addrs[0] != "wss://play.example.com/game" {
		t.Errorf("advertised peer addresses = %q, want only n3's URL", addrs)
	}

	for _, path := range []string{"/healthz", "/gamed.js", "/duel/", "/config.json"} {
		testkit.Await(t, path, func() bool {
			status, body := fetch(t, nodes[0], "GET", path)
			return status == http.StatusOK && len(body) > 0
		})
	}
}

// Pipelined joins obey the topic limit, and a resume finds every topic whose join succeeded.
func TestJoin_PipelinedObeysTopicLimit(t *testing.T) {
	n := startCluster(t, 1, nil)[0]
	ann := rawDial(t, n, wire.Hello{Name: "ann"})
	answers := map[protocol.Code]int{}
	for first := uint64(1); first < 150; first += 50 {
		var batch []byte
		for ref := first; ref < first+50; ref++ {
			batch = wire.AppendCall(batch, ref, fmt.Sprint("chat:r", ref), "join", nil)
		}
		ann.write(batch)
		for range 50 {
			reply, _ := wire.ParseReply(ann.until(wire.KindReply))
			answers[reply.Status]++
		}
	}

	if answers[protocol.CodeOK] != 128 || answers[protocol.CodeForbidden] != 22 {
		t.Fatalf("replies by status = %v, want 128 ok and 22 forbidden", answers)
	}

	ann.write(wire.AppendCall(wire.AppendCall(nil, 200, "chat:r1", "leave", nil), 201, "chat:other", "join", nil))
	for range 2 { // as without pipelining, the room that was left counts for another 10 s
		if reply, _ := wire.ParseReply(ann.until(wire.KindReply)); reply.Ref == 201 && reply.Status != protocol.CodeBusy {
			t.Errorf("status of a join right after a leave = %s, want busy", reply.Status)
		}
	}

	if w := rawDial(t, n, wire.Hello{Name: "ann", Session: ann.welcome.Session}).welcome; len(w.Missed) != 1+127 {
		t.Errorf("topics after a resume = %d, want 127", len(w.Missed)-1)
	}
}

// A pipelined join and leave count as a leave, as they do without pipelining: the next join gets busy, not forbidden.
func TestJoin_PipelinedWithLeave(t *testing.T) {
	ann := rawDial(t, startCluster(t, 1, nil)[0], wire.Hello{Name: "ann"})
	for ref := range uint64(127) {
		ann.call(ref+1, fmt.Sprint("chat:r", ref), "join", nil)
	}

	batch := wire.AppendCall(wire.AppendCall(nil, 200, "chat:short", "join", nil), 201, "chat:short", "leave", nil)
	ann.write(wire.AppendCall(batch, 202, "chat:next", "join", nil))
	for range 3 {
		if reply, _ := wire.ParseReply(ann.until(wire.KindReply)); (reply.Status == protocol.CodeBusy) != (reply.Ref == 202) {
			t.Errorf("status of call %d = %s, want busy for call 202 only", reply.Ref, reply.Status)
		}
	}
}
