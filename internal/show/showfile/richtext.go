package showfile

import (
	"bytes"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"golang.org/x/net/html"
)

// The pages show plain text. This file converts formatted text to it, and notes what is lost.

const lostEmphasis = "bold, italic, underlined, struck or colored text is shown as plain text"

// script is superscript or subscript.
type script struct {
	sign           string // marks a text for which Unicode has no small characters
	regular, small []rune
}

var (
	superscript = &script{sign: "^",
		regular: []rune("0123456789+-−–=() abcdefghijklmnoprstuvwxyz®™°"), small: []rune("⁰¹²³⁴⁵⁶⁷⁸⁹⁺⁻⁻⁻⁼⁽⁾ ᵃᵇᶜᵈᵉᶠᵍʰⁱʲᵏˡᵐⁿᵒᵖʳˢᵗᵘᵛʷˣʸᶻ®™°")}
	subscript = &script{sign: "_",
		regular: []rune("0123456789+-−–=() aehijklmnoprstuvx"), small: []rune("₀₁₂₃₄₅₆₇₈₉₊₋₋₋₌₍₎ ₐₑₕᵢⱼₖₗₘₙₒₚᵣₛₜᵤᵥₓ")}

	scriptsByTag = map[string]*script{"sup": superscript, "sub": subscript}

	htmlEntity = regexp.MustCompile(`&(?:[a-zA-Z]\w+|#\d+|#[xX][0-9a-fA-F]+);`)
	htmlSpace  = regexp.MustCompile(`[ \t\n]+`)
	scriptTag  = regexp.MustCompile(`(?i)<sup>[^<]*</sup>|<sub>[^<]*</sub>`)

	// meaningfulStyle matches CSS that may matter to a question, such as "Which word is underlined?".
	meaningfulStyle = regexp.MustCompile(`(?i)underline|line-through|bold|italic|(^|[\s;])color|display:\s*none|list-style`)
	scriptStyle     = regexp.MustCompile(`(?i)vertical-align:\s*(sup|sub)`)
)

// convertScript writes a text in Unicode's small characters. If one is missing, it writes ^(text) or _(text).
func (f *findings) convertScript(text string, s *script) string {
	var small []rune
	for _, r := range text {
		i := slices.Index(s.regular, r)
		if i < 0 {
			marked := s.sign + "(" + text + ")"
			f.noteChange("superscript or subscript is written as %.40q", marked)
			return marked
		}
		small = append(small, s.small[i])
	}
	return string(small)
}

// convertScriptTags converts <sup> and <sub> in a format that has no HTML. Other tags stay, because the question may be about them.
func (f *findings) convertScriptTags(text string) string {
	return scriptTag.ReplaceAllStringFunc(text, func(element string) string {
		tag := strings.ToLower(element[1:len("<sup")])
		converted := f.convertScript(element[len("<sup>"):len(element)-len("</sup>")], scriptsByTag[tag])
		f.noteChange("%.40q is written as %.40q", element, converted)
		return converted
	})
}

func (d *draft) convertAllScriptTags() {
	d.Text = d.convertScriptTags(d.Text)
	d.Explanation = d.convertScriptTags(d.Explanation)
	for i, choice := range d.Choices {
		d.Choices[i] = d.convertScriptTags(choice)
	}
}

// maxHTMLDepth limits how deep elements may be nested. Each level of superscript copies the text inside it.
const maxHTMLDepth = 64

// htmlElement is an element whose end tag has not come yet.
type htmlElement struct {
	tag    string
	start  int     // of its content in the text
	script *script // nil for regular text
	items  int     // of a list, so far
}

// htmlConverter turns HTML into the text that a browser would show.
type htmlConverter struct {
	*findings
	text     []byte
	open     []htmlElement
	pictures []htmlPicture
}

type htmlPicture struct{ address, alt string }

// convertHTML returns the text of a piece of HTML, and its pictures.
func (f *findings) convertHTML(source string) (text string, pictures []htmlPicture) {
	if len(source) > maxShowBytes {
		f.markUnplayable("it has %d bytes of HTML, and the limit is %d: give pictures as addresses or files", len(source), maxShowBytes)
		return "", nil
	}

	c := &htmlConverter{findings: f}
	tokens := html.NewTokenizer(strings.NewReader(source))
	for {
		kind := tokens.Next()
		raw := string(tokens.Raw())
		switch token := tokens.Token(); kind {
		case html.ErrorToken: // the end. What is left is no tag, as in "x<y"
			c.writeText(html.UnescapeString(raw))
			c.closeElements(0)
			return strings.TrimSpace(string(c.text)), c.pictures
		case html.TextToken:
			c.writeText(token.Data)
		case html.StartTagToken, html.SelfClosingTagToken:
			c.openElement(token, raw)
		case html.EndTagToken:
			c.closeElement(token.Data, raw)
		case html.CommentToken, html.DoctypeToken:
			if !strings.HasPrefix(raw, "<!--") { // such as "<?php … ?>"
				c.keepTag(raw)
			}
		}
	}
}

// htmlRole is what an element does to the text.
type htmlRole int

const (
	unknownElement htmlRole = iota
	inlineElement
	emphasisElement
	blockElement
	cellElement
	hiddenElement
	mediaElement
)

func roleOf(tag string) htmlRole {
	switch tag {
	case "span", "font", "a", "code", "tt", "kbd", "samp", "var", "small", "big", "abbr", "cite", "o:p", "sup", "sub", "br", "img":
		return inlineElement
	case "b", "strong", "i", "em", "u", "ins", "s", "strike", "del", "mark":
		return emphasisElement
	case "p", "div", "pre", "blockquote", "center", "hr", "h1", "h2", "h3", "h4", "h5", "h6", "ul", "ol", "li", "dl", "dt", "dd",
		"table", "caption", "thead", "tbody", "tfoot", "tr", "figure", "figcaption":
		return blockElement
	case "td", "th":
		return cellElement
	case "style", "script":
		return hiddenElement
	case "audio", "video", "iframe", "object", "embed", "svg", "math", "canvas":
		return mediaElement
	}
	return unknownElement
}

func (c *htmlConverter) openElement(token html.Token, raw string) {
	attributes := map[string]string{}
	for _, attribute := range token.Attr {
		attributes[attribute.Key] = attribute.Val
	}

	switch roleOf(token.Data) {
	case unknownElement:
		c.keepTag(raw)
		return
	case mediaElement:
		c.markUnplayable("it has <%s>, and a question can show only text and a picture", token.Data)
	case hiddenElement:
		c.noteChange("<%s> is left out", token.Data)
	case emphasisElement:
		c.noteChange(lostEmphasis)
	case blockElement:
		c.endLine()
	case cellElement:
		c.noteChange("a table is written as lines, with | before each cell")
		c.writeText(" | ")
	case inlineElement:
	}

	if meaningfulStyle.MatchString(attributes["style"]) || attributes["color"] != "" {
		c.noteChange(lostEmphasis)
	}
	if link := attributes["href"]; link != "" {
		c.noteChange("the link to %.60q is left out", link)
	}
	if token.Data == "ol" && attributes["type"]+attributes["start"] != "" {
		c.noteChange("a list is numbered 1, 2, 3")
	}

	switch token.Data {
	case "br", "hr":
		c.text = append(bytes.TrimRight(c.text, " "), '\n')
		return
	case "img":
		c.pictures = append(c.pictures, htmlPicture{address: attributes["src"], alt: attributes["alt"]})
		return
	case "li":
		c.writeListMark()
	}

	element := htmlElement{tag: token.Data, start: len(c.text), script: scriptsByTag[token.Data]}
	if m := scriptStyle.FindStringSubmatch(attributes["style"]); m != nil {
		element.script = scriptsByTag[strings.ToLower(m[1])]
	}
	if len(c.open) == maxHTMLDepth {
		c.markUnplayable("its HTML has more than %d open elements: simplify it", maxHTMLDepth)
		return
	}
	c.open = append(c.open, element)
}

func (c *htmlConverter) closeElement(tag, raw string) {
	if i := c.findOpenElement(tag); i >= 0 {
		c.closeElements(i)
	}

	if role := roleOf(tag); role == unknownElement {
		c.keepTag(raw)
	} else if role == blockElement || tag == "br" {
		c.endLine()
	}
}

// closeElements closes open elements until so many are left.
func (c *htmlConverter) closeElements(left int) {
	for _, element := range slices.Backward(c.open[left:]) {
		start := min(element.start, len(c.text)) // the end of a line removes spaces
		if element.script != nil {
			c.text = append(c.text[:start], c.convertScript(string(c.text[start:]), element.script)...)
		} else if roleOf(element.tag) == hiddenElement {
			c.text = c.text[:start]
		}
	}
	c.open = c.open[:left]
}

// findOpenElement returns the index of the innermost open element with this tag, or -1.
func (c *htmlConverter) findOpenElement(tag string) int {
	for i, element := range slices.Backward(c.open) {
		if element.tag == tag {
			return i
		}
	}
	return -1
}

// keepTag writes what only looks like HTML, such as the <String> of List<String>.
func (c *htmlConverter) keepTag(raw string) {
	c.noteChange("players see %.40q as it is written", raw)
	c.text = append(c.text, raw...)
}

func (c *htmlConverter) writeListMark() {
	list := c.findOpenElement("ol")
	if list <= c.findOpenElement("ul") {
		c.writeText("• ")
		return
	}
	c.open[list].items++
	c.writeText(strconv.Itoa(c.open[list].items) + ". ")
}

func (c *htmlConverter) writeText(text string) {
	if c.findOpenElement("pre") < 0 {
		text = htmlSpace.ReplaceAllString(text, " ")
		if len(c.text) == 0 || c.text[len(c.text)-1] == ' ' || c.text[len(c.text)-1] == '\n' {
			text = strings.TrimPrefix(text, " ")
		}
	}
	c.text = append(c.text, text...)
}

func (c *htmlConverter) endLine() {
	c.text = bytes.TrimRight(c.text, " ")
	if !bytes.HasSuffix(c.text, []byte("\n")) {
		c.text = append(c.text, '\n')
	}
}
