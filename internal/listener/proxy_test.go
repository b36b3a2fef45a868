package listener

import (
	"bytes"
	"encoding/binary"
	"log/slog"
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/protocol"
)

// proxyHeader returns what a load balancer sends before the bytes of a client with this address.
func proxyHeader(from string, tlv ...byte) []byte {
	a := netip.MustParseAddrPort(from)
	var body []byte
	family := byte(0x11)
	if a.Addr().Is4() {
		body = append(a.Addr().AsSlice(), 127, 0, 0, 1)
	} else {
		family = 0x21
		body = append(a.Addr().AsSlice(), make([]byte, 16)...)
	}

	body = binary.BigEndian.AppendUint16(body, a.Port())
	body = append(binary.BigEndian.AppendUint16(body, 7300), tlv...)
	b := append(bytes.Clone(proxySignature), 0x21, family)
	return append(binary.BigEndian.AppendUint16(b, uint16(len(body))), body...)
}

func TestParseProxy(t *testing.T) {
	for _, from := range []string{"203.0.113.7:4711", "[2001:db8::1]:4711", "[::ffff:10.0.0.1]:1"} {
		h := proxyHeader(from, 3, 0, 1, 9)
		want := netip.MustParseAddrPort(from)
		want = netip.AddrPortFrom(want.Addr().Unmap(), want.Port())
		for n := range len(h) {
			if k, _, err := parseProxyHeader(h[:n]); k != 0 || err != nil {
				t.Fatalf("%s: parseProxyHeader of the first %d bytes = %d, %v, want 0, nil", from, n, k, err)
			}
		}
		if n, got, err := parseProxyHeader(append(h, "rest"...)); n != len(h) || got != want || err != nil {
			t.Errorf("%s: parseProxyHeader = %d, %v, %v, want the header's length and source address", from, n, got, err)
		}
	}

	for line, want := range map[string]string{"PROXY TCP4 203.0.113.7 10.0.0.1 4711 7300": "203.0.113.7:4711",
		"PROXY TCP6 2001:db8::1 ::1 4711 7300": "[2001:db8::1]:4711",
		"PROXY UNKNOWN":                        "invalid AddrPort", "PROXY UNKNOWN a b c d e f": "invalid AddrPort"} {
		h := []byte(line + "\r\n")
		for n := range len(h) {
			if k, _, err := parseProxyHeader(h[:n]); k != 0 || err != nil {
				t.Fatalf("%s: parseProxyHeader of the first %d bytes = %d, %v, want 0, nil", line, n, k, err)
			}
		}
		if n, got, err := parseProxyHeader(append(h, "hello ann"...)); n != len(h) || got.String() != want || err != nil {
			t.Errorf("%s: parseProxyHeader = %d, %v, %v, want the header's length and source address", line, n, got, err)
		}
	}

	good := proxyHeader("203.0.113.7:4711")
	with := func(at int, v byte) []byte {
		b := bytes.Clone(good)
		b[at] = v
		return b
	}

	for name, b := range map[string][]byte{"another name": []byte("PROXY TCP5 1.1.1.1 2.2.2.2 1 2\r\n"),
		"no port":      []byte("PROXY TCP4 1.1.1.1 2.2.2.2\r\n"),
		"IPv6 as TCP4": []byte("PROXY TCP4 ::1 ::1 1 2\r\n"), "no end": []byte("PROXY TCP4 "), "another version": with(12, 0x11),
		"another command": with(12, 0x22),
		"too long":        with(14, 2), "too short for IPv4": with(15, 4), "a frame": helloFrame("ann"), "a zero byte": {0}, "TLS": {0x16, 3,
			1}} {
		if n, _, err := parseProxyHeader(append(b, make([]byte, 600)...)); err == nil {
			t.Errorf("%s: parseProxyHeader accepted %d bytes, want an error", name, n)
		}
	}

	for name, b := range map[string][]byte{"the balancer itself": with(12, 0x20), "an unknown family": with(13, 0)} {
		if n, from, err := parseProxyHeader(b); n != len(b) || from.IsValid() || err != nil {
			t.Errorf("%s: parseProxyHeader = %d, %v, %v, want the header's length and no address", name, n, from, err)
		}
	}
}

// FuzzProxy: nothing panics, and the result does not depend on where the bytes are cut.
func FuzzProxy(base *testing.F) {
	f := tier.NewFuzzer(base)
	f.Add(proxyHeader("203.0.113.7:4711"))
	f.Add(proxyHeader("[2001:db8::1]:4711", 1, 2, 3))
	f.Add([]byte("PROXY TCP4 203.0.113.7 10.0.0.1 4711 7300\r\nhello"))

	f.Fuzz(func(t *testing.T, b []byte) {
		n, from, err := parseProxyHeader(b)
		if n > len(b) || n > proxyMaxLen || err != nil && from.IsValid() {
			t.Fatalf("parseProxyHeader = %d, %v, %v, want a length within bounds, and no address on error", n, from, err)
		}
		for k := range min(len(b), 64) {
			m, _, early := parseProxyHeader(b[:k])
			if early != nil && err == nil || m != 0 && m != n {
				t.Fatalf("parseProxyHeader of the first %d bytes = %d, %v, which contradicts %d, %v for the whole input", k, m, early, n, err)
			}
		}
	})
}

func behindProxy(o *Options) { o.ProxyNetworks = []netip.Prefix{netip.MustParsePrefix("127.0.0.0/8")} }

// TestProxy: behind a load balancer, the client's address is the one in the header. That is so in each dialect and with TLS. A connection
// from the load balancer without a header is closed.
func TestProxy(t *testing.T) {
	plainOnly(t)
	h := newEcho()
	s := start(t, h, behindProxy)
	for i, first := range [][]byte{helloFrame("ann"), []byte(`[1,{"v":1,"name":"ann"}]` + "\n"), []byte("hello ann\n")} {
		p := dial(t, s)
		for _, b := range append(proxyHeader("203.0.113.7:4711"), first...) { // one byte at a time
			p.send([]byte{b})
		}

		testkit.Await(t, "the handler has the HELLO", func() bool {
			h.mu.Lock()
			defer h.mu.Unlock()
			for _, c := range h.conns {
				if c.RemoteAddr() != netip.MustParseAddrPort("203.0.113.7:4711") {
					t.Fatalf("RemoteAddr = %v, want 203.0.113.7:4711", c.RemoteAddr())
				}
			}
			return len(h.conns) == i+1
		})

		_ = p.Close()
		testkit.Await(t, "the connection is closed", func() bool { return s.Count() == 0 })
	}

	for _, first := range [][]byte{helloFrame("ann"), []byte("hello ann\n"), {0x16, 3, 1}} {
		p := dial(t, s)
		p.send(first)
		p.expectClosed()
	}

	testkit.Await(t, "three connections without a PROXY header are closed",
		func() bool { return value(t, s.metrics.closed[ReasonProxy]) == 3 })
	if len(h.hellos) != 3 {
		t.Errorf("Hello calls = %d, want 3", len(h.hellos))
	}
}

// TestProxy_RejectsUntrustedHeader: only load balancers may send the header. Otherwise any client could pretend to have another address.
func TestProxy_RejectsUntrustedHeader(t *testing.T) {
	s := start(t, newEcho(), nil)
	p := dial(t, s)
	p.send(proxyHeader("203.0.113.7:4711"), helloFrame("ann"))
	p.expectClosed()
}

// TestLimitsBehindProxy: the limits for each address count the client's address, not the load balancer's.
func TestLimitsBehindProxy(t *testing.T) {
	plainOnly(t)
	s := start(t, newEcho(), func(o *Options) { behindProxy(o); o.PerAddrConns = 2 })
	login := func(from, name string) *peer {
		p := dial(t, s)
		p.send(proxyHeader(from))
		p.hello(name)
		return p
	}

	a := login("203.0.113.7:1", "a")
	login("203.0.113.7:2", "b")
	third := dial(t, s)
	third.send(proxyHeader("203.0.113.7:3"), helloFrame("c"))
	third.expectClosed()
	login("203.0.113.8:1", "d")
	_ = a.Close()
	testkit.Await(t, "the first connection is closed", func() bool { return s.Count() == 3-1 })
	login("203.0.113.7:4", "e")

	if n := value(t, s.metrics.refused[refuseAddr]); n != 1 {
		t.Errorf("rejected connections = %v, want 1", n)
	}

	for _, l := range s.Limits() {
		if hit := l.Name == "connections_per_address"; hit != (l.Refusing != "") || hit && (l.By != "203.0.113.7" || l.Used != 2) {
			t.Errorf("limit = %+v, want only connections_per_address to reject, with 2 used by 203.0.113.7", l)
		}
	}
}

// TestTLSOnly: clients on other machines must use TLS. The server tells those that do not.
func TestTLSOnly(t *testing.T) {
	for _, tc := range []struct {
		remote string
		proxy  proxyState
		turned bool
	}{{"127.0.0.1:1", proxyNone, false}, {"[::1]:1", proxyNone, false}, {"10.0.0.1:1", proxyNone, true}, {"[2001:db8::1]:1", proxyNone,
		true}, {"10.0.0.1:1", proxyRead, false}} {
		for _, first := range [][]byte{helloFrame("ann"), []byte(`[1,{"v":1,"name":"ann"}]` + "\n"), []byte("hello ann\n")} {
			h := &strict{}
			s, err := newInFakeTime(Options{Listener: noListener{}, TLSOnly: true}, h)
			if err != nil {
				t.Fatal(err)
			}
			tp := &tape{in: first, cut: rand.New(rand.NewPCG(tier.Seed(t), 2))}
			c := &Conn{id: 1, srv: s, transport: tp, remote: newCompactAddr(netip.MustParseAddrPort(tc.remote)), proxy: tc.proxy}
			play(c, true)
			told := strings.Contains(string(tp.wrote), string(protocol.CodeForbidden))
			if turned := h.state == 0; turned != tc.turned || told != tc.turned || turned != (c.closeInfo.reason == ReasonPlain) {
				t.Errorf("%+v: rejected = %v, sent forbidden = %v, close reason = %v", tc, turned, told, c.closeInfo.reason)
			}
		}
	}
}

// When a load balancer or a client expects a setting that is missing on the node, the log names the setting.
func TestLog_NamesMissingSetting(t *testing.T) {
	for first, setting := range map[string]string{"PROXY TCP4 203.0.113.7 10.0.0.1 4711 7300\r\n": "--proxy-networks",
		string(proxyHeader("203.0.113.7:4711")): "--proxy-networks", "\x16\x03\x01": "--tls-cert"} {
		var log strings.Builder
		s, err := newInFakeTime(Options{Listener: noListener{}, Logger: slog.New(slog.NewTextHandler(&log, nil))}, &strict{})
		if err != nil {
			t.Fatal(err)
		}
		(&Conn{id: 1, srv: s, transport: &tape{}}).dispatchInputByDialect([]byte(first))
		if !strings.Contains(log.String(), setting) {
			t.Errorf("log after %q = %q, want it to name the missing flag", first, log.String())
		}
	}
}

func TestAcceptRate_IgnoresRefusedConnections(t *testing.T) {
	plainOnly(t)
	s := start(t, newEcho(), func(o *Options) {
		behindProxy(o)
		o.PerAddrConns = 1
		o.AcceptRate = 1
	})
	flooder := netip.MustParseAddr("203.0.113.66")
	for range 100 {
		s.admitClient(flooder)
	}
	if delay := s.acceptLimiter.Delay(); delay > time.Second {
		t.Fatalf("the next client waits %v, want at most 1s for the one connection that was admitted", delay)
	}

	refused := dial(t, s)
	refused.send(proxyHeader("203.0.113.66:1"), helloFrame("eve"))
	refused.expectClosed()
	if delay := s.acceptLimiter.Delay(); delay > 0 {
		t.Errorf("the next client waits %v after a refused connection, want 0", delay)
	}
}
