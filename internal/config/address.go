package config

import (
	"errors"
	"fmt"
	"hash/crc32"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"regexp"
	"strconv"
	"strings"

	"gamed/internal/base/address"
)

// withDefaultPort adds the default port if an address has none.
func withDefaultPort(addr, port string) string {
	if addr == "" {
		return addr
	}
	if ip, err := netip.ParseAddr(strings.Trim(addr, "[]")); err == nil {
		return net.JoinHostPort(ip.String(), port)
	}
	if !strings.Contains(addr, ":") && strings.Trim(addr, "0123456789") != "" {
		return net.JoinHostPort(addr, port)
	}
	return addr
}

// IsLoopback reports whether an address HOST:PORT can be reached only from this machine. Of all names, only localhost counts.
func IsLoopback(addr string) bool {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return false
	}
	if host == "localhost" {
		return true
	}
	ip, err := netip.ParseAddr(host)
	return err == nil && ip.Unmap().IsLoopback()
}

// checkAddr checks an address HOST:PORT. allowZeroPort allows port 0 (pick a free one), which makes sense only for addresses to listen on.
func checkAddr(addr string, allowZeroPort bool) error {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return errors.New("want HOST:PORT, such as 127.0.0.1:7300")
	}

	n, err := strconv.ParseUint(port, 10, 16)
	if err != nil {
		return fmt.Errorf("port %q: want a number from 1 to 65535", port)
	}
	if n == 0 && !allowZeroPort {
		return errors.New("port 0 cannot be connected to: name the port that the other side listens on")
	}
	if host == "" && !allowZeroPort {
		return errors.New("the host is missing: want HOST:PORT")
	}
	return checkHost(host)
}

// Off is the value of AdvertisePlayers that stops a node from advertising an address to players.
const Off = "off"

// maxPlayersURL bounds the URL of AdvertisePlayers, in bytes. Gossip has 512 bytes for all of a node's metadata.
const maxPlayersURL = 128

// checkAdvertised checks the value of AdvertisePlayers.
func checkAdvertised(addr string) error {
	if addr == "" || addr == Off {
		return nil
	}
	if !strings.Contains(addr, "://") {
		return checkAddr(addr, false)
	}

	u, err := address.Parse(addr, false)
	switch {
	case err != nil || u.User != nil || u.Hostname() == "":
		return errors.New("want a URL such as wss://play.example.com/game")
	case !u.IsWebSocket():
		return errors.New("want a URL that begins with https://, http://, wss:// or ws://")
	case len(u.String()) > maxPlayersURL:
		return fmt.Errorf("want a URL of at most %d bytes", maxPlayersURL)
	}
	return nil
}

// checkHost checks a host's name or IP address without a port.
func checkHost(host string) error {
	_, notIP := netip.ParseAddr(host)
	hasStrayColon := strings.Contains(host, ":") && notIP != nil
	if strings.ContainsAny(host, " /@") || len(host) > 253 || hasStrayColon {
		return fmt.Errorf("host %q: want a name or an IP address", host)
	}
	return nil
}

const maxName = 64

// NodeName returns Node. If that is empty, it derives a name from the hostname. If the player port is not the default, the port is added.
// So several nodes on one machine have different names, and a node keeps its name after a restart. With port 0 a random number is added
// instead, so call it only once.
func (c *Config) NodeName() string {
	if c.Node != "" {
		return c.Node
	}

	host, err := os.Hostname()
	if host, _, _ = strings.Cut(host, "."); err != nil || host == "" {
		host = "node"
	}

	host = invalidNameChar.ReplaceAllString(host, "-")
	_, port, _ := net.SplitHostPort(c.Listen)
	switch port {
	case "7300", "":
	case "0":
		host += fmt.Sprintf("-%04x", rand.Uint32N(1<<16))
	default:
		host += "-" + port
	}

	if len(host) > maxName { // the pods of one deployment differ only at the end of their names
		host = fmt.Sprintf("%.55s-%08x", host, crc32.ChecksumIEEE([]byte(host)))
	}
	return host
}

// invalidNameChar matches a character that a node's name may not contain. The alphabet is that of players' names.
var invalidNameChar = regexp.MustCompile(`[^A-Za-z0-9_.-]`)
