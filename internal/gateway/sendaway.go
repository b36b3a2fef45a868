package gateway

import "gamed/protocol"

// SendAwayForGood closes the connections that match with a GOAWAY after which their clients must not come back.
func (g *Gateway) SendAwayForGood(code protocol.Code, reason string, matches func(Conn) bool) {
	for sock := range g.allSockets {
		if matches(sock.conn) {
			sock.conn.Goaway(code, reason, -1)
		}
	}
}
