package cluster

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"gamed/internal/testkit/simnet"
)

const packetsMax = 512 // capacity of a host's receive queue

// simHost is the network as one host sees it. It implements network.
type simHost struct {
	net  *simnet.Network
	addr netip.Addr
}

func (h *simHost) listen(addr string) (net.Listener, error) { return h.net.Listen(addr) }

func (h *simHost) dial(ctx context.Context, addr string) (net.Conn, error) {
	return h.net.Dial(ctx, h.addr, addr)
}

func (h *simHost) listenGossip(ip string, port int, _ *log.Logger) (gossipPort, error) {
	a, err := netip.ParseAddrPort(net.JoinHostPort(ip, fmt.Sprint(port)))
	if err != nil {
		return nil, err
	}

	l, err := h.listen(a.String())
	if err != nil {
		return nil, err
	}

	p := &simPort{addr: a, listen: l, packets: make(chan *memberlist.Packet, packetsMax), streams: make(chan net.Conn),
		closed: make(chan struct{})}
	p.port = h.net.OpenPort(a, p.receive)
	p.done.Go(p.accept)
	return p, nil
}

// simPort adapts the simulated network to memberlist.
type simPort struct {
	port    *simnet.Port
	addr    netip.AddrPort
	listen  net.Listener
	packets chan *memberlist.Packet
	streams chan net.Conn
	closed  chan struct{}
	done    sync.WaitGroup
}

func (p *simPort) accept() {
	for {
		c, err := p.listen.Accept()
		if err != nil {
			return
		}
		select {
		case p.streams <- c:
		case <-p.closed:
			_ = c.Close()
		}
	}
}

func (p *simPort) GetAutoBindPort() int { return int(p.addr.Port()) }

func (p *simPort) FinalAdvertiseAddr(string, int) (net.IP, int, error) {
	return p.addr.Addr().AsSlice(), int(p.addr.Port()), nil
}

func (p *simPort) PacketCh() <-chan *memberlist.Packet { return p.packets }

func (p *simPort) StreamCh() <-chan net.Conn { return p.streams }

func (p *simPort) WriteTo(b []byte, addr string) (time.Time, error) {
	return p.WriteToAddress(b, memberlist.Address{Addr: addr})
}

func (p *simPort) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	to, err := netip.ParseAddrPort(a.Addr)
	if err != nil {
		return time.Time{}, err
	}
	p.port.Send(to, b)
	return time.Now(), nil
}

func (p *simPort) receive(from netip.AddrPort, b []byte) {
	select {
	case p.packets <- &memberlist.Packet{Buf: b, From: net.UDPAddrFromAddrPort(from), Timestamp: time.Now()}:
	default: // the queue is full: drop the packet
	}
}

func (p *simPort) DialTimeout(string, time.Duration) (net.Conn, error) {
	return nil, errors.ErrUnsupported
}

func (p *simPort) DialAddressTimeout(memberlist.Address, time.Duration) (net.Conn, error) {
	return nil, errors.ErrUnsupported // gossip dials through the network
}

func (p *simPort) Shutdown() error {
	p.port.Close()
	close(p.closed)
	err := p.listen.Close()
	p.done.Wait()
	return err
}
