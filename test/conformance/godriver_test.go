package conformance

import (
	"bufio"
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
	"gamed/internal/entity/part"
	"gamed/protocol"
)

// goDriver runs the driver of the Go client inside the test.
func goDriver(t *testing.T) *Driver {
	t.Helper()
	commands, in := io.Pipe()
	reports, out := io.Pipe()
	d := &goClients{out: out, clients: map[string]*goClient{}}
	go func() {
		defer out.Close()
		for lines := bufio.NewReader(commands); ; {
			line, err := lines.ReadBytes('\n')
			if err != nil {
				return
			}
			d.command(line)
		}
	}()
	driver := NewDriver(in, reports, func() error { return nil })
	t.Cleanup(func() { driver.Close() })
	return driver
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
	rooms  []string       // joined rooms; guarded by goClients.mu
}

func (d *goClients) report(what ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for i := range what {
		if p, ok := what[i].(part.Payload); ok {
			text, err := protocol.AppendJSON(nil, p)
			if err != nil {
				text = fmt.Appendf(nil, "%q", err)
			}
			what[i] = json.RawMessage(text)
		}
	}
	fmt.Fprintln(d.out, encode(what))
}

func (d *goClients) command(line []byte) {
	var c []json.RawMessage
	var name, verb string
	if err := errors.Join(json.Unmarshal(line, &c), json.Unmarshal(c[0], &name), json.Unmarshal(c[1], &verb)); err != nil {
		panic(err)
	}
	text := func(i int) (s string) {
		if err := json.Unmarshal(c[i], &s); err != nil {
			panic(err)
		}
		return s
	}
	if verb == "connect" {
		g := &goClient{goClients: d, name: name, dialed: make(chan struct{})}
		d.clients[name] = g
		g.connect(c[2])
		return
	}
	g := d.clients[name]
	switch verb {
	case "call":
		payload, err := protocol.AppendFromJSON(nil, c[5])
		if err != nil {
			panic(err)
		}
		g.answer(c[2], text(3), text(4), payload)
	case "join":
		g.answer(c[2], text(3), "join", part.EmptyMap)
	case "clock":
		<-g.dialed
		g.report(name, "clock", math.Round(time.Until(g.c.ServerTime()).Seconds()))
	case "close":
		go func() {
			<-g.dialed
			if g.c != nil {
				_ = g.c.Close()
			}
		}()
	}
}

func (g *goClient) connect(options json.RawMessage) {
	var o struct {
		Addresses, Tokens []string
		Name, Session     string
	}
	if err := json.Unmarshal(options, &o); err != nil {
		panic(err)
	}
	opt := client.Options{Name: o.Name, Resume: o.Session == "last"}
	if tokens := o.Tokens; len(tokens) > 0 {
		opt.Tokens = func(context.Context) (string, error) {
			token := tokens[0]
			if len(tokens) > 1 {
				tokens = tokens[1:]
			}
			return token, nil
		}
	}
	opt.OnPush = func(p client.Push) {
		// Pushes come in callbacks, and the answer to join comes in the call. This app waits for the answer to join before it looks at
		// the pushes.
		for joining := true; joining && p.Topic != ""; time.Sleep(time.Millisecond) {
			g.mu.Lock()
			joining = !slices.Contains(g.rooms, p.Topic)
			g.mu.Unlock()
		}
		if p.Event == "state" {
			g.report(g.name, "state", p.Topic, p.Payload)
		} else {
			g.report(g.name, "push", p.Topic, p.Event, p.Payload)
		}
	}
	opt.OnConnect = func(c client.Connected) {
		g.report(g.name, "connected", map[string]any{"resumed": c.Resumed, "node": c.Node})
	}
	opt.OnDisconnect = func(err error) {
		if goaway, ok := errors.AsType[*client.GoawayError](err); ok && goaway.Final() {
			g.report(g.name, "lost", string(goaway.Code))
		} else {
			g.report(g.name, "reconnecting")
		}
	}
	go func() {
		defer close(g.dialed)
		c, err := client.Dial(context.Background(), o.Addresses, opt)
		if goaway, ok := errors.AsType[*client.GoawayError](err); ok { // the server refused the client before the first WELCOME
			g.report(g.name, "lost", string(goaway.Code))
		}
		g.c = c
	}()
}

// answer waits for the outcomes of calls in the background, but starts the calls in their order.
func (g *goClient) answer(number json.RawMessage, topic, event string, payload part.Payload) {
	<-g.dialed
	if g.c == nil {
		return
	}
	go func() {
		p, err := g.c.Call(context.Background(), topic, event, payload)
		if err != nil {
			code := "closed"
			if server, ok := errors.AsType[*client.Error](err); ok {
				code = string(server.Code)
			} else if errors.Is(err, client.ErrSessionLost) {
				code = "session_lost"
			}
			g.report(g.name, "reply", number, code)
			return
		}
		if event == "join" {
			g.report(g.name, "state", topic, p)
			g.mu.Lock()
			g.rooms = append(g.rooms, topic)
			g.mu.Unlock()
		}
		g.report(g.name, "reply", number, "ok", p)
	}()
	time.Sleep(time.Millisecond) // the client numbers calls in the order in which they start
}
