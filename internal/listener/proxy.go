package listener

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"strings"
)

// proxied says whether a connection comes through a load balancer.
type proxied uint8

const (
	direct       proxied = iota
	proxyAwaited         // through a load balancer: the PROXY header has not come yet
	proxyRead            // the header has been read; remote is the client's address
	proxyHTTP            // there was no header, so an HTTP request must follow; its X-Forwarded headers are believed
)

// proxySignature begins a header of version 2.
var proxySignature = []byte("\r\n\r\n\x00\r\nQUIT\n")

// proxyText begins a header of version 1, which is a line of text.
var proxyText = []byte("PROXY ")

const (
	proxyFixed = 16  // length of signature, version and command, family, length
	proxyMax   = 512 // longest header that is accepted, in bytes; those of load balancers are shorter
	proxyLine  = 107 // longest line of version 1, in bytes, with its end
)

// addressSizes has the families TCP over IPv4 and TCP over IPv6.
var addressSizes = map[byte]int{0x11: 4, 0x21: 16}

var errProxy = errors.New("no PROXY protocol header")

// parseProxy reads a PROXY protocol header, version 1 or 2, at the beginning of b. n is its length, or 0 if more bytes are needed. from
// is the client's address. It is not valid if the load balancer speaks for itself, as in a health check, or does not say.
func parseProxy(b []byte) (n int, from netip.AddrPort, err error) {
	if k := min(len(b), len(proxyText)); k > 0 && bytes.Equal(b[:k], proxyText[:k]) {
		return parseProxyLine(b)
	}
	if k := min(len(b), len(proxySignature)); !bytes.Equal(b[:k], proxySignature[:k]) {
		return 0, from, errProxy
	}
	if len(b) < proxyFixed {
		return 0, from, nil
	}

	command := b[12]
	family := b[13]
	n = proxyFixed + int(binary.BigEndian.Uint16(b[14:]))
	if command>>4 != 2 || command&0xf > 1 || n > proxyMax {
		return 0, from, errProxy
	}
	if len(b) < n {
		return 0, from, nil
	}

	// the body has two addresses and then two ports, each time the client's first
	body := b[proxyFixed:n]
	size := addressSizes[family]
	switch {
	case command&0xf == 0 || size == 0:
		return n, from, nil
	case len(body) < 2*size+4:
		return 0, from, errProxy
	}

	ip, _ := netip.AddrFromSlice(body[:size])
	return n, netip.AddrPortFrom(ip.Unmap(), binary.BigEndian.Uint16(body[2*size:])), nil
}

// parseProxyLine reads version 1, such as "PROXY TCP4 203.0.113.7 10.0.0.1 4711 7300\r\n". After "PROXY UNKNOWN" anything may follow.
func parseProxyLine(b []byte) (n int, from netip.AddrPort, err error) {
	line, _, whole := bytes.Cut(b[:min(len(b), proxyLine)], []byte("\r\n"))
	if !whole {
		if len(b) >= proxyLine {
			err = errProxy
		}
		return 0, from, err
	}

	n = len(line) + 2
	words := strings.Split(string(line), " ")
	if words[1] == "UNKNOWN" {
		return n, from, nil
	}
	if len(words) != 6 || words[1] != "TCP4" && words[1] != "TCP6" {
		return 0, from, errProxy
	}

	ip, err := netip.ParseAddr(words[2])
	port, err2 := strconv.ParseUint(words[4], 10, 16)
	if err != nil || err2 != nil || ip.Zone() != "" || ip.Is4() != (words[1] == "TCP4") {
		return 0, from, errProxy
	}
	return n, netip.AddrPortFrom(ip.Unmap(), uint16(port)), nil
}

// balancer reports whether an address belongs to one of ProxyNetworks.
func (s *Server) balancer(a netip.Addr) bool {
	return slices.ContainsFunc(s.opt.ProxyNetworks, func(p netip.Prefix) bool { return p.Contains(a) })
}

// unwrap removes the PROXY header from the first bytes. From then on the limits for each address count the client's address. If ok is
// false, the connection ends. If rest is empty, wait for more input.
func (c *Conn) unwrap(b []byte) (rest []byte, ok bool) {
	n, from, err := parseProxy(b)
	switch {
	case err != nil:
		c.proxy = proxyHTTP
		_, mayBeRequest := beginsRequest(b)
		if beginsTLS := b[0] == 0x16 && c.srv.opt.TLS != nil; !mayBeRequest && !beginsTLS {
			return nil, c.refuseProxy()
		}
		return b, true
	case n == 0:
		c.begun = bytes.Clone(b)
		return nil, true
	}

	c.proxy = proxyRead
	if from.IsValid() && !c.comesFrom(from) {
		c.finishWith(ending{reason: ReasonClosed})
		return nil, false
	}
	return b[n:], true
}

// proxyAllowed refuses a load balancer's connection that has no way to name its client. The dialect is known only inside TLS.
func (c *Conn) proxyAllowed() bool {
	if c.proxy != proxyHTTP || c.talk == dialectNone || c.talk == dialectHTTP {
		return true
	}
	return c.refuseProxy()
}

func (c *Conn) refuseProxy() bool {
	c.srv.rare.Warn("no proxy header", "a load balancer's connection was closed: it begins with neither a PROXY protocol header nor HTTP. "+
		"Turn the header on at the balancer, or take the address out of --proxy-networks", "addr", c.RemoteAddr().String())
	c.finishWith(ending{reason: ReasonProxy})
	return false
}

// comesFrom replaces the load balancer's address by the client's. It returns false if that address is over a limit.
func (c *Conn) comesFrom(client netip.AddrPort) bool {
	why, ok := c.srv.gate.enter(client.Addr(), c.srv.clock.now())
	if !ok {
		c.srv.refused(client.Addr(), why)
		return false
	}
	c.remote = compact(client)
	return true
}

// forwardedFor takes the client's address from X-Forwarded-For, if the request comes from a proxy. It returns false if that address is
// over a limit.
//
// Each proxy appends the address that it sees, and the client can write anything in front. So the last address that is no proxy counts.
// After a PROXY header nothing counts: such a balancer passes the client's bytes on unchanged.
func (c *Conn) forwardedFor(r *http.Request) bool {
	if c.proxy != proxyHTTP {
		return true
	}

	var client netip.AddrPort
	for _, hop := range slices.Backward(strings.Split(strings.Join(r.Header.Values("X-Forwarded-For"), ","), ",")) {
		addr, ok := parseHop(strings.TrimSpace(hop))
		if !ok {
			break
		}
		client = netip.AddrPortFrom(addr.Unmap().WithZone(""), 0)
		if !c.srv.balancer(client.Addr()) {
			break
		}
	}
	return !client.IsValid() || c.comesFrom(client)
}

// parseHop reads one address of X-Forwarded-For. Some proxies add the port.
func parseHop(hop string) (netip.Addr, bool) {
	if withPort, err := netip.ParseAddrPort(hop); err == nil {
		return withPort.Addr(), true
	}
	addr, err := netip.ParseAddr(hop)
	return addr, err == nil
}

// forwarded returns the first value of an X-Forwarded header, or "" if the request does not come from a proxy.
func (c *Conn) forwarded(r *http.Request, header string) string {
	if c.proxy != proxyHTTP {
		return ""
	}
	first, _, _ := strings.Cut(r.Header.Get(header), ",")
	return strings.TrimSpace(first)
}

// hostOf returns the host that the client has asked for.
func (c *Conn) hostOf(r *http.Request) string {
	return cmp.Or(c.forwarded(r, "X-Forwarded-Host"), r.Host)
}

// isSecure reports whether the client used TLS, which may have ended at a proxy. If the proxy does not say so, the page's origin does:
// browsers do not allow ws:// on an https page.
func (c *Conn) isSecure(r *http.Request) bool {
	if proto := strings.ToLower(c.forwarded(r, "X-Forwarded-Proto")); proto == "https" || proto == "wss" {
		return true
	}
	return c.tls != nil || strings.HasPrefix(r.Header.Get("Origin"), "https://")
}

// mayBePlain reports whether a client may connect without TLS: TLS is not required, or the client is on this machine or behind one of our
// load balancers.
func (c *Conn) mayBePlain() bool {
	isNear := c.proxy != direct || c.RemoteAddr().Addr().IsLoopback()
	return !c.srv.opt.TLSOnly || c.tls != nil || isNear
}
