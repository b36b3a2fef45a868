package client

import (
	"cmp"
	"context"
	"net"
	"net/netip"
	"time"
)

// attemptDelay is the head start of each IP address of a name over the next.
const attemptDelay = 250 * time.Millisecond

var tcpDialer = net.Dialer{KeepAlive: -1} // no TCP keep-alive: the protocol has its own heartbeat

// dialTCP connects to the first address of a host that answers (Happy Eyeballs, RFC 8305). net.Dialer races only the two address families.
// Within one it gives each address at least 2 s, so it would never get past two dead ones.
func dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	if _, notIP := netip.ParseAddr(host); err != nil || notIP == nil || host == "" {
		return tcpDialer.DialContext(ctx, "tcp", addr)
	}

	ips, err := net.DefaultResolver.LookupIPAddr(ctx, host)
	if err != nil {
		return nil, err
	}
	return raceAddresses(ctx, alternateFamilies(ips), port)
}

// alternateFamilies keeps the resolver's order within each family, and its first address.
func alternateFamilies(ips []net.IPAddr) (ordered []net.IPAddr) {
	var first, second []net.IPAddr
	for _, ip := range ips {
		if (ip.IP.To4() == nil) == (ips[0].IP.To4() == nil) {
			first = append(first, ip)
		} else {
			second = append(second, ip)
		}
	}

	for i := range ips {
		for _, family := range [][]net.IPAddr{first, second} {
			if i < len(family) {
				ordered = append(ordered, family[i])
			}
		}
	}
	return ordered
}

// raceAddresses begins the next attempt after attemptDelay, or when one has failed. It returns the first connection or the first error.
func raceAddresses(ctx context.Context, ips []net.IPAddr, port string) (winner net.Conn, err error) {
	type result struct {
		conn net.Conn
		err  error
	}
	results := make(chan result)
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	for running := 0; running > 0 || len(ips) > 0; {
		var pause <-chan time.Time
		if len(ips) > 0 {
			addr := net.JoinHostPort(ips[0].String(), port)
			ips = ips[1:]
			running++
			pause = time.After(attemptDelay)
			go func() {
				conn, err := tcpDialer.DialContext(ctx, "tcp", addr)
				results <- result{conn: conn, err: err}
			}()
		}

		select {
		case <-pause:
		case r := <-results:
			running--
			switch {
			case r.err != nil:
				err = cmp.Or(err, r.err)
			case winner != nil:
				r.conn.Close()
			default:
				winner = r.conn
				ips = nil
				cancel()
			}
		}
	}

	if winner != nil {
		return winner, nil
	}
	return nil, err
}
