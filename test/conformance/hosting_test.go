//go:build integration

package conformance

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chromedp/chromedp"

	"gamed/client"
	"gamed/internal/base/wait"
	"gamed/internal/cli/subprocess"
	"gamed/internal/testkit"
	"gamed/internal/testkit/port"
	"gamed/internal/testkit/tier"
)

// startHosted starts a node with the variables of the hosting guide. Its volume, its secrets and its log are in dir.
func startHosted(t *testing.T, dir, playerPort string) *subprocess.Process {
	guide, err := os.ReadFile("../../docs/guides/hosting.md")
	testkit.Must(t, err)
	local := strings.NewReplacer("/data", dir, "/etc/secrets", dir+"/secrets/node", "10.0.0.0/8", "127.0.0.1/32").Replace(string(guide))
	log, err := os.Create(filepath.Join(dir, "log"))
	testkit.Must(t, err)
	t.Cleanup(func() { log.Close() })

	cmd := exec.Command(testkit.Gamed(t), "--mesh=127.0.0.1:0", "--gossip=127.0.0.1:0", "--admin=127.0.0.1:0")
	cmd.Env = append(regexp.MustCompile(`(?m)^GAMED_.*`).FindAllString(local, -1), "PORT="+playerPort)
	cmd.Stderr = log
	node, err := subprocess.Serve(t.Context(), cmd)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = node.Kill() })
	return node
}

func TestHosting_GuideBehindNginx(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	runIn(t, dir, testkit.Gamed(t), "init", "secrets")
	token := runIn(t, dir, testkit.Gamed(t), "token", "--auth-key-file=secrets/auth.json", "--role=banker", "ann")
	playerPort := fmt.Sprint(port.Free(t))
	node := startHosted(t, dir, playerPort)
	site := "https://" + proxies[0].startFor(t, "127.0.0.1:"+playerPort)
	checkHostedOrigins(t, site)
	checkHostedQRCode(t, site)

	disconnected := make(chan struct{}, 1)
	phone := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 77)}}
	options := client.Options{Token: strings.TrimSpace(token), TLS: &tls.Config{InsecureSkipVerify: true}, DialTimeout: testkit.Timeout}
	options.Dialer = func(ctx context.Context, addr string) (net.Conn, error) { return phone.DialContext(ctx, "tcp", addr) }
	options.OnDisconnect = func(err error) {
		if goaway, ok := errors.AsType[*client.GoawayError](err); ok && len(goaway.Addrs) == 0 {
			wait.TrySignal(disconnected)
		}
	}
	ann, err := client.Dial(t.Context(), []string{site}, options)
	testkit.Must(t, err)
	defer ann.Close()
	_, err = ann.Call(t.Context(), "bank:", "deposit", map[string]any{"amount": 7})
	testkit.Must(t, err)

	testkit.Must(t, node.Terminate(testkit.Timeout))
	testkit.Await(t, "a GOAWAY without internal addresses", func() bool { return len(disconnected) > 0 })
	if log, _ := os.ReadFile(filepath.Join(dir, "log")); !strings.Contains(string(log), "127.0.0.77") {
		t.Errorf("the audit log does not have the client's address:\n%s", log)
	}

	startHosted(t, dir, playerPort)
	testkit.Await(t, "the balance from the volume", func() bool {
		reply, err := ann.Call(t.Context(), "bank:", "balance", nil)
		fields := reply.Fields()
		return err == nil && fields.Int("balance") == 7
	})
}

func checkHostedOrigins(t *testing.T, site string) {
	web := &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}
	for origin, want := range map[string]int{site: http.StatusOK, "http://localhost:5173": http.StatusForbidden} {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, site+"/guest", nil)
		testkit.Must(t, err)
		request.Header.Set("Origin", origin)
		response, err := web.RoundTrip(request)
		testkit.Must(t, err)
		response.Body.Close()
		if response.StatusCode != want {
			t.Errorf("POST /guest from %s = %d, want %d", origin, response.StatusCode, want)
		}
	}
}

func checkHostedQRCode(t *testing.T, site string) {
	page, cancel := chromedp.NewContext(t.Context(), chromedp.WithAllocatorOptions(
		chromedp.ExecPath(tier.RequireProgram(t, "chromium", "chromium")), chromedp.NoSandbox, chromedp.DisableGPU, chromedp.IgnoreCertErrors,
		chromedp.WSURLReadTimeout(testkit.Timeout)))
	defer cancel()

	testkit.Must(t, chromedp.Do(page, chromedp.Navigate(site+"/trivia/screen.html")))
	got := evaluate[string](page, t, `import("./common.js").then(({ qrCodeOf }) => decodeURIComponent(qrCodeOf("")))`)
	if !strings.Contains(got, "text="+site+"/trivia/") {
		t.Errorf("the QR code is %s, want the proxy's address %s", got, site)
	}
}
