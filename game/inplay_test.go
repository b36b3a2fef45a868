package game_test

import (
	"testing"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/game/gametest"
)

// oddGame has a player in play while the count is odd.
func oddGame() game.Game {
	return crowd.Branched(game.Game{Name: "x", Room: game.RoomOf[counter](), PlayerParts: game.OutliveRoom, Player: game.PlayerOf(
		act("add", func(*game.PlayerContext) {}),
		game.InPlay(func(s counter) bool { return s.Count%2 == 1 }),
	)})
}

func wantInPlay(t *testing.T, p *gametest.Player, when string, want bool) {
	t.Helper()
	if got := p.IsInPlay(); got != want {
		t.Errorf("%s: IsInPlay = %v, want %v", when, got, want)
	}
}

func TestInPlay_FollowsMemberState(t *testing.T) {
	for _, topic := range []string{"x:a", "x:a..4"} {
		w := gametest.New(t, oddGame())
		ann := w.Player("ann")
		if topic != "x:a" {
			topic = ann.OK(topic, "branch", nil).Text("topic")
		}

		ann.OK(topic, "add", nil)
		wantInPlay(t, ann, "before the join", false)
		ann.OK(topic, "join", nil)
		wantInPlay(t, ann, "after the join", true)

		ann.Drop()
		w.Crash(game.Address{Player: "ann", Topic: topic})
		ann.Resume()
		wantInPlay(t, ann, "after a crash", true)
		ann.Drop()
		ann.Resume()
		wantInPlay(t, ann, "after a resume", true)

		w.Crash(game.Address{Player: "ann", Topic: topic})
		ann.Cast(topic, "add", nil)
		wantInPlay(t, ann, "after a cast has ended it", false)
		ann.Cast(topic, "add", nil)
		wantInPlay(t, ann, "after a cast has begun it", true)
		ann.OK(topic, "leave", nil)
		wantInPlay(t, ann, "after the leave", false)
	}
}

func TestInPlay_TopicWithoutIDNeedsNoMembership(t *testing.T) {
	ann := gametest.New(t, oddGame()).Player("ann")
	ann.OK("x:", "add", nil)
	wantInPlay(t, ann, "with state", true)
}
