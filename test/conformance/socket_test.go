//go:build integration

package conformance

import (
	"bufio"
	"bytes"
	"fmt"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/gobwas/ws"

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

// The server writes its response and a GOAWAY in one piece.
func TestSocket_ChecksTheUpgrade(t *testing.T) {
	t.Parallel()
	for _, lib := range libraries() {
		if !slices.Contains([]string{"js", "csharp", "python"}, lib.name) {
			continue
		}
		for want, acceptPrefix := range map[string]string{"banned": "", "Sec-WebSocket-Accept": "wrong"} {
			app, conn := dialRawServer(t, lib, "ws://")
			var response bytes.Buffer
			_, err := ws.Upgrade(duplex{bufio.NewReader(conn), &response})
			testkit.Must(t, err)
			testkit.Must(t, ws.WriteFrame(&response, ws.NewTextFrame([]byte(`[8,{"code":"banned","reason":"","retry_ms":-1}]`))))
			_, err = io.WriteString(conn, strings.Replace(response.String(), "Accept: ", "Accept: "+acceptPrefix, 1))
			testkit.Must(t, err)

			select {
			case report := <-app.Reports():
				if !strings.Contains(fmt.Sprint(report), want) {
					t.Errorf("%s reports %v, want %s", lib.name, report, want)
				}
			case <-time.After(testkit.Timeout):
				t.Errorf("%s reports nothing, want %s", lib.name, want)
			}
		}
	}
}
