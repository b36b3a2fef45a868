package cli

import (
	"crypto/tls"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"gamed/internal/auth"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/config"
)

func readText(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestInit_SecureBeyondLoopback(t *testing.T) {
	dir := t.TempDir()
	for _, bind := range []string{"127.0.0.1", "0.0.0.0", "[::1]", "192.0.2.1", "127.0.0.2", "[::]"} {
		ok(t, "init", dir, "--bind", bind)
		env := []string{"GAMED_LISTEN=0.0.0.0", "GAMED_MESH=0.0.0.0", "GAMED_GOSSIP=0.0.0.0", "GAMED_ADMIN=0.0.0.0"}
		settings, err := config.Load(config.Input{File: dir + "/node/gamed.yaml", Env: env})
		if err != nil {
			t.Fatal(err)
		}
		if settings.Insecure != config.IsLoopback(bind+":7300") {
			t.Errorf("--bind %s: Insecure = %t, want true only on loopback", bind, settings.Insecure)
		}
	}

	if said := refused(t, "init", dir, "--bind", "play.example.com"); !strings.Contains(said, "--hosts") {
		t.Errorf("--bind with a host name printed %q, want a hint about --hosts", said)
	}

	given, _ := filepath.Glob(dir + "/node/*")
	if slices.ContainsFunc(given, func(file string) bool { return strings.HasSuffix(file, "ca.key") || strings.HasSuffix(file, ".token") }) {
		t.Errorf("node files = %v, want no CA key and no tokens", given)
	}
}

func TestInit_NodesSignOnlyGuestTokens(t *testing.T) {
	dir := t.TempDir()
	ok(t, "init", dir)
	refused(t, "token", "--auth-key-file", dir+"/node/auth.json", "--role", "host", "eve")

	ring, err := auth.LoadKeyring(auth.Trust{Cluster: "gamed", KeyFile: dir + "/node/auth.json", GuestKeyFile: dir + "/node/guest.json"})
	if err != nil {
		t.Fatal(err)
	}
	_, guest, _ := ring.NewGuest()
	for _, token := range []string{guest, ok(t, "token", "--auth-key-file", dir+"/auth.json", "ann")} {
		if _, _, err := ring.Check(strings.TrimSpace(token)); err != nil {
			t.Error(err)
		}
	}
}

func TestInit_PreservesValidFiles(t *testing.T) {
	dir := t.TempDir()
	ok(t, "init", dir)
	if said := ok(t, "init", dir); strings.Contains(said, "made") {
		t.Errorf("second init printed %q, want no new files", said)
	}

	ok(t, "certs", "node", dir, "nodes", "--shared", "--days", "29")
	said := ok(t, "init", dir, "--hosts", "play.example.com")
	if strings.Count(said, "made") != 1 || !strings.Contains(said, "players.pem") {
		t.Errorf("init with an expiring certificate and a new host printed %q, want only players.pem reissued", said)
	}
	if pair, err := tls.LoadX509KeyPair(dir+"/node/players.pem", dir+"/node/players.key"); err != nil {
		t.Error(err)
	} else if err := pair.Leaf.VerifyHostname("play.example.com"); err != nil {
		t.Error(err)
	}

	if err := os.Remove(dir + "/ca.pem"); err != nil {
		t.Fatal(err)
	}
	key := readText(t, dir+"/ca.key")
	if code := newTerminal().run("init", dir); code == cmdkit.ExitOK || readText(t, dir+"/ca.key") != key {
		t.Errorf("init without ca.pem: exit code %d, want a failure and an unchanged CA key", code)
	}
}

func TestCertsRenew_UpdatesNodeDirectory(t *testing.T) {
	dir := t.TempDir()
	ok(t, "init", dir)
	before := map[string]string{}
	for _, name := range []string{"nodes.pem", "nodes.key", "players.pem", "players.key"} {
		before[name] = readText(t, dir+"/node/"+name)
	}

	ok(t, "certs", "renew", dir)
	for name, old := range before {
		if now := readText(t, dir+"/node/"+name); now == old || now != readText(t, dir+"/"+name) {
			t.Errorf("node/%s is not the renewed file", name)
		}
	}
}

func TestInit_PreservesExternalCertificate(t *testing.T) {
	dir, public := t.TempDir(), t.TempDir()
	ok(t, "certs", "ca", public)
	ok(t, "certs", "server", public, "own", "play.example.com", "--days", "5")
	own := readText(t, public+"/own.pem")
	if err := os.WriteFile(public+"/both", []byte(readText(t, public+"/own.key")+own), 0o600); err != nil {
		t.Fatal(err)
	}

	ok(t, "init", dir, "--hosts", "play.example.com", "--players-certificate", public+"/both")
	ok(t, "init", dir, "--hosts", "other.example.com")
	refused(t, "init", dir, "--players-certificate", public+"/ca.pem")
	if readText(t, dir+"/node/players.pem") != own {
		t.Error("the operator's own certificate was replaced")
	}
}

func TestInit_RevokesDeletedToken(t *testing.T) {
	dir := t.TempDir()
	ok(t, "init", dir)
	old := readText(t, dir+"/admin.token")
	if err := os.Remove(dir + "/admin.token"); err != nil {
		t.Fatal(err)
	}

	ok(t, "init", dir)
	operators, err := auth.ParseOperators(readText(t, dir+"/node/admin.tokens"))
	if err != nil {
		t.Fatal(err)
	}
	for token, want := range map[string]string{old: "", readText(t, dir+"/admin.token"): "admin", readText(t, dir+"/backup.token"): "backup"} {
		if got, _ := auth.FindOperator(operators, strings.TrimSpace(token)); got.Role != want {
			t.Errorf("role of the token = %q, want %q", got.Role, want)
		}
	}
}
