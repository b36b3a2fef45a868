//go:build integration

package conformance

import (
	"context"
	"crypto/tls"
	"fmt"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"gamed/client"
	"gamed/internal/admin"
	"gamed/internal/auth"
	"gamed/internal/cli/subprocess"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/internal/testkit/port"
	"gamed/internal/testkit/tier"
)

// proxy is a web proxy for which deploy/proxy has a file.
type proxy struct {
	program, aptPackage, file string
	frame                     string // the rest of the configuration around the file, which is %s
	args                      []string
}

var proxies = []proxy{
	{"nginx", "nginx-light", "nginx.conf", `daemon off; master_process off; pid nginx.pid; events {}
		http { access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .; uwsgi_temp_path .; scgi_temp_path .; %s }`,
		[]string{"-p", ".", "-e", "stderr", "-c", "conf"}},
	{"haproxy", "haproxy", "haproxy.cfg", "%s", []string{"-db", "-f", "conf"}},
}

// start runs the proxy with the file as it is shipped, except for addresses and certificates. It returns the proxy's address.
func (p proxy) start(t *testing.T, nodes *cluster.Nodes) string {
	return p.startFor(t, slices.Sorted(maps.Values(nodes.Ports()))...)
}

func (p proxy) startFor(t *testing.T, nodes ...string) string {
	t.Helper()
	addr := fmt.Sprint("127.0.0.1:", port.Free(t))
	dir := t.TempDir()
	ca, _, err := auth.NewCA("test", time.Hour)
	testkit.Must(t, err)
	cert, err := ca.IssueServer(time.Hour, "127.0.0.1")
	testkit.Must(t, err)
	testkit.Must(t, cert.Write(filepath.Join(dir, "players")))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "players-with-key.pem"), slices.Concat(cert.Cert, cert.Key), 0o600))
	shipped, err := os.ReadFile("../../deploy/proxy/" + p.file)
	testkit.Must(t, err)

	changes := []string{"/etc/gamed", dir, "listen 443", "listen " + addr, "bind :443", "bind " + addr}
	for i := range 3 {
		changes = append(changes, fmt.Sprintf("10.0.0.%d:7300", i+1), nodes[i%len(nodes)])
	}

	conf := fmt.Sprintf(p.frame, strings.NewReplacer(changes...).Replace(string(shipped)))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "conf"), []byte(conf), 0o600))

	cmd := exec.CommandContext(t.Context(), tier.RequireProgram(t, p.program, p.aptPackage), p.args...)
	cmd.Dir, cmd.Stderr = dir, t.Output()
	subprocess.KillWithParent(cmd)
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // killed when the test's context was canceled
	web := &http.Client{Transport: &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}}
	testkit.Await(t, "the proxy to respond", func() bool {
		answer, err := web.Get("https://" + addr + "/healthz")
		return err == nil && answer.Body.Close() == nil && answer.StatusCode == http.StatusOK
	})
	return addr
}

// visit creates six guests in a page served through the proxy. Each records its longest disconnection and the messages it receives.
const visit = `(async () => {
	const { connect } = await import("/gamed.js");
	window.guests = [];
	for (let i = 0; i < 6; i++) {
		const guest = { game: connect("wss://" + location.host, { guest: true }), away: 0, sessions: 0, heard: [] };
		guest.game.on("reconnecting", () => (guest.gone = performance.now())).on("connected", ({ resumed }) => {
			if (!resumed) guest.sessions++;
			if (guest.gone) guest.away = Math.max(guest.away, performance.now() - guest.gone);
		});
		guest.room = await guest.game.join("chat:lobby", { said: ({ text }) => guest.heard.push(text) });
		guests.push(guest);
	}
	return true;
})()`

// TestProxies runs the files of deploy/proxy with a browser. One node is drained, and another one is killed. The players resume within
// 2 s, in their old sessions.
func TestProxies(t *testing.T) {
	t.Parallel()
	for _, p := range proxies {
		t.Run(p.program, func(t *testing.T) {
			args := []string{"--guests", "--proxy-networks", "127.0.0.0/8", "--advertise-players", "off"}
			nodes := testkit.StartNodes(t, cluster.NodesOptions{Args: args})
			addr := p.start(t, nodes)
			page, cancel := chromedp.NewContext(t.Context(), chromedp.WithAllocatorOptions(
				chromedp.ExecPath(tier.RequireProgram(t, "chromium", "chromium")), chromedp.NoSandbox, chromedp.DisableGPU, chromedp.IgnoreCertErrors,
				chromedp.WSURLReadTimeout(testkit.Timeout)))
			defer cancel()

			testkit.Must(t, chromedp.Do(page, chromedp.Navigate("https://"+addr+"/")))
			evaluate[bool](page, t, visit)
			bot, err := client.Dial(t.Context(), []string{"wss://" + addr}, client.Options{Guest: true, TLS: &tls.Config{InsecureSkipVerify: true}})
			testkit.Must(t, err)
			defer bot.Close()

			_, err = bot.Join(t.Context(), "chat:lobby")
			testkit.Must(t, err)

			survive := func(fault string, do func(node string) error) {
				node := evaluate[string](page, t, "guests[0].game.node")
				testkit.Must(t, do(node))
				testkit.Await(t, "all guests to reconnect after the "+fault, func() bool {
					return evaluate[bool](page, t, fmt.Sprintf(`guests.every(({game}) => game.state == "connected" && game.node != %q)`, node))
				})
				_, err := bot.Call(t.Context(), "chat:lobby", "say", map[string]any{"text": fault})
				testkit.Must(t, err)
				testkit.Await(t, "all guests to receive the chat message", func() bool {
					return evaluate[bool](page, t, fmt.Sprintf(`guests.every((g) => g.heard.at(-1) == %q && g.sessions == 1)`, fault))
				})
				away := time.Duration(evaluate[float64](page, t, "Math.max(...guests.map((g) => g.away))")) * time.Millisecond
				tier.CheckTime(t, "the longest disconnection up to the "+fault, away, 2*time.Second)
			}

			var drained string
			survive("drain", func(node string) error { // the node keeps running, so the proxy can still reach it
				drained = node
				return admin.DrainNode.Call(t.Context(), nodes.Admin(node), node)
			})
			_, _, err = nodes.Terminate(drained, testkit.Timeout)
			testkit.Must(t, err)
			testkit.Must(t, nodes.Start(t.Context(), drained, cluster.StartOptions{})) // so that a majority is left after the kill
			testkit.Must(t, nodes.AwaitHealthy(t.Context(), time.Minute))
			survive("kill", func(node string) error {
				_, err := nodes.Kill(node)
				return err
			})
		})
	}
}

func evaluate[T any](page context.Context, t *testing.T, expression string) T {
	t.Helper()
	ctx, cancel := context.WithTimeout(page, time.Minute)
	defer cancel()
	v, err := chromedp.Run(ctx, chromedp.Evaluate[T](expression, chromedp.EvalAwaitPromise))
	testkit.Must(t, err)
	return v
}
