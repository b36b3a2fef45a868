package crowd

import "testing"

// Cheaters send their tokens on sockets that package client has not opened.
func TestPlanDial_FollowsTheScheme(t *testing.T) {
	target, steps, err := new(Crowd).planDial("https://play.example.com/game")
	if err != nil || target != "play.example.com:443" || steps.tls == nil || steps.webSocket.Path != "/game" {
		t.Errorf("planDial = %s, %+v, %v, want port 443, TLS and a WebSocket at /game", target, steps, err)
	}
}
