package cmdkit

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"gamed/internal/config"
)

// AcceptDays lets all duration flags of a command and its subcommands take a value such as 7d.
func AcceptDays(cmd *cobra.Command) {
	wrap := func(f *pflag.Flag) {
		if f.Value.Type() != "duration" {
			return
		}
		f.Value = durationWithDays{Value: f.Value}
		if f.DefValue == "0s" { // the help omits a default of zero, which pflag recognizes in other types only in this form
			f.DefValue = "0"
		}
	}
	cmd.Flags().VisitAll(wrap)
	cmd.PersistentFlags().VisitAll(wrap)
	for _, sub := range cmd.Commands() {
		AcceptDays(sub)
	}
}

type durationWithDays struct{ pflag.Value }

func (v durationWithDays) Set(text string) error {
	if d, err := config.ParseDuration(text); err == nil {
		text = d.String()
	}
	return v.Value.Set(text)
}
