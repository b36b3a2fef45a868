package listener

import (
	"cmp"
	"errors"
	"fmt"
	"runtime/debug"
	"slices"
	"strings"

	"gamed/internal/part"
	"gamed/protocol"
)

// word is a command of word mode. do gets the rest of the line. It returns the call that the command makes, or nil if it has answered the
// command itself.
type word struct {
	name, usage, help string
	early             bool // allowed before hello
	do                func(c *Conn, in *intake, args string) *wordCall
}

// wordCall is the call that a command makes.
type wordCall struct {
	question
	payload part.Payload
}

var builtins = []word{
	{name: "hello", usage: "<name or token>", help: "begin", early: true, do: (*Conn).wordHello},
	{name: "join", usage: "<topic>", help: "join a topic, such as chat:lobby", do: (*Conn).wordJoin},
	{name: "call", usage: "<topic> <event> [json]", help: `call any event; topic "-" is yourself`, do: (*Conn).wordCall},
	{name: "ping", help: "see whether the server is there", early: true, do: (*Conn).wordPing},
	{name: "help", help: "this list", early: true, do: (*Conn).wordHelp},
	{name: "bye", help: "leave for good", early: true, do: (*Conn).wordBye},
}

// wordsOf returns the built-in commands, and then those of the games.
func wordsOf(games []part.Word) ([]word, error) {
	words := slices.Clone(builtins)
	for _, g := range games {
		if g.Name == "" || find(words, g.Name) != nil {
			return nil, fmt.Errorf("listener: Words: %q has no name, is built in, or comes twice", g.Name)
		}
		words = append(words, word{name: g.Name, usage: g.Usage, help: g.Help,
			do: func(c *Conn, in *intake, args string) *wordCall { return c.wordGame(in, args, g) }})
	}
	return words, nil
}

func find(words []word, name string) *word {
	if i := slices.IndexFunc(words, func(w word) bool { return w.name == name }); i >= 0 {
		return &words[i]
	}
	return nil
}

// wordLine handles one command. If the command makes a call, its CALL frame is appended to dst.
func (c *Conn) wordLine(in *intake, dst, line []byte) []byte {
	name, args, _ := strings.Cut(strings.TrimSpace(string(line)), " ")
	switch w := find(c.srv.words, name); {
	case !c.handed && (w == nil || !w.early):
		in.refuse(protocol.CodeHelloRequired, `the first command must be: hello <name>`)
	case w == nil:
		c.misused(in, fmt.Sprintf("unknown command %.40q, try: help", name))
	default:
		if call := w.do(c, in, strings.TrimSpace(args)); call != nil {
			return c.wordAsk(in, dst, call.question, call.payload)
		}
	}
	return dst
}

func (c *Conn) wordHelp(in *intake, _ string) *wordCall {
	var text strings.Builder
	for _, w := range c.srv.words {
		fmt.Fprintf(&text, "\n  %-28s %s", strings.TrimSpace(w.name+" "+w.usage), w.help)
	}
	return c.answer(in, "+ok commands:"+text.String())
}

// wordHello logs in. With authentication, args is the token, otherwise the name.
func (c *Conn) wordHello(in *intake, args string) *wordCall {
	if c.handed {
		in.refuse(protocol.CodeBadFrame, "you have said hello already")
		return nil
	}

	h := protocol.Hello{V: protocol.Version, Name: args, HasName: true}
	if c.srv.opt.Authenticate != nil {
		h = protocol.Hello{V: protocol.Version, Token: args, HasToken: true}
	}

	c.mu.Lock()
	c.words.asked = append(c.words.asked, question{welcome: true})
	c.mu.Unlock()

	c.hello(in, protocol.AppendHello(nil, h)[protocol.LengthSize:])
	return nil
}

func (c *Conn) wordJoin(in *intake, args string) *wordCall {
	if args == "" || strings.ContainsRune(args, ' ') {
		return c.misused(in, "join <topic>")
	}
	return &wordCall{question{topic: args, event: "join", joins: true}, part.EmptyMap}
}

// wordCall makes any call: call <topic> <event> [json].
func (c *Conn) wordCall(in *intake, args string) *wordCall {
	topic, rest, _ := strings.Cut(args, " ")
	event, text, _ := strings.Cut(strings.TrimSpace(rest), " ")
	if topic == "" || event == "" {
		return c.misused(in, "call <topic> <event> [json]")
	}
	if topic == emptyTopic {
		topic = ""
	}

	payload := part.EmptyMap
	text = strings.TrimSpace(text)
	if text != "" {
		if _, err := protocol.AppendFromJSON(nil, []byte(text)); err != nil {
			return c.misused(in, "call <topic> <event> [json]: that is no JSON")
		}
		payload = protocol.AppendTaggedJSON(nil, []byte(text))
	}
	return &wordCall{question{topic: topic, event: event}, payload}
}

// wordGame executes a command of a game. It goes to the topic that was joined last, unless the command has its own.
func (c *Conn) wordGame(in *intake, args string, w part.Word) *wordCall {
	c.mu.Lock()
	topic := cmp.Or(w.Topic, c.words.topic)
	c.mu.Unlock()

	if topic == "" {
		return c.misused(in, "join a topic first: join <topic>")
	}

	payload, err := c.parse(w, args, topic)
	if err != nil {
		return c.misused(in, err.Error())
	}
	return &wordCall{question{topic: topic, event: w.Event}, payload}
}

// parse runs the game's own code. If that panics, only this command fails.
func (c *Conn) parse(w part.Word, args, topic string) (p part.Payload, err error) {
	defer func() {
		if r := recover(); r != nil {
			c.srv.log.Error("a word's Parse panicked", "word", w.Name, "panic", r, "stack", string(debug.Stack()))
			err = errors.New("this command is broken")
		}
	}()
	if w.Parse == nil {
		return part.EmptyMap, nil
	}
	return w.Parse(args, memory{conn: c, topic: topic})
}

// wordAsk appends the CALL frame of a command and remembers that an answer is expected.
func (c *Conn) wordAsk(in *intake, dst []byte, q question, payload part.Payload) []byte {
	c.mu.Lock()
	w := c.words
	if len(w.asked) >= maxAsked {
		c.mu.Unlock()
		c.answer(in, fmt.Sprintf("-%s %d commands are not answered yet", protocol.CodeBusy, maxAsked))
		return dst
	}

	w.ref++
	q.ref = w.ref
	q.before = w.topic
	if q.joins {
		w.topic = q.topic
	}

	w.asked = append(w.asked, q)
	c.mu.Unlock()

	frame := protocol.AppendCall(dst, q.ref, q.topic, q.event, payload)
	if len(frame)-len(dst)-protocol.LengthSize > protocol.MaxFrameIn {
		in.refuse(protocol.CodeFrameTooLarge, "a command over the limit")
		return dst
	}
	if !c.charge(in, protocol.KindCall, q.ref) {
		return dst
	}
	return frame
}

func (c *Conn) wordPing(in *intake, _ string) *wordCall { return c.answer(in, "+ok pong") }

func (c *Conn) wordBye(in *intake, _ string) *wordCall {
	in.stop = true
	in.bye = c.handed
	in.end = ending{reason: ReasonBye}
	return nil
}

// answer answers a command that makes no call, unless the client is over its rate.
func (c *Conn) answer(in *intake, text string) *wordCall {
	if c.charge(in, protocol.KindPing, 0) {
		c.say(text)
	}
	return nil
}

// misused answers a command that is used wrongly.
func (c *Conn) misused(in *intake, text string) *wordCall {
	return c.answer(in, fmt.Sprintf("-%s %s", protocol.CodeInvalid, text))
}
