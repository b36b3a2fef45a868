package cli

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"gamed/internal/auth"
	"gamed/internal/cli/cmdkit"
)

// ok runs a command that must succeed and returns its output.
func ok(t *testing.T, args ...string) string {
	t.Helper()
	tm := newTerminal()
	if code := tm.run(args...); code != cmdkit.ExitOK {
		t.Fatalf("%v: exit code %d, want 0: %s", args, code, tm.err.String())
	}
	return tm.out.String()
}

// refused runs a command that must fail with a usage error, and returns its one line of output.
func refused(t *testing.T, args ...string) string {
	t.Helper()
	tm := newTerminal()
	if code := tm.run(args...); code != cmdkit.ExitUsage || strings.Count(tm.err.String(), "\n") != 1 || tm.out.String() != "" {
		t.Errorf("%v: exit code %d, stdout %q, stderr %q, want 2 and only one line on stderr", args, code, tm.out.String(), tm.err.String())
	}
	return tm.err.String()
}

func TestToken_MintsAndRotatesKeys(t *testing.T) {
	dir := t.TempDir()
	sign := filepath.Join(dir, "sign.json")
	check := filepath.Join(dir, "check.json")
	ok(t, "token", "--new-key", "EdDSA", "--kid", "one", "--auth-key-file", sign, "--public", check)

	ring, err := auth.LoadKeyring(auth.Trust{KeyFile: check, Cluster: "show"})
	if err != nil {
		t.Fatal(err)
	}

	var answer struct{ Token, Kid string }
	if err := json.Unmarshal([]byte(ok(t, "token", "ann", "--role", "host", "--cluster", "show", "--auth-key-file", sign, "-o", "json")),
		&answer); err != nil {
		t.Fatal(err)
	}
	if c, _, err := ring.Check(answer.Token); err != nil || c.Player+" "+c.Role != "ann host" || answer.Kid != "one" {
		t.Errorf("token %+v: Check = %+v, %v, want the host ann, signed by key one", answer, c, err)
	}

	tm := newTerminal("GAMED_AUTH_KEY_FILE="+sign, "GAMED_CLUSTER=show")
	if code := tm.run("token", "bob"); code != cmdkit.ExitOK {
		t.Fatal(tm.err.String())
	}
	if c, _, err := ring.Check(strings.TrimSpace(tm.out.String())); err != nil || c.Player != "bob" {
		t.Errorf("token configured by the environment: Check = %+v, %v, want bob", c, err)
	}
	if text := ok(t, "token", "--new-key", "EdDSA", "--kid", "two", "--auth-key-file", sign, "--public",
		check); text != "two EdDSA\none EdDSA\n" {
		t.Errorf("key list = %q, want key two, then key one", text)
	}

	ok(t, "token", "--drop-key", "one", "--auth-key-file", sign, "--public", check)
	if err := ring.Reload(); err != nil {
		t.Fatal(err)
	}
	if _, code, err := ring.Check(answer.Token); err == nil {
		t.Errorf("Check of a token whose key was dropped = %q, want an error", code)
	}

	for _, tc := range []struct{ args, want string }{
		{"token ann", "--auth-key-file"},
		{"token --auth-key-file " + sign, "PLAYER"},
		{"token ann --auth-key-file " + check, "can only verify"},
		{"token ann --kid none --auth-key-file " + sign, "none"},
		{"token a/b --auth-key-file " + sign, "player"},
		{"token ann --role * --auth-key-file " + sign, "role"},
		{"token ann --ttl -1s --auth-key-file " + sign, "expired"},
		{"token ann --new-key EdDSA --auth-key-file " + sign, "omit PLAYER"},
		{"token --new-key RS256 --auth-key-file " + sign, "HS256 or EdDSA"},
		{"token --new-key EdDSA --kid two --auth-key-file " + sign, "twice"},
		{"token --drop-key two --auth-key-file " + sign, "the only key"},
		{"token --new-key HS256 --auth-key-file " + filepath.Join(dir, "hs.json") + " --public " + check, "no public key"},
	} {
		if text := refused(t, strings.Fields(tc.args)...); !strings.Contains(text, tc.want) {
			t.Errorf("%s: %q does not mention %q", tc.args, text, tc.want)
		}
	}
}

func TestCertsCommands(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new")
	ok(t, "certs", "ca", dir)
	ok(t, "certs", "node", dir, "gamed-1", "gamed-2")
	ok(t, "certs", "server", dir, "players", "localhost", "::1")

	if out := ok(t, "certs", "revoke", dir, "gamed-2"); !strings.Contains(out, "give "+filepath.Join(dir, "ca.pem")) {
		t.Errorf("certs revoke printed %q, want advice to distribute ca.pem", out)
	}

	ok(t, "certs", "revoke", dir, filepath.Join(dir, "gamed-1.pem"), "5f0c9a7714e0b2d1")
	if _, err := auth.LoadCertificate(filepath.Join(dir, "gamed-2.pem"), filepath.Join(dir, "gamed-2.key"), "gamed-2"); err != nil {
		t.Error(err)
	}

	gossip := filepath.Join(dir, "gossip.key")
	state := func() (keys auth.GossipKeys) {
		text, err := auth.ReadFile(gossip)
		if err == nil {
			keys, err = auth.ParseGossipKeys(string(text))
		}
		if err != nil {
			t.Fatal(err)
		}
		return keys
	}

	ok(t, "certs", "gossip-key", gossip)
	first := state()[0]
	ok(t, "certs", "gossip-key", gossip, "--add")
	if k := state(); len(k) != 2 || string(k[0]) != string(first) {
		t.Error("after --add: want 2 keys, with the old key still primary")
	}

	second := state()[1]
	refused(t, "certs", "gossip-key", gossip, "--add")
	ok(t, "certs", "gossip-key", gossip, "--use")
	ok(t, "certs", "gossip-key", gossip, "--drop")

	if k := state(); len(k) != 1 || string(k[0]) != string(second) {
		t.Error("after --use and --drop: want only the new key")
	}

	tokens := filepath.Join(dir, "tokens")
	a := strings.TrimSpace(ok(t, "certs", "admin-token", tokens, "--role", "admin", "--name", "ada"))
	b := strings.TrimSpace(ok(t, "certs", "admin-token", tokens, "--name", "vera"))
	text, err := os.ReadFile(tokens)
	if err != nil {
		t.Fatal(err)
	}

	all, err := auth.ParseOperators(string(text))
	if err != nil || len(all) != 2 || strings.Contains(string(text), a) {
		t.Fatalf("token file = %q, %v, want 2 operators with hashed tokens", text, err)
	}
	if o, _ := auth.FindOperator(all, b); o.Role != "viewer" || o.Name != "vera" {
		t.Errorf("FindOperator = %+v, want the viewer vera", o)
	}

	for _, tc := range []struct{ args, want string }{
		{"certs", "certs --help"},
		{"certs nod", "did you mean"},
		{"certs ca " + dir, "already exists"},
		{"certs node " + t.TempDir() + " a", "gamed certs ca"},
		{"certs node " + dir + " ca", "not ca"},
		{"certs node " + dir + " a/b", "1 to 64"},
		{"certs node " + dir + " 10.0.0.1", "host name"},
		{"certs revoke " + dir + " gamed-7", "not a node with a certificate"},
		{"certs revoke " + dir + " ca", "the CA's own"},
		{"certs gossip-key " + gossip, "--add"},
		{"certs gossip-key " + gossip + " --use", "--add, --use, --drop"},
		{"certs gossip-key " + gossip + " --use --drop", "use"},
		{"certs admin-token " + tokens, "--name"},
		{"certs admin-token " + tokens + " --name x --role root", "viewer, operator, admin"},
	} {
		if text := refused(t, strings.Fields(tc.args)...); !strings.Contains(text, tc.want) {
			t.Errorf("%s: %q does not mention %q", tc.args, text, tc.want)
		}
	}
}

func TestFirstPlainToken(t *testing.T) {
	for text, want := range map[string]string{
		"abc":                 "abc",
		"admin ada abc":       "abc",
		"# x\nviewer v abc":   "abc",
		"admin ada sha256:00": "",
		"a sha256:00\nb c d":  "d",
		"one\ntwo":            "",
	} {
		if got := cmdkit.FirstPlainToken(text); got != want {
			t.Errorf("cmdkit.FirstPlainToken(%q) = %q, want %q", text, got, want)
		}
	}
}
