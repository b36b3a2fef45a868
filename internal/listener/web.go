package listener

import (
	"bufio"
	"bytes"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/gobwas/httphead"
	"github.com/gobwas/ws"

	"gamed/protocol"
)

// webSocket is the additional state of a connection that is a WebSocket. An idle one holds no buffer.
type webSocket struct {
	window int  // see negotiate; 0: messages are not compressed
	secure bool // the client connected with wss://

	// State of a message whose first frame has come and whose last frame has not. Used by the owner alone.
	fragmented bool
	op         ws.OpCode
	packed     bool // the message is compressed
	parts      []byte
}

// deflate reports whether both sides may compress messages.
func (w *webSocket) deflate() bool { return w.window > 0 }

// maxRequest is the longest header of an HTTP request, in bytes. Browsers send the cookies of all pages on the same host with it.
const maxRequest = 16 << 10

var (
	requestStarts = []string{"GET ", "HEAD ", "POST ", "PUT ", "PATCH ", "DELETE ", "OPTIONS ", "CONNECT ", "TRACE "}
	requestEnd    = []byte("\r\n\r\n")
)

// beginsRequest reports whether b is the beginning of an HTTP request, or too short to tell.
func beginsRequest(b []byte) (is, mayBe bool) {
	for _, start := range requestStarts {
		if n := min(len(b), len(start)); string(b[:n]) == start[:n] {
			return n == len(start), true
		}
	}
	return false, false
}

// request collects the header of an HTTP request. When it is complete, the connection becomes a WebSocket, and rest is the input after
// the request. Or the request goes to the HTTP server. If ok is false, the connection ends.
func (c *Conn) request(b []byte) (rest []byte, ok bool) {
	// Search only the new bytes. Otherwise a client that sends one byte at a time would cost much CPU time.
	seen := max(len(c.begun)-len(requestEnd)+1, 0)
	c.begun = append(c.begun, b...)
	end := bytes.Index(c.begun[seen:min(len(c.begun), maxRequest)], requestEnd)
	switch {
	case end < 0 && len(c.begun) >= maxRequest:
		return nil, c.refuseRequest(http.StatusRequestHeaderFieldsTooLarge, "the request's header is longer than 16 KiB")
	case end < 0:
		return nil, true
	}

	end += seen + len(requestEnd)
	input := c.begun
	c.begun = nil

	r, err := http.ReadRequest(bufio.NewReaderSize(bytes.NewReader(input[:end]), end))
	switch {
	case err != nil:
		return nil, c.refuseRequest(http.StatusBadRequest, "this is no HTTP/1 request")
	case !c.forwardedFor(r):
		return nil, c.refuseRequest(http.StatusTooManyRequests, "too many connections come from your address")
	case strings.EqualFold(r.Header.Get("Upgrade"), "websocket"):
		return input[end:], c.upgrade(r, input[:end])
	case !c.mayBePlain():
		return nil, c.refuseRequest(http.StatusForbidden, "TLS only: use https")
	case r.Header.Get("Sec-WebSocket-Key") != "":
		c.srv.rare.Warn("no upgrade", "a request for a WebSocket has no Upgrade header: make the proxy pass on Upgrade and Connection",
			"addr", c.RemoteAddr().String())
		return nil, c.refuseRequest(http.StatusUpgradeRequired, "the Upgrade header is missing: a proxy may have removed it")
	}

	c.serveHTTP(input, c.isSecure(r))
	return nil, !c.ending()
}

// upgrade answers the request for a WebSocket. header is the text of r. If it returns false, the connection ends.
func (c *Conn) upgrade(r *http.Request, header []byte) bool {
	if origin, host := r.Header.Get("Origin"), c.hostOf(r); !c.srv.acceptsOrigin(origin, host) {
		return c.refuseRequest(http.StatusForbidden, c.srv.refuseOrigin(origin, host))
	}
	if c.proxy == proxyHTTP && c.srv.turning.Load() != nil { // the proxy then tries another node; it could not read a GOAWAY
		return c.refuseRequest(http.StatusServiceUnavailable, "this node is being emptied")
	}

	web := &webSocket{secure: c.isSecure(r)}
	upgrader := ws.Upgrader{ReadBufferSize: maxRequest, Negotiate: func(offer httphead.Option) (answer httphead.Option, _ error) {
		if !web.deflate() { // the client's first offer is the one that it prefers
			answer, web.window = negotiate(offer)
		}
		return answer, nil
	}}

	shake := webHandshake{Reader: bytes.NewReader(header)}
	switch _, err := upgrader.Upgrade(&shake); {
	case err != nil && shake.answer.Len() == 0:
		return c.refuseRequest(http.StatusBadRequest, err.Error())
	case err != nil:
		return c.answerRequest(shake.answer.Bytes(), ending{reason: ReasonUpgrade, text: err.Error()})
	}

	c.mu.Lock()
	defer c.mu.Unlock()

	// the dialect may change with the first message
	c.web = web
	c.talk = dialectWebJSON
	c.write(shake.answer.Bytes(), false)
	return true
}

// webHandshake is the request for a WebSocket and its answer, in memory.
type webHandshake struct {
	*bytes.Reader
	answer bytes.Buffer
}

func (h *webHandshake) Write(b []byte) (int, error) { return h.answer.Write(b) }

// refuseRequest answers an HTTP request with an error. text is for a person.
func (c *Conn) refuseRequest(status int, text string) bool {
	const form = "HTTP/1.1 %d %s\r\nConnection: close\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: %d\r\n\r\n%s\n"
	answer := fmt.Appendf(nil, form, status, http.StatusText(status), len(text)+1, text)
	return c.answerRequest(answer, ending{reason: ReasonUpgrade, text: text})
}

// answerRequest writes an HTTP answer and then ends the connection.
func (c *Conn) answerRequest(answer []byte, e ending) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.ending() {
		c.write(answer, false)
		c.endLocked(e)
	}
	return false
}

// acceptsOrigin reports whether a web page may connect. Browsers send the page's origin, and scripts cannot change it. Without this
// check, any page that a player opens could play in the player's name. Programs that are not browsers send no origin.
func (s *Server) acceptsOrigin(origin, host string) bool {
	switch {
	case origin == "":
		return true
	case len(s.opt.WebOrigins) > 0:
		return slices.ContainsFunc(s.opt.WebOrigins, func(o string) bool { return o == "*" || strings.EqualFold(o, origin) })
	}

	page, err := url.Parse(origin)
	if err != nil || page.Hostname() == "" {
		return false
	}

	own, err := url.Parse("//" + host)
	return err == nil && strings.EqualFold(page.Hostname(), own.Hostname())
}

// refuseOrigin reports that a page was refused, and returns the remedy. A browser does not tell the page why, so the operator must see it.
func (s *Server) refuseOrigin(origin, host string) string {
	advice := fmt.Sprintf("pages of %.100q may not connect: add the origin to --web-origins", origin)
	if len(s.opt.WebOrigins) == 0 {
		advice += fmt.Sprintf(". The request was for the host %.100q. If that is a proxy's name for this node, "+
			"make it pass on the Host header (nginx: proxy_set_header Host $http_host)", host)
	}
	s.noteRefusal(refuseOrigin, advice)
	s.rare.Warn("refused origin", "a web page is refused", "remedy", advice)
	return advice
}

// address returns the address at which the client would connect to another node, which advertises addr. It is "" if there is none: a URL
// is of no use to a client without WebSocket.
func (c *Conn) address(addr string) string {
	switch isURL := strings.Contains(addr, "://"); {
	case addr == "", c.web == nil && isURL:
		return ""
	case c.web == nil || isURL:
		return addr
	case c.web.secure:
		return "wss://" + addr
	}
	return "ws://" + addr
}

// closeStatus returns the status of the Close frame that ends a WebSocket. 0 means that no frame is sent, because the client is gone.
func (e *ending) closeStatus() ws.StatusCode {
	switch {
	case e.status != 0:
		return e.status
	case e.reason == ReasonPeer || e.reason == ReasonReset:
		return 0
	case e.code == "":
		return ws.StatusNormalClosure
	case e.code == protocol.CodeDraining || e.code == protocol.CodeShutdown:
		return ws.StatusGoingAway
	case e.code == protocol.CodeBadFrame:
		return ws.StatusInvalidFramePayloadData
	case e.code == protocol.CodeFrameTooLarge:
		return ws.StatusMessageTooBig
	case e.code.Class() == protocol.ClassRetry:
		return statusTryAgainLater
	}
	return ws.StatusPolicyViolation
}

// statusTryAgainLater is registered at IANA but missing in RFC 6455.
const statusTryAgainLater ws.StatusCode = 1013
