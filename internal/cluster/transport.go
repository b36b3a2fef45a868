package cluster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/hashicorp/memberlist"

	"gamed/internal/base/limit"
)

// transport is memberlist's own transport with three additions:
//
//   - The streams that other nodes open are limited in number and size. memberlist itself reads up to 20 MB of each before it knows whether
//     the sender has the key.
//   - The traffic with some nodes can be cut off, to simulate a network partition.
//   - Shutdown closes the open streams, so that nothing waits for their timeouts.
type transport struct {
	gossipPort
	network     network
	packets     chan *memberlist.Packet
	streams     chan net.Conn
	streamSlots *limit.Slots // limits the streams that other nodes opened
	filter      gossipFilter
	ctx         context.Context // canceled by Shutdown
	stop        context.CancelFunc
	once        sync.Once     // makes Shutdown idempotent
	ended       chan struct{} // closed when the wrapped transport has shut down
	done        sync.WaitGroup

	intercept     atomic.Pointer[func(packet []byte) bool] // sees each UDP packet first, and returns true to hide it from gossip
	cut           atomic.Pointer[cutSet]
	addrOverrides sync.Map // maps a name in gossip to an address, for nodes that first announced a wrong one

}

// cutSet contains the nodes that are cut off: their names, and the gossip addresses that are known for them.
type cutSet struct {
	names map[string]bool
	addrs map[string]bool
}

var errCut = errors.New("link cut by fault injection")

func newTransport(n network, ip string, port int, filter gossipFilter, logger *log.Logger) (*transport, error) {
	var inner gossipPort
	var err error
	for range 10 { // a port that was picked is free for TCP, but maybe not for UDP
		inner, err = n.listenGossip(ip, port, logger)
		if err == nil || port != 0 {
			break
		}
	}

	if err != nil {
		if errors.Is(err, syscall.EADDRINUSE) || strings.Contains(err.Error(), "address already in use") {
			return nil, errors.New("address already in use")
		}
		return nil, err
	}

	t := &transport{gossipPort: inner, network: n, packets: make(chan *memberlist.Packet), streams: make(chan net.Conn),
		streamSlots: limit.NewSlots(maxStreams, maxStreamsPerAddr), filter: filter, ended: make(chan struct{})}
	t.ctx, t.stop = context.WithCancel(context.Background())
	t.cut.Store(&cutSet{})
	t.done.Go(t.filterPacketsLoop)
	t.done.Go(t.acceptStreamsLoop)
	return t, nil
}

// filterPacketsLoop passes packets on to memberlist, except those of nodes that are cut off. During Shutdown it discards what the wrapped
// transport still delivers, because it could not shut down otherwise.
func (t *transport) filterPacketsLoop() {
	in := t.gossipPort.PacketCh()
	for t.ctx.Err() == nil {
		select {
		case p := <-in:
			if intercept := t.intercept.Load(); intercept != nil && (*intercept)(p.Buf) {
				continue
			}
			if cut := t.cut.Load(); len(cut.addrs) > 0 && cut.addrs[p.From.String()] || !t.filter.allowsPacket(p.Buf) {
				continue
			}
			select {
			case t.packets <- p:
			case <-t.ctx.Done():
			}
		case <-t.ctx.Done():
		}
	}

	for {
		select {
		case <-in:
		case c := <-t.gossipPort.StreamCh():
			_ = c.Close()
		case <-t.ended:
			return
		}
	}
}

// Limits for the streams that other nodes open. A stream contains the state of all nodes that its sender knows, 300 to 700 bytes for each.
const (
	maxStreams        = 32
	maxStreamsPerAddr = 16
	maxStreamBytes    = 1 << 20
	maxStreamHead     = 512 // space for the cluster's label and the length
)

// acceptStreamsLoop gives each stream that another node opens a slot. If there is none, the oldest stream is closed: a stream of a real
// node lasts only milliseconds.
func (t *transport) acceptStreamsLoop() {
	for {
		select {
		case c := <-t.gossipPort.StreamCh():
			s := t.wrapStream(c, t.streamSlots.Take(c))
			select {
			case t.streams <- s:
			case <-t.ctx.Done():
				_ = s.Close()
			}
		case <-t.ctx.Done():
			return
		}
	}
}

// stream is a connection for one message in each direction. Of the other side's message it reads at most maxStreamBytes, and only what the
// gossipFilter allows.
type stream struct {
	net.Conn
	transport   *transport
	slot        *limit.Slot // nil: this node opened the stream
	in          io.Reader   // the connection, up to the limit
	untrack     func() bool
	isValidated bool
}

var errTooLong = fmt.Errorf("the incoming message is too large: a gossip stream is limited to %d bytes", maxStreamBytes)

// Read implements net.Conn.
func (s *stream) Read(b []byte) (int, error) {
	if !s.isValidated {
		s.isValidated = true
		first, err := s.transport.filter.readAndValidateStream(s.in, s.slot != nil)
		if err != nil {
			return 0, err
		}
		s.in = io.MultiReader(bytes.NewReader(first), s.in)
	}
	return s.in.Read(b)
}

// Close implements net.Conn.
func (s *stream) Close() error {
	if s.slot != nil {
		s.slot.Release()
	}
	s.untrack()
	return s.Conn.Close()
}

// StreamCh implements memberlist.Transport.
func (t *transport) StreamCh() <-chan net.Conn { return t.streams }

// PacketCh implements memberlist.Transport.
func (t *transport) PacketCh() <-chan *memberlist.Packet { return t.packets }

// WriteTo implements memberlist.Transport.
func (t *transport) WriteTo(b []byte, addr string) (time.Time, error) {
	return t.WriteToAddress(b, memberlist.Address{Addr: addr})
}

// setAddrOverride records that a node is reached at another address than memberlist believes. gossip.NotifyAlive bounds the entries.
func (t *transport) setAddrOverride(nodeName, announced, actual string) {
	if announced == actual {
		t.addrOverrides.Delete(nodeName)
	} else {
		t.addrOverrides.Store(nodeName, actual)
	}
}

// applyAddrOverride returns a with the address at which the node is really reached.
func (t *transport) applyAddrOverride(a memberlist.Address) memberlist.Address {
	if addr, ok := t.addrOverrides.Load(a.Name); ok {
		a.Addr = addr.(string)
	}
	return a
}

// WriteToAddress implements memberlist.NodeAwareTransport. Packets to nodes that are cut off are lost, as in a real network partition.
func (t *transport) WriteToAddress(b []byte, a memberlist.Address) (time.Time, error) {
	a = t.applyAddrOverride(a)
	if t.isBlocked(a) {
		return time.Now(), nil
	}
	return t.gossipPort.WriteToAddress(b, a)
}

// DialTimeout implements memberlist.Transport.
func (t *transport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	return t.DialAddressTimeout(memberlist.Address{Addr: addr}, timeout)
}

// DialAddressTimeout implements memberlist.NodeAwareTransport.
func (t *transport) DialAddressTimeout(a memberlist.Address, timeout time.Duration) (net.Conn, error) {
	a = t.applyAddrOverride(a)
	if t.isBlocked(a) {
		return nil, errCut
	}

	ctx, cancel := context.WithTimeout(t.ctx, timeout)
	defer cancel()

	c, err := t.network.dial(ctx, a.Addr)
	if err != nil {
		return nil, err
	}
	return t.wrapStream(c, nil), nil
}

func (t *transport) isBlocked(a memberlist.Address) bool {
	cut := t.cut.Load()
	name, _, _ := strings.Cut(a.Name, "#")
	return cut.names[name] || cut.addrs[a.Addr]
}

// wrapStream wraps a connection so that Shutdown closes it. slot is nil for a connection that this node opened.
func (t *transport) wrapStream(c net.Conn, slot *limit.Slot) net.Conn {
	untrack := context.AfterFunc(t.ctx, func() { _ = c.Close() })
	return &stream{Conn: c, transport: t, slot: slot, in: io.LimitReader(c, maxStreamBytes+maxStreamHead), untrack: untrack}
}

// Shutdown implements memberlist.Transport. It is idempotent.
func (t *transport) Shutdown() error {
	var err error
	t.once.Do(func() {
		t.stop()
		err = t.gossipPort.Shutdown()
		close(t.ended)
		t.done.Wait()
	})
	return err
}
