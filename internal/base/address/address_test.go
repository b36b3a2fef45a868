package address

import "testing"

func TestParse_DefaultPortsAndSiteURL(t *testing.T) {
	for addr, want := range map[string]string{
		"https://a.example/game/": "a.example:443 https://a.example/game",
		"WSS://a.example:8443":    "a.example:8443 https://a.example:8443",
		"http://[::1]#x":          "[::1]:80 http://[::1]",
		"tls://a.example":         "a.example:7300 https://a.example:7300",
		"tcp://:7400":             ":7400 http://:7400",
		"a.example":               "a.example:7300 http://a.example:7300",
	} {
		a, err := Parse(addr, false)
		if got := a.HostPort() + " " + a.SiteURL(); err != nil || got != want {
			t.Errorf("Parse(%q) = %s, %v, want %s", addr, got, err, want)
		}
	}
}
