package listener

import (
	"fmt"
	"io"
	"net/http"
	"runtime"
	"strings"
	"testing"

	"gamed/internal/testkit"
)

func getRequest(path string, headers ...string) []byte {
	lines := append([]string{"GET " + path + " HTTP/1.1", "Host: play.example.com"}, headers...)
	return []byte(strings.Join(lines, "\r\n") + "\r\n\r\n")
}

// startPathEcho starts a server that replies to each request with its path.
func startPathEcho(t *testing.T, change func(*Options)) *Server {
	t.Helper()
	return start(t, newEcho(), func(o *Options) {
		withRoute("/", func(w http.ResponseWriter, r *http.Request) { _, _ = io.WriteString(w, r.URL.Path) })(o)
		if change != nil {
			change(o)
		}
	})
}

func (p *peer) expectKeptAlive(path string) {
	p.t.Helper()
	if r, text := p.nextAnswer("GET"); text != path || r.Close {
		p.t.Fatalf("response = %s %q, Close = %v, want %q on an open connection", r.Status, text, r.Close, path)
	}
}

func TestKeepAlive_RequestsThenWebSocket(t *testing.T) {
	s := startPathEcho(t, nil)
	p := dial(t, s)
	for i := range 50 {
		path := fmt.Sprint("/", i)
		p.send(getRequest(path))
		p.expectKeptAlive(path)
	}

	third := getRequest("/third")
	p.send(getRequest("/first"), getRequest("/second"), third[:9])
	p.expectKeptAlive("/first")
	p.expectKeptAlive("/second")
	p.send(third[9:])
	p.expectKeptAlive("/third")
	testkit.Await(t, "the idle connection has no exchange", func() bool {
		running, _ := s.exchanges.usage()
		return running == 0
	})

	p.send(webRequest())
	if r, _ := p.nextAnswer("GET"); r.StatusCode != http.StatusSwitchingProtocols {
		t.Fatalf("upgrade status = %s, want 101", r.Status)
	}
	p.send(webFrame(webText, webHello))
	if welcome := p.message(webText); !strings.HasPrefix(welcome, "[2,") {
		t.Errorf("message = %s, want WELCOME", welcome)
	}
}

// TestKeepAlive_AnsweredRequestsKeepNoMemory: the budget cannot charge such memory to an address, so a flood would lock out everybody.
func TestKeepAlive_AnsweredRequestsKeepNoMemory(t *testing.T) {
	const requests, mostBytesEach = 2000, 400
	s := startPathEcho(t, nil)
	liveHeap := func() int64 {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int64(stats.HeapAlloc)
	}

	p := dial(t, s)
	before := liveHeap()
	for range requests {
		p.send(getRequest("/"))
		p.expectKeptAlive("/")
	}
	if each := (liveHeap() - before) / requests; each > mostBytesEach {
		t.Errorf("each request keeps %d bytes, want at most %d", each, mostBytesEach)
	}
}

func TestKeepAlive_DisabledForSomeRequests(t *testing.T) {
	plainOnly(t)
	s := startPathEcho(t, func(o *Options) {
		behindProxy(o)
		o.PerAddrConns = 1
	})
	near := string(proxyHeader("127.0.0.1:1"))
	for name, request := range map[string]string{
		"a body":                   near + string(getRequest("/a", "Content-Length: 1")) + "x",
		"a hidden request":         near + "GET /a HTTP/1.1\nHost: x\n\n" + string(getRequest("/hidden")),
		"a web proxy":              string(getRequest("/a", "X-Forwarded-For: 127.0.0.9")),
		"an address without space": string(proxyHeader("203.0.113.7:1")) + string(getRequest("/a")),
	} {
		p := dial(t, s)
		p.send([]byte(request))
		if r, text := p.nextAnswer("GET"); text != "/a" || !r.Close {
			t.Fatalf("%s: body = %q, Close = %v, want /a, true", name, text, r.Close)
		}
		p.expectEnd()
	}
}

func TestKeepAlive_HalfCloseGetsResponseAndEOF(t *testing.T) {
	p := dial(t, startPathEcho(t, nil))
	p.send(getRequest("/a"))
	testkit.Must(t, p.Conn.(interface{ CloseWrite() error }).CloseWrite())
	if _, text := p.answer("GET"); text != "/a" {
		t.Errorf("body = %s, want /a", text)
	}
}

func TestKeepAlive_ClosesIdleConnection(t *testing.T) {
	s := startPathEcho(t, nil)
	p := dial(t, s)
	p.send(getRequest("/a"), []byte("GET /never"))
	p.expectKeptAlive("/a")
	c := s.listConns()[0]
	testkit.Await(t, "the connection is idle", func() bool { return phase(c.phase.Load()) == phaseHTTPIdle })

	expectTimeout(t, c, s.opt.HelloTimeout)
	p.expectEnd()
}

func TestKeepAlive_RateLimitedPerAddress(t *testing.T) {
	plainOnly(t)
	s := startPathEcho(t, func(o *Options) {
		behindProxy(o)
		o.PerAddrRate = 1
	})
	p := dial(t, s)
	p.send(proxyHeader("203.0.113.7:1"))
	for range 100 {
		p.send(getRequest("/a"))
		if r, _ := p.nextAnswer("GET"); r.StatusCode == http.StatusTooManyRequests {
			p.expectEnd()
			wantAdvice(t, s, "--new-connections-per-address")
			return
		}
	}
	t.Error("100 requests succeeded at a limit of one per second, want status 429")
}

func TestHTTP_BoundsInputDuringRequest(t *testing.T) {
	s := startPathEcho(t, withRoute("/", func(_ http.ResponseWriter, r *http.Request) { <-r.Context().Done() }))
	dial(t, s).send(getRequest("/a"), make([]byte, maxRequest+1))
	testkit.Await(t, "the connection is closed without a timeout", func() bool { return value(t, s.metrics.closed[ReasonHTTP]) == 1 })
}
