//go:build integration

package cli

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync"
	"testing"

	"gamed/game"
	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
)

type purse struct{ Gems int }

type grant struct {
	Gems int
	Note string
}

func (p *purse) grant(in grant) error {
	if p.Gems += in.Gems; p.Gems < 0 {
		return errors.New("too few gems")
	}
	return nil
}

var shop = game.Game{Name: "shop",
	PlayerParts: game.OutliveRoom,
	Player:      game.PlayerOf(game.OnDeliver("grant", func(p *purse, _ *game.PlayerContext, in grant) error { return p.grant(in) })),
	Room:        game.RoomOf(game.OnDeliver("grant", func(p *purse, _ *game.RoomContext, in grant) error { return p.grant(in) })),
}

func gems(player string, n int) admin.Message {
	return admin.Message{Player: player, Topic: "shop:", Event: "grant", Payload: fmt.Appendf(nil, `{"gems":%d,"note":"thanks"}`, n)}
}

// deliver retries a request as a backend does. It returns the outcome's status and reason, or the HTTP status.
func (n *testNode) deliver(t *testing.T, key string, m admin.Message) string {
	api := admin.Client{URL: "http://" + n.Addrs().Admin, HTTP: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}
	for range 10 {
		out, err := admin.Deliver.Call(t.Context(), &api, admin.DeliverRequest{Key: key, Body: m})
		refusal, isRefused := errors.AsType[*admin.StatusError](err)
		switch {
		case err == nil:
			return strings.TrimSpace(out.Status + " " + out.Reason)
		case isRefused && refusal.Status != http.StatusServiceUnavailable:
			return fmt.Sprint(refusal.Status)
		}
	}
	return "no outcome"
}

func (n *testNode) wantGems(t *testing.T, who string, want int) {
	t.Helper()
	if got := n.ask(t, cmdkit.ExitOK, "state", who); !strings.Contains(got, fmt.Sprintf("\"gems\": %d\n", want)) {
		t.Errorf("state of %s = %s, want %d gems", who, got, want)
	}
}

func TestBackendAPI_ReturnsOutcome(t *testing.T) {
	n := runCluster(t, 1, t.TempDir(), "")[0]
	with := func(change func(*admin.Message)) admin.Message {
		m := gems("ann", 5)
		change(&m)
		return m
	}

	for _, c := range []struct {
		key  string
		m    admin.Message
		want string
	}{
		{"a", gems("ann", -3), "invalid too few gems"},
		{"b", gems("ann", 5), "ok"},
		{"b", with(func(m *admin.Message) { m.Payload = json.RawMessage(`{"note": "thanks", "gems": 5}`) }), "ok"},
		{"a", gems("ann", -3), "invalid too few gems"}, // the stored outcome, although ann has enough gems now
		{"b", gems("ann", 6), "409"},
		{"b", gems("bob", 5), "409"},
		{"c", gems("", 7), "ok"},
		{"d", with(func(m *admin.Message) { m.Event = "grnat" }), "not_found"},
		{"e", with(func(m *admin.Message) { m.Topic = "shpo:" }), "not_found"},
		{"f", with(func(m *admin.Message) { m.Topic, m.Event = "bank:", "deposit" }), "not_found"}, // only clients can call deposit
		{"g", with(func(m *admin.Message) { m.Payload = json.RawMessage(`{"gems":"five","note":""}`) }), "invalid"},
		{"h", with(func(m *admin.Message) { m.Event = ".reserve" }), "400"},
		{"i", gems("no name", 5), "400"},
		{"", gems("ann", 5), "400"},
		{"caf\xe9", gems("ann", 5), "400"},
	} {
		if got := n.deliver(t, c.key, c.m); !strings.HasPrefix(got, c.want) {
			t.Errorf("key %q, %s %s %s: %s, want %s", c.key, c.m.Topic, c.m.Event, c.m.Payload, got, c.want)
		}
	}

	n.wantGems(t, "ann", 5)
	n.wantGems(t, "shop:", 7)
	if _, err := n.login(t, "eve").Call(t.Context(), "gamed-door:1", "", nil); err == nil {
		t.Error("a client's call to the backend API's room succeeded, want an error")
	}
}

// The backend knows a newer version of the game, as during a rollback.
func TestBackendAPI_RetainsKeyOnUnknownFields(t *testing.T) {
	t.Parallel()
	n := runCluster(t, 1, t.TempDir(), "")[0]
	api := admin.Client{URL: "http://" + n.Addrs().Admin, HTTP: &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}}
	newer := gems("ann", 5)
	newer.Payload = json.RawMessage(`{"gems":5,"note":"","swords":0}`)
	_, err := admin.Deliver.Call(t.Context(), &api, admin.DeliverRequest{Key: "a", Body: newer})
	refusal, isRefused := errors.AsType[*admin.StatusError](err)
	if !isRefused || refusal.Status != http.StatusServiceUnavailable || !strings.Contains(err.Error(), "does not know 1 of the") {
		t.Fatalf("Deliver = %v, want 503 with a reason about the unknown field", err)
	}

	if got := n.deliver(t, "a", gems("ann", 7)); got != "ok" {
		t.Errorf("retry with the same key = %s, want ok", got)
	}
	n.wantGems(t, "ann", 7)
}

// Each purchase goes to two nodes at once while the third dies, and once more after a power cut.
func TestBackendAPI_IsIdempotent(t *testing.T) {
	t.Parallel()
	const purchases = 20
	nodes := runCluster(t, 3, t.TempDir(), "")
	buyAll := func(meanwhile func()) {
		var wg sync.WaitGroup
		for i := range 2 * purchases {
			wg.Go(func() {
				if got := nodes[i%2].deliver(t, fmt.Sprint("order-", i/2), gems(trader(i/2%4), 1)); got != "ok" {
					t.Errorf("outcome of order %d = %s, want ok", i/2, got)
				}
			})
		}
		meanwhile()
		wg.Wait()
	}

	buyAll(nodes[2].kill)
	nodes[0].kill()
	nodes[1].kill()

	for i, old := range nodes {
		if i > 0 {
			old.cfg.Join = []string{nodes[0].Addrs().Gossip}
		}
		nodes[i] = runNode(t, old.cfg)
	}

	buyAll(func() {})
	nodes[0].awaitHealthy(t)
	for i := range 4 {
		nodes[0].wantGems(t, trader(i), purchases/4)
	}
}
