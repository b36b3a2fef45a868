//go:build integration

package conformance

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"gamed"
	"gamed/games"
	"gamed/internal/auth"
	"gamed/internal/testkit"
)

// The node's token check lets expired tokens log in, so the test need not wait for a token to expire on its socket.
func TestRole_EndsWithItsToken(t *testing.T) {
	t.Parallel()
	addr := serve(t, gamed.Options{Games: games.With(), CheckToken: func(_ context.Context, token string) (gamed.Identity, error) {
		fields := strings.Split(token, ",")
		ttl, err := time.ParseDuration(fields[2])
		return gamed.Identity{Player: fields[0], Role: fields[1], ExpiresAt: time.Now().Add(ttl)}, err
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
		for _, command := range []string{"hello bob,banker,-1m", "deposit 1"} {
			fmt.Fprintln(conn, command)
			replies.Scan()
		}
		if got := replies.Text(); !strings.Contains(got, "expired_token") {
			t.Errorf("the node replied %q, want expired_token", got)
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

			doAndAwait(t, connect("thief", "banker,-1m"), "lost", "expired_token", deposit...)
			doAndAwait(t, connect("renewed", "banker,-1m", "banker,1h"), "reply", "ok", deposit...)
			doAndAwait(t, connect("demoted", "banker,-1m", ",1h"), "reply", "forbidden", deposit...)
			doAndAwait(t, connect("guest", "guest,-1m"), "reply", "forbidden", deposit...)
			doAndAwait(t, connect("player", ",-1m"), "reply", "ok", "call", 1, "bank:", "balance", map[string]any{})
		})
	}
}
