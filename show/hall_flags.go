package show

import (
	"cmp"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"gamed/game/crowd"
	"gamed/games/trivia"
	"gamed/internal/show/showfile"
)

// hallFlags are the flags for a show's pace and names. A flag that is set overrides the file.
type hallFlags struct {
	cmd      *cobra.Command
	defaults showfile.Defaults

	timeLimit, reading time.Duration
	pace               trivia.Pace
	rules              trivia.Rules
	style              trivia.Style
	grace              time.Duration
}

func addHallFlags(cmd *cobra.Command, isHostLed bool) *hallFlags {
	h := &hallFlags{cmd: cmd, defaults: showfile.Defaults{IsForHall: isHostLed}}
	f := cmd.Flags()
	if isHostLed {
		f.DurationVar(&h.reading, "read", showfile.HallReading*time.Second,
			"time to read a question before its choices appear, up to three times as much for a long one; 0: none")
		f.StringVar(&h.style.Logo, "logo", "", "picture `FILE` or URL to show at the top of the pages")
		f.StringVar(&h.style.Color, "color", "", "`COLOR` of the pages, such as '#0a7d55'")
		f.BoolVar(&h.style.HidesLeaderboard, "hide-leaderboard", false, "show ranks only to the host until the podium")
	}

	f.IntVar(&h.defaults.Draw, "draw", 0, "play `N` random questions of the file (default: all)")
	f.StringVar((*string)(&h.defaults.Reading), "answers", "",
		"`FORMAT` of the correct answers in a spreadsheet: from-1 (1 is the first choice), from-0 (0 is the first) "+
			"or text (default: the only one that fits all rows)")
	f.DurationVar(&h.timeLimit, "time", 0, "time limit of the questions that have none in the file (default 20s; in gamed's JSON 10s)")
	f.DurationVar(&h.grace, "grace", trivia.DefaultGrace*time.Second, "how late an answer may arrive over a slow network, 0.3s to 2s")
	f.BoolVar(&h.pace.ClosesWhenDone, "auto-close", isHostLed, "close a question when all have answered")
	f.BoolVar(&h.pace.Shuffles, "shuffle", false, "ask the questions in a random order")
	f.BoolVar(&h.pace.ShufflesChoices, "shuffle-choices", false, "put the choices into a random order, except those of polls")
	f.BoolVar(&h.rules.IsFlat, "flat", false, "points without speed: every correct answer gives 1,000")
	f.BoolVar(&h.rules.HasFilter, "filter", isHostLed, "reject nicknames with common insults")
	f.StringVar(&h.rules.BlockedWords, "blocked-words", "", "reject nicknames with these `WORDS`, such as troll,*spam*")
	return h
}

// buildDefaults returns the defaults for the options that a file omits.
func (h *hallFlags) buildDefaults() (showfile.Defaults, error) {
	defaults := h.defaults
	defaults.Seconds = h.timeLimit.Seconds()
	if h.cmd.Flags().Changed("time") && (defaults.Seconds < 0.5 || defaults.Seconds > 120) {
		return defaults, fmt.Errorf("--time %v: want 0.5s to 2m", h.timeLimit)
	}
	if h.grace < crowd.NetworkAllowance || h.grace > trivia.DefaultGrace*time.Second {
		return defaults, fmt.Errorf("--grace %v: want 0.3s to 2s", h.grace)
	}
	if defaults.Reading != "" && !defaults.Reading.IsValid() {
		return defaults, fmt.Errorf("--answers %q: want from-1, from-0 or text", defaults.Reading)
	}
	if defaults.Draw < 0 {
		return defaults, fmt.Errorf("--draw %d: want at least 1", defaults.Draw)
	}
	return defaults, nil
}

func (h *hallFlags) overrideOptions(s *trivia.Show) {
	isGiven := h.cmd.Flags().Changed
	override := func(flag string, option *bool, value bool) {
		if isGiven(flag) {
			*option = value
		}
	}

	override("auto-close", &s.ClosesWhenDone, h.pace.ClosesWhenDone)
	override("shuffle", &s.Shuffles, h.pace.Shuffles)
	override("shuffle-choices", &s.ShufflesChoices, h.pace.ShufflesChoices)
	override("flat", &s.IsFlat, h.rules.IsFlat)
	override("filter", &s.HasFilter, h.rules.HasFilter)
	override("hide-leaderboard", &s.HidesLeaderboard, h.style.HidesLeaderboard)
	s.Color = cmp.Or(h.style.Color, s.Color)
	s.BlockedWords = cmp.Or(h.rules.BlockedWords, s.BlockedWords)
	if isGiven("grace") {
		s.Grace = h.grace.Seconds()
	}
	if isGiven("read") {
		s.Reading = h.reading.Seconds()
	}
}
