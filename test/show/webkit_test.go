//go:build integration && linux

package show

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"syscall"
	"testing"

	"gamed/internal/cli/subprocess"
	"gamed/internal/testkit"
	"gamed/internal/testkit/port"
	"gamed/internal/testkit/tier"
)

// webDriver is the URL of a WebDriver server, or of one of its sessions.
type webDriver string

// send runs a command, and decodes its result into value, which may be nil.
func (w webDriver) send(ctx context.Context, method, path string, parameters map[string]any, value any) error {
	ctx, cancel := context.WithTimeout(ctx, testkit.Timeout)
	defer cancel()

	body, err := json.Marshal(parameters)
	if err != nil {
		return err
	}
	request, err := http.NewRequestWithContext(ctx, method, string(w)+path, bytes.NewReader(body))
	if err != nil {
		return err
	}
	request.Close = true
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		return err
	}
	defer response.Body.Close()

	var result struct{ Value json.RawMessage }
	if err := json.NewDecoder(response.Body).Decode(&result); err != nil {
		return err
	}
	if response.StatusCode != http.StatusOK {
		return fmt.Errorf("WebDriver %s: %s: %s", path, response.Status, result.Value)
	}
	return json.Unmarshal(result.Value, &value)
}

// startWebKitDriver starts WebKitWebDriver with a virtual display. It serves only one session.
func startWebKitDriver(t *testing.T) webDriver {
	t.Helper()
	dir := t.TempDir()
	number := port.Free(t)
	output, err := os.Create(filepath.Join(dir, "webkit.log"))
	testkit.Must(t, err)
	defer output.Close()

	cmd := exec.Command(tier.RequireProgram(t, "xvfb-run", "xvfb"), "-a", "-f", filepath.Join(dir, "Xauthority"),
		tier.RequireProgram(t, "dbus-run-session", "dbus-x11"),
		tier.RequireProgram(t, "WebKitWebDriver", "webkit2gtk-driver"), fmt.Sprint("--port=", number))
	cmd.Env = append(os.Environ(), "WEBKIT_DISABLE_COMPOSITING_MODE=1", "LC_ALL=C.UTF-8")
	cmd.Stdout = output
	cmd.Stderr = output
	subprocess.KillWithParent(cmd)
	testkit.Must(t, cmd.Start())

	t.Cleanup(func() {
		testkit.Must(t, syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM)) // the process group includes the display and the browser
		_ = cmd.Wait()                                                   // it reports the signal
		if text, err := os.ReadFile(output.Name()); err == nil && t.Failed() {
			t.Logf("the output of WebKit:\n%s", text)
		}
	})

	driver := webDriver(fmt.Sprint("http://127.0.0.1:", number))
	testkit.Await(t, "WebKitWebDriver", func() bool { return driver.send(t.Context(), http.MethodGet, "/status", nil, nil) == nil })
	return driver
}

// visitInWebKit opens a page in a WebKit of its own. The device cannot run chromedp's actions.
func visitInWebKit(t *testing.T, name, url string) (*device, webDriver) {
	t.Helper()
	driver := startWebKitDriver(t)
	browsers, _ := filepath.Glob("/usr/lib/*/webkit*/MiniBrowser") // the pattern is well-formed
	if len(browsers) == 0 {
		t.Fatal("MiniBrowser is missing: install webkit2gtk-driver")
	}

	options := map[string]any{"binary": browsers[0], "args": []string{"--automation"}}
	capabilities := map[string]any{"alwaysMatch": map[string]any{"webkitgtk:browserOptions": options}}
	var created struct{ SessionID string }
	testkit.Must(t, driver.send(t.Context(), http.MethodPost, "/session", map[string]any{"capabilities": capabilities}, &created))
	session := driver + webDriver("/session/"+created.SessionID)
	testkit.Must(t, session.send(t.Context(), http.MethodPost, "/url", map[string]any{"url": url}, nil))

	evaluate := func(expression string) (text string, err error) {
		script := map[string]any{"script": "return " + expression, "args": []any{}}
		err = session.send(t.Context(), http.MethodPost, "/execute/sync", script, &text)
		return text, err
	}
	return &device{t: t, name: name, evaluate: evaluate}, session
}

// A host, a screen and a guest play a show in WebKit, the engine of every browser on an iPhone. The guest reloads during each question.
func TestShow_InWebKit(t *testing.T) {
	long(t)
	dir := t.TempDir()
	gamed(t, dir, "token", "--new-key", "EdDSA", "--auth-key-file", "keys.json")
	write(t, dir, "host.token", gamed(t, dir, "token", "--auth-key-file", "keys.json", "--role", "host", "host"))
	write(t, dir, "questions.csv", questions)
	node := testkit.Serve(t, exec.Command(testkit.Gamed(t)), "--auth=jwt", "--guests", "--auth-key-file="+filepath.Join(dir, "keys.json"),
		"--data-dir="+filepath.Join(dir, "data"))
	out := gamed(t, dir, "show", "start", "questions.csv", "--prize", "100", "--addr", node.Players, "--token-file", "host.token",
		"--read", "0", "--auto-close=false")
	link := func(label string) string { return regexp.MustCompile(label + ` +(\S+)`).FindStringSubmatch(out)[1] }

	host, _ := visitInWebKit(t, "host", link("Host"))
	screen, _ := visitInWebKit(t, "screen", link("Big screen"))
	ann, phone := visitInWebKit(t, "ann", link("Players"))
	ann.shows("Your name")
	ann.text(`document.querySelector("#name").value = "Ann"`)
	ann.press("form:has(#name) button")
	ann.shows("You are in", "Ann")
	screen.shows("1 player")
	host.press("#start")

	for _, q := range []struct {
		text   string
		choice int
	}{{text: "shortest day", choice: 3}, {text: "Arctic tern", choice: 2}, {text: "this sun", choice: 1}} {
		screen.shows(q.text)
		ann.shows(q.text)
		ann.choose(q.choice)
		ann.shows("Your answer is in")
		testkit.Must(t, phone.send(t.Context(), http.MethodPost, "/refresh", map[string]any{}, nil))
		ann.shows("Your answer is in")
		host.confirm("#close")
		host.press("#next")
	}

	host.shows("Check the winners", "1 winner")
	host.confirm("#approve")
	ann.shows("You won 100 coins")
	screen.shows("Congratulations")
}
