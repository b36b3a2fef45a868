package listener

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"

	"gamed/internal/part"
	"gamed/protocol"
)

// textCommand is a command of word mode, in which a person types lines of text instead of sending frames. run gets the rest of the line. It
// returns the call that the command makes, or nil if it has answered the command itself.
type textCommand struct {
	name, usage, help  string
	allowedBeforeHello bool // allowed before hello
	run                func(c *Conn, in *readState, args string) *commandCall
}

// commandCall is the call that a command makes.
type commandCall struct {
	pendingCommand
	payload part.Payload
}

var builtinCommands = []textCommand{
	{name: "hello", usage: "<name or token>", help: "begin", allowedBeforeHello: true, run: (*Conn).runHelloCommand},
	{name: "join", usage: "<topic>", help: "join a topic, such as chat:lobby", run: (*Conn).runJoinCommand},
	{name: "call", usage: "<topic> <event> [json]", help: `call any event; topic "-" is yourself`, run: (*Conn).runCallCommand},
	{name: "ping", help: "see whether the server is there", allowedBeforeHello: true, run: (*Conn).runPingCommand},
	{name: "help", help: "this list", allowedBeforeHello: true, run: (*Conn).runHelpCommand},
	{name: "bye", help: "leave for good", allowedBeforeHello: true, run: (*Conn).runByeCommand},
}

// buildCommands returns the built-in commands, and then those of the games.
func buildCommands(games []part.Word) ([]textCommand, error) {
	words := slices.Clone(builtinCommands)
	for _, g := range games {
		if g.Name == "" || findCommand(words, g.Name) != nil {
			return nil, fmt.Errorf("listener: a game's text command %q: the name is empty, is that of a built-in command, or is used twice", g.Name)
		}
		words = append(words, textCommand{name: g.Name, usage: g.Usage, help: g.Help,
			run: func(c *Conn, in *readState, args string) *commandCall { return c.runGameCommand(in, args, g) }})
	}
	return words, nil
}

func findCommand(words []textCommand, name string) *textCommand {
	if i := slices.IndexFunc(words, func(w textCommand) bool { return w.name == name }); i >= 0 {
		return &words[i]
	}
	return nil
}

// handleCommandLine handles one command. If the command makes a call, its CALL frame is appended to calls.
func (c *Conn) handleCommandLine(in *readState, calls, line []byte) (updatedCalls []byte) {
	name, args, _ := strings.Cut(strings.TrimSpace(string(line)), " ")
	switch w := cmp.Or(findCommand(c.srv.commands, name), findCommand(c.srv.commands, strings.ToLower(name))); {
	case !c.hasHello && bytes.HasPrefix(line, proxyText): // an unknown load balancer, whose clients would all share its address
		in.stopWithGoaway(protocol.CodeHelloRequired, helloRequiredText)
	case !c.hasHello && (w == nil || !w.allowedBeforeHello):
		c.rejectLoginMistake(in, protocol.CodeHelloRequired, helloRequiredText)
	case w == nil:
		c.replyUsageError(in, fmt.Sprintf("unknown command %.40q, try: help", name))
	default:
		if call := w.run(c, in, strings.TrimSpace(args)); call != nil {
			return c.appendCommandCall(in, calls, call.pendingCommand, call.payload)
		}
	}
	return calls
}

const helloRequiredText = "the first command must be: hello <name>"

// rejectLoginMistake replies to a mistyped line before the login. After maxLoginMistakes it closes the connection, because the client
// probably speaks another protocol.
func (c *Conn) rejectLoginMistake(in *readState, code protocol.Code, text string) {
	c.mu.Lock()
	c.words.loginMistakes++
	mayRetry := c.words.loginMistakes < maxLoginMistakes
	c.mu.Unlock()

	if mayRetry {
		c.replyUnlessRateLimited(in, formatFailure(code, text))
	} else {
		in.stopWithGoaway(code, text)
	}
}

func (c *Conn) runHelpCommand(in *readState, _ string) *commandCall {
	return c.replyUnlessRateLimited(in, c.srv.helpText)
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

// runHelloCommand logs in. With authentication, args is the token, otherwise the name. If the server accepts both, they cannot be confused:
// a token is too long to be a valid name.
func (c *Conn) runHelloCommand(in *readState, args string) *commandCall {
	if c.hasHello {
		in.stopWithGoaway(protocol.CodeBadFrame, "you have said hello already")
		return nil
	}

	h := protocol.Hello{V: protocol.Version, Name: args, HasName: true}
	if isName := c.srv.opt.AnyName && len(args) <= protocol.MaxPlayer; c.srv.opt.Authenticate != nil && !isName {
		h = protocol.Hello{V: protocol.Version, Token: args, HasToken: true}
	} else if !protocol.ValidPlayer(args) {
		c.rejectLoginMistake(in, protocol.CodeBadName, errName.Error())
		return nil
	}

	c.mu.Lock()
	c.words.pending = append(c.words.pending, pendingCommand{isHello: true})
	c.mu.Unlock()

	c.handleHello(in, protocol.AppendHello(nil, h)[protocol.LengthSize:])
	return nil
}

func (c *Conn) runJoinCommand(in *readState, args string) *commandCall {
	if args == "" || strings.ContainsRune(args, ' ') {
		return c.replyUsageError(in, "join <topic>")
	}
	return &commandCall{pendingCommand{topic: args, event: "join", isJoin: true}, part.EmptyMap}
}

// runCallCommand makes any call: call <topic> <event> [json].
func (c *Conn) runCallCommand(in *readState, args string) *commandCall {
	topic, rest, _ := strings.Cut(args, " ")
	event, text, _ := strings.Cut(strings.TrimSpace(rest), " ")
	if topic == "" || event == "" {
		return c.replyUsageError(in, "call <topic> <event> [json]")
	}
	if topic == emptyTopic {
		topic = ""
	}

	payload := part.EmptyMap
	text = strings.TrimSpace(text)
	if text != "" {
		if _, err := protocol.AppendFromJSON(nil, []byte(text)); err != nil {
			return c.replyUsageError(in, "call <topic> <event> [json]: invalid JSON")
		}
		payload = protocol.AppendTaggedJSON(nil, []byte(text))
	}
	return &commandCall{pendingCommand{topic: topic, event: event}, payload}
}

// runGameCommand executes a command of a game. Its call goes to the topic that the client joined last, unless the command has a topic of
// its own.
func (c *Conn) runGameCommand(in *readState, args string, w part.Word) *commandCall {
	c.mu.Lock()
	topic := cmp.Or(w.Topic, c.words.topic)
	c.mu.Unlock()

	if topic == "" {
		return c.replyUsageError(in, "join a topic first: join <topic>")
	}

	payload, err := c.parseGameCommand(w, args, topic)
	if err != nil {
		return c.replyUsageError(in, err.Error())
	}
	return &commandCall{pendingCommand{topic: topic, event: w.Event}, payload}
}

// parseGameCommand runs the game's own code. If that panics, only this command fails.
func (c *Conn) parseGameCommand(w part.Word, args, topic string) (p part.Payload, err error) {
	defer func() {
		if r := recover(); r != nil {
			c.srv.log.Error("a word's Parse panicked", "word", w.Name, "panic", r, "stack", string(debug.Stack()))
			err = errors.New("this command is broken")
		}
	}()
	if w.Parse == nil {
		return part.EmptyMap, nil
	}
	return w.Parse(args, topicPayloadCache{conn: c, topic: topic})
}

// appendCommandCall appends the CALL frame of a command and remembers that a reply is expected.
func (c *Conn) appendCommandCall(in *readState, dst []byte, q pendingCommand, payload part.Payload) []byte {
	c.mu.Lock()
	w := c.words
	if len(w.pending) >= maxPendingCommands {
		c.mu.Unlock()
		c.replyUnlessRateLimited(in, fmt.Sprintf("-%s %d commands are not answered yet", protocol.CodeBusy, maxPendingCommands))
		return dst
	}

	w.ref++
	q.ref = w.ref
	q.previousTopic = w.topic
	if q.isJoin {
		w.topic = q.topic
	}

	w.pending = append(w.pending, q)
	c.mu.Unlock()

	frame := protocol.AppendCall(dst, q.ref, q.topic, q.event, payload)
	if len(frame)-len(dst)-protocol.LengthSize > protocol.MaxFrameIn {
		in.stopWithGoaway(protocol.CodeFrameTooLarge, "a command over the limit")
		return dst
	}
	if !c.chargeRateLimit(in, protocol.KindCall, q.ref) {
		return dst
	}
	return frame
}

func (c *Conn) runPingCommand(in *readState, _ string) *commandCall {
	return c.replyUnlessRateLimited(in, "+ok pong")
}

func (c *Conn) runByeCommand(in *readState, _ string) *commandCall {
	in.mustStop = true
	in.gotBye = c.hasHello
	in.closeInfo = closeInfo{reason: ReasonBye}
	return nil
}

// replyUnlessRateLimited replies to a command that makes no call, unless the client is over its rate limit.
func (c *Conn) replyUnlessRateLimited(in *readState, text string) *commandCall {
	if c.chargeRateLimit(in, protocol.KindPing, 0) {
		c.writeAfterPendingAnswers(text)
	}
	return nil
}

// replyUsageError replies to a command with a usage error.
func (c *Conn) replyUsageError(in *readState, text string) *commandCall {
	return c.replyUnlessRateLimited(in, fmt.Sprintf("-%s %s", protocol.CodeInvalid, text))
}
