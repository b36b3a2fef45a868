package admin

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
)

// TestIdleConnections_AreBounded: many connections send nothing, or only requests that need no token. They use only a limited number of
// file descriptors. Meanwhile health checks succeed, and an authenticated stream stays open.
func TestIdleConnections_AreBounded(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	f := &fake{ready: true}
	start(t, f, func(o *Options) {
		o.Listener = beyond{ln}
		o.Who = crew
	})
	url := "http://" + ln.Addr().String()

	req, err := http.NewRequest("GET", url+"/api/v1/events/stream", nil)
	if err != nil {
		t.Fatal(err)
	}

	req.Header.Set("Authorization", "Bearer watch")
	res, err := (&http.Client{Transport: client.Transport}).Do(req) // without a timeout, because a stream has no end
	if err != nil {
		t.Fatal(err)
	}
	defer res.Body.Close()
	stream := bufio.NewReader(res.Body)

	dial := func() net.Conn {
		c, err := net.Dial("tcp", ln.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return c
	}

	for i := range 5 * maxConns {
		c := dial()
		if i%2 == 0 {
			fmt.Fprint(c, "GET /livez HTTP/1.1\r\nHost: x\r\n\r\n")
		}
		if i%100 == 0 {
			if status, body := do(t, "GET", url+"/readyz"); status != 200 {
				t.Fatalf("GET /readyz with %d idle connections = %d %s, want 200", i, status, body)
			}
		}
	}

	await(t, "the connection count to equal the per-address limit", func() bool {
		dial() // the server may only just have released the previous request's slot
		_, body := do(t, "GET", url+"/metrics", "Authorization", "Bearer watch")
		return strings.Contains(body, fmt.Sprintf("gamed_admin_connections %d\n", maxConnsPerAddr))
	})

	f.add("node_joined")
	for {
		line, err := stream.ReadString('\n')
		if err != nil {
			t.Fatalf("the authenticated stream was closed: %v", err)
		}
		if strings.Contains(line, "node_joined") {
			break
		}
	}
}

// Without tokens, the port rejects every Host name that an attacker could register for DNS rebinding, on any listen address.
func TestRebinding(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	f := &fake{ready: true}
	start(t, f, func(o *Options) {
		o.Listener = beyond{ln}
		o.Insecure = true
	})
	url := "http://" + ln.Addr().String()
	for host, want := range map[string]int{"10.0.0.1:7303": 202, "[2001:db8::1]:7303": 202, "localhost": 202, "gamed-1:7401": 202,
		"evil.example:7401": 421, "evil.example": 421, "EVIL.example.": 421,
		"127.0.0.1.evil.example": 421, "localhost.evil.example:7401": 421, "127.1": 421} {
		header := []string{"Host", host, "Origin", "http://" + host, "Sec-Fetch-Site", "same-origin"}
		if got, body := do(t, "POST", url+"/api/v1/nodes/a/drain", header...); got != want {
			t.Errorf("POST to %s: %d %s, want %d", host, got, body, want)
		}
		if got, _ := do(t, "GET", url+"/api/v1/members", header...); (got == 200) != (want == 202) {
			t.Errorf("GET with Host %s = %d, want success: %t", host, got, want == 202)
		}
	}
}

// Streams are closed when their token is revoked.
func TestStreams_CloseOnTokenRevocation(t *testing.T) {
	t.Run("loopback", func(t *testing.T) { withdrawToken(t, func(l net.Listener) net.Listener { return l }) })
	t.Run("beyond", func(t *testing.T) { withdrawToken(t, func(l net.Listener) net.Listener { return beyond{l} }) })
}

func withdrawToken(t *testing.T, wrap func(net.Listener) net.Listener) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	var withdrawn atomic.Bool
	start(t, &fake{ready: true}, func(o *Options) {
		o.Listener, o.Who = wrap(ln), func(token string) (Bearer, bool) {
			b, ok := crew(token)
			return b, ok && !withdrawn.Load()
		}
	})

	var bodies []io.ReadCloser
	for _, path := range []string{"events", "stats"} {
		req, err := http.NewRequest("GET", "http://"+ln.Addr().String()+"/api/v1/"+path+"/stream", nil)
		if err != nil {
			t.Fatal(err)
		}
		req.Header.Set("Authorization", "Bearer watch")
		res, err := client.Do(req)
		if err != nil || res.StatusCode != 200 {
			t.Fatalf("GET %s/stream = %v, %v, want 200", path, res, err)
		}
		defer res.Body.Close()
		bodies = append(bodies, res.Body)
	}

	withdrawn.Store(true)
	for _, b := range bodies {
		if _, err := io.Copy(io.Discard, b); err != nil { // the client's timeout bounds this read
			t.Errorf("reading the stream after revocation = %v, want a clean EOF", err)
		}
	}
}

// Authorized requests that hang must not starve health checks of connection slots.
func TestSlowRequests(t *testing.T) {
	f := &stalled{fake: &fake{ready: true}, entered: make(chan struct{})}
	url := start(t, f.fake, func(o *Options) { o.Source = f })
	for range maxConnsPerAddr {
		c, err := net.Dial("tcp", strings.TrimPrefix(url, "http://"))
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		fmt.Fprint(c, "GET /api/v1/members HTTP/1.1\r\nHost: localhost\r\n\r\n")
		<-f.entered
	}

	if status, body := do(t, "GET", url+"/readyz"); status != 200 {
		t.Errorf("GET /readyz = %d %s, want 200", status, body)
	}
}

// stalled is a Source whose Members blocks until the request is canceled.
type stalled struct {
	*fake
	entered chan struct{}
}

func (s *stalled) Members(ctx context.Context) []Member {
	s.entered <- struct{}{}
	<-ctx.Done()
	return nil
}

// The command line may contain the password of the database.
func TestPprof_HidesCommandLine(t *testing.T) {
	if status, body := do(t, "GET", start(t, &fake{}, nil)+"/debug/pprof/cmdline"); status != 404 {
		t.Errorf("GET /debug/pprof/cmdline = %d %s, want 404", status, body)
	}
}
