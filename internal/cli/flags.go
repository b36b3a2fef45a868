package cli

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"gamed/internal/cli/cmdkit"
	"gamed/internal/config"
)

// rawFlagValue collects the values of a flag as text. config.Load parses them, so that values from all sources are checked in the same way.
type rawFlagValue struct {
	values []string
	field  config.Field
}

func (v *rawFlagValue) String() string { return v.field.Default }
func (v *rawFlagValue) Type() string   { return v.field.Arg }
func (v *rawFlagValue) Set(text string) error {
	v.values = append(v.values, text)
	return nil
}

// addConfigFlags adds a flag for every setting of a node.
func addConfigFlags(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.SortFlags = false
	flags.String("config", "", "YAML `FILE` with settings (environment GAMED_CONFIG)")

	for _, f := range config.Fields() {
		flag := flags.VarPF(&rawFlagValue{field: f}, f.Key, "", f.Doc)
		flag.Annotations = map[string][]string{headingAnnotation: {f.Heading}}
		if f.Switch {
			flag.NoOptDefVal = "true"
		}
		if words := strings.Split(f.Arg, "|"); len(words) > 1 {
			_ = cmd.RegisterFlagCompletionFunc(f.Key, cobra.FixedCompletions(words, cobra.ShellCompDirectiveNoFileComp))
		}
	}
}

const headingAnnotation = "heading"

func init() { cobra.AddTemplateFunc("formatFlags", formatFlags) }

// formatFlags returns the help of flags, with the settings of a node under their headings.
func formatFlags(flags *pflag.FlagSet) string {
	var headings []string
	sections := map[string]*pflag.FlagSet{}
	flags.VisitAll(func(f *pflag.Flag) {
		heading := cmp.Or(strings.Join(f.Annotations[headingAnnotation], ""), "Flags")
		if sections[heading] == nil {
			sections[heading] = &pflag.FlagSet{}
			headings = append(headings, heading)
		}
		sections[heading].AddFlag(f)
	})

	var text strings.Builder
	for _, heading := range headings {
		fmt.Fprintf(&text, "\n%s:\n%s", heading, sections[heading].FlagUsagesWrapped(120))
	}
	return text.String()
}

// loadConfig reads the configuration from the flags, the environment and the configuration file.
func loadConfig(cmd *cobra.Command, e *Env) (config.Input, *config.Loaded, error) {
	in := config.Input{Env: e.Environ, Flags: map[string][]string{}, File: e.Getenv("GAMED_CONFIG"),
		HasTokenCheck: e.CheckToken != nil}
	if f := cmd.Flags().Lookup("config"); f.Changed {
		in.File = f.Value.String()
	}

	for _, f := range config.Fields() {
		if flag := cmd.Flags().Lookup(f.Key); flag.Changed {
			in.Flags[f.Key] = slices.Clone(flag.Value.(*rawFlagValue).values)
		}
	}

	l, err := config.Load(in)
	if err != nil {
		return in, nil, cmdkit.UsageError(err)
	}
	e.settings = l.Config
	return in, l, nil
}

// ParseFlags returns the settings of a node that has these flags of serve. It does not read the environment.
func (p Program) ParseFlags(flags []string) (config.Config, error) {
	cmd := &cobra.Command{}
	addConfigFlags(cmd)
	if err := cmd.ParseFlags(flags); err != nil {
		return config.Config{}, errors.New(config.Redact(err.Error(), flags...))
	}
	if rest := cmd.Flags().Args(); len(rest) > 0 {
		return config.Config{}, fmt.Errorf("%q is not a flag: want flags of serve, such as --listen", config.Redact(rest[0], flags...))
	}

	_, loaded, err := loadConfig(cmd, &Env{Program: p})
	if err != nil {
		return config.Config{}, err
	}

	loaded.Node = loaded.NodeName()
	return loaded.Config, nil
}
