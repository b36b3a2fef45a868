package trivia

import (
	"fmt"
	"regexp"

	"gamed/game"
	"gamed/game/crowd"
	"gamed/protocol"
)

// Style is how the pages present a show, and the payload of the event style. It affects no score, so the host can change it at any time.
type Style struct {
	Logo  string `msgpack:",omitempty" limit:"..300"` // the URL of a picture
	Color string `msgpack:",omitempty"`               // such as "#0a7d55"

	// HidesLeaderboard withholds ranks from everybody but the host until the prize is paid. Players still see their own points.
	HidesLeaderboard bool `msgpack:"hide_leaderboard,omitempty"`
}

var colorPattern = regexp.MustCompile(`^(#[0-9a-fA-F]{6})?$`)

func (s Style) checkColor() error {
	if !colorPattern.MatchString(s.Color) {
		return fmt.Errorf("color %.20q: want # and six hexadecimal digits, such as #0a7d55", s.Color)
	}
	return nil
}

// setStyle replaces the style of the open show. The next show from the host's page inherits it.
func (r *room) setStyle(c *game.RoomContext, in Style) (none game.None, _ error) {
	if err := in.checkColor(); err != nil {
		return none, err
	}
	if r.Run == 0 {
		return none, game.Refuse(protocol.CodeConflict, "there is no show: open one first")
	}

	preparation, _ := preparations(c).Get("")
	if settings, err := ReadSettings(preparation.Settings); err == nil {
		settings.Style = in
		preparation.Settings = settings.Payload()
		preparations(c).Put("", preparation)
	}

	affectsParts := in.HidesLeaderboard != r.HidesLeaderboard
	r.Style = in
	if affectsParts {
		crowd.PublishStanding(c)
	}
	r.broadcastStage(c)
	return none, nil
}
