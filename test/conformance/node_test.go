//go:build integration

package conformance

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// In every library and dialect a guest makes more calls at once than the rate limit allows. All are executed in order. A
// value that the server rejects fails only its own call.
func TestBurst_ExecutesInOrder(t *testing.T) {
	t.Parallel()
	const burst = 150
	node := testkit.Serve(t, exec.Command(testkit.Gamed(t)), "--guests")
	var libs sync.WaitGroup
	defer libs.Wait()

	for _, lib := range libraries() {
		together(t, &libs, lib.name, func(t *testing.T) {
			var all sync.WaitGroup
			defer all.Wait()

			driver := lib.start(t)
			for name, dialect := range lib.dialectsFor("guest") {
				together(t, &all, name, func(t *testing.T) {
					app := driver.Client(name)
					room := "chat:" + lib.name + "-" + name
					options := map[string]any{"addresses": []any{dialect.Prefix + node.Players}, "guest": true, "msgpack": dialect.Msgpack}
					testkit.Must(t, app.Do([]any{"connect", options}))
					testkit.Must(t, app.Do([]any{"join", 0, room}))
					testkit.Must(t, app.Do([]any{"call", 1, "echo:", "large", map[string]any{"gold": 2.5e19}}))

					for i := range burst {
						testkit.Must(t, app.Do([]any{"call", 2 + i, room, "say", map[string]any{"text": fmt.Sprint(i)}}))
					}

					for heard, deadline := 0, time.After(time.Minute); heard < burst; {
						select {
						case r := <-app.Reports():
							switch {
							case len(r) == 0 || r[0] == "lost" || r[0] == "reconnecting":
								t.Fatalf("the connection closed unexpectedly: %v", r)
							case r[0] != "push":
							case r[3].(map[string]any)["text"] != fmt.Sprint(heard):
								t.Fatalf("message %d = %v, want the messages in order", heard, r[3])
							default:
								heard++
							}
						case <-deadline:
							t.Fatalf("timed out after receiving %d of %d messages", heard, burst)
						}
					}
				})
			}
		})
	}
}

// TestAppsGuide runs the guide's program against a node with the keys of gamed init.
func TestAppsGuide(t *testing.T) {
	t.Parallel()
	guide, err := os.ReadFile("../../docs/guides/apps.md")
	testkit.Must(t, err)
	_, code, _ := strings.Cut(strings.Split(string(guide), "```")[1], "\n")
	library, err := filepath.Abs("../../sdk/csharp/Gamed.cs")
	testkit.Must(t, err)

	dir := t.TempDir()
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "App.cs"), []byte(code), 0o600))
	runIn(t, dir, testkit.Gamed(t), "init", "secrets")
	runIn(t, dir, "cp", "secrets/ca.pem", ".")
	runIn(t, dir, tier.RequireProgram(t, "mcs", "mono-mcs"), "App.cs", library)
	node := testkit.Serve(t, exec.Command(testkit.Gamed(t)), "--config", filepath.Join(dir, "secrets/node/gamed.yaml"), "--guests",
		"--games", "bank")

	address := "tls://" + strings.Replace(node.Players, "127.0.0.1", "localhost", 1)
	first := runIn(t, dir, "mono", "App.exe", address)
	if second := runIn(t, dir, "mono", "App.exe", address); first != second || !strings.Contains(first, " got invalid") {
		t.Errorf("the program printed %q and then %q, want the bank's refusal for the same guest", first, second)
	}
}

// TestReadmes runs the first example of each library's README. JavaScript finds the library through its package.json.
func TestReadmes(t *testing.T) {
	t.Parallel()
	node := testkit.Serve(t, exec.Command(testkit.Gamed(t)))
	for _, c := range []struct{ folder, file, program, aptPackage, script string }{
		{"js", "main.mjs", "node", "nodejs", `mkdir node_modules && ln -s "$0" node_modules/gamed && node main.mjs`},
		{"python", "main.py", "python3", "python3", `PYTHONPATH="$0" python3 -B main.py`},
		{"csharp", "Main.cs", "mcs", "mono-mcs", `mcs Main.cs "$0/Gamed.cs" && mono Main.exe`},
	} {
		t.Run(c.folder, func(t *testing.T) {
			tier.RequireProgram(t, c.program, c.aptPackage)
			folder, err := filepath.Abs("../../sdk/" + c.folder)
			testkit.Must(t, err)
			readme, err := os.ReadFile(filepath.Join(folder, "README.md"))
			testkit.Must(t, err)

			_, code, _ := strings.Cut(strings.Split(string(readme), "```")[1], "\n")
			if lines := strings.Count(code, "\n"); lines > 10 {
				t.Errorf("the example has %d lines, want at most 10", lines)
			}

			cmd := exec.CommandContext(t.Context(), "sh", "-c", c.script, folder)
			cmd.Dir = t.TempDir()
			code = strings.ReplaceAll(code, "localhost:7300", node.Players)
			testkit.Must(t, os.WriteFile(filepath.Join(cmd.Dir, c.file), []byte(code), 0o600))

			if out, err := cmd.CombinedOutput(); err != nil || !strings.Contains(string(out), "hello") {
				t.Errorf("the README example failed or did not print hello: %v\n%s", err, out)
			}
		})
	}
}
