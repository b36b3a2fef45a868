//go:build integration

package conformance

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed"
	"gamed/client"
	"gamed/games"
	"gamed/games/cards"
	"gamed/internal/auth"
	"gamed/internal/testkit"
	"gamed/protocol"
)

// A token here is PLAYER,ROLE,TTL. The TTL begins at its first login, and includes the tolerated clock skew.
func TestRole_EndsWithItsToken(t *testing.T) {
	t.Parallel()
	var ends sync.Map
	awaitEnd := func(t *testing.T, token string) {
		end, _ := ends.Load(token)
		testkit.Await(t, "the token's end", func() bool { return time.Now().After(end.(time.Time)) })
	}
	addr := serve(t, gamed.Options{Games: games.With(), CheckToken: func(_ context.Context, token string) (gamed.Identity, error) {
		fields := strings.Split(token, ",")
		ttl, err := time.ParseDuration(fields[2])
		end, _ := ends.LoadOrStore(token, time.Now().Add(ttl))
		return gamed.Identity{Player: fields[0], Role: fields[1], ExpiresAt: end.(time.Time).Add(-auth.Skew)}, err
	}})

	t.Run("host's page", func(t *testing.T) {
		site, mint := startSecureNode(t)
		page := openPage(t, "http://"+site+"/trivia/host.html#"+mint(auth.Claims{Player: "ann", Role: "host"}, -time.Hour))
		testkit.Await(t, "the notice", func() bool {
			return strings.Contains(evaluate[string](page, t, "document.body.innerText"), "This link has expired")
		})
	})

	t.Run("words", func(t *testing.T) {
		conn, err := net.Dial("tcp", addr)
		testkit.Must(t, err)
		defer conn.Close()
		conn.SetDeadline(time.Now().Add(testkit.Timeout))
		replies := bufio.NewScanner(conn)
		for _, command := range []string{"hello bob,banker,3s", "deposit 1"} {
			fmt.Fprintln(conn, command)
			replies.Scan()
			awaitEnd(t, "bob,banker,3s")
		}
		if got := replies.Text(); !strings.Contains(got, "the token has expired: log in again") {
			t.Errorf("the node replied %q, want a request to log in again", got)
		}
	})

	t.Run("ticket", func(t *testing.T) {
		const token = "cat,,10s"
		matches := make(chan string, 1)
		cat := queueForCards(t, addr, client.Options{Token: token, OnPush: func(p client.Push) {
			var match struct{ Topic string }
			if p.Event == "matched" && p.Payload.Decode(&match) == nil {
				matches <- match.Topic
			}
		}})
		awaitEnd(t, token)
		queueForCards(t, addr, client.Options{Token: "dan,,1h"})
		testkit.Await(t, "the match", func() bool { return len(matches) > 0 })

		table := <-matches
		_, err := cat.Call(t.Context(), cards.Lobby, "wallet", nil)
		testkit.Must(t, err)
		_, err = cat.Join(t.Context(), table)
		testkit.Must(t, err)

		_, err = cat.Call(t.Context(), table, "play", map[string]int{"card": 0, "move": -1})
		if code, _ := client.CodeOf(err); code != protocol.CodeTooLate {
			t.Errorf("a wrong move got %v, want the table's too_late", err)
		}
		_, err = cat.Call(t.Context(), "bank:", "balance", nil)
		if code, _ := client.CodeOf(err); code != protocol.CodeExpiredToken {
			t.Errorf("a call to another game got %v, want expired_token", err)
		}
	})

	for _, lib := range libraries() {
		t.Run(lib.name, func(t *testing.T) {
			driver := lib.start(t)
			connect := func(name string, grants ...string) *Client {
				var tokens []any
				for _, grant := range grants {
					tokens = append(tokens, lib.name+name+","+grant)
				}
				options := map[string]any{"addresses": []any{lib.prefix + addr}, "tokens": tokens}
				doAndAwait(t, driver.Client(name), "connected", "", "connect", options)
				return driver.Client(name)
			}
			deposit := []any{"call", 1, "bank:", "deposit", map[string]any{"amount": 1}}

			thief := connect("thief", "banker,3s")
			renewed := connect("renewed", "banker,3s", "banker,1h")
			blocked := connect("blocked", ",3s")
			player := connect("player", ",3s", ",1h")
			demoted := connect("demoted", "banker,3s", ",1h")
			awaitEnd(t, lib.name+"demoted,banker,3s")

			doAndAwait(t, thief, "lost", "expired_token", deposit...)
			doAndAwait(t, renewed, "reply", "ok", deposit...)
			doAndAwait(t, demoted, "reply", "forbidden", deposit...)
			doAndAwait(t, connect("guest", "guest,-1m"), "reply", "forbidden", deposit...)

			balance := []any{"call", 1, "bank:", "balance", map[string]any{}}
			doAndAwait(t, blocked, "lost", "expired_token", balance...)
			doAndAwait(t, player, "reply", "ok", balance...)
		})
	}
}

func queueForCards(t *testing.T, addr string, o client.Options) *client.Client {
	t.Helper()
	c, err := client.Dial(t.Context(), []string{addr}, o)
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })
	_, err = c.Call(t.Context(), cards.Lobby, "queue", map[string]int{"stake": 10})
	testkit.Must(t, err)
	return c
}
