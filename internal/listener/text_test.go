package listener

import (
	"bytes"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"gamed/internal/listener/wordmode"
	"gamed/internal/part"
	"gamed/internal/wire"
	"gamed/protocol"
)

func TestJSONLines(t *testing.T) {
	h := newEcho()
	s := start(t, h, nil)
	p := dial(t, s)
	p.send([]byte(`[1,{"v":1,"na`), []byte(`me":"ann"}]`+"\r\n\n"+`[3,1,"echo:","e",{"n":18446744073709551615,"h":"<&>"}]`+"\n"))

	if l := p.line(); !strings.HasPrefix(l, `[2,{"player":"ann","session":"s","node":"n",`) {
		t.Fatalf("line = %s, want WELCOME for ann", l)
	}

	p.expectLine(`[4,1,"ok",{"n":18446744073709551615,"h":"<&>"}]`)
	p.send([]byte("[6,\"t\"]\n[3,0,\"echo:\",\"cast\",1]\n[3,2,\"echo:\",\"fail\"]\n"))
	p.expectLine(`[4,2,"forbidden",{"message":"no"}]`)
	if pong := p.line(); !strings.HasPrefix(pong, `[7,"t",1`) {
		t.Fatalf("line = %s, want PONG", pong)
	}

	c := h.only(t)
	if !c.Text() {
		t.Fatal("Text = false for a JSON connection, want true")
	}

	c.Send(wire.AppendPush(wire.AppendPush(nil, "chat:x", 7, "said", wire.AppendBin(nil, []byte("hi"))), "", 0, "e", nil))
	p.expectLine(`[5,"chat:x",7,"said","aGk="]`)
	p.expectLine(`[5,"",0,"e",null]`)
	p.send([]byte("[9]\n"))
	p.expectEnd()

	if r := h.reason(t); r != ReasonBye {
		t.Fatalf("close reason = %v, want ReasonBye", r)
	}
}

func TestJSON_RejectsInvalidFrames(t *testing.T) {
	login := `[1,{"v":1,"name":"ann"}]` + "\n"
	deep := strings.Repeat("[", 17) + strings.Repeat("]", 17)
	for _, tc := range []struct{ name, sent, code string }{
		{"no JSON", "[1,\n", "bad_frame"},
		{"call first", `[3,1,"echo:","e"]` + "\n", "hello_required"},
		{"version", `[1,{"v":3,"name":"ann"}]` + "\n", "bad_version"},
		{"name", `[1,{"v":1,"name":""}]` + "\n", "bad_name"},
		{"long line, no end", "[" + strings.Repeat(" ", protocol.MaxFrameHello+1), "frame_too_large"},
		{"deep", login + "[6," + deep + "]\n", "bad_frame"},
		{"a broken deep payload", login + `[3,1,"echo:",` + deep + "]\n", "bad_frame"},
		{"trailing", login + "[9][9]\n", "bad_frame"},
		{"ref", login + `[3,-1,"echo:","e"]` + "\n", "bad_frame"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := start(t, newEcho(), nil)
			p := dial(t, s)
			p.send([]byte(tc.sent))
			if strings.HasPrefix(tc.sent, login) {
				p.line()
			}
			if l := p.line(); !strings.HasPrefix(l, `[8,{"code":"`+tc.code+`",`) {
				t.Fatalf("line = %s, want GOAWAY %s", l, tc.code)
			}
			p.expectEnd()
		})
	}
}

// A payload with too many values or levels fails its call, not the connection.
func TestPayload_OverLimit(t *testing.T) {
	deep, wide := strings.Repeat("[", 17)+strings.Repeat("]", 17), "["+strings.Repeat("0,", 4096)+"0]"
	h := newEcho()
	p := dial(t, start(t, h, nil))
	p.send([]byte(`[1,{"v":1,"name":"ann"}]` + "\n"))
	p.line()

	for i, bad := range []string{deep, wide} {
		p.send(fmt.Appendf(nil, "[3,0,\"echo:\",\"e\",%s]\n[3,%d,\"echo:\",\"e\",%s]\n", bad, i+1, bad))
		if l := p.line(); !strings.HasPrefix(l, fmt.Sprintf(`[4,%d,"invalid",{"message":"`, i+1)) {
			t.Fatalf("reply = %s, want invalid", l)
		}
	}

	p.send([]byte(`[3,9,"echo:","e",1]` + "\n"))
	p.expectLine(`[4,9,"ok",1]`)
	b := dial(t, start(t, newEcho(), nil))
	b.hello("ann")

	for _, bad := range []string{deep, wide} {
		payload := append(bytes.Repeat([]byte{0x91}, 17), 0)
		if bad == wide {
			payload = append(wire.AppendArray(nil, 4097), make([]byte, 4097)...)
		}
		b.send(wire.AppendCall(nil, 5, "echo:", "e", payload))
		if r, ok := wire.ParseReply(b.frame()); !ok || r.Ref != 5 || r.Status != protocol.CodeInvalid {
			t.Fatalf("reply = %+v, want invalid for ref 5", r)
		}
		b.send(call(6, "x"))
		b.expectReply(6, "x")
	}
}

// Commands of a made-up game: "say TEXT" to the topic that was joined last, "deposit N", and "again", which repeats what was pushed and
// answered.
var testWords = []part.TextCommand{
	{Name: "say", Usage: "<text>", Help: "talk", Event: "say", Parse: func(args string, _ part.TextHistory) (part.Payload, error) {
		return part.NewMap().Text("text", args).Payload(), nil
	}},
	{Name: "deposit", Usage: "<amount>", Help: "put in", Topic: "bank:", Event: "deposit",
		Parse: func(args string, _ part.TextHistory) (part.Payload, error) {
			n, err := strconv.Atoi(args)
			if err != nil {
				return nil, errors.New("deposit <amount>")
			}
			return part.NewMap().Int("amount", int64(n)).Payload(), nil
		}},
	{Name: "again", Help: "repeat", Event: "again", Parse: func(_ string, mem part.TextHistory) (part.Payload, error) {
		return part.NewMap().Raw("pushed", mem.Pushed("said")).Raw("replied", mem.Replied("say")).Payload(), nil
	}},
	{Name: "bare", Help: "no arguments", Topic: "bank:", Event: "balance"},
	{Name: "broken", Event: "x", Topic: "x:", Parse: func(string, part.TextHistory) (part.Payload, error) { panic("bug") }},
}

func words(t *testing.T, h *echo, change func(*Options)) *peer {
	return dial(t, start(t, h, func(o *Options) {
		o.Words = testWords
		if change != nil {
			change(o)
		}
	}))
}

func TestWords(t *testing.T) {
	h := newEcho()
	p := words(t, h, nil)
	p.send([]byte("ping\r\nhello ann\r\n"))
	p.expectLine("+ok pong")
	p.expectLine(`+ok {"player":"ann","node":"n"}`)
	p.send([]byte("say too early\nnonsense\ndeposit x\ndeposit 5\nbare\nbroken\n"))
	p.expectLine("-invalid join a topic first: join <topic>")
	p.expectLine(`-invalid unknown command "nonsense", try: help`)
	p.expectLine("-invalid deposit <amount>")
	p.expectLine(`+ok {"amount":5}`)
	p.expectLine("+ok")
	p.expectLine("-invalid this command is broken")
	p.send([]byte("join chat:lobby\nsay hi there\n"))
	p.expectLine("+ok")
	p.expectLine(`+ok {"text":"hi there"}`)
	p.send([]byte(`call echo: anything {"a": 1}` + "\ncall - fail\ncall echo:\ncall echo: e {\ncall echo: e\n"))
	p.expectLine(`+ok {"a": 1}`)
	p.expectLine("-forbidden no")
	p.expectLine("-invalid call <topic> <event> [json]")
	p.expectLine("-invalid call <topic> <event> [json]: invalid JSON")
	p.expectLine("+ok")

	c := h.only(t)
	c.Send(wire.AppendPush(nil, "chat:lobby", 3, "said", part.NewMap().Text("text", "hi\x1b\n").Payload()))
	c.Send(wire.AppendPush(nil, "chat:other", 3, "said", part.NewMap().Text("text", "elsewhere").Payload()))
	c.Send(wire.AppendPush(nil, "", 0, "degraded", part.EmptyMap))
	p.expectLine(`< chat:lobby said {"text":"hi\u001b\n"}`)
	p.expectLine(`< chat:other said {"text":"elsewhere"}`)
	p.expectLine("< - degraded {}")
	p.send([]byte("again\n"))
	p.expectLine(`+ok {"pushed":{"text":"hi\u001b\n"},"replied":{"text":"hi there"}}`)

	p.send([]byte("help\nbye\n"))
	if l := p.line(); l != "+ok commands:" {
		t.Fatalf("first line of help = %s, want +ok commands:", l)
	}

	const builtinCommands = 6
	seen := map[string]bool{}
	for range builtinCommands + len(testWords) {
		seen[strings.Fields(p.line())[0]] = true
	}
	if !seen["hello"] || !seen["deposit"] {
		t.Fatalf("help lists %v, want hello and deposit among them", seen)
	}

	p.expectEnd()
	if r := h.reason(t); r != ReasonBye || !c.Text() {
		t.Fatalf("close reason = %v, want ReasonBye on a text connection", r)
	}
	if got := strings.Join(h.calls[:5], "|"); got != "bank: deposit|bank: balance|chat:lobby join|chat:lobby say|echo: anything" {
		t.Fatalf("calls = %s, want deposit, balance, join, say, anything", got)
	}
}

// Some editors and engines write a byte order mark before a text. Engines such as Godot write whole numbers as floats.
func TestJSON_AcceptsBOMAndFloats(t *testing.T) {
	p := dial(t, start(t, newEcho(), nil))
	for _, b := range []byte("\ufeff[1.0,{\"v\":1.0,\"name\":\"ann\",\"seen\":{\"\":3.0}}]\n") {
		p.send([]byte{b})
	}
	p.line()
	p.send([]byte("[3.0,2.0,\"echo:\",\"e\",17.0]\n"))
	p.expectLine(`[4,2,"ok",17.0]`)
	p = dial(t, start(t, newEcho(), nil))
	p.send([]byte("\ufeff\x00\x00"))
	p.expectClosed()
}

func TestWords_RejectInvalidInput(t *testing.T) {
	for sent, want := range map[string]string{
		strings.Repeat("x", 17000): "-frame_too_large a line over the limit",
		"hello ann\nhello bob\n":   "-bad_frame you have said hello already",
		"hello ann\nsay \xff\xfe ": "",
	} {
		p := words(t, newEcho(), nil)
		p.send([]byte(sent))
		if strings.HasPrefix(sent, "hello ann") {
			p.line()
		}
		if want == "" {
			continue
		}
		p.expectLine(want)
		p.expectEnd()
	}
}

func TestWords_AllowMistakesBeforeLogin(t *testing.T) {
	for sent, want := range map[string]string{
		"join chat:x\n": "-hello_required the first command must be: hello <name>",
		"SSH-2.0-x\r\n": "-hello_required the first command must be: hello <name>",
		"hello a b\n":   "-bad_name a name is 1 to 64 of A-Z a-z 0-9 _ . -",
		"hello\n":       "-bad_name a name is 1 to 64 of A-Z a-z 0-9 _ . -",
		"G\n":           "-hello_required the first command must be: hello <name>",
	} {
		person := words(t, newEcho(), nil)
		person.send([]byte("\r\n\n" + strings.Repeat(sent, wordmode.MaxLoginMistakes-1) + "Hello Ann\n"))
		for range wordmode.MaxLoginMistakes - 1 {
			person.expectLine(want)
		}
		person.expectLine(`+ok {"player":"Ann","node":"n"}`)

		scanner := words(t, newEcho(), nil)
		scanner.send([]byte(strings.Repeat(sent, wordmode.MaxLoginMistakes) + "hello ann\n"))
		for range wordmode.MaxLoginMistakes {
			scanner.expectLine(want)
		}
		scanner.expectEnd()
	}
}

func TestWords_GiveHTTPNoSecondTry(t *testing.T) {
	forged := words(t, newEcho(), nil)
	forged.send([]byte("PROPFIND / HTTP/1.1\r\n\r\nhello eve\n"))
	forged.expectLine("-hello_required the first command must be: hello <name>")
	forged.expectEnd()
}

func TestWords_AreCaseSensitiveAfterLogin(t *testing.T) {
	person := words(t, newEcho(), nil)
	person.send([]byte("hello ann\n"))
	person.expectLine(`+ok {"player":"ann","node":"n"}`)
	person.send([]byte("Hello everyone\n"))
	person.expectLine(`-invalid unknown command "Hello", try: help`)
}

func TestJSON_AcceptsLatePasteOnLoopback(t *testing.T) {
	plainOnly(t)
	s := start(t, newEcho(), nil)
	p := dial(t, s)
	p.sendAndAwaitRead(s, []byte("\n"))
	s.clock.advance(typingTimeout - time.Second)
	p.send([]byte(`[1,{"v":1,"name":"ann"}]` + "\n"))
	if line := p.line(); !strings.HasPrefix(line, "[2,") {
		t.Errorf("reply = %s, want WELCOME", line)
	}
}

func TestWordToken(t *testing.T) {
	h := newEcho()
	p := words(t, h, func(o *Options) {
		o.Authenticate = func(token string) (Identity, protocol.Code, error) {
			return Identity{Player: token + "-the-token"}, protocol.CodeOK, nil
		}
	})
	p.send([]byte("hello abc\n"))
	p.expectLine(`+ok {"player":"abc-the-token","node":"n"}`)
}

// A server without authentication may hand out guests' tokens. A person still logs in with a name, and a guest with the token.
func TestWords_HelloAcceptsNameOrToken(t *testing.T) {
	for argument, player := range map[string]string{"ann": "ann", strings.Repeat("token.", 20): "guest"} {
		p := words(t, newEcho(), func(o *Options) {
			o.AnyName = true
			o.Authenticate = func(string) (Identity, protocol.Code, error) {
				return Identity{Player: "guest"}, protocol.CodeOK, nil
			}
		})
		p.send([]byte("hello " + argument + "\n"))
		p.expectLine(`+ok {"player":"` + player + `","node":"n"}`)
	}
}

// Replies may arrive in another order. People see them in the order of their commands.
func TestWords_RepliesInOrder(t *testing.T) {
	h := &collector{got: make(chan uint64, 8)}
	s := start(t, h, func(o *Options) { o.Words = testWords })
	p := dial(t, s)
	p.send([]byte("hello ann\ncall a: one\njoin b:x\nping\ncall c: three\n"))
	p.line()

	var refs []uint64
	for range 3 {
		refs = append(refs, <-h.got)
	}

	h.conn.Send(wire.AppendReply(nil, refs[2], wire.AppendInt(nil, 3)))
	h.conn.Send(wire.AppendReplyError(nil, refs[1], protocol.CodeBusy, "two", 5))
	h.conn.Send(wire.AppendPush(nil, "x:", 1, "e", nil))
	h.conn.Send(wire.AppendReply(nil, refs[0], wire.AppendInt(nil, 1)))

	for _, want := range []string{"< x: e null", "+ok 1", "-busy two", "+ok pong", "+ok 3"} {
		p.expectLine(want)
	}

	p.send([]byte("say x\n"))
	p.expectLine("-invalid join a topic first: join <topic>") // because the join has failed

	// A script closes its sending side. It still gets the replies that it waits for.
	p.send([]byte("call d: four\n"))
	ref := <-h.got
	if err := p.Conn.(interface{ CloseWrite() error }).CloseWrite(); err != nil {
		t.Fatal(err)
	}

	h.conn.Send(wire.AppendReply(nil, ref, nil))
	p.expectLine("+ok null")
	p.expectEnd()
}

// A script sends bye directly after its commands. It gets their replies, and its session does not end before that.
func TestWords_ByeWaitsForReplies(t *testing.T) {
	h := &leaver{got: make(chan uint64, 8), bye: make(chan struct{}, 1)}
	p := dial(t, start(t, h, nil))
	p.send([]byte("hello ann\ncall a: one\ncall a: two\nbye\n"))
	p.expectLine(`+ok {"player":"ann","node":"n"}`)
	one, two := <-h.got, <-h.got
	h.conn.Send(wire.AppendReply(nil, one, wire.AppendInt(nil, 1)))
	p.expectLine("+ok 1")

	select {
	case <-h.bye:
		t.Fatal("Bye was called before the last reply")
	default:
	}

	h.conn.Send(wire.AppendReply(nil, two, wire.AppendInt(nil, 2)))
	p.expectLine("+ok 2")
	p.expectEnd()
	<-h.bye
}

// A client waits for a reply that never comes. The connection closes at the write deadline, and Bye is called only once.
func TestWords_ByeTimesOut(t *testing.T) {
	h := &leaver{got: make(chan uint64, 8), bye: make(chan struct{}, 2)}
	s := start(t, h, nil)
	p := dial(t, s)
	p.send([]byte("hello ann\ncall a: one\nbye\n"))
	p.line()
	s.clock.advanceUntil(t, "the connection is closing", s.listConns()[0].isClosing)
	p.expectEnd()
	<-h.bye
	if len(h.bye) != 0 {
		t.Fatal("Bye was called twice")
	}
}

// leaver is a collector that also records BYE.
type leaver struct {
	collector
	bye chan struct{}
}

func (h *leaver) Bye(c *Conn) { h.bye <- struct{}{}; c.Close() }

// collector is a handler that does not reply by itself.
type collector struct {
	conn *Conn
	got  chan uint64
}

func (h *collector) Hello(c *Conn, _ wire.Hello) { h.conn = c; c.Welcome(welcomeFrame(c.Player())) }
func (h *collector) Bye(c *Conn)                 { c.Close() }
func (h *collector) Closed(*Conn, Reason)        {}
func (h *collector) Frames(_ *Conn, batch []byte) {
	for len(batch) > 0 {
		n := frameLen(batch)
		if call, ok := wire.ParseCall(batch[4 : 4+n]); ok {
			h.got <- call.Ref
		}
		batch = batch[4+n:]
	}
}

func TestWords_AreValidated(t *testing.T) {
	for _, w := range [][]part.TextCommand{{{Name: "join"}}, {{}}, {{Name: "x"}, {Name: "x"}}} {
		if _, err := New(Options{Addr: "127.0.0.1:0", Words: w}, newEcho()); err == nil {
			t.Errorf("New with words %v succeeded, want an error", w)
		}
	}
}
