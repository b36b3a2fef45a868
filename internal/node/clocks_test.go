//go:build integration

package node

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/client"
	"gamed/game"
	"gamed/games/trivia"
	"gamed/internal/admin"
	"gamed/internal/auth"
	"gamed/internal/config"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/protocol"
)

// setClusterTime makes the nodes that start from now on found a cluster whose time is ahead of the time of day, or behind it.
func setClusterTime(t *testing.T, ahead time.Duration) {
	t.Setenv("GAMED_FAULT", "clock:"+ahead.String())
}

func dialWithToken(t *testing.T, n *running, o client.Options) *client.Client {
	t.Helper()
	c, err := client.Dial(t.Context(), []string{n.Addrs().Players}, o)
	testkit.Must(t, err)
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func mustCall(t *testing.T, c *client.Client, topic, event string, payload any) client.Payload {
	t.Helper()
	reply, err := c.Call(t.Context(), topic, event, payload)
	if err != nil {
		t.Fatalf("%s: %s %s: %v", c.Player(), topic, event, err)
	}
	return reply
}

// joinUntilExpired returns a client that has joined a topic with a fixed token, which has expired since. On a busy machine the token may
// expire before the join, and the next one then lasts longer.
func joinUntilExpired(t *testing.T, n *running, keys *issuer, player, topic string) *client.Client {
	t.Helper()
	for ttl := 2 * time.Second; ttl < testkit.Timeout; ttl *= 2 {
		expiry := time.Now().Add(ttl - auth.Skew)
		token, err := auth.Mint(keys.key, n.opt.Config.Cluster, auth.Claims{Player: player}, expiry.Add(-time.Hour), expiry)
		testkit.Must(t, err)

		c, err := client.Dial(t.Context(), []string{n.Addrs().Players}, client.Options{Token: token})
		if err != nil {
			continue
		}
		t.Cleanup(func() { _ = c.Close() })
		if _, err := c.Join(t.Context(), topic); err == nil {
			testkit.Await(t, "the token to expire", func() bool { return auth.HasExpired(expiry.Unix(), 0) })
			return c
		}
	}
	t.Fatalf("%s could not join %s", player, topic)
	return nil
}

func TestClocksApart_ShowTokensAndErasureWork(t *testing.T) {
	for ahead, finding := range map[time.Duration]string{time.Hour: "1h0m0s ahead of", -time.Hour: "1h0m0s behind"} {
		t.Run(ahead.String(), func(t *testing.T) {
			setClusterTime(t, ahead)
			keys := newIssuer(t)
			nodes := startCluster(t, 2, keys.secure)
			awaitReady(t, nodes...)
			operator := &admin.Client{URL: "http://" + nodes[0].Addrs().Admin}

			testkit.Await(t, "a note that cluster time is "+finding+" the machines", func() bool {
				verdict, _ := admin.GetVerdict.Call(t.Context(), operator, admin.None{})
				return slices.ContainsFunc(verdict.Notes, func(f admin.Finding) bool { return strings.Contains(f.Text, "cluster time is "+finding) })
			})

			playShowWithExpiredToken(t, nodes[1], keys, ahead)

			old := keys.mint(nodes[0], auth.Claims{Player: "bob"})
			openSocket(t, nodes[0], old)
			testkit.Await(t, "the erasure", func() bool { return admin.ErasePlayer.Call(t.Context(), operator, "bob") == nil })
			wantLogin(t, nodes[1], old, "bad_token")
			openSocket(t, nodes[1], keys.mint(nodes[0], auth.Claims{Player: "bob"}))
		})
	}
}

func playShowWithExpiredToken(t *testing.T, n *running, keys *issuer, ahead time.Duration) {
	const topic = "trivia:friday"
	host := dialWithToken(t, n, client.Options{Token: keys.mint(n, auth.Claims{Player: "hal", Role: "host"})})
	question := trivia.Question{Text: "?", Choices: []string{"yes", "no"}, Seconds: 60}
	mustCall(t, host, topic, "open", trivia.Show{Prize: 100, Questions: []trivia.Question{question}}.Payload())
	testkit.Await(t, "a PONG with cluster time", func() bool { return (time.Until(host.ServerTime()) - ahead).Abs() < time.Minute })

	ann := joinUntilExpired(t, n, keys, "ann", topic)
	mustCall(t, host, topic, "start", nil)
	testkit.Await(t, "the answer to count", func() bool {
		_, err := ann.Call(t.Context(), topic, "answer", part.NewMap().Int("q", 1).Int("choice", 0))
		return err == nil
	})
	mustCall(t, host, topic, "close", map[string]int{"q": 1})
	testkit.Await(t, "the prize", func() bool {
		_, _ = host.Call(t.Context(), topic, "next", nil) // it fails while the show counts
		me := mustCall(t, ann, topic, "me", nil).Fields()
		return me.Int("prize") == 100
	})
	mustCall(t, ann, topic, "me", nil)

	_, err := ann.Call(t.Context(), "bank:", "transfer", part.NewMap().Text("to", "hal").Int("amount", 100))
	if code, _ := client.CodeOf(err); code != protocol.CodeExpiredToken {
		t.Errorf("a transfer with the expired token = %v, want expired_token", err)
	}
}

// alarmClock is a game whose players count how often their timer has fired.
func alarmClock() game.Game {
	type rings struct{ Count int }
	return game.Game{Name: "alarm", Player: game.PlayerOf(
		game.On("set", func(_ *rings, c *game.PlayerContext, in struct{ Minutes int }) (game.None, error) {
			c.After("ring", time.Duration(in.Minutes)*time.Minute)
			c.Durable()
			return game.None{}, nil
		}),
		game.On("count", func(r *rings, c *game.PlayerContext, _ game.None) (rings, error) {
			c.Durable()
			return *r, nil
		}),
		game.OnTimer("ring", func(r *rings, _ *game.PlayerContext) { r.Count++ }),
	)}
}

// The operator corrects cluster time by a stop of all nodes: back by an hour, forward by two, and back again.
func TestClusterTime_FullStopFiresEachTimerOnce(t *testing.T) {
	dir := t.TempDir()
	delays := []int{0, 30, 90} // in minutes

	for step, c := range []struct {
		ahead time.Duration
		want  []int64
	}{
		{ahead: 0, want: []int64{1, 0, 0}},
		{ahead: -time.Hour, want: []int64{1, 0, 0}},
		{ahead: time.Hour, want: []int64{1, 1, 0}},
		{ahead: 0, want: []int64{1, 1, 0}},
		{ahead: 2 * time.Hour, want: []int64{1, 1, 1}},
	} {
		setClusterTime(t, c.ahead)
		nodes := startCluster(t, 3, func(c *config.Config) { c.DataDir = filepath.Join(dir, c.Node) })
		awaitReady(t, nodes...)

		for i, minutes := range delays {
			player := dialWithToken(t, nodes[i], client.Options{Name: fmt.Sprint("sleeper-", minutes)})
			if step == 0 {
				mustCall(t, player, "alarm:", "set", map[string]int{"minutes": minutes})
			}
			var got int64
			testkit.Await(t, "the timer", func() bool {
				count := mustCall(t, player, "alarm:", "count", nil).Fields()
				got = count.Int("count")
				return got >= c.want[i]
			})
			if got != c.want[i] {
				t.Errorf("step %d: the timer of %d min has fired %d times, want %d", step, minutes, got, c.want[i])
			}
			if off := time.Until(player.ServerTime()) - c.ahead; off.Abs() > time.Minute {
				t.Errorf("step %d: cluster time is off by %v", step, off)
			}
			player.Abort() // the session outlives the stop
		}

		for _, n := range nodes {
			n.stop()
		}
		for _, n := range nodes {
			n.end(t)
		}
	}
}
