package cli

import (
	"archive/tar"
	"crypto/tls"
	"crypto/x509"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"gamed/internal/auth"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/testkit"
)

// readTree returns the content of all files below a directory, by their relative paths.
func readTree(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	testkit.Must(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			files[name] = readText(t, filepath.Join(dir, name))
		}
		return err
	}))
	return files
}

// loseOriginals deletes what the volume "secrets" of compose.yaml has.
func loseOriginals(t *testing.T, dir string) {
	t.Helper()
	for name := range readTree(t, dir) {
		if !strings.Contains(name, "/") {
			testkit.Must(t, os.Remove(filepath.Join(dir, name)))
		}
	}
}

func archiveSecrets(t *testing.T, dir string) string {
	t.Helper()
	file, err := os.Create(filepath.Join(t.TempDir(), "secrets.tar"))
	testkit.Must(t, err)
	defer file.Close()

	out := tar.NewWriter(file)
	testkit.Must(t, out.AddFS(os.DirFS(dir)))
	testkit.Must(t, out.Close())
	return file.Name()
}

func expectRefusal(t *testing.T, dir, hint string, args ...string) {
	t.Helper()
	before := readTree(t, dir)
	tm := newTerminal()
	if code := tm.run(args...); code == cmdkit.ExitOK || !strings.Contains(tm.err.String(), hint) {
		t.Errorf("%v: exit code %d, %s; want a failure that names %s", args, code, tm.err.String(), hint)
	}
	if !maps.Equal(before, readTree(t, dir)) {
		t.Errorf("%v has changed files", args)
	}
}

// expectTrusted checks that the nodes accept a player's token and an operator's, and that their certificates chain to the CA.
func expectTrusted(t *testing.T, dir, playerToken, adminToken string) {
	t.Helper()
	ring, err := auth.LoadKeyring(auth.Trust{Cluster: "gamed", KeyFile: dir + "/node/auth.json"})
	testkit.Must(t, err)
	if _, _, err := ring.Check(strings.TrimSpace(playerToken)); err != nil {
		t.Errorf("the player's token: %v", err)
	}

	operators, err := readOperators(dir + "/node/admin.tokens")
	testkit.Must(t, err)
	if _, isValid := auth.FindOperator(operators, strings.TrimSpace(adminToken)); !isValid {
		t.Error("the admin's token is not valid")
	}

	roots, err := auth.LoadRoots(dir+"/node/ca.pem", nil)
	testkit.Must(t, err)
	for _, name := range []string{"/node/nodes", "/node/players"} {
		pair, err := tls.LoadX509KeyPair(dir+name+".pem", dir+name+".key")
		testkit.Must(t, err)
		if _, err := pair.Leaf.Verify(x509.VerifyOptions{Roots: roots.Pool()}); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestInit_ReplacesNoKeyInUse(t *testing.T) {
	t.Parallel()
	losses := map[string]func(t *testing.T, dir string){"all": loseOriginals}
	for _, name := range append(slices.Collect(maps.Values(nodeSecrets)), "ca.key") {
		losses["missing "+name] = func(t *testing.T, dir string) { testkit.Must(t, os.Remove(dir+"/"+name)) }
		losses["empty "+name] = func(t *testing.T, dir string) { testkit.Must(t, os.Truncate(dir+"/"+name, 0)) }
	}

	for name, lose := range losses {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			dir := t.TempDir()
			ok(t, "init", dir)
			before := readTree(t, dir)
			token := ok(t, "token", "--auth-key-file", dir+"/auth.json", "ann")

			lose(t, dir)
			expectRefusal(t, dir, "--recover", "init", dir)
			expectRefusal(t, dir, "--recover", "certs", "renew", dir)
			expectRefusal(t, dir, "", "certs", "ca", dir)

			ok(t, "init", dir, "--recover")
			after := readTree(t, dir)
			for _, name := range []string{"guest.json", "gossip.key", "nodes.pem", "nodes.key", "players.pem", "players.key"} {
				if after["node/"+name] != before["node/"+name] {
					t.Errorf("the recovery has changed node/%s", name)
				}
			}
			expectTrusted(t, dir, token, before["admin.token"])

			if ok(t, "init", dir, "--recover"); !maps.Equal(after, readTree(t, dir)) {
				t.Error("a second recovery has changed files")
			}

			ok(t, "certs", "renew", dir)
			if now := readTree(t, dir); now["node/nodes.pem"] == before["nodes.pem"] || now["node/players.pem"] == before["players.pem"] {
				t.Error("the certificates were not renewed after the recovery")
			}
			expectTrusted(t, dir, ok(t, "token", "--auth-key-file", dir+"/auth.json", "bob"), after["admin.token"])
		})
	}
}

func TestInit_RestoresLostCopies(t *testing.T) {
	dir := t.TempDir()
	ok(t, "init", dir)
	before := readTree(t, dir)
	for _, name := range []string{"node", "monitoring"} {
		testkit.Must(t, os.RemoveAll(filepath.Join(dir, name)))
		if ok(t, "init", dir); !maps.Equal(before, readTree(t, dir)) {
			t.Errorf("the files differ after the loss of %s", name)
		}
	}
}

// The archive is older than a renewal, and than the rotation of a token. Neither may be undone.
func TestInit_RecoversFromOlderArchive(t *testing.T) {
	dir, other := t.TempDir(), t.TempDir()
	ok(t, "init", dir)
	archive := archiveSecrets(t, dir)
	revoked := readText(t, dir+"/backup.token")

	ok(t, "certs", "renew", dir)
	testkit.Must(t, os.Remove(dir+"/backup.token"))
	ok(t, "init", dir)
	before := readTree(t, dir)
	loseOriginals(t, dir)

	ok(t, "init", other)
	expectRefusal(t, dir, "other keys", "init", dir, "--recover-from", archiveSecrets(t, other))
	expectRefusal(t, dir, "tar archive", "init", dir, "--recover-from", other+"/ca.pem")

	ok(t, "init", dir, "--recover-from", archive)
	after := readTree(t, dir)
	for name, content := range before {
		if after[name] != content && name != "backup.token" && !strings.HasSuffix(name, "admin.tokens") {
			t.Errorf("%s differs after the recovery", name)
		}
	}
	if after["backup.token"] == revoked {
		t.Error("a revoked token is back")
	}
}

// The archive turns up after a recovery has made a new CA.
func TestInit_RecognizesArchiveOfRetiredCA(t *testing.T) {
	dir := t.TempDir()
	ok(t, "init", dir)
	archive := archiveSecrets(t, dir)
	loseOriginals(t, dir)
	ok(t, "init", dir, "--recover")

	before := readTree(t, dir)
	if said := ok(t, "init", dir, "--recover-from", archive); !strings.Contains(said, "not needed") {
		t.Errorf("output = %q, want it to say that the archive is not needed", said)
	}
	if !maps.Equal(before, readTree(t, dir)) {
		t.Error("the old archive has changed files")
	}

	loseOriginals(t, dir)
	expectRefusal(t, dir, "a newer archive", "init", dir, "--recover-from", archive)
}

// The nodes wait for init, so a wrong alert setting must not stop it.
func TestInit_SurvivesInvalidAlertSettings(t *testing.T) {
	for want, env := range map[string][]string{
		"GAMED_ALERTS_TO": {"GAMED_ALERTS_TO=hooks.example.com/s3cret"},
		"GAMED_SMTP must": {"GAMED_ALERTS_TO=ops@example.com"},
		"percent-encoded": {"GAMED_ALERTS_TO=ops@example.com", "GAMED_SMTP=smtp://ops:s3cret/@mail.example.com"},
	} {
		settings := initWithMistake(t, want, append(env, "GAMED_HEARTBEAT_URL=https://example.com/switch")...)
		if !strings.Contains(settings, want) || strings.Contains(settings, "/switch") {
			t.Errorf("%v: Alertmanager's settings = %s; want the reason, and no heartbeat", env, settings)
		}
	}

	settings := initWithMistake(t, "GAMED_HEARTBEAT_URL", "GAMED_HEARTBEAT_URL=example.com/s3cret",
		"GAMED_ALERTS_TO=https://example.com/person")
	if !strings.Contains(settings, "/person") {
		t.Errorf("Alertmanager's settings = %s; want the valid receiver", settings)
	}
}

// initWithMistake expects gamed init to log a mistake without its secret, and to go on. It returns Alertmanager's settings.
func initWithMistake(t *testing.T, want string, env ...string) string {
	t.Helper()
	dir, tm := t.TempDir(), newTerminal(env...)
	code := tm.run("init", dir)
	files := readTree(t, dir)
	if code != cmdkit.ExitOK || files["node/gamed.yaml"] == "" {
		t.Errorf("%v: exit code %d, want 0 and the nodes' settings", env, code)
	}
	if said := tm.err.String(); !strings.Contains(said, want) || strings.Contains(said+files[alertmanagerFile], "s3cret") {
		t.Errorf("%v: standard error = %q, want %q, and the secret neither there nor in the settings", env, said, want)
	}
	return files[alertmanagerFile]
}

func TestInit_SendsWatchdogToPersonAndSwitch(t *testing.T) {
	receiverOfWatchdog := func(to string) string {
		dir := t.TempDir()
		newTerminal("GAMED_ALERTS_TO="+to, "GAMED_HEARTBEAT_URL=https://example.com/switch").run("init", dir)
		settings := readTree(t, dir)[alertmanagerFile]
		routes := regexp.MustCompile(`Watchdog.*receiver: heartbeat.*continue: true.*\n.*Watchdog.*receiver: ([\w-]+).*24h`)
		match := routes.FindStringSubmatch(settings)
		if match == nil {
			t.Fatalf("Alertmanager's settings = %s; want Watchdog to go to the switch, and daily to the person", settings)
		}
		return match[1]
	}
	if name := receiverOfWatchdog("https://example.com/a"); name == receiverOfWatchdog("https://example.com/b") {
		t.Errorf("both receivers are named %s, so a new one would wait a day for its first message", name)
	}
}

func TestInit_ChecksSenderOfAlerts(t *testing.T) {
	const to, server = "GAMED_ALERTS_TO=ops@example.com", "GAMED_SMTP=smtp://ops:s3cret@mail.example.com?from="
	for _, from := range []string{"ops+gamed@example.com", "+ops@example.com", "ops", "ops%zz@example.com"} {
		initWithMistake(t, "%2B", to, server+from)
	}

	dir := t.TempDir()
	newTerminal(to, server+"ops%2Bgamed@example.com").run("init", dir)
	if settings := readTree(t, dir)[alertmanagerFile]; !strings.Contains(settings, `"from":"ops+gamed@example.com"`) {
		t.Errorf("Alertmanager's settings = %s; want the sender with its plus sign", settings)
	}
}
