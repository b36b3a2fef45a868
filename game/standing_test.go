package game_test

import (
	"fmt"
	"strings"
	"testing"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
)

func TestPublishStanding_QuietlySkipsOnlyNeedlessHooks(t *testing.T) {
	const topic = "quiet:a"
	var ran []string
	publish := func(event string, options ...crowd.PublishOption) game.Handler[counter, *game.RoomContext] {
		return game.On(event, func(s *counter, c *game.RoomContext, none game.None) (game.None, error) {
			s.Count++
			crowd.PublishStanding(c, options...)
			return none, nil
		})
	}
	w := gametest.New(t, game.Game{
		Name:        "quiet",
		PlayerParts: game.EndWithRoom,
		Room: game.RoomOf(
			publish("loud"),
			publish("quiet", crowd.Quietly()),
			crowd.Standing(func(s counter, _ *game.RoomContext) counter { return s }),
		),
		Player: game.PlayerOf(
			game.Read("read", func(_ counter, c *game.PlayerContext, _ game.None) (counter, error) {
				return *crowd.ReadStanding[counter](c), nil
			}),
			crowd.OnStanding(func(*counter, *game.PlayerContext, *counter) { ran = append(ran, "hook") }),
			crowd.DerivedPushes(func(_ counter, _ *game.PlayerContext, since, _ *counter) {
				ran = append(ran, fmt.Sprint("pushes since ", since))
			}),
		),
	})
	ann := w.Player("ann")
	ann.OK(topic, "join", nil)
	expect := func(when, event, want string) {
		t.Helper()
		ran = nil
		ann.OK(topic, event, nil)
		if got := fmt.Sprint(ann.OK(topic, "read", nil).Int("count"), ": ") + strings.Join(ran, ", "); got != want {
			t.Errorf("%s: standing and hooks = %q, want %q", when, got, want)
		}
	}

	ann.OK(topic, "quiet", nil)
	expect("quiet", "quiet", "2: ")
	ann.OK(topic, "join", nil)
	expect("after a join", "quiet", "3: ")
	expect("loud", "loud", "4: hook, pushes since &{2}") // the join has shown her that one

	w.LoseStandings(func(string) bool { return true })
	expect("lost", "loud", "4: ")
	w.LoseStandings(nil)
	expect("after a loss", "quiet", "6: hook, pushes since &{4}")

	w.Crash(game.Address{Topic: topic})
	expect("after the room was loaded", "quiet", "7: hook, pushes since &{6}")
	expect("before a resume", "quiet", "8: ")
	ann.Drop()
	ann.Resume()
	if got, want := strings.Join(ran, ", "), "pushes since <nil>"; got != want {
		t.Errorf("hooks after a resume = %q, want %q", got, want)
	}
}
