//go:build integration

package conformance

import (
	"context"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/chromedp/chromedp"
	"github.com/gobwas/ws"
	"github.com/gobwas/ws/wsutil"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// browserPage runs the JavaScript driver with only the globals of the library's platform baseline.
const browserPage = `<!doctype html><script>const worker = new Worker("/baseline.js", { type: "module" });</script>`

// browser starts a headless Chromium with the driver in it.
func browser(t *testing.T) *Driver {
	t.Helper()
	connected := make(chan net.Conn, 1)
	files := http.NewServeMux()
	files.Handle("/", http.FileServer(http.Dir("../../sdk/js")))
	files.Handle("/baseline.js", http.FileServer(http.Dir("testdata")))
	files.HandleFunc("/page", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		_, _ = io.WriteString(w, browserPage)
	})

	files.HandleFunc("/control", func(w http.ResponseWriter, r *http.Request) {
		if conn, _, _, err := ws.UpgradeHTTP(r, w); err == nil {
			connected <- conn
		}
	})

	server := httptest.NewServer(files)
	t.Cleanup(server.Close)
	openPage(t, server.URL+"/page")

	select {
	case conn := <-connected:
		out, lines := io.Pipe()
		go func() {
			for {
				text, err := wsutil.ReadClientText(conn)
				if err != nil {
					_ = lines.CloseWithError(err)
					return
				}
				_, _ = lines.Write(append(text, '\n'))
			}
		}()
		d := NewDriver(pageInput{conn}, out, func() error { return nil })
		t.Cleanup(func() { d.Close() })
		return d
	case <-time.After(testkit.Timeout):
		t.Fatal("timed out waiting for the page to load in Chromium")
		return nil
	}
}

// openPage loads a page in a new headless Chromium.
func openPage(t *testing.T, url string) context.Context {
	t.Helper()
	chromium := tier.RequireProgram(t, "chromium", "chromium")
	ctx, cancel := chromedp.NewContext(t.Context(),
		chromedp.WithAllocatorOptions(chromedp.ExecPath(chromium), chromedp.NoSandbox, chromedp.DisableGPU,
			chromedp.WSURLReadTimeout(testkit.Timeout)))
	t.Cleanup(cancel)

	if err := chromedp.Do(ctx, chromedp.Navigate(url)); err != nil {
		t.Fatal(err)
	}
	return ctx
}

// pageInput sends each line as one WebSocket message.
type pageInput struct{ net.Conn }

func (p pageInput) Write(line []byte) (int, error) {
	return len(line), wsutil.WriteServerText(p.Conn, line)
}
