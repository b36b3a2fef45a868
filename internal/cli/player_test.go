package cli

import (
	"cmp"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"gamed/internal/cli/cmdkit"
)

func TestPlayerShow_CombinesSections(t *testing.T) {
	const session, account, state = "/api/v1/players/ann", "/api/v1/players/ann/account", "/api/v1/players/ann/state"
	responses := map[string]string{
		session:               `{"player":"ann","owner":"node-a"}`,
		account:               `{"player":"ann","status":"active","ban":{"reason":"insults"}}`,
		state:                 `{"bank:":{"balance":5}}`,
		"/api/v1/revocations": `[{"player":"ann","time":"2030-01-01T00:00:00Z"}]`,
	}
	for name, tc := range map[string]struct {
		failures map[string]int
		code     int
		want     []string
	}{
		"operator":      {want: []string{"node-a", "insults", `bank: {"balance":5}`, "revoked up to 2030"}},
		"viewer":        {failures: map[string]int{account: 403, state: 403}, want: []string{"node-a", "not shown  account"}},
		"only banned":   {failures: map[string]int{session: 404, state: 404}, want: []string{"insults"}},
		"store is down": {failures: map[string]int{state: 503}, code: cmdkit.ExitProblem, want: []string{"node-a", "not shown  state"}},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			w.WriteHeader(cmp.Or(tc.failures[r.URL.Path], http.StatusOK))
			fmt.Fprint(w, responses[r.URL.Path])
		}))
		t.Cleanup(node.Close)

		out := expect(t, tc.code, "player", "show", "ann", "--admin", node.URL)
		for _, want := range tc.want {
			if !strings.Contains(out, want) {
				t.Errorf("%s: output is missing %q:\n%s", name, want, out)
			}
		}
	}
}
