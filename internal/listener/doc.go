// Package listener implements the player port: it accepts players' connections, validates all client input, and writes the replies. No
// other package touches a player's socket. The usual sequence of calls:
//
//	o := listener.DefaultOptions()
//	o.Addr = ":7300"
//	s, err := listener.New(o, handler)                       // binds the port
//	go s.Run(ctx)                                            // accepts until ctx ends
//	…                                                        // handler.Hello(c, h) is called; it answers with c.Welcome(frame)
//	…                                                        // handler.Frames(c, batch) is called; it answers with c.Send(frames)
//	err = s.Shutdown(ctx, protocol.CodeDraining, "…", retry) // sends GOAWAY to everybody and waits until they are gone
//
// # Promises
//
// Input: the [Handler] gets the frames of one connection in the order in which they were sent, from one goroutine at a time. Each frame is
// complete and validated (wire.CheckFrame). All complete frames of one read arrive as one batch.
//
// Output: frames are written in the order of the Send calls. Frames that are sent before WELCOME are queued and sent after it. [Conn.Send]
// never blocks. It writes what the kernel accepts and puts the rest into the connection's send queue. The send queue is bounded in bytes
// and time; a client that exceeds a bound is closed (slow_consumer). Only marked pushes ([Conn.Push]) may be dropped from the send queue,
// or replaced by a newer push. After [Conn.Interleave] only the frames of one topic keep their order.
//
// A slow or hostile client hurts only itself. Every length is checked before memory is allocated for it. Every wait for the client has a
// deadline: the whole HELLO, one frame, idle time, blocked writes. Between HELLO and WELCOME, the handler's timeout takes their place.
// Every count has a limit. A connection closes exactly once, with a [Reason]. If the client can still read, it gets GOAWAY first, and a
// moment to read it before the socket closes.
//
// # Goroutines
//
// One goroutine accepts connections. One is the clock: it keeps the time for all connections and checks their deadlines, which are in a
// timer wheel. When many are due, as heartbeats are after a broadcast, it divides them among all processors.
//
// Every connection has one reader, the goroutine that runs [Conn.serveOnce]. On Linux (amd64, arm64) the reader is a poll loop that serves
// thousands of connections. On other systems each connection has its own goroutine, and a second one while the socket is blocked. A TLS
// handshake has a goroutine from its turn in a [workQueue] until the handshake ends. A plain HTTP request has the goroutines
// of net/http and one that passes the input to them; see http.go.
//
// Only the reader reads, ends the connection and closes its socket; all other goroutines only wake it. The reason: when a descriptor is
// closed, the kernel gives its number to the next socket. A writer that did not notice would then write one player's data to another
// player. So only one goroutine closes, and writers check the phase under Conn.mu first.
//
// An idle connection holds no buffer. In a poll loop it is one object of 320 bytes.
//
// # Files
//
// [Conn] handles bytes; the sockets are behind the transport interface. The dialects (binary, JSON, words, WebSocket) differ only in how
// bytes become binary frames and back: input.go, words.go, websocket.go. lifecycle.go implements a connection's life cycle, which its
// reader drives. It is the same for both transports, and all tests run with both. Package wordmode parses and formats words, and package
// routes serves plain HTTP requests.
package listener
