// Package simnet simulates a network with faults, for tests that run in a synctest bubble. It offers connections that behave like TCP,
// and packets that behave like UDP.
package simnet

import (
	"bytes"
	"context"
	"math/rand/v2"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"
)

// Network is an in-memory network for synctest bubbles. Each host has an address. Packets are delayed, lost, duplicated and reordered by
// its Weather. Connections slow down like TCP when segments are lost (conn). Each direction between two hosts can be cut, for packets,
// for connections or for both. It is safe for concurrent use.
type Network struct {
	mu           sync.Mutex // guards what follows, and all connections
	rand         *rand.Rand
	weather      Weather
	mtus         map[path]int
	rates        map[path]int
	stalledUntil time.Time
	cuts         map[path]Traffic
	dark         map[netip.Addr]bool // hosts without power
	ports        map[netip.AddrPort]*Port
	listens      map[netip.AddrPort]*listener
	conns        map[*conn]bool // connections that may still send something to their other end
	next         uint16         // ephemeral port
	lost         int            // number of packets and segments that the weather has lost
}

// Weather describes the faults that affect the whole network.
type Weather struct {
	Delay, Jitter time.Duration // one-way latency of each packet; jitter reorders packets
	Loss          float64       // share of packets and of segments that are lost
	Double        float64       // share of packets that are duplicated
	Late          float64       // share of packets that come up to 200 ms later than others
}

// path is one direction between two hosts.
type path struct{ from, to netip.Addr }

// Traffic is a set of kinds of traffic.
type Traffic uint8

// The kinds of traffic.
const (
	Packets Traffic = 1 << iota
	Streams
	All = Packets | Streams
)

const (
	backlogMax = 128 // connections that wait until they are accepted
	portsFrom  = 32768
)

// New returns a network without delays or faults. The seed fixes its random choices.
func New(seed uint64) *Network {
	return &Network{rand: rand.New(rand.NewPCG(seed, 0)), mtus: map[path]int{}, rates: map[path]int{}, cuts: map[path]Traffic{},
		dark: map[netip.Addr]bool{}, ports: map[netip.AddrPort]*Port{}, listens: map[netip.AddrPort]*listener{},
		conns: map[*conn]bool{}, next: portsFrom}
}

// SetWeather changes the weather.
func (s *Network) SetWeather(w Weather) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.weather = w
}

// Cut sets which traffic is dropped from one host to another. With 0 everything passes.
func (s *Network) Cut(from, to netip.Addr, what Traffic) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.cuts[path{from: from, to: to}] = what
}

// SetMTU silently drops the packets and segments of more than size bytes from one host to another. A connection stalls at its first
// larger write. A size of 0 removes the limit.
func (s *Network) SetMTU(from, to netip.Addr, size int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.mtus[path{from: from, to: to}] = size
}

// fits reports whether b is within the MTU of a path. Network.mu must be held.
func (s *Network) fits(p path, b []byte) bool { return s.mtus[p] == 0 || len(b) <= s.mtus[p] }

// Throttle limits the speed of each connection from one host to another. Writes of up to 2 KiB are not delayed. 0 removes the limit.
func (s *Network) Throttle(from, to netip.Addr, bytesPerSecond int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.rates[path{from: from, to: to}] = bytesPerSecond
}

// Stall holds back what any connection writes during the next d. Nothing is lost.
func (s *Network) Stall(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.stalledUntil = time.Now().Add(d)
}

// passes reports whether traffic of a kind gets from one host to another now. Network.mu must be held.
func (s *Network) passes(from, to netip.Addr, what Traffic) bool {
	return s.cuts[path{from: from, to: to}]&what == 0 && !s.dark[from] && !s.dark[to]
}

// lose decides at random whether a packet is lost, according to Weather.Loss. Network.mu must be held.
func (s *Network) lose() bool {
	if s.weather.Loss > 0 && s.rand.Float64() < s.weather.Loss {
		s.lost++
		return true
	}
	return false
}

// Losses returns how many packets and segments were dropped because of Weather.Loss.
func (s *Network) Losses() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.lost
}

// travel returns the latency of a packet. Network.mu must be held.
func (s *Network) travel() time.Duration {
	d := s.weather.Delay
	if s.weather.Jitter > 0 {
		d += time.Duration(s.rand.Int64N(int64(s.weather.Jitter)))
	}
	return d
}

// Crash cuts the power of a host. Its connections and ports are gone, its peers are not told, and it does not answer before Boot. Close its
// sockets afterwards.
func (s *Network) Crash(host netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()

	s.dark[host] = true
	for c := range s.conns {
		if c.local.Addr() == host {
			c.vanish()
		}
	}

	for a := range s.listens {
		if a.Addr() == host {
			delete(s.listens, a)
		}
	}

	for a := range s.ports {
		if a.Addr() == host {
			delete(s.ports, a)
		}
	}
}

// Sever resets all connections between two hosts.
func (s *Network) Sever(a, b netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if x, y := c.local.Addr(), c.remote.Addr(); x == a && y == b || x == b && y == a {
			c.reset()
		}
	}
}

// Boot restores the power of a host.
func (s *Network) Boot(host netip.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.dark, host)
}

// Listen accepts connections at an IP address and port.
func (s *Network) Listen(addr string) (net.Listener, error) {
	a, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	if s.listens[a] != nil {
		return nil, syscall.EADDRINUSE
	}

	l := &listener{net: s, addr: a, conns: make(chan net.Conn, backlogMax), closed: make(chan struct{})}
	s.listens[a] = l
	return l, nil
}

// Dial connects a host to an IP address and port. It retries until the peer responds, as TCP does.
func (s *Network) Dial(ctx context.Context, from netip.Addr, addr string) (net.Conn, error) {
	to, err := netip.ParseAddrPort(addr)
	if err != nil {
		return nil, err
	}

	for wait := time.Second; ; wait *= 2 {
		trip, ok := s.roundTrip(from, to.Addr())
		if ok {
			wait = trip
		}
		t := time.NewTimer(wait)
		select {
		case <-t.C:
		case <-ctx.Done():
			t.Stop()
			return nil, ctx.Err()
		}
		if ok {
			return s.connect(from, to)
		}
	}
}

// roundTrip returns the round-trip time between two hosts. It returns false if the packet or its response is lost.
func (s *Network) roundTrip(from, to netip.Addr) (time.Duration, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.passes(from, to, Streams) || !s.passes(to, from, Streams) || s.lose() || s.lose() {
		return 0, false
	}
	return s.travel() + s.travel(), true
}

func (s *Network) connect(from netip.Addr, to netip.AddrPort) (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()

	l := s.listens[to]
	if l == nil {
		return nil, syscall.ECONNREFUSED
	}

	s.next++
	if s.next < portsFrom {
		s.next = portsFrom
	}

	near, far := newPair(s, netip.AddrPortFrom(from, s.next), to)
	select {
	case l.conns <- far:
		return near, nil
	default:
		return nil, syscall.ECONNREFUSED
	}
}

// listener accepts connections.
type listener struct {
	net    *Network
	addr   netip.AddrPort
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *listener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Close resets the connections that were not accepted.
func (l *listener) Close() error {
	l.once.Do(func() {
		l.net.mu.Lock()
		if l.net.listens[l.addr] == l {
			delete(l.net.listens, l.addr)
		}
		l.net.mu.Unlock()
		close(l.closed)
		for {
			select {
			case c := <-l.conns:
				c.(*conn).abort()
			default:
				return
			}
		}
	})
	return nil
}

// Port sends and receives packets.
type Port struct {
	net     *Network
	addr    netip.AddrPort
	receive func(from netip.AddrPort, b []byte)
}

// OpenPort calls receive for each packet that arrives at addr. receive may keep the bytes. It must neither block nor use the network.
func (s *Network) OpenPort(addr netip.AddrPort, receive func(from netip.AddrPort, b []byte)) *Port {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ports[addr] = &Port{net: s, addr: addr, receive: receive}
	return s.ports[addr]
}

// Send sends a copy of b. It does nothing after Close, or after the host has crashed.
func (p *Port) Send(to netip.AddrPort, b []byte) {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	if p.net.ports[p.addr] == p {
		p.net.packet(p.addr, to, bytes.Clone(b))
	}
}

// Close frees the port.
func (p *Port) Close() {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	if p.net.ports[p.addr] == p {
		delete(p.net.ports, p.addr)
	}
}

// packet sends a packet. Network.mu must be held.
func (s *Network) packet(from, to netip.AddrPort, b []byte) {
	copies := 1
	if s.rand.Float64() < s.weather.Double {
		copies = 2
	}

	for range copies {
		if s.lose() {
			continue
		}
		d := s.travel()
		if s.rand.Float64() < s.weather.Late {
			d += time.Duration(s.rand.Int64N(int64(200 * time.Millisecond)))
		}
		time.AfterFunc(d, func() { s.arrive(from, to, b) })
	}
}

func (s *Network) arrive(from, to netip.AddrPort, b []byte) {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.ports[to]
	if p != nil && s.passes(from.Addr(), to.Addr(), Packets) && s.fits(path{from: from.Addr(), to: to.Addr()}, b) {
		p.receive(from, bytes.Clone(b))
	}
}
