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

// TestIdleCrowd: many connections send nothing, or only requests that need no token. They use only a limited number of file descriptors.
// Meanwhile health checks are answered, and the stream of somebody with a token continues.
func TestIdleCrowd(t *testing.T) {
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
				t.Fatalf("a probe among %d idle connections: %d %s", i, status, body)
			}
		}
	}

	await(t, "exactly as many connections as one address may have", func() bool {
		dial() // the server may have given back the slot of the last request only now
		_, body := do(t, "GET", url+"/metrics", "Authorization", "Bearer watch")
		return strings.Contains(body, fmt.Sprintf("gamed_admin_connections %d\n", maxConnsPerAddr))
	})

	f.add("node_joined")
	for {
		line, err := stream.ReadString('\n')
		if err != nil {
			t.Fatalf("the stream ended: %v", err)
		}
		if strings.Contains(line, "node_joined") {
			break
		}
	}
}

// TestRebinding: without tokens, the port refuses every Host name that a stranger can own, whatever address it listens on.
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
			t.Errorf("GET from %s: %d", host, got)
		}
	}
}

// TestWithdrawnToken: streams end when their token is removed.
func TestWithdrawnToken(t *testing.T) {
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
			t.Fatal(res, err)
		}
		defer res.Body.Close()
		bodies = append(bodies, res.Body)
	}

	withdrawn.Store(true)
	for _, b := range bodies {
		if _, err := io.Copy(io.Discard, b); err != nil { // client has a timeout, so this ends
			t.Errorf("the stream did not end: %v", err)
		}
	}
}

// TestSlowRequests: requests that are allowed but never end cannot take the slots of health checks.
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
		t.Errorf("a probe: %d %s", status, body)
	}
}

// stalled is a Source whose Members answers only when the request has ended.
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
func TestCommandLineIsNotShown(t *testing.T) {
	if status, body := do(t, "GET", start(t, &fake{}, nil)+"/debug/pprof/cmdline"); status != 404 {
		t.Errorf("%d %s", status, body)
	}
}
