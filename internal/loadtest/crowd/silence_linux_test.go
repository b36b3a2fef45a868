package crowd

import (
	"net"
	"testing"
	"time"

	"gamed/internal/testkit"
)

func TestSocketLag_PushCountsFromArrival(t *testing.T) {
	const delay, kernelTick = 100 * time.Millisecond, 10 * time.Millisecond
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	defer listener.Close()
	player, err := net.Dial("tcp", listener.Addr().String())
	testkit.Must(t, err)
	defer player.Close()
	server, err := listener.Accept()
	testkit.Must(t, err)
	defer server.Close()

	var lag SocketLag
	lag.recordDial(player)
	for range 2 { // the wait for the first push makes the server late with the second
		sentAt := time.Now()
		_, err = server.Write([]byte{1})
		testkit.Must(t, err)
		_, err = player.Read(make([]byte, 1))
		testkit.Must(t, err)

		if got, limit := lag.OfPush(time.Now()), time.Since(sentAt)+5*kernelTick; got > limit {
			t.Errorf("OfPush = %v, want at most %v: it includes time before the server's write", got, limit)
		}
		testkit.Await(t, "the lag grows while the push waits", func() bool { return lag.OfPush(time.Now()) >= delay })
	}
}
