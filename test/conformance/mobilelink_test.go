//go:build integration && linux

package conformance

import (
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"gamed/internal/testkit"
)

// mobileLink is the network between one app and a node.
type mobileLink struct {
	addr     string // where the app connects
	node     string
	down, up int // bytes per second; 0: no limit

	dropped atomic.Int64 // bytes from the node that were lost

	mu        sync.Mutex // guards the fields below
	source    net.IP     // the app's address, as the node sees it
	isOffline bool
	flows     []*flow
}

// flow is one connection through a mobileLink.
type flow struct {
	app, node            net.Conn
	isUpLost, isDownLost atomic.Bool
}

func (l *mobileLink) open(t *testing.T) *mobileLink {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	testkit.Must(t, err)
	l.addr = listener.Addr().String()
	t.Cleanup(func() {
		listener.Close()
		l.setOffline(true)
	})

	go func() {
		for {
			app, err := listener.Accept()
			if err != nil {
				return
			}
			l.connect(app)
		}
	}()
	return l
}

func (l *mobileLink) connect(app net.Conn) {
	l.mu.Lock()
	defer l.mu.Unlock()

	dialer := net.Dialer{LocalAddr: &net.TCPAddr{IP: l.source}}
	node, err := dialer.Dial("tcp", l.node)
	if err != nil || l.isOffline {
		app.Close()
		if err == nil {
			node.Close()
		}
		return
	}

	f := &flow{app: app, node: node}
	l.flows = append(l.flows, f)
	go f.carry(app, node, l.down, &f.isDownLost, &l.dropped)
	go f.carry(node, app, l.up, &f.isUpLost, new(atomic.Int64))
}

// carry copies one direction, in packets. A direction that is lost does not even pass on the end of the connection.
func (f *flow) carry(to, from net.Conn, rate int, isLost *atomic.Bool, dropped *atomic.Int64) {
	packet := make([]byte, 1400)
	for free := time.Now(); ; {
		n, err := from.Read(packet)
		if isLost.Load() && err == nil {
			dropped.Add(int64(n))
			continue
		}
		if err != nil {
			if !isLost.Load() {
				to.Close()
			}
			return
		}

		if rate > 0 {
			const maxBurst = 500 * time.Millisecond // makes up for a busy machine
			if time.Since(free) > maxBurst {
				free = time.Now()
			}
			free = free.Add(time.Duration(n) * time.Second / time.Duration(rate))
			time.Sleep(time.Until(free))
		}
		_, _ = to.Write(packet[:n]) // the reader of the other direction notices a broken connection
	}
}

// loseReplies drops all that the node sends on today's connections.
func (l *mobileLink) loseReplies() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, f := range l.flows {
		f.isDownLost.Store(true)
	}
}

// forget drops all packets of today's connections, and tells neither end. New connections come from source.
func (l *mobileLink) forget(source net.IP) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.source = source
	for _, f := range l.flows {
		f.isDownLost.Store(true)
		f.isUpLost.Store(true)
	}
}

// setOffline closes all connections and refuses new ones, or accepts them again.
func (l *mobileLink) setOffline(isOffline bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.isOffline = isOffline
	for _, f := range l.flows {
		f.app.Close()
		f.node.Close()
	}
	l.flows = nil
}
