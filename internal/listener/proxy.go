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

// proxyState says whether a connection comes through a load balancer.
type proxyState uint8

const (
	proxyNone    proxyState = iota
	proxyAwaited            // through a load balancer: the PROXY header has not come yet
	proxyRead               // the header has been read; remote is the client's address
	proxyHTTP               // there was no header, so an HTTP request must follow; its X-Forwarded headers are trusted
)

// proxySignature begins a header of version 2.
var proxySignature = []byte("\r\n\r\n\x00\r\nQUIT\n")

// proxyText begins a header of version 1, which is a line of text.
var proxyText = []byte("PROXY ")

const (
	proxyFixedLen   = 16  // length of signature, version and command, family, length
	proxyMaxLen     = 512 // longest header that is accepted, in bytes; those of load balancers are shorter
	proxyMaxLineLen = 107 // longest line of version 1, in bytes, with its end
)

// addressSizes maps the PROXY protocol's family byte, for TCP over IPv4 and TCP over IPv6, to the size of an address in bytes.
var addressSizes = map[byte]int{0x11: 4, 0x21: 16}

var errProxy = errors.New("no PROXY protocol header")

// parseProxyHeader reads a PROXY protocol header, version 1 or 2, at the beginning of b. n is its length, or 0 if more bytes are needed.
// from is the client's address. It is not valid if the load balancer connects on its own behalf, as in a health check, or omits the
// address.
func parseProxyHeader(b []byte) (n int, from netip.AddrPort, err error) {
	if k := min(len(b), len(proxyText)); k > 0 && bytes.Equal(b[:k], proxyText[:k]) {
		return parseProxyLine(b)
	}
	if k := min(len(b), len(proxySignature)); !bytes.Equal(b[:k], proxySignature[:k]) {
		return 0, from, errProxy
	}
	if len(b) < proxyFixedLen {
		return 0, from, nil
	}

	command := b[12]
	family := b[13]
	n = proxyFixedLen + int(binary.BigEndian.Uint16(b[14:]))
	if command>>4 != 2 || command&0xf > 1 || n > proxyMaxLen {
		return 0, from, errProxy
	}
	if len(b) < n {
		return 0, from, nil
	}

	// the body has two addresses and then two ports, each time the client's first
	body := b[proxyFixedLen:n]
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
	line, _, whole := bytes.Cut(b[:min(len(b), proxyMaxLineLen)], []byte("\r\n"))
	if !whole {
		if len(b) >= proxyMaxLineLen {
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

// isProxyAddr reports whether an address belongs to one of ProxyNetworks.
func (s *Server) isProxyAddr(a netip.Addr) bool {
	return slices.ContainsFunc(s.opt.ProxyNetworks, func(p netip.Prefix) bool { return p.Contains(a) })
}

// consumeProxyHeader removes the PROXY header from the first bytes. From then on the limits for each address count the client's address. If
// ok is false, the connection closes. If rest is empty, wait for more input.
func (c *Conn) consumeProxyHeader(b []byte) (rest []byte, ok bool) {
	n, from, err := parseProxyHeader(b)
	switch {
	case err != nil:
		c.proxy = proxyHTTP
		_, mayBeRequest := beginsRequest(b)
		if beginsTLS := b[0] == 0x16 && c.srv.opt.TLS != nil; !mayBeRequest && !beginsTLS {
			return nil, c.refuseMissingProxyHeader()
		}
		return b, true
	case n == 0:
		c.partial = bytes.Clone(b)
		return nil, true
	}

	c.proxy = proxyRead
	if from.IsValid() && !c.adoptClientAddrIfAllowed(from) {
		c.requestClose(closeInfo{reason: ReasonClosed})
		return nil, false
	}
	return b[n:], true
}

// enforceProxyHeader rejects a load balancer's connection that has no way to name its client. Without a PROXY header only HTTP can do so.
// With TLS, the check must wait until the first decrypted bytes show whether the client speaks HTTP.
func (c *Conn) enforceProxyHeader() (isAllowed bool) {
	if c.proxy != proxyHTTP || c.dialect == dialectNone || c.dialect == dialectHTTP {
		return true
	}
	return c.refuseMissingProxyHeader()
}

func (c *Conn) refuseMissingProxyHeader() (keepReading bool) {
	c.srv.rareLog.Warn("no proxy header", "a load balancer's connection was closed: it begins with neither a PROXY protocol header nor HTTP. "+
		"Turn the header on at the balancer, or take the address out of --proxy-networks", "addr", c.RemoteAddr().String())
	c.requestClose(closeInfo{reason: ReasonProxy})
	return false
}

// adoptClientAddrIfAllowed replaces the load balancer's address by the client's. It returns false if that address is over a limit.
func (c *Conn) adoptClientAddrIfAllowed(client netip.AddrPort) (isAllowed bool) {
	if !c.srv.admitClient(client.Addr()) {
		return false
	}
	c.remote = newCompactAddr(client)
	c.srv.arrivals.adoptAddr(c)
	return true
}

// adoptForwardedAddrIfAllowed takes the client's address from X-Forwarded-For, if the request comes from a proxy. It returns false if that
// address is over a limit.
//
// Each proxy appends the address that it sees, and the client can write anything in front. So the last address that is not a proxy is used.
// After a PROXY header X-Forwarded-For is ignored: such a balancer passes the client's bytes on unchanged.
func (c *Conn) adoptForwardedAddrIfAllowed(r *http.Request) (isAllowed bool) {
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
		if !c.srv.isProxyAddr(client.Addr()) {
			break
		}
	}
	return !client.IsValid() || c.adoptClientAddrIfAllowed(client)
}

// parseHop reads one address of X-Forwarded-For. Some proxies add the port.
func parseHop(hop string) (netip.Addr, bool) {
	if withPort, err := netip.ParseAddrPort(hop); err == nil {
		return withPort.Addr(), true
	}
	addr, err := netip.ParseAddr(hop)
	return addr, err == nil
}

// trustedForwardedHeader returns the first value of an X-Forwarded header, or "" if the request does not come from a proxy.
func (c *Conn) trustedForwardedHeader(r *http.Request, header string) string {
	if c.proxy != proxyHTTP {
		return ""
	}
	first, _, _ := strings.Cut(r.Header.Get(header), ",")
	return strings.TrimSpace(first)
}

// requestedHost returns the host that the client has asked for.
func (c *Conn) requestedHost(r *http.Request) string {
	return cmp.Or(c.trustedForwardedHeader(r, "X-Forwarded-Host"), r.Host)
}

// clientUsedTLS reports whether the client used TLS, which may have been terminated at a proxy. If the proxy does not say so, the page's
// origin does: browsers do not allow ws:// on an https page.
func (c *Conn) clientUsedTLS(r *http.Request) bool {
	if proto := strings.ToLower(c.trustedForwardedHeader(r, "X-Forwarded-Proto")); proto == "https" || proto == "wss" {
		return true
	}
	return c.tls != nil || strings.HasPrefix(r.Header.Get("Origin"), "https://")
}

// allowsPlaintext reports whether a client may connect without TLS: TLS is not required, or the client is on this machine or behind one of
// our load balancers.
func (c *Conn) allowsPlaintext() bool {
	isNear := c.proxy != proxyNone || c.RemoteAddr().Addr().IsLoopback()
	return !c.srv.opt.TLSOnly || c.tls != nil || isNear
}
