package listener

import (
	"bufio"
	"bytes"
	"cmp"
	"fmt"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/gobwas/httphead"
	"github.com/gobwas/ws"

	"gamed/protocol"
)

// webSocket is the additional state of a connection that is a WebSocket. An idle one holds no buffer.
type webSocket struct {
	window   int  // how far back a compressed message may refer, in bytes; 0: messages are not compressed
	isSecure bool // the client connected with wss://

	// State of an incomplete fragmented message. Used by the reader alone.
	isFragmented bool
	op           ws.OpCode
	isCompressed bool // the message is compressed
	fragments    []byte

	inflation inflation
}

// allowsCompression reports whether both sides may compress messages.
func (w *webSocket) allowsCompression() bool { return w.window > 0 }

// maxRequest is the longest header of an HTTP request, in bytes. Browsers send the cookies of all pages on the same host with it.
const maxRequest = 16 << 10

// maxHeaderLines bounds the lines of that header. Each takes about 100 bytes when it is parsed, however short it is.
const maxHeaderLines = 128

var (
	requestStarts = []string{"GET ", "HEAD ", "POST ", "PUT ", "PATCH ", "DELETE ", "OPTIONS ", "CONNECT ", "TRACE "}
	requestEnd    = []byte("\r\n\r\n")
)

// beginsRequest reports whether b is the beginning of an HTTP request, or too short to tell.
func beginsRequest(b []byte) (isRequest, mayBeRequest bool) {
	for _, start := range requestStarts {
		if n := min(len(b), len(start)); string(b[:n]) == start[:n] {
			return n == len(start), true
		}
	}
	return false, false
}

// handleHTTPHeaderBytes collects the header of an HTTP request. When it is complete, the connection becomes a WebSocket, and rest is the
// input after the request. Or the request goes to the HTTP server. If ok is false, the connection closes.
func (c *Conn) handleHTTPHeaderBytes(b []byte) (rest []byte, ok bool) {
	// Search only the new bytes. Otherwise a client that sends one byte at a time would cost much CPU time.
	seen := max(len(c.partial)-len(requestEnd)+1, 0)
	c.partial = append(c.partial, b...)
	end := bytes.Index(c.partial[seen:min(len(c.partial), maxRequest)], requestEnd)
	switch {
	case end < 0 && len(c.partial) >= maxRequest:
		return nil, c.closeWithHTTPError(http.StatusRequestHeaderFieldsTooLarge, "the request's header is longer than 16 KiB")
	case end < 0:
		return nil, true
	}

	end += seen + len(requestEnd)
	input := c.partial
	c.partial = nil

	if bytes.Count(input[:end], []byte{'\n'}) > maxHeaderLines {
		return nil, c.closeWithHTTPError(http.StatusRequestHeaderFieldsTooLarge, "the request's header has more than 128 lines")
	}

	header := bufio.NewReaderSize(bytes.NewReader(input[:end]), end)
	r, err := http.ReadRequest(header)
	switch {
	case err != nil:
		return nil, c.closeWithHTTPError(http.StatusBadRequest, "this is not an HTTP/1 request")
	case !c.admitRequestAfterIdle(), !c.adoptForwardedAddrIfAllowed(r):
		return nil, c.closeWithHTTPError(http.StatusTooManyRequests, "too many connections come from your address")
	case strings.EqualFold(r.Header.Get("Upgrade"), "websocket"):
		return input[end:], c.upgradeToWebSocket(r, input[:end])
	case !c.allowsPlaintext():
		return nil, c.closeWithHTTPError(http.StatusForbidden, "TLS only: use https")
	case r.Header.Get("Sec-WebSocket-Key") != "":
		c.srv.rareLog.Warn("no upgrade", "a request for a WebSocket has no Upgrade header: make the proxy pass on Upgrade and Connection",
			"addr", c.RemoteAddr().String())
		return nil, c.closeWithHTTPError(http.StatusUpgradeRequired, "the Upgrade header is missing: a proxy may have removed it")
	}

	isOneRequest := header.Buffered() == 0 // net/http also ends a header at "\n\n", and would take what follows for more requests
	c.startHTTPExchange(r, input[:end], input[end:], isOneRequest && c.mayKeepAlive(r))
	return nil, !c.isClosing()
}

// upgradeToWebSocket responds to a WebSocket upgrade request. rawHeader is the text of r. If it returns false, the connection closes.
func (c *Conn) upgradeToWebSocket(r *http.Request, rawHeader []byte) (ok bool) {
	if origin, host := r.Header.Get("Origin"), c.requestedHost(r); !c.srv.acceptsOrigin(origin, host, c.clientUsedTLS(r)) {
		return c.closeWithHTTPError(http.StatusForbidden, c.srv.reportRefusedOrigin(origin, host))
	}
	if c.proxy == proxyHTTP && c.srv.shutdownClose.Load() != nil { // the proxy then tries another node; it could not read a GOAWAY
		return c.closeWithHTTPError(http.StatusServiceUnavailable, "this node is draining")
	}

	if c.Age() > stallTimeout && c.closeIfHandshakeAbandoned() {
		return false
	}

	web := &webSocket{isSecure: c.clientUsedTLS(r)}
	upgrader := ws.Upgrader{ReadBufferSize: len(rawHeader), Negotiate: func(offer httphead.Option) (answer httphead.Option, _ error) {
		if !web.allowsCompression() { // the client's first offer is the one that it prefers
			answer, web.window = negotiateDeflate(offer)
		}
		return answer, nil
	}}

	handshake := webHandshake{Reader: bytes.NewReader(rawHeader)}
	switch _, err := upgrader.Upgrade(&handshake); {
	case err != nil && handshake.response.Len() == 0:
		return c.closeWithHTTPError(http.StatusBadRequest, err.Error())
	case err != nil:
		return c.respondAndClose(handshake.response.Bytes(), closeInfo{reason: ReasonUpgrade, text: err.Error()})
	}

	c.srv.arrivals.setProgress(c, served)
	c.mu.Lock()
	defer c.mu.Unlock()

	// the dialect may change with the first message
	c.web = web
	c.dialect = dialectWebJSON
	c.writeOrEnqueue(handshake.response.Bytes(), false)
	return true
}

// webHandshake is the request for a WebSocket and its response, in memory.
type webHandshake struct {
	*bytes.Reader
	response bytes.Buffer
}

func (h *webHandshake) Write(b []byte) (int, error) { return h.response.Write(b) }

// closeWithHTTPError responds to an HTTP request with an error. text is human-readable.
func (c *Conn) closeWithHTTPError(status int, text string) (keepReading bool) {
	const form = "HTTP/1.1 %d %s\r\nConnection: close\r\nContent-Type: text/plain; charset=utf-8\r\nContent-Length: %d\r\n\r\n%s\n"
	response := fmt.Appendf(nil, form, status, http.StatusText(status), len(text)+1, text)
	return c.respondAndClose(response, closeInfo{reason: ReasonUpgrade, text: text})
}

// respondAndClose writes an HTTP response and then closes the connection.
func (c *Conn) respondAndClose(httpResponse []byte, e closeInfo) (keepReading bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.isClosing() {
		c.writeOrEnqueue(httpResponse, false)
		c.requestCloseLocked(e)
	}
	return false
}

// acceptsOrigin reports whether a web page may connect. Browsers send the page's origin, and scripts cannot change it. Without this
// check, any page that a player opens could play in the player's name. Programs that are not browsers send no origin.
func (s *Server) acceptsOrigin(origin, host string, usedTLS bool) bool {
	if origin == "" || slices.ContainsFunc(s.opt.WebOrigins, func(o string) bool { return matchesOrigin(o, origin) }) {
		return true
	}

	page, err := url.Parse(origin)
	if err != nil || page.Hostname() == "" {
		return false
	}

	if s.opt.LoopbackOrigins && isLoopbackHost(page.Hostname()) {
		return true
	}

	own, err := url.Parse("//" + host)
	if err != nil || !strings.EqualFold(page.Hostname(), own.Hostname()) {
		return false
	}
	if len(s.opt.WebOrigins) == 0 {
		return true
	}

	// An operator who lists origins does not trust other servers on this host.
	scheme, port := "http", "80"
	if usedTLS {
		scheme, port = "https", "443"
	}
	return page.Scheme == scheme && cmp.Or(page.Port(), port) == cmp.Or(own.Port(), port)
}

func isLoopbackHost(host string) bool {
	ip, _ := netip.ParseAddr(host) // a name gives the zero value, which is not loopback
	return ip.IsLoopback() || host == "localhost" || strings.HasSuffix(host, ".localhost")
}

// matchesOrigin reports whether an entry of Options.WebOrigins allows an origin. A * in its host stands for one or more labels.
func matchesOrigin(pattern, origin string) bool {
	prefix, suffix, hasWildcard := strings.Cut(strings.ToLower(pattern), "*")
	if !hasWildcard || pattern == "*" {
		return hasWildcard || strings.EqualFold(pattern, origin)
	}

	rest, hasPrefix := strings.CutPrefix(strings.ToLower(origin), prefix)
	labels, hasSuffix := strings.CutSuffix(rest, suffix)
	isName := labels != "" && strings.Trim(labels, "abcdefghijklmnopqrstuvwxyz0123456789-_.") == ""
	return hasPrefix && hasSuffix && isName
}

// reportRefusedOrigin reports that a page was rejected, and returns the remedy. A browser does not tell the page why, so the operator must
// see it.
func (s *Server) reportRefusedOrigin(origin, host string) (remedy string) {
	advice := fmt.Sprintf("pages of %.100q may not connect: add the origin to --web-origins", origin)
	if len(s.opt.WebOrigins) == 0 {
		advice += fmt.Sprintf(". The request was for the host %.100q. If that is a proxy's name for this node, "+
			"make it pass on the Host header (nginx: proxy_set_header Host $http_host)", host)
	}
	s.countRefusalAndSaveAdvice(refuseOrigin, advice)
	s.rareLog.Warn("refused origin", "a web page is refused", "remedy", advice)
	return advice
}

// formatAddrForClient returns the address at which the client would connect to another node, which advertises addr. It is "" if there is
// none: a URL is of no use to a client without WebSocket.
func (c *Conn) formatAddrForClient(peerAddr string) string {
	switch isURL := strings.Contains(peerAddr, "://"); {
	case peerAddr == "", c.web == nil && isURL:
		return ""
	case c.web == nil || isURL:
		return peerAddr
	case c.web.isSecure:
		return "wss://" + peerAddr
	}
	return "ws://" + peerAddr
}

// webSocketStatus returns the status of the Close frame that ends a WebSocket. 0 means that no frame is sent, because the client is gone.
func (e *closeInfo) webSocketStatus() ws.StatusCode {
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
