package wire

import (
	"bytes"
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"gamed/protocol"
)

// docFiles are the documents with generated and checked parts.
var docFiles = []string{
	"../../docs/reference/protocol.md", "../../docs/reference/protocol-frames.md", "../../docs/reference/protocol-words.md",
}

// block is a fenced block of a document.
type block struct {
	kind, name string
	text       string
	start, end int // position of the text in the file
}

var fence = regexp.MustCompile("(?ms)^```([a-z]+) ([a-z-]+)\n(.*?)^```$")

func readDoc(t *testing.T, file string) (doc string, blocks []block) {
	t.Helper()
	b, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	doc = string(b)
	for _, m := range fence.FindAllStringSubmatchIndex(doc, -1) {
		blocks = append(blocks, block{doc[m[2]:m[3]], doc[m[4]:m[5]], doc[m[6]:m[7]], m[6], m[7]})
	}
	return doc, blocks
}

func readDocs(t *testing.T) (docs string, blocks []block) {
	t.Helper()
	for _, file := range docFiles {
		doc, of := readDoc(t, file)
		docs = docs + doc
		blocks = append(blocks, of...)
	}
	return docs, blocks
}

// TestUpdateDocs writes the generated parts of the documents when -update is set. Without it the tests below compare them.
func TestUpdateDocs(t *testing.T) {
	if !*update {
		t.Skip("only with -update")
	}
	shown := map[string]string{}
	for _, g := range goldens() {
		shown[g.name] = g.shown(t)
	}
	for _, file := range docFiles {
		updateDoc(t, file, shown)
	}
}

func updateDoc(t *testing.T, file string, shown map[string]string) {
	doc, blocks := readDoc(t, file)
	for _, b := range slices.Backward(blocks) {

		text := b.text
		switch {
		case b.kind == "frame":
			text = shown[b.name]
		case b.kind == "session" && b.name == "binary":
			text = ""
			for _, l := range sessionLines(b) {
				text += l.who + " " + l.text + "\n" + indented(hexLines(plainFrame(t, l.text)))
			}
		}
		doc = doc[:b.start] + text + doc[b.end:]
	}

	if err := os.WriteFile(file, []byte(doc), 0o644); err != nil {
		t.Fatal(err)
	}
}

func indented(s string) string {
	return "    " + strings.ReplaceAll(strings.TrimSuffix(s, "\n"), "\n", "\n    ") + "\n"
}

// plainFrame converts a JSON line to a binary frame.
func plainFrame(t *testing.T, line string) []byte {
	t.Helper()
	frame, err := FrameFromJSON(nil, []byte(line))
	if err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	if frame, err = normalized(frame[LengthSize:]); err != nil {
		t.Fatalf("%s: %v", line, err)
	}
	return frame
}

// sessionLine is one line of a documented session: its sender, its text, and the bytes below it.
type sessionLine struct{ who, text, bytes string }

func sessionLines(b block) (lines []sessionLine) {
	for l := range strings.Lines(b.text) {
		l = strings.TrimSuffix(l, "\n")
		if rest, more := strings.CutPrefix(l, "    "); more && len(lines) > 0 {
			lines[len(lines)-1].bytes += rest + " "
			continue
		}
		who, text, _ := strings.Cut(l, " ")
		lines = append(lines, sessionLine{who: who, text: text})
	}
	return lines
}

func TestDocs_ShowEveryGoldenFrame(t *testing.T) {
	_, blocks := readDocs(t)
	in := map[string]string{}
	for _, b := range blocks {
		if b.kind == "frame" {
			in[b.name] = b.text
		}
	}

	for _, g := range goldens() {
		text, ok := in[g.name]
		delete(in, g.name)
		switch {
		case !ok:
			t.Errorf("golden frame %s is missing from the docs", g.name)
		case text != g.shown(t):
			t.Errorf("frame %s in the docs =\n%swant\n%s", g.name, text, g.shown(t))
		}
	}

	for name := range in {
		t.Errorf("frame %s is in the docs, but has no golden frame", name)
	}
}

func TestDocs_ShowLimits(t *testing.T) {
	doc, _ := readDocs(t)
	for _, n := range []int{protocol.MaxFrameIn, protocol.MaxFrameHello, protocol.MaxFrameOut, protocol.MaxValues} {
		if s := fmt.Sprintf("%d,%03d", n/1000, n%1000); !strings.Contains(doc, s) {
			t.Errorf("limit %s is missing from the docs", s)
		}
	}
	if s := fmt.Sprintf("at most %d deep", protocol.MaxDepth); !strings.Contains(doc, s) {
		t.Errorf("%q is not in the docs", s)
	}
}

// TestDocsSessions reads the documented sessions as a client and a server would:
//
//   - Every line must be a well-formed frame that its side may send.
//   - Every REPLY must have its CALL.
//   - The offsets of a stream must have no gap.
//   - Hexadecimal bytes must match their line.
func TestDocsSessions(t *testing.T) {
	_, blocks := readDocs(t)
	sessions := map[string]int{}
	for _, b := range blocks {
		if b.kind != "session" {
			continue
		}

		sessions[b.name]++
		called := map[uint64]bool{}
		offsets := map[string]uint64{}
		for _, l := range sessionLines(b) {
			if l.who != "C" && l.who != "S" {
				t.Errorf("session line does not start with C or S: %s", l.text)
				continue
			}
			if b.name == "words" {
				checkWords(t, l)
				continue
			}

			frame := plainFrame(t, l.text)
			body := frame[LengthSize:]
			if b.name == "binary" && !bytes.Equal(unhex(t, l.bytes), frame) {
				t.Errorf("documented bytes of %s = %s, want % x", l.text, l.bytes, frame)
			}
			if line, err := FrameToJSON(nil, body); err != nil || string(line) != l.text+"\n" {
				t.Errorf("FrameToJSON of %s = %s, %v; want the same line", l.text, line, err)
			}

			kind, _ := FrameKind(body)
			if _, ok := parsers[kind](body); !ok {
				t.Errorf("%s: not a valid %s frame", l.text, kind)
			}

			beat := kind == KindPing || kind == KindPong
			if slices.Contains([]Kind{KindHello, KindCall, KindBye}, kind) != (l.who == "C") && !beat {
				t.Errorf("%s %s: this side may not send this kind of frame", l.who, l.text)
			}
			checkReplies(t, l.text, body, called, offsets)
		}
	}

	if sessions["binary"] == 0 || sessions["json"] < 2 || sessions["words"] == 0 {
		t.Errorf("documented sessions = %v, want at least 1 binary, 2 json and 1 words", sessions)
	}
}

func checkReplies(t *testing.T, text string, body []byte, called map[uint64]bool, offsets map[string]uint64) {
	t.Helper()
	if c, ok := ParseCall(body); ok {
		called[c.Ref] = true
		if !protocol.ValidTopic(c.Topic) {
			t.Errorf("%s: invalid topic", text)
		}
	}

	if r, ok := ParseReply(body); ok {
		if !called[r.Ref] {
			t.Errorf("%s: REPLY without a matching CALL", text)
		}
		if _, isFailure := ParseFailure(r.Payload); r.Status != protocol.CodeOK && (r.Status.Advice() == "" || !isFailure) {
			t.Errorf("%s: unknown error code or malformed error payload", text)
		}
	}

	if p, ok := ParsePush(body); ok && p.Offset != 0 {
		if last := offsets[string(p.Topic)]; last != 0 && p.Offset != last+1 {
			t.Errorf("%s: gap in the offsets, want offset %d", text, last+1)
		}
		offsets[string(p.Topic)] = p.Offset
	}

	if g, ok := ParseGoaway(body); ok && g.Code.Advice() == "" {
		t.Errorf("%s: unknown GOAWAY code", text)
	}
}

// checkWords checks a line of word mode.
func checkWords(t *testing.T, l sessionLine) {
	t.Helper()
	text := l.text
	if l.who == "C" {
		return
	}

	var payload string
	switch {
	case text == "+ok":
		return
	case strings.HasPrefix(text, "+ok "):
		payload = text[len("+ok "):]
	case strings.HasPrefix(text, "-"):
		if code, _, _ := strings.Cut(text[1:], " "); protocol.Code(code).Advice() == "" {
			t.Errorf("%s: unknown error code", text)
		}
		return
	case strings.HasPrefix(text, "< "):
		f := strings.SplitN(text, " ", 4)
		if len(f) < 4 || !protocol.ValidTopic(f[1]) {
			t.Errorf("%s: malformed push", text)
			return
		}
		payload = f[3]
	default:
		t.Errorf("%s: neither a reply nor a push", text)
		return
	}

	if _, err := AppendFromJSON(nil, []byte(payload)); err != nil {
		t.Errorf("%s: %v", text, err)
	}
}
