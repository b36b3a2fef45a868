package cluster

import (
	"context"
	"log"
	"net"

	"github.com/hashicorp/memberlist"

	"gamed/internal/base/blackhole"
)

// network is everything that this package uses to listen and to dial. Tests replace it and run whole clusters over a network in memory.
type network interface {
	// listen opens the port of the mesh.
	listen(addr string) (net.Listener, error)
	// dial opens a TCP connection for the mesh or for gossip. It aborts when ctx is done.
	dial(ctx context.Context, addr string) (net.Conn, error)
	// listenGossip binds the port for gossip, TCP and UDP. Port 0 picks a free one.
	listenGossip(ip string, port int, logger *log.Logger) (gossipPort, error)
}

// gossipPort is a transport for memberlist on a bound port.
type gossipPort interface {
	memberlist.NodeAwareTransport
	GetAutoBindPort() int
}

// systemNetwork is the real network of this machine.
type systemNetwork struct{}

func (systemNetwork) listen(addr string) (net.Listener, error) { return net.Listen("tcp", addr) }

func (systemNetwork) dial(ctx context.Context, addr string) (net.Conn, error) {
	var d net.Dialer
	return d.DialContext(ctx, "tcp", addr)
}

func (systemNetwork) listenGossip(ip string, port int, logger *log.Logger) (gossipPort, error) {
	return memberlist.NewNetTransport(&memberlist.NetTransportConfig{BindAddrs: []string{ip}, BindPort: port, Logger: logger})
}

// pluggedNetwork is the real network for a node whose traffic can be blackholed. Only the mesh is blackholed. Gossip need not be, because
// it treats a closed port like a timeout.
type pluggedNetwork struct {
	systemNetwork
	plug *blackhole.Plug
}

func (n pluggedNetwork) listen(addr string) (net.Listener, error) { return n.plug.Listen(addr) }

func (n pluggedNetwork) dial(ctx context.Context, addr string) (net.Conn, error) {
	c, err := n.systemNetwork.dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return n.plug.Attach(c), nil
}
