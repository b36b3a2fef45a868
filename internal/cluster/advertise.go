package cluster

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"time"
)

// A node that listens on every address (0.0.0.0 or [::]) must still advertise one that its peers can reach. A machine has many: loopback,
// Docker's bridges, a private and a public network. The node begins with the best guess, see GuessOutboundAddr. As soon as a link to
// another node works, the local address of that link replaces the guess, see advertisedAddrs.correctGuessedHost.

// guessLookupTimeout limits the DNS lookup of the join addresses. Startup must not hang on a slow resolver.
const guessLookupTimeout = 500 * time.Millisecond

// GuessOutboundAddr guesses the address of this machine that other machines can reach. It tries in this order:
//
//  1. the address from which a packet to one of the join addresses would be sent;
//  2. the same for the default route;
//  3. the address of an interface, those of containers' bridges last.
//
// No packet is sent. Loopback is the last resort. needsIPv4 asks for an IPv4 address, as a node that listens on 0.0.0.0 has no other.
func GuessOutboundAddr(join []string, needsIPv4 bool) netip.Addr {
	usable := func(a netip.Addr) bool {
		return isRoutable(a) && (a.Is4() || !needsIPv4)
	}
	ctx, cancel := context.WithTimeout(context.Background(), guessLookupTimeout)
	defer cancel()

	targets := make([]string, 0, len(join)+2)
	for _, j := range join {
		host, port, err := net.SplitHostPort(strings.TrimPrefix(j, dnsPrefix))
		if err != nil {
			continue
		}
		ips, _ := net.DefaultResolver.LookupHost(ctx, host) // an IP address resolves to itself
		for _, ip := range ips {
			targets = append(targets, net.JoinHostPort(ip, port))
		}
	}

	targets = append(targets, "198.51.100.1:9", "[2001:db8::1]:9") // documentation addresses: never on a local network
	for _, t := range targets {
		if a := sourceAddrFor(t); usable(a) {
			return a
		}
	}

	best := netip.IPv6Loopback()
	if needsIPv4 {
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

// sourceAddrFor is the address from which this machine would send to another one: connecting a UDP socket only looks up the route.
func sourceAddrFor(addr string) netip.Addr {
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

// bridgePrefixes are the name prefixes of interfaces that only containers and virtual machines on this host can reach.
var bridgePrefixes = []string{"docker", "br-", "veth", "virbr", "cni", "flannel", "cali", "lxc", "podman", "kube"}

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
		for _, name := range bridgePrefixes {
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

// advertisedAddrs are the addresses that this node advertises to its peers. The event loop owns them once the node runs.
type advertisedAddrs struct {
	host         string     // the host for the mesh and for gossip
	isGuess      bool       // host is a guess, which a link may correct
	internetAddr netip.Addr // the address from which this machine reaches the internet
	meshPort     int        // the advertised port of the mesh
	gossip       net.TCPAddr

	players, admin string // as configured
}

func newAdvertisedAddrs(o *Options, gossip, mesh *net.TCPAddr) *advertisedAddrs {
	p := &advertisedAddrs{host: o.AdvertiseHost, meshPort: cmp.Or(o.PublicMeshPort, mesh.Port), gossip: *gossip,
		players: o.PlayersAddr, admin: o.AdminAddr}
	switch {
	case p.host != "":
	case mesh.IP.IsUnspecified():
		p.host = gossip.IP.String()
		p.isGuess = true
	default:
		p.host = mesh.IP.String()
	}

	if replaceWildcardHost(p.players, "") != p.players {
		host, _, _ := net.SplitHostPort(p.players)
		p.internetAddr = GuessOutboundAddr(nil, host == "0.0.0.0")
	}
	return p
}

// writeToMeta writes the addresses into m.
func (p *advertisedAddrs) writeToMeta(m *nodeMeta) {
	m.Mesh = net.JoinHostPort(p.host, strconv.Itoa(p.meshPort))
	m.Admin = replaceWildcardHost(p.admin, p.host)
	m.Players = replaceWildcardHost(p.players, p.hostAdvertisedToPlayers())
	m.Gossip = ""
	if p.isGuess && p.host != p.gossip.IP.String() {
		m.Gossip = net.JoinHostPort(p.host, strconv.Itoa(p.gossip.Port))
	}
}

// hostAdvertisedToPlayers returns the host to advertise when the player port listens on a wildcard address. Players come from outside: a
// public address is better for them than the one that nodes use among themselves, and anything is better than loopback.
func (p *advertisedAddrs) hostAdvertisedToPlayers() string {
	host, err := netip.ParseAddr(p.host)
	internal := err == nil && host.IsLoopback()
	isBetter := internal || !p.internetAddr.IsPrivate()
	if o := p.internetAddr; o.IsValid() && !o.IsLoopback() && isBetter {
		return o.String()
	}
	return p.host
}

// ownGossipAddrs are the gossip addresses that lead back to this node.
func (p *advertisedAddrs) ownGossipAddrs() []string {
	own := []string{p.gossip.String()}
	if p.isGuess {
		for _, a := range interfaceAddrs() {
			own = append(own, net.JoinHostPort(a.String(), strconv.Itoa(p.gossip.Port)))
		}
	}
	return own
}

// correctGuessedHost corrects the guess by the local addresses of the links that work, and reports whether anything changed. The present
// host stays as long as one link uses it, so that a node with several networks does not change its address all the time.
func (p *advertisedAddrs) correctGuessedHost(localAddrs []netip.Addr) (isChanged bool) {
	if !p.isGuess {
		return false
	}

	better := ""
	for _, a := range localAddrs {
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

// updateAdvertisedHost advertises a better address for this node, if a link has revealed one.
func (l *eventLoop) updateAdvertisedHost() {
	var locals []netip.Addr
	for _, p := range l.cluster.mesh.Peers() {
		if p.Up {
			locals = append(locals, addrOf(p.LocalAddr))
		}
	}

	better := *l.cluster.addrs
	if !better.correctGuessedHost(locals) {
		return
	}

	m := l.meta
	better.writeToMeta(&m)
	if m.validateSize() != nil {
		return // longer addresses do not fit; New has checked the present ones
	}

	*l.cluster.addrs = better
	l.meta = m
	l.cluster.playersAddr.Store(new(m.Players))
	l.cluster.log.Info("advertised address changed to the local address of a mesh link", "mesh", m.Mesh, "players", m.Players)
}

// learnPlayersAddr takes the address on which a member accepts players from its mesh link, not from gossip. Clients send their tokens to
// that address, so it must come from the holder of the member's certificate. Whoever has the gossip key can claim anything about any node.
func (l *eventLoop) learnPlayersAddr(m *peerProcess) {
	for _, p := range l.cluster.mesh.Peers() {
		if p.Up && p.ID == m.id {
			m.playersAddr = p.PlayersAddr
		}
	}
}

// replaceWildcardHost returns addr with host instead of a wildcard host (0.0.0.0, [::] or none); other addresses stay as they are.
func replaceWildcardHost(addr, host string) string {
	h, port, err := net.SplitHostPort(addr)
	if err != nil || h != "" && !net.ParseIP(h).IsUnspecified() {
		return addr
	}
	return net.JoinHostPort(host, port)
}

// isRoutable reports whether other machines may reach an address.
func isRoutable(a netip.Addr) bool { return a.IsValid() && !a.IsLoopback() && !a.IsLinkLocalUnicast() }
