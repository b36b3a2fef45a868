package listener

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"gamed/internal/listener/routes"
	"gamed/internal/testkit"
	"gamed/protocol"
)

// ask sends one HTTP request on a new connection and returns the response with its body. headers are further lines.
func ask(t *testing.T, s *Server, method, path string, headers ...string) (*http.Response, string) {
	t.Helper()
	p := dial(t, s)
	lines := append([]string{method + " " + path + " HTTP/1.1", "Host: play.example.com", "Connection: close"}, headers...)
	p.send([]byte(strings.Join(lines, "\r\n") + "\r\n\r\n"))
	return p.answer(method)
}

// answer reads the last response of a connection.
func (p *peer) answer(method string) (*http.Response, string) {
	p.t.Helper()
	r, text := p.nextAnswer(method)
	p.expectEnd()
	return r, text
}

func (p *peer) nextAnswer(method string) (*http.Response, string) {
	p.t.Helper()
	r, err := http.ReadResponse(p.r, &http.Request{Method: method})
	if err != nil {
		p.t.Fatal(err)
	}

	text, err := io.ReadAll(r.Body)
	if err != nil {
		p.t.Fatal(err)
	}
	return r, string(text)
}

func withRoute(pattern string, handler http.HandlerFunc) func(*Options) {
	return func(o *Options) {
		o.Routes = http.NewServeMux()
		o.Routes.Handle(pattern, handler)
	}
}

func withGuests(o *Options) {
	o.NewGuest = func() (routes.Guest, error) { return routes.Guest{Player: "guest-1", Token: "t"}, nil }
}

func TestPlainHTTP(t *testing.T) {
	var isReady atomic.Bool
	s := start(t, newEcho(), func(o *Options) {
		o.Ready = isReady.Load
		withRoute("GET /panic", func(http.ResponseWriter, *http.Request) { panic("a route's mistake") })(o)
	})
	if r, _ := ask(t, s, "GET", "/healthz"); r.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("GET /healthz before ready = %s, want 503", r.Status)
	}

	isReady.Store(true)
	p := dial(t, s)
	p.send([]byte("GET /panic HTTP/1.0\r\n\r\n"))
	p.expectEnd()

	for request, want := range map[string]int{
		"GET /healthz": 200, "HEAD /healthz": 200, "OPTIONS /healthz": 204, "OPTIONS *": 200, "GET /": 200, "HEAD /": 200, "OPTIONS /": 204,
		"GET /nothing": 404, "DELETE /panic": 405, "POST /guest": 404, "GET /%zz": 400,
	} {
		method, path, _ := strings.Cut(request, " ")
		if r, text := ask(t, s, method, path); r.StatusCode != want {
			t.Errorf("%s: %s %q, want %d", request, r.Status, text, want)
		}
	}
	testkit.Await(t, "all connections are closed", func() bool { return s.Count() == 0 })
}

func TestRequestBodies(t *testing.T) {
	t.Parallel()
	s := start(t, newEcho(), withRoute("POST /", func(w http.ResponseWriter, r *http.Request) {
		b, err := io.ReadAll(r.Body)
		_, _ = fmt.Fprint(w, len(b), err != nil)
	}))
	const head = "POST /x HTTP/1.1\r\nHost: x\r\n"
	sized := func(n int) string {
		return fmt.Sprintf("%sContent-Length: %d\r\n\r\n%s", head, n, strings.Repeat("x", n))
	}
	for request, want := range map[string]string{
		sized(maxBody):     "65536 false",
		sized(maxBody + 1): "65536 true",
		head + "Transfer-Encoding: chunked\r\n\r\n3\r\nabc\r\n0\r\n\r\n": "3 false",
	} {
		p := dial(t, s)
		p.send([]byte(request[:2]), []byte(request[2:len(request)-2]), []byte(request[len(request)-2:]))
		if err := p.Conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil { // as nc does
			t.Fatal(err)
		}
		if _, got := p.answer("POST"); got != want {
			t.Errorf("%.60q: %q, want %q", request, got, want)
		}
	}
}

// A long response is written as fast as the client reads. A client that does not read is disconnected, and the handler returns.
func TestHTTP_LongResponses(t *testing.T) {
	t.Parallel()
	long := bytes.Repeat([]byte("0123456789abcdef"), 1<<20)
	results := make(chan error, 2)
	route := withRoute("/", func(w http.ResponseWriter, _ *http.Request) {
		_, err := w.Write(long)
		results <- err
	})
	if _, got := ask(t, start(t, newEcho(), route), "GET", "/"); got != string(long) || <-results != nil {
		t.Fatalf("response body = %d bytes, want %d without a write error", len(got), len(long))
	}

	s := start(t, newEcho(), route)
	dial(t, s).send([]byte("GET / HTTP/1.0\r\n\r\n"))
	s.clock.advanceUntil(t, "the handler has returned", func() bool { return len(results) == 1 })
	if <-results == nil {
		t.Fatal("Write of 16 MiB to a client that does not read succeeded, want an error")
	}
}

// Slow requests block neither players nor health checks, and yield their slots to other requests.
func TestSlowHTTPClients(t *testing.T) {
	t.Parallel()
	var begun atomic.Int64
	s := start(t, newEcho(), func(o *Options) {
		o.FrameTimeout = time.Hour
		withRoute("/slow", func(_ http.ResponseWriter, r *http.Request) {
			begun.Add(1)
			_, _ = io.Copy(io.Discard, r.Body)
		})(o)
	})
	s.exchanges.mu.Lock()
	s.exchanges.slots = 1
	s.exchanges.mu.Unlock()

	slow := dial(t, s)
	slow.send([]byte("POST /slow HTTP/1.0\r\nContent-Length: 9\r\n\r\n1"))
	testkit.Await(t, "the handler has started", func() bool { return begun.Load() == 1 })
	honest := dial(t, s)
	honest.send([]byte("GET /slow HTTP/1.0\r\n\r\n"))
	testkit.Await(t, "the second request is queued", func() bool {
		_, hasBacklog := s.exchanges.usage()
		return hasBacklog
	})

	if r, _ := ask(t, s, "GET", "/healthz"); r.StatusCode != http.StatusOK {
		t.Fatalf("GET /healthz = %s, want 200", r.Status)
	}
	dial(t, s).hello("ann")

	s.clock.advance(stallTimeout + 2*stallRecheck)
	if r, _ := honest.answer("GET"); r.StatusCode != http.StatusOK {
		t.Fatalf("the queued request got %s, want 200", r.Status)
	}
}

func TestHTTP_IncompleteRequestTimesOut(t *testing.T) {
	t.Parallel()
	s := start(t, newEcho(), func(o *Options) { o.FrameTimeout = tick }) // net/http enforces this one, in real time
	dial(t, s).send([]byte("POST /guest HTTP/1.1\r\nHost:"))
	dial(t, s).send([]byte("POST /guest HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\n1"))
	s.clock.advanceUntil(t, "both connections are closed", func() bool { return value(t, s.metrics.accepted) == 2 && s.Count() == 0 })
}

func TestGuests(t *testing.T) {
	s := start(t, newEcho(), func(o *Options) { withGuests(o); behindProxy(o); o.GuestRate = 1 })
	r, text := ask(t, s, "POST", "/guest", "Origin: https://play.example.com")
	if text != `{"player":"guest-1","token":"t"}`+"\n" || r.Header.Get("Access-Control-Allow-Origin") != "https://play.example.com" {
		t.Fatalf("POST /guest = %+v %s, want guest-1 and a CORS header", r, text)
	}
	if r, _ := ask(t, s, "POST", "/guest", "Origin: https://evil.example"); r.StatusCode != http.StatusForbidden {
		t.Errorf("POST /guest from another origin = %s, want 403", r.Status)
	}
	if r, _ := ask(t, s, "GET", "/guest"); r.StatusCode != http.StatusMethodNotAllowed {
		t.Errorf("GET /guest = %s, want 405", r.Status)
	}

	admitted := 0
	for i := range 4 * guestBurst { // the client invents the first address, and owns a whole IPv6 network
		if r, _ := ask(t, s, "POST", "/guest", fmt.Sprintf("X-Forwarded-For: 10.0.0.%d, 2001:db8::%d", i, i)); r.StatusCode == http.StatusOK {
			admitted++
		}
	}

	if admitted != guestBurst {
		t.Errorf("guests admitted from one address = %d, want guestBurst", admitted)
	}
	if r, _ := ask(t, s, "POST", "/game/guest", "X-Forwarded-For: 203.0.113.9"); r.StatusCode != http.StatusOK {
		t.Errorf("POST /game/guest from another address = %s, want 200", r.Status)
	}
	wantAdvice(t, s, "--guests-per-address")
}

// wantAdvice fails the test unless gamed check would show this text.
func wantAdvice(t *testing.T, s *Server, text string) {
	t.Helper()
	for _, l := range s.Limits() {
		if strings.Contains(l.Refusing, text) {
			return
		}
	}
	t.Errorf("Limits has no advice that contains %s", text)
}

func TestForwardedHeaders(t *testing.T) {
	plainOnly(t)
	who := withRoute("/who", func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.RemoteAddr) })
	proxied := start(t, newEcho(), func(o *Options) { who(o); behindProxy(o) })
	open := start(t, newEcho(), who)

	for header, want := range map[string]string{
		"203.0.113.7": "203.0.113.7:", "6.6.6.6, 203.0.113.7, 127.0.0.2": "203.0.113.7:", "[2001:db8::1]:4711": "[2001:db8::1]:",
		"6.6.6.6\r\nX-Forwarded-For: 203.0.113.7:1": "203.0.113.7:", "6.6.6.6, unknown": "127.0.0.1:",
	} {
		if _, got := ask(t, proxied, "GET", "/who", "X-Forwarded-For: "+header); !strings.HasPrefix(got, want) {
			t.Errorf("X-Forwarded-For %q: RemoteAddr = %s, want %s", header, got, want)
		}
	}

	if _, got := ask(t, open, "GET", "/who", "X-Forwarded-For: 6.6.6.6"); !strings.HasPrefix(got, "127.0.0.1:") {
		t.Errorf("RemoteAddr = %s with an untrusted X-Forwarded-For, want 127.0.0.1", got)
	}

	p := dial(t, proxied)
	p.send(proxyHeader("203.0.113.7:1"), []byte("GET /who HTTP/1.0\r\nX-Forwarded-For: 6.6.6.6\r\n\r\n"))
	if _, got := p.answer("GET"); got != "203.0.113.7:1" {
		t.Errorf("RemoteAddr = %s, want 203.0.113.7:1 from the PROXY header", got)
	}

	for s, want := range map[*Server]string{proxied: "wss://play.example.com", open: "ws://play.example.com"} {
		if _, got := ask(t, s, "GET", "/config.json", "X-Forwarded-Proto: https"); !strings.Contains(got, `"`+want) {
			t.Errorf("GET /config.json = %s, want it to contain %s", got, want)
		}
	}
}

func TestWebSocket_BehindProxy(t *testing.T) {
	s := start(t, newEcho(), func(o *Options) {
		behindProxy(o)
		o.PerAddrConns = 1
		o.Addrs = func() []string {
			return []string{"10.0.0.2:7300", "wss://play.example/game", "wss://play.example/game"}
		}
	})

	p := browse(t, s, "X-Forwarded-For: 203.0.113.7", "X-Forwarded-Proto: https", "X-Forwarded-Host: a.example", "Origin: http://a.example")
	p.send(webFrame(webText, webHello))
	if w := p.message(webText); !strings.Contains(w, `"addrs":["wss://10.0.0.2:7300","wss://play.example/game"]`) {
		t.Errorf("WELCOME = %s, want two distinct wss addresses", w)
	}

	second := dial(t, s)
	second.send(webRequest("X-Forwarded-For: 203.0.113.7"))
	if r, _ := second.answer("GET"); r.StatusCode != http.StatusTooManyRequests {
		t.Errorf("second WebSocket from one address = %s, want 429", r.Status)
	}

	browse(t, s, "X-Forwarded-For: 203.0.113.8")
	stranger := dial(t, s)
	stranger.send(webRequest("Origin: https://b.example"))
	stranger.answer("GET")
	wantAdvice(t, s, `"https://b.example" may not connect: add the origin to --web-origins`)
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	_ = s.Shutdown(ended, protocol.CodeDraining, "go", func() int64 { return 0 }) // it does not wait for the open sockets
	late := dial(t, s)
	late.send(webRequest("X-Forwarded-For: 203.0.113.9"))

	if r, _ := late.answer("GET"); r.StatusCode != http.StatusServiceUnavailable {
		t.Errorf("status during a drain = %s, want 503 so that the proxy tries another node", r.Status)
	}
	if addr := (&Conn{}).formatAddrForClient("wss://play.example/game"); addr != "" {
		t.Errorf("formatAddrForClient = %s for a client without WebSocket, want empty", addr)
	}
}
