package listener

import (
	"fmt"
	"net"
	"net/netip"
)

// port is where connections arrive.
type port interface {
	// accept waits for the next connection. After Close it returns net.ErrClosed.
	accept() (acceptedSocket, error)
	Close() error
	Addr() net.Addr
}

// acceptedSocket is a new socket: a connection of the standard library, or a non-blocking file descriptor.
type acceptedSocket struct {
	conn   net.Conn
	fd     int // used if conn is nil
	remote netip.AddrPort
}

func (a acceptedSocket) close() {
	if a.conn != nil {
		_ = a.conn.Close()
		return
	}
	closeFD(a.fd)
}

// stdPort is a port that uses the standard library.
type stdPort struct{ net.Listener }

func (p stdPort) accept() (acceptedSocket, error) {
	conn, err := p.Accept()
	if err != nil {
		return acceptedSocket{}, err
	}
	a := acceptedSocket{conn: conn}
	if tcp, ok := conn.RemoteAddr().(*net.TCPAddr); ok {
		ap := tcp.AddrPort()
		a.remote = netip.AddrPortFrom(ap.Addr().Unmap(), ap.Port())
	}
	return a, nil
}

// attachTransport sets the options of an accepted socket and gives it a transport. The function that it returns starts to serve the
// connection.
func (s *Server) attachTransport(c *Conn, a acceptedSocket) (start func(), err error) {
	if a.conn == nil {
		setSocketOptions(a.fd, s.opt.SendBuffer)
		l := s.loops[c.id%uint64(len(s.loops))]
		l.addConn(c, a.fd)
		return func() { l.registerWithEpoll(c) }, nil
	}

	tcp, ok := a.conn.(*net.TCPConn)
	if !ok {
		return nil, fmt.Errorf("listener: cannot serve a connection that is not TCP but %T", a.conn)
	}
	if s.opt.SendBuffer > 0 {
		_ = tcp.SetWriteBuffer(s.opt.SendBuffer)
	}

	sock, err := newGoroutineTransport(c, tcp)
	if err != nil {
		return nil, fmt.Errorf("listener: open socket: %w", err)
	}

	c.transport = sock
	return func() { go sock.serve() }, nil
}

// openPort opens the player port, or uses the listener in the options.
func openPort(o Options) (port, error) {
	ln := o.Listener
	if ln == nil {
		var err error
		if ln, err = net.Listen("tcp", o.Addr); err != nil {
			return nil, fmt.Errorf("player port %s cannot be opened (choose another with --listen, or port 0): %w", o.Addr, err)
		}
	}

	if tcp, ok := ln.(*net.TCPListener); ok && o.Loops > 0 {
		return newRawPort(tcp)
	}
	return stdPort{ln}, nil
}

// openLoops creates the epoll loops, if this port needs them. Run starts them.
func (s *Server) openLoops() error {
	if _, std := s.port.(stdPort); std {
		return nil
	}

	for index := range s.opt.Loops {
		l, err := newPollLoop(s, index)
		if err != nil {
			return err
		}
		s.loops = append(s.loops, l)
	}
	return nil
}
