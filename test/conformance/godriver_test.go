//go:build integration

package conformance

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"slices"
	"sync"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/internal/wire/delta"
	"gamed/protocol/payload"
)

// goDriver runs the driver of the Go client inside the test.
func goDriver(t *testing.T) *Driver {
	t.Helper()
	commands, in := io.Pipe()
	reports, out := io.Pipe()
	go func() {
		defer out.Close()
		runGoDriver(commands, out)
	}()

	driver := NewDriver(in, reports, func() error { return nil })
	t.Cleanup(func() { driver.Close() })
	return driver
}

// runGoDriver runs commands until they end.
func runGoDriver(commands io.Reader, reports io.Writer) {
	d := &goClients{out: reports, clients: map[string]*goClient{}}
	for lines := bufio.NewReader(commands); ; {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			break
		}
		d.command(line)
	}
	for _, g := range d.clients {
		g.run(command{json.RawMessage(`"close"`)})
	}
}

// goClients is the driver of the Go client. It does what driver.js does for JavaScript.
type goClients struct {
	mu      sync.Mutex // guards the fields below
	out     io.Writer
	clients map[string]*goClient
}

type goClient struct {
	*goClients
	name   string
	dialed chan struct{}  // closed when Dial has returned
	c      *client.Client // nil if Dial failed; read it only after dialed is closed

	// goClients.mu guards these.
	rooms      []string             // topics whose join has been reported
	isOutdated map[string]bool      // since its last join, the topic was left or has pushed its state
	planned    map[string][]command // by report kind: the commands to run inside the next callback of that kind
}

// command is a verb and its arguments.
type command []json.RawMessage

func argument[T any](c command, i int) (v T) {
	if i < len(c) {
		if err := json.Unmarshal(c[i], &v); err != nil {
			panic(err)
		}
	}
	return v
}

// payload returns argument i as msgpack, or nil if there is none.
func (c command) payload(i int) any {
	if i >= len(c) {
		return nil
	}
	b, err := wire.AppendFromJSON(nil, c[i])
	if err != nil {
		var floats any // an integer beyond 64 bits
		_ = json.Unmarshal(c[i], &floats)
		return floats
	}
	return client.Payload(b)
}

func (d *goClients) report(what ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()

	for i := range what {
		if p, ok := what[i].(client.Payload); ok {
			text, err := wire.AppendJSON(nil, p)
			if err != nil {
				text = fmt.Appendf(nil, "%q", err)
			}
			what[i] = json.RawMessage(text)
		}
	}
	fmt.Fprintln(d.out, encode(what))
}

func (d *goClients) command(line []byte) {
	var c command
	if err := json.Unmarshal(line, &c); err != nil {
		panic(err)
	}
	name := argument[string](c, 0)
	if d.clients[name] == nil {
		d.clients[name] = &goClient{goClients: d, name: name, dialed: make(chan struct{}),
			isOutdated: map[string]bool{}, planned: map[string][]command{}}
	}
	d.clients[name].run(c[1:])
}

func (g *goClient) run(c command) {
	switch verb := argument[string](c, 0); verb {
	case "connect":
		g.connect(c)
	case "call":
		g.answer(c[1], argument[string](c, 2), argument[string](c, 3), c.payload(4))
	case "join":
		g.answer(c[1], argument[string](c, 2), "join", c.payload(3))
	case "cast":
		<-g.dialed
		_ = g.c.Cast(argument[string](c, 1), argument[string](c, 2), c.payload(3)) // the transcript sees whether it was sent
	case "link":
		go g.reportOutcome(c[1], func(ctx context.Context) error {
			return g.c.Link(ctx, func(context.Context) (string, error) { return argument[string](c, 2), nil })
		})
	case "erase":
		go g.reportOutcome(c[1], func(ctx context.Context) error { return g.c.Erase(ctx) })
	case "clock":
		<-g.dialed
		g.report(g.name, "clock", math.Round(time.Until(g.c.ServerTime()).Seconds()))
	case "reconnect":
		<-g.dialed
		g.c.Reconnect()
	case "close":
		go func() {
			<-g.dialed
			if g.c != nil {
				_ = g.c.Close()
			}
		}()
	case "inside":
		g.mu.Lock()
		for i := 2; i < len(c); i++ {
			g.planned[argument[string](c, 1)] = append(g.planned[argument[string](c, 1)], argument[command](c, i))
		}
		g.mu.Unlock()
		g.report(g.name, "planned")
	case "throw":
		panic("the transcript makes this callback fail")
	case "block":
		time.Sleep(time.Duration(argument[int](c, 1)) * time.Millisecond)
	}
}

func (g *goClient) reportOutcome(number json.RawMessage, request func(context.Context) error) {
	<-g.dialed
	code := "ok"
	if err := request(context.Background()); err != nil {
		code = codeOf(err)
	}
	g.report(g.name, "reply", number, code)
}

// see reports what a callback got, and runs the commands that are planned for it.
func (g *goClient) see(kind string, what ...any) {
	g.mu.Lock()
	steps := g.planned[kind]
	delete(g.planned, kind)
	g.mu.Unlock()
	g.report(append([]any{g.name, kind}, what...)...)
	for _, step := range steps {
		g.run(step)
	}
}

func (g *goClient) connect(c command) {
	o := argument[struct {
		Addresses     []string
		Tokens        []*string
		Name, Session string
		Guest, Errors bool
		Timeout       float64
	}](c, 1)

	opt := client.Options{Name: o.Name, Guest: o.Guest, Resume: o.Session == "last"}
	opt.CallTimeout = time.Duration(o.Timeout * float64(time.Second))
	if tokens := o.Tokens; len(tokens) > 0 {
		opt.Tokens = func(context.Context) (string, error) {
			token := tokens[0]
			if len(tokens) > 1 {
				tokens = tokens[1:]
			}
			if token == nil {
				return "", errors.New("the login service is down")
			}
			return *token, nil
		}
	}

	opt.OnPush = g.pushed
	opt.OnSync = g.synced
	opt.OnConnect = func(c client.Connected) { g.see("connected", map[string]any{"resumed": c.Resumed, "node": c.Node}) }
	opt.OnTopicLost = func(lost client.TopicLost) { g.see("left", lost.Topic, cmp.Or(lost.Reason, codeOf(lost.Err))) }

	opt.OnError = func(err error) {
		if o.Errors && !errors.Is(err, client.ErrPanic) {
			g.see("error", err.Error())
		}
	}

	opt.OnDisconnect = func(err error) {
		if goaway, ok := errors.AsType[*client.GoawayError](err); !ok || !goaway.Final() {
			g.see("reconnecting")
		}
	}

	go func() {
		c, err := client.Dial(context.Background(), o.Addresses, opt)
		g.c = c
		close(g.dialed)
		if err == nil {
			<-c.Done()
			err = c.Err()
		}
		if goaway, ok := errors.AsType[*client.GoawayError](err); ok {
			g.see("lost", string(goaway.Code))
		} else if c == nil && !errors.Is(err, context.DeadlineExceeded) {
			g.see("invalid", err.Error())
		}
	}()
}

// pushed reports a push. Pushes arrive in callbacks, while the call returns the reply to join. This app waits for the reply to its first
// join before it handles the pushes.
func (g *goClient) pushed(p client.Push) {
	if fields := p.Payload.Fields(); fields.Has(delta.Marker) || p.Event == delta.Event && fields.Has("changes") {
		return // synced reports them
	}

	if p.Event == "state" {
		g.mu.Lock()
		g.isOutdated[p.Topic] = true
		g.rooms = append(g.rooms, p.Topic)
		g.mu.Unlock()
		g.see("state", p.Topic, p.Payload)
		return
	}

	for joining := true; joining && p.Topic != ""; time.Sleep(time.Millisecond) {
		g.mu.Lock()
		joining = !slices.Contains(g.rooms, p.Topic)
		g.mu.Unlock()
	}
	g.see("push", p.Topic, p.Event, p.Payload)
}

func (g *goClient) synced(s client.Sync) {
	if len(s.Changes[0]) == 0 {
		g.see("state", s.Topic, s.State)
	}
	push := part.NewMap().Raw("state", part.Payload(s.State)).Raw("changes", part.PayloadOf(s.Changes))
	g.see("push", s.Topic, "sync", payload.Encode(push))
}

// answer starts a call, and reports its outcome in the background.
func (g *goClient) answer(number json.RawMessage, topic, event string, payload any) {
	<-g.dialed
	if g.c == nil {
		return
	}

	if event == "join" || event == "leave" {
		g.mu.Lock()
		g.isOutdated[topic] = event == "leave"
		g.mu.Unlock()
	}

	call := g.c.Start(context.Background(), topic, event, payload)
	go func() {
		p, err := call.Wait()
		if err != nil {
			g.report(g.name, "reply", number, codeOf(err))
			return
		}

		g.mu.Lock()
		isState := event == "join" && !g.isOutdated[topic]
		g.mu.Unlock()

		if isState {
			if fields := p.Fields(); fields.Has(delta.Marker) {
				p, _ = g.c.State(context.Background(), topic) // without a state the transcript fails
			} else {
				g.report(g.name, "state", topic, p)
			}
			g.mu.Lock()
			g.rooms = append(g.rooms, topic)
			g.mu.Unlock()
		}
		g.report(g.name, "reply", number, "ok", p)
	}()
}

// codeOf returns the code that the other libraries use for an error.
func codeOf(err error) string {
	switch server, isServer := errors.AsType[*client.Error](err); {
	case isServer:
		return string(server.Code)
	case errors.Is(err, client.ErrSessionLost):
		return "session_lost"
	case errors.Is(err, context.DeadlineExceeded):
		return "timeout"
	}
	return "closed"
}
