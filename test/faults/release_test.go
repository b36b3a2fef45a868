//go:build integration

package faults

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
)

// The second version of the game "shop" renames a field, and adds a field, a timer and a message.
const (
	shopOne = `
type purse struct{ Coins int }

var shop = game.PlayerOf(game.On("earn", func(s *purse, _ *game.PlayerContext, _ game.None) (purse, error) { s.Coins++; return *s, nil }))
`
	shopTwo = `
type purse struct {
	Gold              int ` + "`was:\"coins\"`" + `
	Gems, Gifts, Rung int
}

var shop = game.PlayerOf(
	game.On("earn", func(s *purse, _ *game.PlayerContext, _ game.None) (purse, error) { s.Gold++; return *s, nil }),
	game.Read("get", func(s purse, _ *game.PlayerContext, _ game.None) (purse, error) { return s, nil }),
	game.On("buy", func(s *purse, c *game.PlayerContext, in struct{ For string }) (purse, error) {
		s.Gems += 100
		c.After("bonus", 8e9)
		c.Deliver(game.Address{Player: in.For, Topic: "shop:"}, "gift", nil)
		return *s, nil
	}),
	game.OnTimer("bonus", func(s *purse, _ *game.PlayerContext) { s.Rung++ }),
	game.OnDeliver("gift", func(s *purse, _ *game.PlayerContext, _ game.None) error { s.Gifts++; return nil }))
`
)

func buildShop(t *testing.T, source string) string {
	t.Helper()
	return buildEdited(t, []edit{
		{"games/games.go", "return []game.Game{", `return []game.Game{{Name: "shop", Player: shop}, `},
		{"games/games.go", "// All returns", source + "\n// All returns"},
	})
}

// TestGameUpgrade_MixedVersions upgrades one node of three. Its players use the new features, and it crashes. It comes back with the old
// version, and later all nodes are upgraded. No field, timer or message may be lost.
func TestGameUpgrade_MixedVersions(t *testing.T) {
	const players = 40
	one := buildShop(t, shopOne)
	two := buildShop(t, shopTwo)

	w := run(t, 3, cluster.NodesOptions{Binary: one})
	ctx := t.Context()
	call := func(number int, event string, payload any) (answer map[string]int, err error) {
		ctx, cancel := context.WithTimeout(ctx, time.Minute)
		defer cancel()
		c, err := client.Dial(ctx, slices.Collect(maps.Values(w.nodes.Ports())), client.Options{Name: fmt.Sprint("p", number)})
		if err != nil {
			return nil, err
		}
		defer c.Close()
		p, err := c.Call(ctx, "shop:", event, payload)
		if err != nil {
			return nil, err
		}
		return answer, p.Decode(&answer)
	}

	var want [players]struct{ gold, gems, gifts, rung int }
	earn := func() {
		for i := range players {
			_, err := call(i, "earn", nil)
			testkit.Must(t, err)
			want[i].gold++
		}
	}

	start := func(name, binary string) {
		at := time.Now()
		testkit.Must(t, w.nodes.Start(ctx, name, cluster.StartOptions{Binary: binary}))
		testkit.Must(t, w.whole(ctx, at))
		earn()
	}

	upgrade := func(name string) {
		_, _, err := w.nodes.Terminate(name, time.Minute)
		testkit.Must(t, err)
		start(name, two)
	}

	earn()
	upgrade("c")
	bought := 0
	for i := range players {
		friend := (i + 1) % players
		if _, err := call(i, "buy", struct{ For string }{fmt.Sprint("p", friend)}); err == nil {
			want[i].gems = 100
			want[i].rung = 1
			want[friend].gifts = 1
			bought++
		}
	}

	t.Logf("%d players have bought gems on the new node", bought)
	if bought == 0 || bought == players {
		t.Fatal("buy succeeded for all players or none, want players on each version")
	}

	_, err := w.nodes.Kill("c")
	testkit.Must(t, err)
	wait.Sleep(ctx, 9*time.Second) // the timers become due on the old version
	start("c", one)

	for _, name := range []string{"a", "b", "c"} {
		verdict, err := admin.GetVerdict.Call(ctx, w.nodes.Admin(name), admin.None{})
		if err != nil || strings.Contains(fmt.Sprint(verdict), "letters") {
			t.Errorf("gamed check would stop the upgrade: %v %v", verdict, err)
		}
		upgrade(name)
	}

	for i, w := range want {
		testkit.Must(t, wait.Poll(ctx, time.Minute, func() error {
			has, err := call(i, "get", nil)
			if got := fmt.Sprintf("{%d %d %d %d}", has["gold"], has["gems"], has["gifts"], has["rung"]); got != fmt.Sprint(w) {
				return fmt.Errorf("p%d has %v, want %+v: %v", i, has, w, err)
			}
			return nil
		}))
	}
}
