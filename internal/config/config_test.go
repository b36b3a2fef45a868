package config

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"go.uber.org/goleak"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

func flags(kv ...string) Input {
	in := Input{Flags: map[string][]string{}}
	for _, s := range kv {
		k, v, _ := strings.Cut(s, "=")
		in.Flags[k] = append(in.Flags[k], v)
	}
	return in
}

func TestDefaults_ValidAndAsDocumented(t *testing.T) {
	c := Default()
	if err := c.Validate(); err != nil {
		t.Fatal(err)
	}
	if c.Listen != "127.0.0.1:7300" || c.Mesh != "127.0.0.1:7301" || c.Gossip != "127.0.0.1:7302" || c.Admin != "127.0.0.1:7303" {
		t.Errorf("default addresses differ from the documented ones: %+v", c)
	}
	if c.RateLimit != 60 || c.Heartbeat != 15*time.Second || c.SessionTTL != time.Minute || c.DrainTimeout != time.Minute {
		t.Errorf("default limits differ from the documented ones: %+v", c)
	}
	if c.Store != "mem" || c.Policy != "quorum" || c.Copies != 0 || c.Dispatch != "sharded" || c.Auth != "none" || c.Insecure {
		t.Errorf("default modes differ from the documented ones: %+v", c)
	}
}

func TestFields_AllDocumented(t *testing.T) {
	seen := map[string]bool{}
	for _, f := range Fields() {
		if f.Key == "" || f.Doc == "" || seen[f.Key] || (f.Arg == "") != f.Switch {
			t.Errorf("field %+v: want a unique Key, a Doc, and either Arg or Switch", f)
		}
		seen[f.Key] = true
	}
}

func TestFlagValues(t *testing.T) {
	for _, tc := range []struct {
		in   Input
		key  string
		want string
	}{
		{flags("rate-limit=off"), "rate-limit", "off"},
		{flags("rate-limit=0"), "rate-limit", "off"},
		{flags("rate-limit=5"), "rate-limit", "5"},
		{flags("listen=127.0.0.1:0"), "listen", "127.0.0.1:0"},
		{flags("listen=127.0.0.9"), "listen", "127.0.0.9:7300"},
		{flags("gossip=::1"), "gossip", "[::1]:7302"},
		{flags("mesh=localhost"), "mesh", "localhost:7301"},
		{flags("join=10.0.0.1:7302,10.0.0.2:7302", "join=dns+gamed:7302"), "join", "10.0.0.1:7302,10.0.0.2:7302,dns+gamed:7302"},
		{flags("heartbeat=250ms"), "heartbeat", "250ms"},
		{flags("insecure=true", "listen=:7300"), "listen", ":7300"},
		{flags("dispatch=per-player"), "dispatch", "per-player"},
	} {
		l, err := Load(tc.in)
		if err != nil {
			t.Errorf("%v: %v", tc.in.Flags, err)
			continue
		}
		f, _ := Lookup(tc.key)
		if got := f.RedactedText(&l.Config); got != tc.want {
			t.Errorf("%v: %s = %q, want %q", tc.in.Flags, tc.key, got, tc.want)
		}
		if o := l.Origin(tc.key); o != "flag --"+tc.key {
			t.Errorf("%v: Origin(%s) = %v, want the flag", tc.in.Flags, tc.key, o)
		}
	}
}

// Each error names the setting and says what to do.
func TestLoad_RejectsInvalidSettings(t *testing.T) {
	for _, tc := range []struct {
		in   Input
		want []string
	}{
		{flags("node=a b"), []string{"--node", "1 to 64"}},
		{flags("cluster="), []string{"--cluster"}},
		{flags("listen=7300"), []string{"--listen", "HOST:PORT"}},
		{flags("listen=127.0.0.1:99999"), []string{"--listen", "65535"}},
		{flags("listen=0.0.0.0:7300"), []string{"--listen", "--insecure"}},
		{flags("listen=:7300"), []string{"--listen", "--insecure"}},
		{flags("listen=example.org:7300"), []string{"--listen", "--insecure"}},
		{flags("mesh=0.0.0.0:7301"), []string{"--mesh", "--mesh-ca", "--gossip-key-file", "--insecure"}},
		{flags("gossip=10.0.0.1:7302"), []string{"--gossip", "--gossip-key-file"}},
		{flags("admin=0.0.0.0:7303"), []string{"--admin", "--admin-token-file"}},
		{flags("advertise=a:1"), []string{"--advertise", "without a port"}},
		{flags("advertise-players=game.example"), []string{"--advertise-players", "HOST:PORT"}},
		{flags("join=10.0.0.1"), []string{"--join", "dns+NAME:7302"}},
		{flags("join=10.0.0.1:0"), []string{"--join", "port 0"}},
		{flags("join=:7302"), []string{"--join", "host is missing"}},
		{flags("expect=-1"), []string{"--expect"}},
		{flags("expect=three"), []string{"--expect", "whole number"}},
		{flags("rate-limit=many"), []string{"--rate-limit", "or off"}},
		{flags("heartbeat=15"), []string{"--heartbeat", "15s"}},
		{flags("heartbeat=1ms"), []string{"--heartbeat", "100ms"}},
		{flags("policy=quorun"), []string{"--policy", "did you mean quorum"}},
		{flags("store=mem", "data-dir=/tmp/x"), []string{"--data-dir", "mem"}},
		{flags("store=bolt"), []string{"--store", "--data-dir"}},
		{flags("idle=1ms"), []string{"--idle", "1s"}},
		{flags("store=secret"), []string{"--store", "mem, files or postgres://"}},
		{flags("advertise-players=tls://game.example"), []string{"--advertise-players", "wss://"}},
		{flags("auth-issuer=x"), []string{"--auth-issuer", "no effect"}},
		{flags("auth=jwt", "auth-jwks-url=http://login.example/keys"), []string{"--auth-jwks-url", "https"}},
		{flags("auth=jwt", "auth-jwks-url=https://login.example/keys", "guests=true"), []string{"--guests", "--guest-key-file"}},
		{flags("auth=jwt", "auth-jwks-url=https://login.example/keys"), []string{"--auth-jwks-url", "--auth-issuer"}},
		{flags("auth=jwt", "auth-key-file=k", "auth-roles=host"), []string{"--auth-roles", "--auth-issuer"}},
		{flags("auth=jwt"), []string{"--auth", "--auth-key-file"}},
		{flags("auth=jwt", "auth-key-file=k", "listen=0.0.0.0"), []string{"--listen", "--tls-cert", "--proxy-networks", "--insecure"}},
		{flags("tls-cert=c", "tls-key=k", "listen=0.0.0.0"), []string{"--listen", "not authenticated", "gamed init", "--insecure"}},
		{flags("listen=127.0.0.1:$PORT"), []string{"--listen", "PORT is not set"}},
		{flags("auth-audience-claim=client_id"), []string{"--auth-audience-claim", "--auth-issuer"}},
		{flags("web-origins=play.example.com"), []string{"--web-origins", "https://play.example.com"}},
		{flags("web-origins=https://play.example.com/"), []string{"--web-origins", "https://play.example.com"}},
		{flags("proxy-networks=10.0.0.1"), []string{"--proxy-networks", "10.0.0.0/8"}},
		{flags("mesh=0.0.0.0", "gossip-key-file=k"), []string{"--mesh", "--mesh-ca"}},
		{flags("gossip=0.0.0.0", "mesh-ca=c", "mesh-cert=c", "mesh-key=k"), []string{"--gossip", "--gossip-key-file"}},
		{flags("auth-key-file=k"), []string{"--auth-key-file", "no effect"}},
		{flags("domain=https://quiz.example.com"), []string{"--domain", "without https://"}},
		{flags("domain=quiz.example.com"), []string{"--domain", "--data-dir"}},
		{flags("domain=quiz.example.com", "join=a:7302"), []string{"--domain", "single node"}},
		{flags("domain=quiz.example.com", "data-dir=d"), []string{"0.0.0.0:443", "not authenticated"}},
		{flags("tls-cert=c"), []string{"--tls-cert", "--tls-key"}},
		{flags("mesh-ca=c"), []string{"--mesh-ca", "all three"}},
		{flags("log-level=loud"), []string{"--log-level", "debug or info"}},
		{Input{Env: []string{"GAMED_JION=a:1"}}, []string{"GAMED_JION", "GAMED_JOIN"}},
		{Input{Env: []string{"GAMED_NODE=.."}}, []string{"--node", "not . or .."}},
		{Input{Env: []string{"GAMED_EXPECT=x"}}, []string{"--expect", "env GAMED_EXPECT"}},
		{Input{Env: []string{"GAMED_STORE=mem", "GAMED_STORE_FILE=/nowhere"}}, []string{"--store", "use one"}},
		{Input{Env: []string{"GAMED_STORE_FILE=/nowhere"}}, []string{"--store", "GAMED_STORE_FILE", "no such file"}},
		{Input{File: "/nowhere.yaml"}, []string{"/nowhere.yaml"}},
	} {
		l, err := Load(tc.in)
		if err == nil {
			t.Errorf("Load(%+v) = %+v, want an error", tc.in, l.Config)
			continue
		}
		for _, w := range tc.want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%+v: %q does not mention %q", tc.in, err, w)
			}
		}
		if strings.Contains(err.Error(), "\n") {
			t.Errorf("%+v: error = %q, want a single line", tc.in, err)
		}
	}
}

// Kubernetes and Docker set variables for every service and link. A node must start next to a service with any name.
func TestLoad_IgnoresServiceVariables(t *testing.T) {
	env := []string{"GAMED_NAME=/app/gamed", "GAMED_TLS_NAME=/app/tls", "GAMED_ENV_NODE=x", "GAMED_HOME=/opt", "GAMED_PATH=/opt",
		"GAMED_BIN=gamed", "GAMED_ID=7", "GAMED_SERVER=127.0.0.1:7303"}
	prefixes := []string{"GAMED"}
	for _, f := range Fields() { // the worst case: services named after a setting, or after its prefix
		prefixes = append(prefixes, f.Env, f.Env[:strings.LastIndexByte(f.Env, '_')])
	}
	for _, p := range prefixes {
		env = append(env, p+"_SERVICE_HOST=10.96.0.7", p+"_SERVICE_PORT=7300", p+"_SERVICE_PORT_MESH=7301", p+"_PORT=tcp://10.96.0.7:7300",
			p+"_PORT_7300_TCP=tcp://10.96.0.7:7300", p+"_PORT_7300_TCP_PROTO=tcp", p+"_PORT_7302_UDP_PORT=7302", p+"_PORT_7300_TCP_ADDR=10.96.0.7")
	}

	for _, kv := range env {
		if _, err := Load(Input{Env: []string{kv}}); err != nil {
			t.Errorf("Load with %s = %v, want nil", kv, err)
		}
	}
}

func TestPublishedPort_IsNotServiceVariable(t *testing.T) {
	l, err := Load(Input{Env: []string{"GAMED_ADVERTISE=10.0.0.1", "GAMED_ADVERTISE_MESH_PORT=17301"}})
	if err != nil || l.PublicMeshPort != 17301 {
		t.Errorf("Load = %+v, %v, want PublicMeshPort 17301", l, err)
	}
}

func TestLoad_AcceptsByteOrderMark(t *testing.T) {
	l, err := Load(Input{File: write(t, "\xef\xbb\xbfnode: a\r\n")})
	if err != nil || l.Node != "a" {
		t.Errorf("Load = %+v, %v, want node a", l, err)
	}
	if s, err := ReadSecret(write(t, "\xef\xbb\xbfhunter2\n")); err != nil || s != "hunter2" {
		t.Errorf("ReadSecret = %q, %v, want hunter2", s, err)
	}
}

func TestInsecure_AllowsAllAddresses(t *testing.T) {
	if _, err := Load(flags("insecure=true", "listen=0.0.0.0", "mesh=0.0.0.0", "gossip=0.0.0.0", "admin=0.0.0.0")); err != nil {
		t.Fatal(err)
	}
}

// TestFullSecurity_AllowsAllAddresses: if all security settings are on, any address is allowed without --insecure.
func TestFullSecurity_AllowsAllAddresses(t *testing.T) {
	on := []string{"listen=0.0.0.0", "mesh=0.0.0.0", "gossip=0.0.0.0", "admin=0.0.0.0", "auth=jwt", "auth-key-file=a", "tls-cert=c",
		"tls-key=k",
		"mesh-ca=c", "mesh-cert=c", "mesh-key=k", "gossip-key-file=g", "admin-token-file=t"}
	if _, err := Load(flags(on...)); err != nil {
		t.Fatal(err)
	}

	for i, part := range on { // each security setting is required
		if key, _, _ := strings.Cut(part, "="); key == "listen" || key == "mesh" || key == "gossip" || key == "admin" {
			continue
		}
		if _, err := Load(flags(append(slices.Clone(on[:i]), on[i+1:]...)...)); err == nil {
			t.Errorf("Load without %s succeeded, want an error", part)
		}
	}
}

func write(t *testing.T, text string) string {
	t.Helper()
	path := filepath.Join(t.TempDir(), "gamed.yaml")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

func TestLoad_SourcePrecedence(t *testing.T) {
	path := write(t, "# a node\nnode: from-file\nexpect: 2\nheartbeat: 3s\nrate-limit: "+
		"off\njoin:\n  - 10.0.0.1:7302\n  - 10.0.0.2:7302\ninsecure: true\n")
	l, err := Load(Input{File: path,
		Env:   []string{"GAMED_EXPECT=3", "GAMED_HEARTBEAT=4s", "PATH=/bin", "GAMED_LISTEN=", "GAMED_SERVICE_HOST=10.1.1.1"},
		Flags: map[string][]string{"heartbeat": {"5s"}}})
	if err != nil {
		t.Fatal(err)
	}
	if l.Node != "from-file" || l.Expect != 3 || l.Heartbeat != 5*time.Second || l.RateLimit != 0 || !l.Insecure {
		t.Errorf("config = %+v, want flags to override the environment, and the environment to override the file", l.Config)
	}
	if !slices.Equal(l.Join, []string{"10.0.0.1:7302", "10.0.0.2:7302"}) {
		t.Errorf("Join = %v, want both addresses from the file", l.Join)
	}

	for key, want := range map[string]string{"node": path + ":2", "expect": "env GAMED_EXPECT", "heartbeat": "flag --heartbeat",
		"listen": "default"} {
		if got := l.Origin(key); got != want {
			t.Errorf("Origin(%s) = %q, want %q", key, got, want)
		}
	}
}

func TestLoad_RejectsInvalidFile(t *testing.T) {
	for _, tc := range []struct {
		text string
		want []string
	}{
		{"lisen: 127.0.0.1:1\n", []string{":1:", `"lisen"`, "did you mean listen?"}},
		{"node: a\nnode: b\n", []string{"node"}},
		{"- node\n", []string{"want lines"}},
		{"node: [a, b]\n", []string{":1", "node", "not a list"}},
		{"node: {a: b}\n", []string{":1", "node", "want text"}},
		{"node: a\nheartbeat: soon\n", []string{":2", "--heartbeat", "15s"}},
		{"node: \"a\n", []string{"config"}},
		{"node: a\n---\nnode: b\n", []string{"several documents"}},
	} {
		_, err := Load(Input{File: write(t, tc.text)})
		if err == nil {
			t.Errorf("Load(%q) succeeded, want an error", tc.text)
			continue
		}
		for _, w := range tc.want {
			if !strings.Contains(err.Error(), w) {
				t.Errorf("%q: %q does not mention %q", tc.text, err, w)
			}
		}
		if strings.Contains(err.Error(), "\n") {
			t.Errorf("%q: error = %q, want a single line", tc.text, err)
		}
	}

	for _, text := range []string{"", "# nothing\n", "node:\n"} {
		if _, err := Load(Input{File: write(t, text)}); err != nil {
			t.Errorf("Load(%q) = %v, want nil", text, err)
		}
	}
}

func TestSecrets_AreRedacted(t *testing.T) {
	c := Default()
	for _, url := range []string{"postgres://u:hunter2@h/d", "postgres://u:hunter2%zz@h/d"} {
		c.Store = url
		f, _ := Lookup("store")
		if got := f.RedactedText(&c); strings.Contains(got, "hunter2") {
			t.Errorf("RedactedText = %s, want the password redacted", got)
		}
	}

	_, err := Load(Input{Env: []string{"GAMED_STORE_FILE=" + write(t, "postgress://u:hunter2@h/d\n")}})
	if err == nil || strings.Contains(err.Error(), "hunter2") || !strings.Contains(err.Error(), "--store") {
		t.Errorf("Load = %v, want an error that names --store and omits the password", err)
	}
}

func TestReadSecret(t *testing.T) {
	if s, err := ReadSecret(write(t, " k y \r\n")); err != nil || s != " k y " {
		t.Errorf("ReadSecret = %q, %v, want only the line ending trimmed", s, err)
	}
	if _, err := ReadSecret(write(t, "\n")); err == nil {
		t.Error("ReadSecret of an empty secret succeeded, want an error")
	}
}

func TestNodeName(t *testing.T) {
	named := func(listen string) string {
		c := Default()
		c.Listen = listen
		c.Node = c.NodeName()
		if err := c.Validate(); err != nil {
			t.Error(err)
		}
		return c.NodeName()
	}

	usual := named("127.0.0.1:7300")
	other := named("127.0.0.1:7400")
	if other != usual+"-7400" || usual != named("127.0.0.1:7300") {
		t.Errorf("NodeName = %q and %q, want stable names, the second with the suffix -7400", usual, other)
	}
	if free := named("127.0.0.1:0"); !strings.HasPrefix(free, usual+"-") {
		t.Errorf("NodeName with port 0 = %q, want the prefix %s-", free, usual)
	}
}

func TestSuggest(t *testing.T) {
	for word, want := range map[string]string{"lisetn": "listen", "lister": "listen", "zzzzzz": "", "dran-timeout": "drain-timeout"} {
		if got := Suggest(word, settingKeys()); got != want {
			t.Errorf("Suggest(%q) = %q, want %q", word, got, want)
		}
	}
}

func TestSecrets_RedactedAnywhereInURL(t *testing.T) {
	for _, store := range []string{"postgres://u:hunter2@db/x", "postgres://db/x?password=hunter2",
		"postgres://u@db/x?sslmode=require&sslpassword=hunter2",
		"postgres://db/x?%70assword=hunter2", "postgres://u:1/hunter2@db/x", "postgres://db:x/?password=hunter2"} {
		for _, f := range Fields() {
			if shown := f.RedactedText(&Config{Store: store}); strings.Contains(shown, "hunter2") {
				t.Errorf("RedactedText(%s) = %s, want the password redacted", store, shown)
			}
		}
	}
}

func TestSecrets_URLInFileVariable(t *testing.T) {
	_, err := Load(Input{Env: []string{"GAMED_STORE_FILE=postgres://u:hunter2@db/x"}})
	if want := "postgres://u:xxxxx@db/x"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("Load = %v, want %s", err, want)
	}
}

func TestSecrets_RedactedInErrorsOfAllSettings(t *testing.T) {
	for _, value := range []string{"wss://u:hunter2@db/x", "u:hunter2@db", "hunter2@", `u:a"b @hunter2@db:1`,
		"postgres://db/x?password=hunter2", "postgres://db/x?password=a@hunter2", "u:hunter2?@db"} {
		for _, f := range Fields() {
			if _, err := Load(flags(f.Key + "=" + value)); err != nil && strings.Contains(err.Error(), "hunter2") {
				t.Errorf("Load = %v, want the password redacted", err)
			}
		}
	}

	for flag, want := range map[string]string{
		"listen=hunter2@db":               `--listen: "xxxxx@db:7300": host "xxxxx@db": want a name or an IP address`,
		"workers=http://u:hunter2@db/x?y": `--workers: want a whole number, not "http://xxxxx@db/x?xxxxx"`,
		"store=pg":                        "--store: want mem, files or postgres://USER@HOST/DATABASE",
	} {
		if _, err := Load(flags(flag)); err == nil || err.Error() != want {
			t.Errorf("Load(--%s) = %v, want %s", flag, err, want)
		}
	}
}

func TestRedact_HidesTheSignatureOfAURL(t *testing.T) {
	const signed = "https://example.com/keys.json?sig=hunter2"
	if got, want := Redact(signed, signed), "https://example.com/keys.json?xxxxx"; got != want {
		t.Errorf("Redact = %q, want %q", got, want)
	}
}
