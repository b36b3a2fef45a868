package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"gamed/internal/testkit"
)

func TestLogin_RereadsTokenFile(t *testing.T) {
	l := &Login{tokenFile: filepath.Join(t.TempDir(), "token")}
	testkit.Must(t, os.WriteFile(l.tokenFile, []byte("first"), 0o600))
	opt, err := l.Options()
	testkit.Must(t, err)

	testkit.Must(t, os.Remove(l.tokenFile))
	if got, err := opt.Tokens(t.Context()); got != "first" {
		t.Errorf("token without the file = %q, %v, want first", got, err)
	}
	testkit.Must(t, os.WriteFile(l.tokenFile, []byte("second"), 0o600))
	if got, err := opt.Tokens(t.Context()); got != "second" {
		t.Errorf("token after a renewal = %q, %v, want second", got, err)
	}
}

func TestLogin_TLSFlagRejectsPlainScheme(t *testing.T) {
	for _, addr := range []string{"tcp://node", "ws://node", "http://node"} {
		for _, l := range []Login{{useTLS: true}, {caFile: "ca.pem"}} {
			l.Addrs = []string{"node:7300", "https://node", addr}
			if _, err := l.Options(); err == nil || !strings.Contains(err.Error(), addr+`" means no TLS`) {
				t.Errorf("Options of %+v = %v, want the last address rejected", l, err)
			}
		}
	}
}
