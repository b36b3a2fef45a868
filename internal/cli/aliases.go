package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"gamed/internal/cli/cmdkit"
)

// formerCommands maps the top-level commands of version 0.2 to their replacements. Scripts depend on them, so never remove one.
var formerCommands = map[string]string{
	"account": "player account",
	"ban":     "player ban",
	"erase":   "player erase",
	"kick":    "player kick",
	"link":    "player link",
	"player":  "player session",
	"players": "player list",
	"release": "player release", // release, state and trace accept a topic too
	"revoke":  "player revoke",
	"state":   "player state",
	"trace":   "player trace",

	"bridge": "room bridge",
	"close":  "room close",
	"ingest": "room ingest",
	"rooms":  "room list",

	"config":       "node config",
	"decommission": "node decommission",
	"drain":        "node drain",
	"forget":       "node forget",
	"health":       "node health",
	"members":      "node list",
	"supervision":  "node supervision",
	"undrain":      "node drain --undo",

	"deadletters": "cluster deadletters",
	"debug":       "cluster debug",
	"events":      "cluster events",
	"locate":      "cluster locate",
	"recover":     "cluster recover",
	"table":       "cluster table",
	"top":         "cluster top",
}

// addAliases adds a hidden placeholder for each former command whose replacement the program has. It leaves a name that is taken alone.
func addAliases(root *cobra.Command) {
	for former, current := range formerCommands {
		target := cmdkit.Find(root, strings.Fields(current)[:2]...)
		if target == nil || cmdkit.Find(root, former) != nil {
			continue
		}
		root.AddCommand(&cobra.Command{Use: former, Hidden: true,
			Short:       fmt.Sprintf("See %s %s --help.", root.Name(), current),
			Annotations: map[string]string{cmdkit.ReplacedBy: current}})
	}
}

// expandAlias returns the current form of a command line.
func expandAlias(root *cobra.Command, args []string) []string {
	isCompletion := len(args) > 2 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd)
	if isCompletion || len(args) > 1 && args[0] == "help" {
		if former := cmdkit.Find(root, args[1]); former != nil && former.Annotations[cmdkit.ReplacedBy] != "" {
			return append(args[:1:1], expandAlias(root, args[1:])...)
		}
	}

	cmd, rest, err := root.Find(args)
	if err != nil || cmd.Parent() != root {
		return args
	}

	current := cmd.Annotations[cmdkit.ReplacedBy]
	wantsHelp := len(rest) == 0 || slices.Contains(rest, "--help") || slices.Contains(rest, "-h")
	if cmd.HasSubCommands() && !wantsHelp { // a command has become a group, as in "gamed player ann"
		current = formerCommands[cmd.Name()]
	}
	if current == "" {
		return args
	}
	return append(strings.Fields(current), rest...)
}
