package budget

import (
	"net/netip"

	"gamed/internal/base/limit"
)

// siteBits is the prefix length of a site: the IPv6 network that a provider usually gives to one customer. It has 256 networks of /64, each
// of which counts as one address.
const siteBits = 56

// networksOf returns the networks under which a census counts an address: the address itself or its /64, and then its site. The site of an
// IPv4 address is not valid, and neither network of an unknown address is.
func networksOf(address netip.Addr) (networks [2]netip.Prefix) {
	key := limit.AddrKey(address)
	networks[0] = netip.PrefixFrom(key, key.BitLen())
	if key.Is6() {
		networks[1], _ = key.Prefix(siteBits) // it fails only for a length that the address does not have
	}
	return networks
}

func isSite(network netip.Prefix) bool { return network.Bits() == siteBits }

// parseNetwork reads the name of a Consumer. The result is not valid if the name is neither an address nor a site.
func parseNetwork(name string) netip.Prefix {
	if address, err := netip.ParseAddr(name); err == nil {
		return networksOf(address)[0]
	}
	site, _ := netip.ParsePrefix(name)
	return site
}

// holding is the memory of one network, in bytes.
type holding struct {
	bytes   int64
	unspent int64 // what its sessions may add before each has its Allowance
}

func (h holding) consumer(network netip.Prefix) Consumer {
	c := Consumer{Name: network.Addr().String(), Bytes: h.bytes, Unspent: h.unspent}
	if isSite(network) {
		c.Name = network.String()
	}
	return c
}

func addHolding(sums map[netip.Prefix]holding, network netip.Prefix, h holding) map[netip.Prefix]holding {
	if sums == nil {
		sums = map[netip.Prefix]holding{}
	}
	sum := sums[network]
	sums[network] = holding{bytes: sum.bytes + h.bytes, unspent: sum.unspent + h.unspent}
	return sums
}
