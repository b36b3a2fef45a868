//go:build integration && unix

package show

import (
	"bufio"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/cdproto/page"
	"github.com/chromedp/chromedp"

	"gamed/internal/testkit"
	"gamed/internal/testkit/port"
)

// startLocalShow runs "gamed show start" with a node of its own. It returns the printed links by their labels.
func startLocalShow(t *testing.T, flags ...string) (links map[string]string) {
	t.Helper()
	dir := t.TempDir()
	write(t, dir, "questions.csv", questions)
	return startLocalShowIn(t, dir, "questions.csv", flags...)
}

// startLocalShowIn is startLocalShow with a file of questions in a folder.
func startLocalShowIn(t *testing.T, dir, file string, flags ...string) (links map[string]string) {
	t.Helper()
	args := append([]string{"show", "start", file, "--listen", "127.0.0.1:0"}, flags...)
	cmd := exec.CommandContext(t.Context(), testkit.Gamed(t), args...)
	cmd.Dir = dir
	cmd.Stderr = t.Output()
	out, err := cmd.StdoutPipe()
	testkit.Must(t, err)
	testkit.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // killed when the test's context is canceled

	links = map[string]string{}
	for lines := bufio.NewScanner(out); links["Host"] == "" && lines.Scan(); {
		label, link, _ := strings.Cut(strings.TrimSpace(lines.Text()), "  ")
		links[label] = strings.TrimSpace(link)
	}
	if links["Host"] == "" {
		t.Fatal("gamed show start exited without printing the host link")
	}
	return links
}

// openAfterScript opens a page. The script runs before those of the page, also after a reload.
func (d *device) openAfterScript(script, url string) {
	d.t.Helper()
	_, err := chromedp.Call(d.ctx, page.AddScriptToEvaluateOnNewDocument, page.AddScriptToEvaluateOnNewDocumentParams{Source: script})
	testkit.Must(d.t, err)
	d.do(chromedp.Navigate(url))
}

func (d *device) enterName(nick string) {
	d.t.Helper()
	d.shows("Your name")
	d.do(chromedp.SendKeys("#name", nick+"\r"))
	d.shows("You are in", nick)
}

// Browsers take a timer's delay modulo 2³² ms. So "minus the time since 1970" is days ahead on 25 of 50 days. Here it is on all days.
func TestLobby_WithDelay(t *testing.T) {
	long(t)
	links := startLocalShow(t, "--delay", "10s")
	ann := visit(startBrowser(t), t, "ann", "about:blank", 390, 664)
	ann.openAfterScript(`{
		const real = setTimeout;
		window.setTimeout = (f, ms) => real(f, ms < -(2 ** 31) ? 1e9 : ms);
	}`, links["Players"])
	ann.enterName("Ann")
}

// The tunnel terminates TLS, uses its own host name and a path prefix, and sends no forwarding headers to the node.
func TestShow_BehindTunnel(t *testing.T) {
	long(t)
	node := &url.URL{Scheme: "http", Host: fmt.Sprintf("127.0.0.1:%d", port.Free(t))}
	proxy := &httputil.ReverseProxy{Rewrite: func(r *httputil.ProxyRequest) { r.SetURL(node) }}
	tunnel := httptest.NewTLSServer(http.StripPrefix("/quiz", proxy))
	t.Cleanup(tunnel.Close)
	site := strings.Replace(tunnel.URL, "127.0.0.1", "localhost", 1) + "/quiz"
	links := startLocalShow(t, "--listen", node.Host, "--url", site)

	browser := startBrowser(t)
	visit(browser, t, "ann", links["Players"], 390, 664).enterName("Ann")
	visit(browser, t, "host", strings.Replace(links["Host"], site, node.String(), 1), 390, 664).shows("1 player")
}

// A browser that blocks cookies throws when a script accesses its storage. One whose storage is full throws at each write.
func TestPagesWithoutStorage(t *testing.T) {
	long(t)
	const blocked = `for (const kind of ["localStorage", "sessionStorage"]) {
		Object.defineProperty(window, kind, { get() { throw new DOMException("denied", "SecurityError"); } });
	}`
	const full = `Storage.prototype.setItem = () => { throw new DOMException("full", "QuotaExceededError"); };`
	links := startLocalShow(t)
	browser := startBrowser(t)
	open := func(name, script, label string) *device {
		d := visit(browser, t, name, "about:blank", 390, 664)
		d.openAfterScript(script, links[label])
		return d
	}

	for nick, script := range map[string]string{"Ann": blocked, "Bob": full} {
		d := open(nick, script, "Players")
		d.enterName(nick)
		d.do(chromedp.Reload())
		d.shows("You are in", nick)
	}

	open("screen", blocked, "Big screen").shows("2 players")
	host := open("host", blocked, "Host")
	host.shows("2 players")
	host.do(chromedp.Reload())
	host.shows("2 players")
}

// Each obstacle is removed after the page has reported it. The page then opens without a reload.
func TestPage_ExplainsFailureToOpen(t *testing.T) {
	long(t)
	node, err := url.Parse(startLocalShow(t)["Players"])
	testkit.Must(t, err)
	proxy := httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.Host})
	var blockedPath atomic.Value
	blockedPath.Store("/guest")
	filter := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == blockedPath.Load() {
			http.Error(w, "blocked by a filter", http.StatusForbidden)
			return
		}
		proxy.ServeHTTP(w, r)
	}))
	t.Cleanup(filter.Close)

	ann := visit(startBrowser(t), t, "ann", filter.URL+node.Path, 320, 568)
	ann.shows("blocked by a filter")

	blockedPath.Store("/")
	ann.shows("may block WebSockets")
	look("blocked", ann)

	blockedPath.Store("")
	ann.enterName("Ann")
}

// During an upgrade a proxy may pass any request to a node of another release, so a page must not load code after its HTML.
func TestPages_LoadNoScripts(t *testing.T) {
	links := startLocalShow(t)
	browser := startBrowser(t)
	ann := visit(browser, t, "ann", links["Players"], 390, 664)
	ann.enterName("Ann")

	screen := visit(browser, t, "screen", links["Big screen"], 1280, 720)
	host := visit(browser, t, "host", links["Host"], 1280, 720)
	for _, d := range []*device{ann, screen, host} {
		d.shows("Ann")
		scripts := d.text(`performance.getEntriesByType("resource").map((r) => r.name).filter((n) => /\.js$/.test(n)).join()`)
		if scripts != "" {
			t.Errorf("%s loaded %s, want no script", d.name, scripts)
		}
	}
}

func TestShow_WithNodeFlags(t *testing.T) {
	long(t)
	dir := t.TempDir()
	gamed(t, dir, "certs", "ca", ".")
	gamed(t, dir, "certs", "server", ".", "players", "127.0.0.1")
	links := startLocalShow(t, "--", "--tls-cert", dir+"/players.pem", "--tls-key", dir+"/players.key", "--proxy-networks", "127.0.0.0/8")
	if !strings.HasPrefix(links["Players"], "https://") {
		t.Fatalf("player link = %s, want https for a node with a certificate", links["Players"])
	}
	visit(startBrowser(t), t, "ann", links["Players"], 390, 664).enterName("Ann")
}

func TestRootURL_LeadsToShow(t *testing.T) {
	long(t)
	node, err := url.Parse(startLocalShow(t, "--name", "friday", "--code", "SESAME")["Players"])
	testkit.Must(t, err)
	proxy := httptest.NewServer(http.StripPrefix("/quiz", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: node.Host})))
	t.Cleanup(proxy.Close)

	ann := visit(startBrowser(t), t, "ann", proxy.URL+"/quiz/", 390, 664)
	ann.shows("This show has a code")
	ann.do(chromedp.SendKeys("#entryCode", "sesame\r"))
	ann.enterName("Ann")
}
