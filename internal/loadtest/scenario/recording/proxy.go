package recording

import (
	"bufio"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"strconv"
	"sync"
	"time"

	"gamed/protocol"
)

// maxFrame is the longest frame that is recorded, in bytes. A longer one ends the connection.
const maxFrame = 1 << 20

// recorder writes the calls of all connections.
type recorder struct {
	mu    sync.Mutex // guards the fields below
	out   *json.Encoder
	began time.Time // of the first call
}

// Record proxies the listener's connections to a node and writes their calls to out. Each connection is one session. It understands JSON
// lines and binary frames over plain TCP, and closes other connections. HELLO is not written, so the file has no tokens.
//
// Record returns nil when ctx ends. It returns an error when the node cannot be reached or out fails. It closes the listener.
func Record(ctx context.Context, l net.Listener, node string, out io.Writer) error {
	r := &recorder{out: json.NewEncoder(out)}
	var all sync.WaitGroup
	defer all.Wait()

	running, fail := context.WithCancelCause(ctx)
	context.AfterFunc(running, func() { l.Close() })
	for n := 1; ; n++ {
		conn, err := l.Accept()
		if err != nil {
			fail(err)
			if ctx.Err() != nil {
				return nil
			}
			return context.Cause(running)
		}
		all.Go(func() {
			if err := r.proxyAndRecord(running, conn, node, strconv.Itoa(n)); err != nil {
				fail(err)
			}
		})
	}
}

// proxyAndRecord connects a client with the node until one of them hangs up. The node's timeouts end a silent connection.
func (r *recorder) proxyAndRecord(ctx context.Context, client net.Conn, nodeAddr, session string) error {
	defer client.Close()

	server, err := (&net.Dialer{Timeout: 5 * time.Second}).DialContext(ctx, "tcp", nodeAddr)
	if err != nil {
		return err
	}
	defer server.Close()
	defer context.AfterFunc(ctx, func() { client.Close(); server.Close() })()

	go func() {
		_, _ = io.Copy(client, server) // the client sees that its connection ends
		client.Close()
	}()
	frames := bufio.NewScanner(io.TeeReader(client, server))
	frames.Buffer(nil, maxFrame)
	frames.Split(splitFrameAsJSON)

	for frames.Scan() {
		var kind, ref float64
		c := Call{Session: session}
		if json.Unmarshal(frames.Bytes(), &[]any{&kind, &ref, &c.Topic, &c.Event, &c.Payload}) != nil ||
			kind != float64(protocol.KindCall) {
			continue
		}
		c.Cast = ref == 0
		if err := r.writeCall(c); err != nil {
			return fmt.Errorf("write the recording: %w", err)
		}
	}
	return nil
}

// splitFrameAsJSON is a bufio.SplitFunc for a client's frames in both dialects.
func splitFrameAsJSON(data []byte, atEOF bool) (int, []byte, error) {
	switch {
	case len(data) < protocol.LengthSize:
		return 0, nil, nil
	case data[0] == 'G' || data[0] == 0x16:
		return 0, nil, errors.New("WebSocket and TLS cannot be recorded")
	case data[0] != 0:
		return bufio.ScanLines(data, atEOF)
	}

	end := protocol.LengthSize + int(binary.BigEndian.Uint32(data))
	if len(data) < end {
		return 0, nil, nil
	}

	line, err := protocol.FrameToJSON(nil, data[protocol.LengthSize:end])
	return end, line, err
}

func (r *recorder) writeCall(c Call) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.began.IsZero() {
		r.began = time.Now()
	}
	c.AtMS = float64(time.Since(r.began).Milliseconds())
	return r.out.Encode(c)
}
