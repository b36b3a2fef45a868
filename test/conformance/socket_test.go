//go:build integration

package conformance

import (
	"net"
	"testing"
	"time"

	"gamed/internal/testkit"
)

// dialRawServer lets a library connect to a server that the test plays byte by byte.
func dialRawServer(t *testing.T, lib library, scheme string) (*Client, net.Conn) {
	t.Helper()
	listener, err := net.ListenTCP("tcp", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	testkit.Must(t, err)
	defer listener.Close()

	app := lib.start(t).Client("app")
	options := map[string]any{"addresses": []any{scheme + listener.Addr().String()}, "name": "ann", "errors": true}
	testkit.Must(t, app.Do([]any{"connect", options}))
	testkit.Must(t, listener.SetDeadline(time.Now().Add(testkit.Timeout)))
	conn, err := listener.Accept()
	testkit.Must(t, err)
	t.Cleanup(func() { _ = conn.Close() })
	testkit.Must(t, conn.SetDeadline(time.Now().Add(testkit.Timeout)))
	return app, conn
}

func TestSocket_NodeClosesWithoutTheServer(t *testing.T) {
	t.Parallel()
	for _, lib := range libraries() {
		if lib.name != "js" {
			continue
		}
		app, conn := dialRawServer(t, lib, "")
		_, err := conn.Read(make([]byte, 1))
		testkit.Must(t, err)
		testkit.Must(t, app.Do([]any{"close"}))
		testkit.Must(t, conn.SetDeadline(time.Time{}))
		testkit.Await(t, "a reset from the client", func() bool {
			_, err := conn.Write([]byte{0})
			return err != nil
		})
	}
}
