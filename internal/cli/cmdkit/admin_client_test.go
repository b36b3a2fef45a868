package cmdkit

import "testing"

func TestAdminAddresses(t *testing.T) {
	for addr, want := range map[string]string{"": "http://127.0.0.1:7303", "0.0.0.0:7400": "http://127.0.0.1:7400",
		":7400": "http://127.0.0.1:7400", "[::]:7400": "http://[::1]:7400", "https://node/ops/": "https://node:7303/ops",
		"node": "http://node:7303", "https://node:443/": "https://node:443", "10.0.0.1:1": "http://10.0.0.1:1"} {
		if got, err := adminURL(addr); err != nil || got != want {
			t.Errorf("adminURL(%q) = %q, %v, want %q", addr, got, err, want)
		}
	}

	for _, addr := range []string{"a:b:c", "node:", "ftp://node:1", "node:1/path", "https://node/ops?a"} {
		if got, err := adminURL(addr); err == nil {
			t.Errorf("adminURL(%q) = %q, want an error", addr, got)
		}
	}
}
