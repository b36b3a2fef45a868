package scenario

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/spf13/pflag"

	"gamed/loadtest"
)

// Show is a quiz show. The judge counts every answer again.
func Show() Scenario {
	var o loadtest.ShowOptions
	var history string
	return Scenario{
		Name: "show", Short: "A quiz show: counts, verdicts, winners and money must be exact", Players: 1000,
		Flags: func(f *pflag.FlagSet) {
			f.StringVar(&o.Set, "set", "general", "built-in `SET` of questions")
			f.IntVar(&o.Questions, "questions", 10, "how many of them")
			f.Float64Var(&o.Seconds, "seconds", 1.5, "how long each question is open")
			f.Float64Var(&o.Pause, "pause", 0.1, "seconds between a result and the next question")
			f.Int64Var(&o.Prize, "prize", 1_000_000, "what the winners share")
			f.StringVar(&history, "history", "", "write what happened to each player to this `FILE`")
		},
		Play: func(ctx context.Context, s loadtest.Site) (*loadtest.Report, error) {
			o.Nodes, o.Addrs, o.Players, o.Load, o.Seed = s.Nodes, s.Addrs, s.Players, s.Load, s.Seed
			o.Logger = s.Logger
			if s.Faults != nil {
				o.Trouble = s.Faults.Run
			}
			return loadtest.Show(ctx, o)
		},
		Done: func(r *loadtest.Report) error {
			if history == "" || r.Show == nil {
				return nil
			}
			f, err := os.Create(history)
			if err != nil {
				return fmt.Errorf("--history: %w", err)
			}
			return errors.Join(r.Show.WriteHistory(f), f.Close())
		},
	}
}
