//go:build integration

package conformance

import (
	"bufio"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/internal/testkit"
)

// addresses says how a connection to each form of address begins. HOST stands for the host and port of a listener, PORT for its port.
var addresses = []struct {
	address string
	isGuest bool
	only    []string // the libraries that know this form; nil: all
	want    string
}{
	{address: "HOST", want: "TCP"},
	{address: "tcp://HOST", want: "TCP"},
	{address: "tls://HOST", want: "TLS"},
	{address: "TLS://HOST", want: "TLS"},
	{address: "wss://HOST/game", want: "TLS"},
	{address: "WSS://HOST", want: "TLS"},
	{address: "https://HOST", want: "TLS"},
	{address: "Https://HOST/game/#top", want: "TLS"},
	{address: "https://HOST/game", isGuest: true, want: "TLS"},
	{address: "ws://HOST/game", want: "GET /game"},
	{address: "http://HOST", want: "GET /"},
	{address: "http://HOST/game?a=b#top", want: "GET /game?a=b"},
	{address: "http://HOST/game/", isGuest: true, want: "POST /game/guest"},
	{address: ":PORT", only: []string{"go", "python"}, want: "TCP"},
	{address: "tcp://:PORT", only: []string{"go", "python"}, want: "TCP"},
	{address: "HOST/game", want: "invalid"},
	{address: "localhost/game", want: "invalid"},
	{address: "https//HOST/game", want: "invalid"},
	{address: "htps://HOST", want: "invalid"},
	{address: "ssl://HOST", want: "invalid"},
	{address: "web+tls://HOST", want: "invalid"},
	{address: "https:/HOST", want: "invalid"},
	{address: "://HOST", want: "invalid"},
	{address: "https://", want: "invalid"},
	{address: "https://localhost:70000", want: "invalid"},
}

// checkAddresses runs the table with one library. The listeners stay open until the suite ends, because a client may still dial them.
func checkAddresses(t, suite *testing.T, lib library, driver *Driver) {
	for i, c := range addresses {
		if c.only != nil && !slices.Contains(c.only, lib.name) {
			continue
		}

		l, err := net.Listen("tcp", "127.0.0.1:0")
		testkit.Must(t, err)
		suite.Cleanup(func() { l.Close() })
		opened := make(chan string, 1)
		go func() { opened <- readOpening(l) }()

		_, port, _ := net.SplitHostPort(l.Addr().String())
		addr := strings.NewReplacer("HOST", l.Addr().String(), "PORT", port).Replace(c.address)
		options := map[string]any{"addresses": []any{addr}, "guest": c.isGuest}
		if !c.isGuest {
			options["tokens"] = []any{"secret"}
		}
		app := driver.Client(fmt.Sprint("address-", i))
		testkit.Must(t, app.Do([]any{"connect", options}))

		got := "nothing"
		select {
		case got = <-opened:
			testkit.Must(t, app.Do([]any{"close"}))
		case report := <-app.Reports():
			got, _, _ = strings.Cut(fmt.Sprintln(report...), " ")
		case <-time.After(testkit.Timeout):
		}

		if c.want == "TCP" && lib.name == "browser" {
			c.want = "GET /"
		}
		if got != c.want {
			t.Errorf("%s (guest: %v): got %s, want %s", c.address, c.isGuest, got, c.want)
		}
	}
}

// readOpening describes the first bytes that a client sends.
func readOpening(l net.Listener) string {
	conn, err := l.Accept()
	if err != nil {
		return err.Error()
	}
	defer conn.Close()

	const tlsHandshake = 0x16
	r := bufio.NewReader(conn)
	switch first, err := r.Peek(1); {
	case err != nil:
		return readOpening(l)
	case first[0] == tlsHandshake:
		return "TLS"
	case first[0] != 'G' && first[0] != 'P':
		return "TCP"
	}
	line, _ := r.ReadString('\n')
	request, _, _ := strings.Cut(line, " HTTP/")
	return request
}
