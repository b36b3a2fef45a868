//go:build integration

package conformance

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

// stepTimeout limits each step. The longest wait in a transcript is 5 s: until a client times out on a silent server.
const stepTimeout = 10 * time.Second

// App is the client library under test. README.md lists its commands and reports.
type App interface {
	// Do sends the app a command.
	Do(command []any) error
	// Reports returns what the app saw, in order. The channel is closed when the app has exited.
	Reports() <-chan []any
}

// Server is a scripted server with two addresses, A and B. It plays one transcript at a time.
type Server struct {
	listeners []net.Listener
	conns     chan *conn
	guests    atomic.Int64
	isSlow    atomic.Bool // see admitGuest
}

// Dialect is the way in which a client talks to the server.
type Dialect struct {
	Prefix  string // address prefix: "" for TCP, or "ws://"
	Msgpack bool   // connect gets the option msgpack
}

// listenCount gives servers different addresses, so that none gets the port of one that refuses connections.
var listenCount atomic.Int64

// Listen opens the server on two free loopback ports.
func Listen() (*Server, error) {
	s := &Server{conns: make(chan *conn, 64)}
	for _, name := range []string{"A", "B"} {
		// On 127.0.0.1 the port may have belonged to another test's server, whose clients still dial it.
		l, err := net.Listen("tcp", fmt.Sprintf("127.0.73.%d:0", 1+listenCount.Add(1)%250))
		if err != nil { // macOS has only one loopback address
			l, err = net.Listen("tcp", "127.0.0.1:0")
		}
		if err != nil {
			s.Close()
			return nil, err
		}

		s.listeners = append(s.listeners, l)
		go func() {
			for {
				raw, err := l.Accept()
				if err != nil {
					return
				}
				go s.serve(raw, name)
			}
		}()
	}
	return s, nil
}

// Close closes the two addresses. Open connections stay until their play has ended.
func (s *Server) Close() {
	for _, l := range s.listeners {
		l.Close()
	}
}

// play is the state of one transcript while it is played.
type play struct {
	*Server
	app     App
	dialect Dialect
	limits  map[string]any // the limits in the last WELCOME
	names   names
	conn    *conn          // the current connection; nil before the first HELLO
	opened  []*conn        // all connections, which are closed at the end
	hello   map[string]any // the last HELLO
	acted   time.Time      // when the last active step began; "quiet" is measured from here
	within  time.Duration  // timeout of the next step; 0 means stepTimeout
	attempt int64          // attempt number in the last HELLO
	reports [][]any        // reports that no "see" has asked for yet
}

// Play plays a transcript. The error names the line that failed, the expected value and the actual one.
func (s *Server) Play(ctx context.Context, script Script, app App, dialect Dialect) error {
	p := &play{Server: s, app: app, dialect: dialect, names: names{}}
	p.names["$big"], p.names["$heavy"] = strings.Repeat("x", 70_000), strings.Repeat("y", 60_000)
	for i, l := range s.listeners {
		p.names[[]string{"$A", "$B"}[i]] = dialect.Prefix + l.Addr().String()
	}

	defer func() {
		_ = app.Do([]any{"close"})
		for _, c := range p.opened {
			c.raw.Close()
		}
	}()

	for _, step := range script.Steps {
		limit := cmp.Or(p.within, stepTimeout)
		p.within = 0
		if p.conn == nil { // the driver may still be starting, competing with compilers and a browser
			limit = time.Minute
		}
		limited, stop := context.WithTimeout(ctx, limit)
		err := p.step(limited, step)
		stop()
		if err != nil {
			return fmt.Errorf("%s.txt:%d: %s %s: %w", script.Name, step.Line, step.Verb, encode(step.Arg), err)
		}
	}

	// If a reply or push came twice, the second one is left here.
	for _, r := range p.reports {
		return fmt.Errorf("%s.txt: unexpected report from the app: %s", script.Name, encode(r))
	}
	return nil
}

func (p *play) step(ctx context.Context, s Step) error {
	if p.conn == nil && s.Verb != "do" && s.Verb != "C" && s.Verb != "see" && s.Verb != "quiet" {
		return errors.New("there is no connection yet")
	}
	if s.Verb != "quiet" && s.Verb != "end" {
		p.acted = time.Now()
	}

	switch s.Verb {
	case "do":
		command, ok := p.names.fill(s.Arg).([]any)
		if !ok {
			return errors.New("want an array")
		}
		return p.do(command)
	case "see":
		return p.see(ctx, s.Arg.([]any))
	case "C":
		return p.expect(ctx, s.Arg.([]any))
	case "S":
		return p.conn.send(p.names.fill(s.Arg))
	case "welcome":
		return p.welcome(p.names.fill(s.Arg).(map[string]any))
	case "at":
		if p.conn.address != s.Arg {
			return fmt.Errorf("the client is at address %s", p.conn.address)
		}
	case "cut":
		p.conn.cut()
	case "end": // the server sends nothing more, as after a GOAWAY
		p.conn.raw.Close() // after a GOAWAY the client may have closed it already
	case "part": // half of a frame, then the end of the connection
		b, err := p.conn.encode(p.names.fill(s.Arg))
		if err != nil {
			return err
		}
		if err := p.conn.write(b[:len(b)/2]); err != nil {
			return err
		}
		return p.conn.raw.Close() // without a reset, so that the half frame arrives
	case "drip": // several frames, byte by byte
		return p.drip(p.names.fill(s.Arg).([]any))
	case "stream":
		return p.stream(ctx, s.Arg)
	case "garbage":
		return p.conn.write([]byte("HTTP/1.1 400 Bad Request\r\n\r\n"))
	case "many":
		return p.many(ctx, s.Arg)
	case "refuse":
		p.Close()
	case "hang":
		p.conn.hung.Store(true)
	case "within":
		ms, err := s.Arg.(json.Number).Int64()
		p.within = time.Duration(ms) * time.Millisecond
		return err
	case "quiet":
		return p.quiet(ctx, s.Arg)
	}
	return nil
}

// do sends a command to the app. A connect without addresses gets the server's first address.
func (p *play) do(command []any) error {
	if command[0] == "connect" {
		options := command[1].(map[string]any)
		if options["addresses"] == nil {
			options["addresses"] = []any{p.names["$A"]}
		}
		if p.dialect.Msgpack {
			options["msgpack"] = true
		}
	}
	return p.app.Do(command)
}

// expect waits for the client's next frame and compares it. A HELLO comes on a new connection.
func (p *play) expect(ctx context.Context, pattern []any) error {
	if fmt.Sprint(pattern[0]) == kindHello {
		select {
		case p.conn = <-p.conns:
			p.opened = append(p.opened, p.conn)
		case <-ctx.Done():
			return errors.New("timed out waiting for the client to connect")
		}
	}

	select {
	case frame, open := <-p.conn.frames:
		if !open {
			return errEnded
		}
		if !p.names.match(pattern, frame) {
			return fmt.Errorf("the client sent %s", encode(frame))
		}
		if fmt.Sprint(frame[0]) == kindHello {
			return p.hail(frame)
		}
		return nil
	case <-ctx.Done():
		return errors.New("timed out waiting for a frame from the client")
	}
}

// hail stores a HELLO and checks that its attempt number is higher than the last one.
func (p *play) hail(frame []any) error {
	if p.dialect.Msgpack && p.conn.isText {
		return errors.New("the client speaks JSON, not msgpack")
	}

	p.hello, _ = frame[1].(map[string]any)
	if n, ok := p.hello["attempt"].(json.Number); ok {
		attempt, err := n.Int64()
		if err != nil || attempt <= p.attempt {
			return fmt.Errorf("attempt = %s, want more than %d", n, p.attempt)
		}
		p.attempt = attempt
	}
	return nil
}

// welcome sends a WELCOME. The transcript names only the fields that matter.
func (p *play) welcome(with map[string]any) error {
	w := map[string]any{
		"player": "ann", "session": "s1", "node": "n1", "resumed": false, "missed": map[string]any{}, "degraded": false, "heartbeat_ms": 15000,
		"limits": map[string]any{"frame": 65536, "rate": 60, "burst": 120, "outstanding": 64}, "ref": 0, "addrs": []any{}, "session_ms": 60000,
	}
	maps.Copy(w, with)

	p.limits, _ = w["limits"].(map[string]any)
	if ref, ok := p.hello["ref"].(json.Number); ok && w["resumed"] == false {
		if n, err := ref.Int64(); err == nil {
			p.conn.lost.Store(uint64(n))
		}
	}
	return p.conn.send([]any{2, w})
}

// many makes the app start count calls at once, and replies to them. They must arrive in order, within the rate limit of WELCOME.
func (p *play) many(ctx context.Context, count any) error {
	number := func(v any) int {
		n, _ := strconv.Atoi(fmt.Sprint(v))
		return n
	}
	began := time.Now()
	rate := number(p.limits["rate"])
	burst := number(p.limits["burst"])

	for i := range number(count) {
		if err := p.app.Do([]any{"call", 1000 + i, "echo:", fmt.Sprint("e", i), map[string]any{}}); err != nil {
			return err
		}
	}

	for i := range number(count) {
		delete(p.names, "$ref")
		if err := p.expect(ctx, []any{json.Number(kindCall), "$ref", "echo:", fmt.Sprint("e", i)}); err != nil {
			return err
		}
		if took := time.Since(began); took < time.Duration(i+1-burst)*time.Second/time.Duration(rate) {
			return fmt.Errorf("call %d arrived after %v, which exceeds the rate limit", i+1, took)
		}
		if err := p.conn.send([]any{4, p.names["$ref"], "ok", map[string]any{}}); err != nil {
			return err
		}
		if err := p.see(ctx, []any{"reply", json.Number(fmt.Sprint(1000 + i)), "ok"}); err != nil {
			return err
		}
	}
	return nil
}

// drip sends frames in many small pieces, as a bad network may deliver them.
func (p *play) drip(frames []any) error {
	var all []byte
	for _, frame := range frames {
		b, err := p.conn.encode(frame)
		if err != nil {
			return err
		}
		all = append(all, b...)
	}

	if tcp, ok := p.conn.raw.(*net.TCPConn); ok {
		_ = tcp.SetNoDelay(true)
	}

	for len(all) > 0 {
		n := min(3, len(all))
		if err := p.conn.write(all[:n]); err != nil {
			return err
		}
		all = all[n:]
	}
	return nil
}

// stream repeats a frame until the client has sent three PINGs. The server is never silent, and the clock needs at most two.
func (p *play) stream(ctx context.Context, frame any) error {
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()

	for want := p.conn.pings.Load() + 3; p.conn.pings.Load() < want; <-tick.C {
		if ctx.Err() != nil {
			return errors.New("timed out waiting for the client's PINGs")
		}
		if err := p.conn.send(frame); err != nil {
			return err
		}
	}
	return nil
}

// quiet fails when the client connects or sends anything within ms milliseconds. PINGs are allowed.
func (p *play) quiet(ctx context.Context, ms any) error {
	n, err := ms.(json.Number).Int64()
	if err != nil {
		return err
	}

	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()

	for end := p.acted.Add(time.Duration(n) * time.Millisecond); ctx.Err() == nil; <-tick.C {
		// Check the queues first, then read the clock. If this goroutine was delayed, the client may have acted after the quiet time.
		connects := len(p.conns) > 0
		sent := p.conn != nil && len(p.conn.frames) > 0
		switch {
		case time.Now().After(end):
			return nil
		case connects:
			return errors.New("the client connected during the quiet period")
		case sent:
			return fmt.Errorf("the client sent %s", encode(<-p.conn.frames))
		}
	}
	return ctx.Err()
}

// see waits until a report matches the pattern. An app may report replies and pushes in any order, but the pushes of one topic
// must be in order.
func (p *play) see(ctx context.Context, pattern []any) error {
	for {
		for i, r := range p.reports {
			if p.names.match(pattern, r) {
				p.reports = append(p.reports[:i:i], p.reports[i+1:]...)
				return nil
			}
			if ordered(pattern, r) {
				return fmt.Errorf("the app saw %s first", encode(r))
			}
		}

		select {
		case r, open := <-p.app.Reports():
			if !open {
				return errors.New("the app has exited")
			}
			p.reports = append(p.reports, r)
		case <-ctx.Done():
			return fmt.Errorf("timed out waiting for this report; unmatched reports: %s", encode(p.reports))
		}
	}
}

// ordered reports whether the order of two reports matters: both are pushes of one topic, or both are about the connection.
func ordered(a, b []any) bool {
	kind := func(r []any) string {
		switch name := fmt.Sprint(r[0]); name {
		case "push", "state":
			return fmt.Sprint("stream ", r[1])
		case "connected", "reconnecting", "lost":
			return "connection"
		default:
			return name + encode(r) // replies have no order
		}
	}
	return strings.EqualFold(kind(a), kind(b))
}
