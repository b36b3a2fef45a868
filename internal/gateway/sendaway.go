package gateway

import "gamed/protocol"

// SendAwayForGood closes the matching connections with a GOAWAY that tells their clients not to reconnect.
func (g *Gateway) SendAwayForGood(code protocol.Code, reason string, matches func(Conn) bool) {
	for sock := range g.allSockets {
		if matches(sock.conn.Conn) {
			sock.conn.Goaway(code, reason, -1)
		}
	}
}
