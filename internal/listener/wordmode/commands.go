package wordmode

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"runtime/debug"
	"slices"
	"strings"

	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

// MaxLoginMistakes is the number of rejected lines before hello that closes a connection. Its client probably speaks another protocol.
const MaxLoginMistakes = 5

// Options configure word mode for all connections of a listener.
type Options struct {
	Words                       []part.TextCommand // the games' commands
	AcceptsNames, AcceptsTokens bool               // what hello may be followed by
	Log                         *slog.Logger       // for a panic in a game's command
}

// Commands holds the built-in commands and those of the games. It never changes.
type Commands struct {
	opt  Options
	list []textCommand
	help string
}

// NewCommands fails if the name of a game's command is empty or taken.
func NewCommands(opt Options) (*Commands, error) {
	list := slices.Clone(builtinCommands)
	for _, g := range opt.Words {
		if g.Name == "" || findCommand(list, g.Name) != nil {
			return nil, fmt.Errorf("listener: a game's text command %q: the name is empty, is that of a built-in command, or is used twice", g.Name)
		}
		list = append(list, textCommand{name: g.Name, usage: g.Usage, help: g.Help,
			run: func(w *Session, args string) Step { return w.runGameCommand(args, g) }})
	}
	return &Commands{opt: opt, list: list, help: formatHelp(list)}, nil
}

// NewSession returns the state for a new connection.
func (c *Commands) NewSession() *Session { return &Session{commands: c} }

// Step is what the connection must do for a line.
type Step struct {
	Kind  Kind
	Text  string
	Code  protocol.Code
	Frame []byte // with its length
	Ref   uint64
}

// Kind says which fields of a Step are set.
type Kind uint8

// The kinds of steps.
const (
	Reply Kind = iota // send Text to the client; see [Session.QueueReply]
	Hello             // log in with Frame
	Call              // pass on Frame, whose ref is Ref
	Bye               // end the session
	Close             // close the connection with Code and Text
)

// textCommand is a command that a person can type. run gets the rest of the line.
type textCommand struct {
	name, usage, help  string
	allowedBeforeHello bool
	run                func(w *Session, args string) Step
}

var builtinCommands = []textCommand{
	{name: "hello", usage: "<name or token>", help: "begin", allowedBeforeHello: true, run: (*Session).runHelloCommand},
	{name: "join", usage: "<topic>", help: "join a topic, such as chat:lobby", run: (*Session).runJoinCommand},
	{name: "call", usage: "<topic> <event> [json]", help: `call any event; topic "-" is yourself`, run: (*Session).runCallCommand},
	{name: "ping", help: "see whether the server is there", allowedBeforeHello: true, run: (*Session).runPingCommand},
	{name: "help", help: "this list", allowedBeforeHello: true, run: (*Session).runHelpCommand},
	{name: "bye", help: "leave for good", allowedBeforeHello: true, run: (*Session).runByeCommand},
}

func findCommand(words []textCommand, name string) *textCommand {
	if i := slices.IndexFunc(words, func(w textCommand) bool { return w.name == name }); i >= 0 {
		return &words[i]
	}
	return nil
}

// formatHelp is called once and its result is cached. Otherwise the five bytes of "help\n" would cost the server a hundred times as much as
// other input.
func formatHelp(commands []textCommand) string {
	var text strings.Builder
	for _, w := range commands {
		fmt.Fprintf(&text, "\n  %-28s %s", strings.TrimSpace(w.name+" "+w.usage), w.help)
	}
	return "+ok commands:" + text.String()
}

// Execute translates one line that is not empty. It may run a game's parser, and holds no lock meanwhile.
func (w *Session) Execute(line string, hasHello bool) Step {
	const helloRequired = "the first command must be: hello <name>"
	name, args, _ := strings.Cut(strings.TrimSpace(line), " ")
	command := findCommand(w.commands.list, name)
	if command == nil && !hasHello { // later, "Bye all" is meant for the chat, and must not end the session
		command = findCommand(w.commands.list, strings.ToLower(name))
	}

	// The clients of an unknown load balancer would all share its address, and the body of a forged HTTP request would run as commands.
	isOtherProtocol := name == "PROXY" || strings.Contains(args, " HTTP/1.")
	switch {
	case !hasHello && isOtherProtocol:
		return Step{Kind: Close, Code: protocol.CodeHelloRequired, Text: helloRequired}
	case !hasHello && (command == nil || !command.allowedBeforeHello):
		return w.rejectLoginMistake(protocol.CodeHelloRequired, helloRequired)
	case command == nil:
		return usageError(fmt.Sprintf("unknown command %.40q, try: help", name))
	case hasHello && command.name == "hello":
		return Step{Kind: Close, Code: protocol.CodeBadFrame, Text: "you have said hello already"}
	}
	return command.run(w, strings.TrimSpace(args))
}

func usageError(text string) Step {
	return Step{Kind: Reply, Text: fmt.Sprintf("-%s %s", protocol.CodeInvalid, text)}
}

func (w *Session) rejectLoginMistake(code protocol.Code, text string) Step {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.loginMistakes++
	if w.loginMistakes >= MaxLoginMistakes {
		return Step{Kind: Close, Code: code, Text: text}
	}
	return Step{Kind: Reply, Text: formatFailure(code, text)}
}

func (w *Session) runHelpCommand(string) Step { return Step{Kind: Reply, Text: w.commands.help} }
func (w *Session) runPingCommand(string) Step { return Step{Kind: Reply, Text: "+ok pong"} }
func (w *Session) runByeCommand(string) Step  { return Step{Kind: Bye} }

// runHelloCommand logs in with a name or a token. They cannot be confused: a token is too long to be a valid name.
func (w *Session) runHelloCommand(args string) Step {
	opt := &w.commands.opt
	h := wire.Hello{V: protocol.Version, Name: args, HasName: true}
	if isName := opt.AcceptsNames && len(args) <= protocol.MaxPlayer; opt.AcceptsTokens && !isName {
		h = wire.Hello{V: protocol.Version, Token: args, HasToken: true}
	} else if !protocol.ValidPlayer(args) {
		return w.rejectLoginMistake(protocol.CodeBadName, "a name is 1 to 64 of A-Z a-z 0-9 _ . -")
	}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.pending = append(w.pending, pendingCommand{isHello: true})
	return Step{Kind: Hello, Frame: wire.AppendHello(nil, h)}
}

func (w *Session) runJoinCommand(args string) Step {
	if args == "" || strings.ContainsRune(args, ' ') {
		return usageError("join <topic>")
	}
	return w.startCall(pendingCommand{topic: args, event: "join", isJoin: true}, part.EmptyMap)
}

// runCallCommand makes any call: call <topic> <event> [json].
func (w *Session) runCallCommand(args string) Step {
	topic, rest, _ := strings.Cut(args, " ")
	event, text, _ := strings.Cut(strings.TrimSpace(rest), " ")
	if topic == "" || event == "" {
		return usageError("call <topic> <event> [json]")
	}
	if topic == emptyTopic {
		topic = ""
	}

	payload := part.EmptyMap
	text = strings.TrimSpace(text)
	if text != "" {
		if _, err := wire.AppendFromJSON(nil, []byte(text)); err != nil {
			return usageError("call <topic> <event> [json]: invalid JSON")
		}
		payload = wire.AppendTaggedJSON(nil, []byte(text))
	}
	return w.startCall(pendingCommand{topic: topic, event: event}, payload)
}

// runGameCommand executes a command of a game. Its call goes to the topic that the client joined last, unless the command has a topic of
// its own.
func (w *Session) runGameCommand(args string, word part.TextCommand) Step {
	w.mu.Lock()
	topic := cmp.Or(word.Topic, w.topic)
	w.mu.Unlock()

	if topic == "" {
		return usageError("join a topic first: join <topic>")
	}

	payload, err := w.parseGameCommand(word, args, topic)
	if err != nil {
		return usageError(err.Error())
	}
	return w.startCall(pendingCommand{topic: topic, event: word.Event}, payload)
}

// parseGameCommand runs the game's own code. If that panics, only this command fails.
func (w *Session) parseGameCommand(word part.TextCommand, args, topic string) (p part.Payload, err error) {
	defer func() {
		if r := recover(); r != nil {
			w.commands.opt.Log.Error("a word's Parse panicked", "word", word.Name, "panic", r, "stack", string(debug.Stack()))
			err = errors.New("this command is broken")
		}
	}()
	if word.Parse == nil {
		return part.EmptyMap, nil
	}
	return word.Parse(args, topicPayloadCache{session: w, topic: topic})
}

// startCall returns the CALL frame of a command, and remembers that a reply is expected.
func (w *Session) startCall(q pendingCommand, payload part.Payload) Step {
	w.mu.Lock()
	defer w.mu.Unlock()

	if len(w.pending) >= maxPendingCommands {
		return Step{Kind: Reply, Text: fmt.Sprintf("-%s %d commands are not answered yet", protocol.CodeBusy, maxPendingCommands)}
	}

	w.ref++
	q.ref = w.ref
	q.previousTopic = w.topic
	if q.isJoin {
		w.topic = q.topic
	}
	w.pending = append(w.pending, q)

	frame := wire.AppendCall(nil, q.ref, q.topic, q.event, payload)
	if len(frame)-wire.LengthSize > protocol.MaxFrameIn {
		return Step{Kind: Close, Code: protocol.CodeFrameTooLarge, Text: "a command over the limit"}
	}
	return Step{Kind: Call, Frame: frame, Ref: q.ref}
}
