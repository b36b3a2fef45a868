package cli

import (
	"strings"
	"testing"
)

func TestRevoke_FindsPlayerInLink(t *testing.T) {
	keys := t.TempDir() + "/keys.json"
	ok(t, "token", "--new-key", "HS256", "--auth-key-file", keys)
	token := strings.TrimSpace(ok(t, "token", "--auth-key-file", keys, "--role", "host", "--topic", "trivia:a", "--max-prize", "0", "ann"))
	addr := adminPort(t, &source{})
	for _, text := range []string{"ann", token, "https://play.example.com/trivia/host.html?show=a#" + token} {
		if out := ok(t, "revoke", text, "--admin", addr); out != "The tokens of ann are revoked.\n" {
			t.Errorf("revoke %s printed %q, want ann", text, out)
		}
	}

	refused(t, "revoke")
	refused(t, "revoke", "https://play.example.com/trivia/host.html")
	refused(t, "token", "--auth-key-file", keys, "--topic", "friday", "ann")
	refused(t, "token", "--auth-key-file", keys, "--topic", "", "ann")
}
