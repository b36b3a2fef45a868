package cluster

import (
	"context"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// A node that listens on every address (0.0.0.0 or [::]) must still tell the others one at which they can reach it. A machine has many:
// loopback, Docker's bridges, a private and a public network. The node begins with the best guess, see Outward. As soon as a link to
// another node works, the local address of that link replaces the guess, see places.settle.

// lookupShort is how long the guess may wait for the name of a node to join. The start of a node must not hang on a slow resolver.
const lookupShort = 500 * time.Millisecond

// Outward guesses the address of this machine that other machines can reach. It tries in this order:
//
//  1. the address from which a packet to one of the join addresses would be sent;
//  2. the same for the default route;
//  3. the address of an interface, those of containers' bridges last.
//
// No packet is sent. Loopback is the last resort. v4 asks for an IPv4 address, as a node that listens on 0.0.0.0 has no other.
func Outward(join []string, v4 bool) netip.Addr {
	usable := func(a netip.Addr) bool {
		return isRoutable(a) && (a.Is4() || !v4)
	}
	ctx, cancel := context.WithTimeout(context.Background(), lookupShort)
	defer cancel()

	targets := make([]string, 0, len(join)+2)
	for _, j := range join {
		host, port, err := net.SplitHostPort(strings.TrimPrefix(j, dnsPrefix))
		if err != nil {
			continue
		}
		ips, _ := net.DefaultResolver.LookupHost(ctx, host) // an IP address is its own answer
		for _, ip := range ips {
			targets = append(targets, net.JoinHostPort(ip, port))
		}
	}

	targets = append(targets, "198.51.100.1:9", "[2001:db8::1]:9") // documentation addresses: never on a local network
	for _, t := range targets {
		if a := sourceTo(t); usable(a) {
			return a
		}
	}

	best := netip.IPv6Loopback()
	if v4 {
		best = netip.AddrFrom4([4]byte{127, 0, 0, 1})
	}

	for _, a := range interfaceAddrs() {
		if usable(a) {
			return a
		}
		if a.IsLoopback() && a.Is4() {
			best = a
		}
	}
	return best
}

// sourceTo is the address from which this machine would send to another one: connecting a UDP socket only looks up the route.
func sourceTo(addr string) netip.Addr {
	c, err := net.Dial("udp", addr)
	if err != nil {
		return netip.Addr{}
	}
	defer func() { _ = c.Close() }()
	return addrOf(c.LocalAddr())
}

// addrOf is the IP address of a socket's address, invalid when it has none.
func addrOf(a net.Addr) netip.Addr {
	if a == nil {
		return netip.Addr{}
	}
	ap, _ := netip.ParseAddrPort(a.String()) // after an error it is invalid
	return ap.Addr().Unmap()
}

// bridges are the beginnings of the names of interfaces that only containers and virtual machines on this host can reach.
var bridges = []string{"docker", "br-", "veth", "virbr", "cni", "flannel", "cali", "lxc", "podman", "kube"}

// interfaceAddrs are the addresses of this machine, those of bridges last.
func interfaceAddrs() []netip.Addr {
	var first, last []netip.Addr
	interfaces, err := net.Interfaces()
	if err != nil {
		return nil
	}

	for _, i := range interfaces {
		addrs, err := i.Addrs()
		if err != nil || i.Flags&net.FlagUp == 0 {
			continue
		}
		list := &first
		for _, name := range bridges {
			if strings.HasPrefix(i.Name, name) {
				list = &last
			}
		}
		for _, a := range addrs {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				*list = append(*list, p.Addr().Unmap())
			}
		}
	}
	return append(first, last...)
}

// places are the addresses that this node tells others. The loop owns them once the node runs.
type places struct {
	host    string     // for the mesh and gossip
	guessed bool       // host is a guess, which a link may correct
	outside netip.Addr // the address from which this machine reaches the internet
	mesh    int        // ports
	gossip  net.TCPAddr

	players, admin string // as configured
}

func newPlaces(o *Options, gossip, mesh *net.TCPAddr) *places {
	p := &places{host: o.AdvertiseHost, mesh: mesh.Port, gossip: *gossip, players: o.PlayersAddr, admin: o.AdminAddr}
	switch {
	case p.host != "":
	case mesh.IP.IsUnspecified():
		p.host = gossip.IP.String()
		p.guessed = true
	default:
		p.host = mesh.IP.String()
	}

	if withHost(p.players, "") != p.players {
		host, _, _ := net.SplitHostPort(p.players)
		p.outside = Outward(nil, host == "0.0.0.0")
	}
	return p
}

// describe writes the addresses into m.
func (p *places) describe(m *meta) {
	m.Mesh, m.Admin = net.JoinHostPort(p.host, strconv.Itoa(p.mesh)), withHost(p.admin, p.host)
	m.Players = withHost(p.players, p.playersHost())
	m.Gossip = ""
	if p.guessed && p.host != p.gossip.IP.String() {
		m.Gossip = net.JoinHostPort(p.host, strconv.Itoa(p.gossip.Port))
	}
}

// playersHost is the host for players of a node that listens for them everywhere. Players come from outside: a public address is better
// for them than the one that nodes use among themselves, and anything is better than loopback.
func (p *places) playersHost() string {
	host, err := netip.ParseAddr(p.host)
	internal := err == nil && host.IsLoopback()
	isBetter := internal || !p.outside.IsPrivate()
	if o := p.outside; o.IsValid() && !o.IsLoopback() && isBetter {
		return o.String()
	}
	return p.host
}

// own are the gossip addresses that lead back to this node.
func (p *places) own() []string {
	own := []string{p.gossip.String()}
	if p.guessed {
		for _, a := range interfaceAddrs() {
			own = append(own, net.JoinHostPort(a.String(), strconv.Itoa(p.gossip.Port)))
		}
	}
	return own
}

// settle corrects the guess by the local addresses of the links that work, and reports whether anything changed. The present host stays
// as long as one link uses it, so that a node with several networks does not change its address all the time.
func (p *places) settle(locals []netip.Addr) bool {
	if !p.guessed {
		return false
	}

	better := ""
	for _, a := range locals {
		switch s := a.String(); {
		case s == p.host:
			return false
		case better == "" && isRoutable(a):
			better = s
		}
	}

	if better == "" {
		return false
	}

	p.host = better
	return true
}

// settleHost tells the others a better address of this node, when a link has shown one.
func (l *loop) settleHost() {
	var locals []netip.Addr
	for _, p := range l.cluster.mesh.Peers() {
		if p.Up {
			locals = append(locals, addrOf(p.Here))
		}
	}

	better := *l.cluster.places
	if !better.settle(locals) {
		return
	}

	m := l.meta
	better.describe(&m)
	if m.check() != nil {
		return // longer addresses do not fit; New has checked the present ones
	}

	*l.cluster.places = better
	l.meta = m
	l.cluster.log.Info("address changed: others reach this node at the one that a link uses", "mesh", m.Mesh, "players", m.Players)
}

// withHost is addr with host in the place of an address to listen on everywhere; other addresses stay as they are.
func withHost(addr, host string) string {
	h, port, err := net.SplitHostPort(addr)
	if err != nil || h != "" && !net.ParseIP(h).IsUnspecified() {
		return addr
	}
	return net.JoinHostPort(host, port)
}

// isRoutable reports whether other machines may reach an address.
func isRoutable(a netip.Addr) bool { return a.IsValid() && !a.IsLoopback() && !a.IsLinkLocalUnicast() }
