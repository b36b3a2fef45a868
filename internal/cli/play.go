package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"gamed/client"
	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

// playTimeout is how long one command of a player may take.
const playTimeout = 10 * time.Second

// lingerTime is how long the program waits for late pushes after the end of the input.
const lingerTime = 300 * time.Millisecond

func newPlay(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "play",
		Short: "Play in the terminal",
		Long: `Logs in as a player and reads commands, one per line: join TOPIC, then the games' commands (help lists them). Pushes are
printed as they arrive. When the connection breaks it reconnects to another node and reports that.
Exits on bye or at the end of the input.`,
		Example: `  gamed play --as ann
  printf 'join chat:lobby\nsay hi\n' | gamed play --addr 10.0.0.1:7300 --as bob`,
		Args: cobra.NoArgs,
	}

	l := AddLogin(cmd, "as", "")
	topic := cmd.Flags().String("join", "", "`TOPIC` to join on start, such as trivia:demo")
	cmd.RunE = e.Interruptible(func(ctx context.Context, _ []string) error {
		if l.name == "" && l.token == "" && l.tokenFile == "" {
			return cmdkit.UsageError(errors.New("a player is required: use --as NAME or --token-file FILE"))
		}
		opt, err := l.Options()
		if err != nil {
			return err
		}
		return play(ctx, e, l.Addrs, opt, *topic)
	})
	return cmd
}

// terminalPlayer is a person at a terminal.
type terminalPlayer struct {
	client *client.Client
	words  map[string]part.TextCommand
	topic  string // the topic that was joined last; only the goroutine that reads commands uses it

	mu           sync.Mutex // guards the fields below
	out          io.Writer
	lastPayloads map[string]part.Payload
}

// play reads commands from the input and prints what comes from the server, until the input ends.
func play(ctx context.Context, e *Env, addrs []string, opt client.Options, topic string) error {
	p := &terminalPlayer{out: e.Stdout, words: map[string]part.TextCommand{}, lastPayloads: map[string]part.Payload{}}
	for _, g := range e.Games {
		for _, w := range g.TextCommands {
			p.words[w.Name] = w
		}
	}

	first := true
	opt.OnPush = func(n client.Push) {
		p.rememberLastPayload("push", n.Topic, n.Event, part.Payload(n.Payload))
		p.printLine("%s", e.DescribePush(n.Topic, n.Event, n.Payload))
	}
	opt.OnDisconnect = func(err error) { p.printLine("* connection lost (%v); looking for another node …", err) }

	opt.OnConnect = func(w client.Connected) {
		switch {
		case first:
			p.printLine("* connected to %s; help lists the commands", w.Node)
		case w.Resumed:
			p.printLine("* connected again, to %s; nothing was missed%s", w.Node, describeMissedTopics(w.Missed))
		default:
			p.printLine("* connected again, to %s, but the session was lost; joining the same topics again", w.Node)
		}
		first = false
	}

	opt.OnGap = func(g client.Gap) {
		p.printLine("* %s of %s did not come", admin.Plural(g.To-g.From+1, "message"), g.Topic)
	}
	c, err := client.Dial(ctx, addrs, opt)
	if err != nil {
		return LoginError(addrs, err)
	}
	defer c.Close()

	p.client = c
	if topic != "" {
		p.executeLine(ctx, "join "+topic)
	}

	lines := cmdkit.ReadLines(ctx, e.Stdin)
	for {
		select {
		case line, ok := <-lines:
			if !ok {
				wait.Sleep(ctx, lingerTime)
				return nil
			}
			if !p.executeLine(ctx, line) {
				return nil
			}
		case <-c.Done():
			return cmdkit.ProblemError(fmt.Errorf("the server ended the session: %w", c.Err()))
		case <-ctx.Done():
			return nil
		}
	}
}

func describeMissedTopics(missed map[string]bool) string {
	var topics []string
	for t, yes := range missed {
		if yes {
			topics = append(topics, t)
		}
	}
	if len(topics) == 0 {
		return ""
	}
	return " except in " + strings.Join(topics, " ")
}

func (p *terminalPlayer) printLine(format string, args ...any) {
	p.mu.Lock()
	defer p.mu.Unlock()
	fmt.Fprintf(cmdkit.PlainWriter{Writer: p.out}, format+"\n", args...)
}

// executeLine executes one line that the player has typed.
func (p *terminalPlayer) executeLine(ctx context.Context, line string) (keepRunning bool) {
	word, args, _ := strings.Cut(strings.TrimSpace(line), " ")
	args = strings.TrimSpace(args)
	ctx, cancel := context.WithTimeout(ctx, playTimeout)
	defer cancel()

	switch strings.ToLower(word) {
	case "":
	case "bye", "quit", "exit":
		return false
	case "help":
		p.printHelp()
	case "join":
		if !protocol.ValidTopic(args) || args == "" {
			p.printLine("join needs a topic, for example: join chat:lobby")
			break
		}
		if own, err := p.client.Branch(ctx, args); err != nil {
			p.printLine("- %v", err)
		} else {
			p.callAndPrintReply(ctx, own, "join", nil)
		}
	case "call":
		p.executeRawCall(ctx, args)
	default:
		p.executeGameCommand(ctx, strings.ToLower(word), args)
	}
	return true
}

// executeRawCall executes "call TOPIC EVENT {json}".
func (p *terminalPlayer) executeRawCall(ctx context.Context, args string) {
	fields := strings.SplitN(args, " ", 3)
	if len(fields) < 2 {
		p.printLine(`call needs a topic and an event, for example: call echo: anything {"a":1}`)
		return
	}

	var payload part.Payload
	if len(fields) == 3 {
		b, err := wire.AppendFromJSON(nil, []byte(fields[2]))
		if err != nil {
			p.printLine("the payload is not JSON: %v", err)
			return
		}
		payload = b
	}
	p.callAndPrintReply(ctx, fields[0], fields[1], payload)
}

func (p *terminalPlayer) executeGameCommand(ctx context.Context, name, args string) {
	w, ok := p.words[name]
	if !ok {
		p.printLine("unknown command %q; help lists them", cmdkit.Printable(name))
		return
	}

	topic := cmp.Or(w.Topic, p.topic)
	if topic == "" {
		p.printLine("join a topic first, for example: join chat:lobby")
		return
	}

	payload := part.Payload(nil)
	if w.Parse != nil {
		var err error
		if payload, err = w.Parse(args, topicMemory{p, topic}); err != nil {
			p.printLine("%s %s: %v", w.Name, w.Usage, err)
			return
		}
	}
	p.callAndPrintReply(ctx, topic, w.Event, payload)
}

func (p *terminalPlayer) callAndPrintReply(ctx context.Context, topic, event string, payload part.Payload) {
	answer, err := p.client.Call(ctx, topic, event, payload)
	if err != nil {
		p.printLine("- %v", err)
		return
	}
	p.rememberLastPayload("reply", topic, event, part.Payload(answer))
	if event == "join" {
		p.topic = topic
	}
	p.printLine("+ %s", JSONOf(answer))
}

func (p *terminalPlayer) printHelp() {
	p.printLine("%-32s %s", "join TOPIC", "enter a room, such as chat:lobby or trivia:demo")
	for _, name := range slices.Sorted(maps.Keys(p.words)) {
		w := p.words[name]
		p.printLine("%-32s %s", strings.TrimSpace(w.Name+" "+w.Usage), w.Help)
	}
	p.printLine("%-32s %s", "call TOPIC EVENT {json}", "anything else")
	p.printLine("%-32s %s", "bye", "leave")
}

// maxLastPayloads limits how many events are cached, across all topics.
const maxLastPayloads = 1024

func (p *terminalPlayer) rememberLastPayload(kind, topic, event string, payload part.Payload) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.lastPayloads) >= maxLastPayloads {
		clear(p.lastPayloads)
	}
	p.lastPayloads[kind+" "+topic+" "+event] = payload
}

// topicMemory gives a game's commands access to what their topic has sent.
type topicMemory struct {
	player *terminalPlayer
	topic  string
}

func (m topicMemory) lastPayload(kind, event string) part.Payload {
	m.player.mu.Lock()
	defer m.player.mu.Unlock()
	return m.player.lastPayloads[kind+" "+m.topic+" "+event]
}

func (m topicMemory) Pushed(event string) part.Payload  { return m.lastPayload("push", event) }
func (m topicMemory) Replied(event string) part.Payload { return m.lastPayload("reply", event) }
