//go:build integration

package node

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"path/filepath"
	"strings"
	"testing"

	"gamed/internal/admin"
	"gamed/internal/auth"
	"gamed/internal/config"
	"gamed/internal/testkit"
)

// postAccount retries a request to /account/ while it is unavailable, and checks the final response.
func postAccount(t *testing.T, n *running, action string, fields map[string]string, want string) {
	t.Helper()
	body, _ := json.Marshal(fields)
	url := "http://" + n.Addrs().Players + "/account/" + action
	var got []byte
	testkit.Await(t, "a final response", func() bool {
		request, _ := http.NewRequestWithContext(t.Context(), http.MethodPost, url, bytes.NewReader(body))
		response, err := http.DefaultClient.Do(request)
		testkit.Must(t, err)
		defer response.Body.Close()
		got, _ = io.ReadAll(response.Body)
		return response.StatusCode != http.StatusServiceUnavailable
	})
	if !strings.Contains(string(got), want) {
		t.Fatalf("POST /account/%s = %s, want %s", action, got, want)
	}
}

func TestAccounts_CheckEveryToken(t *testing.T) {
	keys := newIssuer(t)
	n := startCluster(t, 1, func(c *config.Config) {
		keys.secure(c)
		c.SelfErase = true
		c.DataDir = filepath.Join(t.TempDir(), c.Node)
	})[0]
	awaitReady(t, n)
	operator := &admin.Client{URL: "http://" + n.Addrs().Admin}
	guest, _ := postGuest(t, n, "")
	other, _ := postGuest(t, n, "")
	ann := keys.mint(n, auth.Claims{Player: "ann"})
	credit := func(key, to, want string) {
		t.Helper()
		var out admin.Outcome
		testkit.Await(t, "an outcome", func() bool {
			out, _ = admin.Deliver.Call(t.Context(), operator, admin.DeliverRequest{Key: key,
				Body: admin.Message{Player: to, Topic: "bank:", Event: "credit", Payload: []byte(`{"amount":5}`)}})
			return out.Status != ""
		})
		if out.Status != want {
			t.Errorf("outcome of a credit to %s = %+v, want %s", to, out, want)
		}
	}
	credit("first", guest.Player, "ok")

	for _, c := range [][3]string{
		{guest.Player, ann, "bad_token"},
		{guest.Token, "ann", "bad_token"},
		{guest.Token, "", "bad_token"},
		{guest.Token, other.Token, "invalid"},
		{keys.mint(n, auth.Claims{Player: "bob"}), ann, "invalid"},
		{guest.Token, keys.mint(n, auth.Claims{Player: "ann", Topics: "trivia:a"}), "forbidden"},
		{guest.Token, ann, guest.Player},
		{guest.Token, ann, guest.Player},
		{other.Token, ann, "conflict"},
	} {
		postAccount(t, n, "link", map[string]string{"guest": c[0], "account": c[1]}, c[2])
	}

	credit("second", "ann", "ok")
	wantLogin(t, n, guest.Token, "bad_token")
	postAccount(t, n, "erase", map[string]string{"token": guest.Token}, "bad_token")
	testkit.Await(t, "the renewal to be rejected", func() bool {
		_, status := postGuest(t, n, guest.Token)
		return status == http.StatusUnauthorized
	})
	state, err := admin.GetPlayerState.Call(t.Context(), operator, admin.PlayerStateQuery{Player: "ann", Topic: "bank:"})
	if !strings.Contains(string(state), `"balance":10`) {
		t.Errorf("PlayerState = %s, %v, want a balance of 10", state, err)
	}

	socket := openSocket(t, n, ann)
	socket.expect(t, "bank:", "balance", "{}", `"balance":10`)
	testkit.Await(t, "Ban to succeed", func() bool {
		return admin.BanPlayer.Call(t.Context(), operator, admin.BanRequest{Player: "ann", Body: admin.Ban{Reason: "spam"}}) == nil
	})
	if got := socket.readFrame("[8,"); !strings.Contains(got, "banned") {
		t.Errorf("frame after the ban = %s, want GOAWAY banned", got)
	}

	postAccount(t, n, "erase", map[string]string{"token": ann}, `"player"`)
	credit("third", "ann", "not_found")
	later := keys.mint(n, auth.Claims{Player: "ann"})
	wantLogin(t, n, later, "spam")
	testkit.Await(t, "Unban to succeed", func() bool { return admin.UnbanPlayer.Call(t.Context(), operator, "ann") == nil })
	wantLogin(t, n, ann, "bad_token")
	postAccount(t, n, "link", map[string]string{"guest": other.Token, "account": ann}, "bad_token")

	socket = openSocket(t, n, later)
	postAccount(t, n, "erase", map[string]string{"token": ann}, "bad_token") // a late retry leaves the new player alone
	socket.expect(t, "bank:", "balance", "{}", `"balance":0`)
}

func TestAccounts_SelfErasureIsOptIn(t *testing.T) {
	postAccount(t, startCluster(t, 1, nil)[0], "erase", map[string]string{"token": "ann"}, "--self-erase")
}
