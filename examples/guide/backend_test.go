//go:build integration

package guide

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/golang-jwt/jwt/v5"

	"gamed"
	"gamed/client"
	"gamed/game"
	"gamed/internal/admin"
	"gamed/internal/auth"
	"gamed/internal/testkit"
)

// studio is a node that accepts the tokens of a login service, its own tokens, and guests.
type studio struct {
	t                 *testing.T
	addrs             gamed.Addrs
	backend, operator *admin.Client
}

const (
	signingKey = "abcabcabcabcabcabcabcabcabcabcabcabc"
	adminToken = "aaaaaaaaaaaaaaaaaaaaaaaaaaaaaaaa"
)

func startStudio(t *testing.T, games ...game.Game) *studio {
	dir := t.TempDir()
	backend := strings.Repeat("b", 32)
	operator := strings.Repeat("o", 32)
	keys := `{"keys":[{"kty":"oct","kid":"k","alg":"HS256","k":"` + strings.Repeat("YWJj", len(signingKey)/3) + `"}]}`
	testkit.Must(t, os.WriteFile(dir+"/keys", []byte(keys), 0o600))
	tokens := "backend shop " + backend + "\noperator eve " + operator + "\nadmin root " + adminToken + "\n"
	testkit.Must(t, os.WriteFile(dir+"/tokens", []byte(tokens), 0o600))

	node, err := gamed.New(gamed.Options{Games: games}, "--listen=127.0.0.1:0", "--mesh=127.0.0.1:0", "--gossip=127.0.0.1:0",
		"--admin=127.0.0.1:0", "--auth=jwt", "--auth-issuer=login", "--auth-claims=name,groups", "--guests", "--idle=1s",
		"--auth-key-file="+dir+"/keys", "--admin-token-file="+dir+"/tokens", "--data-dir="+dir+"/data")
	testkit.Must(t, err)
	done := make(chan error)
	go func() { done <- node.Run(t.Context()) }()
	t.Cleanup(func() { <-done })
	testkit.Must(t, node.WaitReady(t.Context()))

	url := "http://" + node.Addrs().Admin
	return &studio{t: t, addrs: node.Addrs(),
		backend: &admin.Client{URL: url, Token: backend}, operator: &admin.Client{URL: url, Token: operator}}
}

func (s *studio) token(issuer, subject string) string {
	token, err := jwt.NewWithClaims(jwt.SigningMethodHS256, jwt.MapClaims{"iss": issuer, "aud": "gamed", "sub": subject,
		"iat": time.Now().Unix(), "exp": time.Now().Add(time.Hour).Unix(),
		"name": "Zoë & Ann", "groups": []int{1}, "email": "ann@example.com"}).SignedString([]byte(signingKey))
	testkit.Must(s.t, err)
	return token
}

func (s *studio) login(options client.Options) *client.Client {
	c, err := client.Dial(s.t.Context(), []string{s.addrs.Players}, options)
	testkit.Must(s.t, err)
	s.t.Cleanup(func() { _ = c.Close() })
	return c
}

// expect retries a request while it gets 503. The JSON of its result, or its error, must contain want.
func (s *studio) expect(want string, request func() (any, error)) {
	s.t.Helper()
	var got string
	testkit.Await(s.t, "a final response", func() bool {
		result, err := request()
		text, _ := json.Marshal(result)
		got = string(text)
		if err != nil {
			got = err.Error()
		}
		status, ok := errors.AsType[*admin.StatusError](err)
		return !ok || status.Status != http.StatusServiceUnavailable
	})
	if !strings.Contains(got, want) {
		s.t.Errorf("response = %s, want %s", got, want)
	}
}

func (s *studio) ask(player, topic, event, want string) {
	s.t.Helper()
	s.expect(want, func() (any, error) {
		return admin.Ask.Call(s.t.Context(), s.backend, admin.AskRequest{Body: admin.Message{Player: player, Topic: topic, Event: event}})
	})
}

func (s *studio) buy(player, item string, want int) {
	s.t.Helper()
	testkit.Await(s.t, fmt.Sprint("status ", want), func() bool {
		return paid(s.t.Context(), s.backend.URL, s.backend.Token, player+item, player, item) == want
	})
}

func TestShop_GrantsReadsAndErasesByUserID(t *testing.T) {
	s := startStudio(t, shop)
	for _, user := range []string{"auth0|123", "u4711", "https://login.example.com/u/7"} {
		buyer := s.login(client.Options{Token: s.token("login", user)})
		s.ask(user, "shop:", "list", "not_found")
		s.buy(user, "sword", http.StatusOK)
		s.ask(user, "shop:", "list", `"reply":{"items":["sword"]}`)
		s.ask(buyer.Player(), "shop:", "list", "sword")
		s.expect("null", func() (any, error) { return nil, admin.ErasePlayer.Call(t.Context(), s.backend, user) })
		s.ask(user, "shop:", "list", "not_found")
	}
	s.expect("needs backend", func() (any, error) {
		return admin.Ask.Call(t.Context(), s.operator, admin.AskRequest{Body: admin.Message{}})
	})
}

func TestNames_FollowLinksAndRejectAmbiguity(t *testing.T) {
	s := startStudio(t, shop)
	s.buy("bob", "hat", http.StatusNotFound)
	s.buy("id.auth0|1", "hat", http.StatusNotFound)
	_ = s.login(client.Options{Token: s.token("login", "bob")}).Close()
	testkit.Await(t, "bob to leave the memory", func() bool {
		stats, err := admin.GetStats.Call(t.Context(), s.operator, admin.None{})
		return err == nil && stats.Entities == 0
	})
	s.expect(`"offline":true`, func() (any, error) {
		return admin.ListPlayers.Call(t.Context(), s.operator, admin.ListQuery{Filter: "bob", Limit: 9})
	})

	guest := s.login(client.Options{Guest: true})
	link := admin.Link{Guest: guest.Token(), Account: s.token("login", "bob")}
	s.expect("in use", func() (any, error) {
		return admin.LinkGuest.Call(t.Context(), s.backend, admin.LinkRequest{Body: link})
	})
	s.login(client.Options{Token: s.token("", "bob")})
	s.buy("bob", "hat", http.StatusConflict)
	s.buy("user=bob", "hat", http.StatusOK)
	s.ask("id.bob", "shop:", "list", "hat")

	link.Account = s.token("login", "auth0|1")
	s.expect(guest.Player(), func() (any, error) {
		return admin.LinkGuest.Call(t.Context(), s.backend, admin.LinkRequest{Body: link})
	})
	s.buy("auth0|1", "cape", http.StatusOK)
	s.ask("auth0|1", "shop:", "list", "cape")
	s.expect(guest.Player(), func() (any, error) { return admin.GetPlayer.Call(t.Context(), s.operator, "auth0|1") })
	s.expect("null", func() (any, error) { return nil, admin.RevokeTokens.Call(t.Context(), s.operator, guest.Player()) })
	s.expect("revoked", func() (any, error) {
		return admin.LinkGuest.Call(t.Context(), s.backend, admin.LinkRequest{Body: link})
	})
	s.expect(auth.PlayerOf("auth0|1"), func() (any, error) { return admin.ListRevocations.Call(t.Context(), s.operator, admin.None{}) })
	s.expect("null", func() (any, error) { return nil, admin.UnrevokeTokens.Call(t.Context(), s.operator, "auth0|1") })
	s.expect("[]", func() (any, error) { return admin.ListRevocations.Call(t.Context(), s.operator, admin.None{}) })
}

// Anybody can give a name state, for example by a payment. That must not divert a revocation.
func TestRevoke_CoversBothMeaningsWithoutLogin(t *testing.T) {
	s := startStudio(t, shop)
	s.buy("user=host", "hat", http.StatusOK)
	s.expect("null", func() (any, error) { return nil, admin.RevokeTokens.Call(t.Context(), s.operator, "host") })
	for _, name := range []string{`"host"`, `"id.host"`} {
		s.expect(name, func() (any, error) { return admin.ListRevocations.Call(t.Context(), s.operator, admin.None{}) })
	}
}

type carelessContext interface {
	game.AnyContext
	Close()
	ExpireAfter(time.Duration)
}

func carelessHandlers[C carelessContext]() []game.Handler[backpack, C] {
	return []game.Handler[backpack, C]{
		game.OnDeliver("fill", func(b *backpack, _ C, _ game.None) error {
			b.Items = []string{"sword"}
			return nil
		}),
		game.OnDeliver("expire", func(_ *backpack, c C, _ game.None) error {
			c.ExpireAfter(time.Second)
			return nil
		}),
		game.OnAsk("take", func(b backpack, c C, _ game.None) (string, error) {
			item := b.Items[0]
			b.Items[0] = ""
			c.Close()
			return item, nil
		}),
		game.OnAsk("panic", func(backpack, C, game.None) (string, error) { panic("a bug") }),
	}
}

func TestAsk_ChangesNothing(t *testing.T) {
	s := startStudio(t, game.Game{Name: "bag", PlayerParts: game.OutliveRoom,
		Player: game.PlayerOf(carelessHandlers[*game.PlayerContext]()...), Room: game.RoomOf(carelessHandlers[*game.RoomContext]()...)})
	for _, player := range []string{"user=ann", ""} {
		message := func(event string) admin.Message { return admin.Message{Player: player, Topic: "bag:", Event: event} }
		s.ask(player, "bag:", "take", "not_found")
		s.ask(player, "bag:", "take", "the part was not found")
		s.expect(`"ok"`, func() (any, error) {
			return admin.Deliver.Call(t.Context(), s.backend, admin.DeliverRequest{Key: player + "1", Body: message("fill")})
		})
		s.ask(player, "bag:", "fill", "not_found")
		s.ask(player, "bag:", "fill", "the event was not found")
		for range 20 {
			s.ask(player, "bag:", "panic", "internal")
			s.ask(player, "bag:", "take", "sword")
			s.ask(player, "bag:", "take", "sword")
		}

		s.expect(`"ok"`, func() (any, error) {
			return admin.Deliver.Call(t.Context(), s.backend, admin.DeliverRequest{Key: player + "2", Body: message("expire")})
		})
		testkit.Await(t, "the part to expire while it is asked", func() bool {
			out, _ := admin.Ask.Call(t.Context(), s.backend, admin.AskRequest{Body: message("take")})
			return out.Status == "not_found"
		})
	}
}

func TestClaim_ReadsOnlyListedClaims(t *testing.T) {
	s := startStudio(t, game.Game{Name: "me", Player: game.PlayerOf(
		game.On("save", func(b *backpack, c *game.PlayerContext, _ game.None) (game.None, error) {
			b.Items = []string{c.Claim("name"), c.Claim("groups"), c.Claim("email")}
			return game.None{}, nil
		}),
		game.OnAsk("list", backpack.list))})
	_, err := s.login(client.Options{Token: s.token("login", "ann")}).Call(t.Context(), "me:", "save", nil)
	testkit.Must(t, err)
	s.ask("ann", "me:", "list", `["Zoë \u0026 Ann","[1]",""]`)
}
