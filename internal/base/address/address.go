// Package address parses the addresses at which players reach a node, for package client and for all commands.
package address

import (
	"cmp"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"
)

// transports maps each scheme that users may write to the one that is dialed.
var transports = map[string]string{"tcp": "tcp", "tls": "tls", "ws": "ws", "wss": "wss", "http": "ws", "https": "wss"}

var defaultPorts = map[string]string{"tcp": "7300", "tls": "7300", "ws": "80", "wss": "443"}

// Address is a URL with the scheme tcp, tls, ws or wss.
type Address struct{ url.URL }

// IsURL reports whether an address has a scheme. A typo such as https:/host counts, so that it is not taken for a host without TLS.
func IsURL(addr string) bool { return strings.Contains(addr, ":/") }

// Parse parses a URL or HOST:PORT. useTLS applies only to HOST:PORT, which is not validated, because a custom dialer may resolve it.
func Parse(addr string, useTLS bool) (Address, error) {
	switch {
	case !IsURL(addr) && useTLS:
		return Address{Scheme: "tls", Host: addr}, nil
	case !IsURL(addr):
		return Address{Scheme: "tcp", Host: addr}, nil
	}

	u, err := url.Parse(addr)
	if err == nil && u.Port() != "" {
		_, err = strconv.ParseUint(u.Port(), 10, 16)
	}
	if err != nil || transports[u.Scheme] == "" || u.Hostname() == "" && u.Port() == "" { // a port alone means this machine
		return Address{}, fmt.Errorf("invalid address %q: use HOST:PORT, or a URL with https, http, wss, ws, tls or tcp", addr)
	}

	u.Scheme = transports[u.Scheme]
	u.Fragment = ""
	return Address{URL: *u}, nil
}

// Check returns the error of the first address that is invalid without a custom dialer, or whose scheme contradicts requireTLS.
func Check(addrs []string, requireTLS bool) error {
	for _, addr := range addrs {
		switch a, err := Parse(addr, requireTLS); {
		case err != nil:
			return err
		case !IsURL(addr) && strings.Contains(addr, "/"):
			return fmt.Errorf("invalid address %q: a path needs a scheme, such as https://", addr)
		case requireTLS && !a.IsSecure():
			return fmt.Errorf("%q means no TLS, but a flag asks for TLS: use https://, wss://, tls:// or HOST:PORT", addr)
		}
	}
	return nil
}

// IsSecure reports whether connections use TLS.
func (a *Address) IsSecure() bool { return a.Scheme == "tls" || a.Scheme == "wss" }

// IsWebSocket reports whether connections use WebSocket.
func (a *Address) IsWebSocket() bool { return a.Scheme == "ws" || a.Scheme == "wss" }

// HostPort returns the address to dial, with the scheme's default port if it names none.
func (a *Address) HostPort() string {
	return net.JoinHostPort(a.Hostname(), cmp.Or(a.Port(), defaultPorts[a.Scheme]))
}

// SiteURL returns the base URL of the node's pages, without a final slash.
func (a *Address) SiteURL() string {
	path := strings.TrimSuffix(a.EscapedPath(), "/")
	if a.IsSecure() {
		return "https://" + strings.TrimSuffix(a.HostPort(), ":443") + path
	}
	return "http://" + strings.TrimSuffix(a.HostPort(), ":80") + path
}
