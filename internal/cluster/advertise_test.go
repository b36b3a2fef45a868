package cluster

import (
	"net"
	"net/netip"
	"testing"

	"gamed/internal/shard"
)

func TestGuessOutboundAddr_AvoidsLoopback(t *testing.T) {
	var others, v4 bool
	for _, a := range interfaceAddrs() {
		ok := !a.IsLoopback() && !a.IsLinkLocalUnicast()
		others, v4 = others || ok, v4 || ok && a.Is4()
	}
	if a := GuessOutboundAddr([]string{"127.0.0.1:7302"}, false); !a.IsValid() || others && a.IsLoopback() || a.IsUnspecified() {
		t.Errorf("GuessOutboundAddr = %v, want a specific address, and loopback only as a last resort (host has others: %v)", a, others)
	}
	if a := GuessOutboundAddr(nil, true); !a.Is4() || v4 && a.IsLoopback() {
		t.Errorf("GuessOutboundAddr = %v, want IPv4, and loopback only as a last resort (host has others: %v)", a, v4)
	}
}

// A node that listens on all addresses advertises a guessed address, and a working link corrects it.
func TestAdvertise_LinkCorrectsGuess(t *testing.T) {
	everywhere, docker := &net.TCPAddr{IP: net.IPv4zero, Port: 7301}, &net.TCPAddr{IP: net.IPv4(172, 17, 0, 1), Port: 7302}
	p := newAdvertisedAddrs(&Options{PlayersAddr: "0.0.0.0:7300", AdminAddr: "[::]:7303"}, docker, everywhere)
	p.internetAddr = netip.MustParseAddr("172.17.0.1")
	var m nodeMeta
	p.writeToMeta(&m)

	if m.Mesh != "172.17.0.1:7301" || m.Players != "172.17.0.1:7300" || m.Admin != "172.17.0.1:7303" || m.Gossip != "" {
		t.Errorf("initial metadata = %+v, want the guessed host 172.17.0.1", m)
	}

	lan := netip.MustParseAddr("10.0.0.7")
	other := netip.MustParseAddr("10.9.0.7")
	if p.correctGuessedHost([]netip.Addr{netip.MustParseAddr("127.0.0.1"), {}}) || !p.correctGuessedHost([]netip.Addr{lan, other}) ||
		p.correctGuessedHost([]netip.Addr{other, lan}) {
		t.Error("correctGuessedHost: want false for loopback, true for the first link, and false while that address works")
	}

	p.writeToMeta(&m)
	if m.Mesh != "10.0.0.7:7301" || m.Players != "10.0.0.7:7300" || m.Gossip != "10.0.0.7:7302" {
		t.Errorf("metadata after a link opened = %+v, want host 10.0.0.7", m)
	}

	again, err := parseMeta((&nodeMeta{Node: shard.NodeID{Name: "a", Boot: 1}, Gossip: m.Gossip}).encode())
	if err != nil || again.Gossip != m.Gossip {
		t.Errorf("parseMeta = %+v, %v; want Gossip %q", again, err, m.Gossip)
	}

	p.internetAddr = netip.MustParseAddr("203.0.113.9")
	p.writeToMeta(&m)
	if m.Players != "203.0.113.9:7300" || m.Mesh != "10.0.0.7:7301" {
		t.Errorf("metadata = %+v, want the public address for players and the LAN address for the mesh", m)
	}

	p = newAdvertisedAddrs(&Options{AdvertiseHost: "node.example", PlayersAddr: "127.0.0.1:7300"}, docker, everywhere)
	p.writeToMeta(&m)
	if m.Mesh != "node.example:7301" || m.Players != "127.0.0.1:7300" || m.Gossip != "" ||
		p.correctGuessedHost([]netip.Addr{lan}) {
		t.Errorf("metadata = %+v, want the --advertise host, which no link may correct", m)
	}
}
