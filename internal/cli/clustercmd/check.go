package clustercmd

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
)

// NewCheck returns "gamed check".
func NewCheck(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Check the cluster's health (exit code 1 if unhealthy)",
		Long: `Asks a node whether the cluster is healthy, as the console does. If not, it lists the reasons and what to do: nodes that
are dead or cannot be reached, partitions without an owner or a copy (replica), limits that are nearly reached, a show that is stuck
counting answers. Then it shows the largest rooms. --limits adds the limits of that node, and which player's connection has most
data waiting.

It also gives these warnings, which --ignore turns into notes:
  certificates   a certificate whose renewal is overdue, or that is for other names than the last one
  clocks         a machine's clock that is over a minute from the others, or from cluster time
  disk           a data directory whose disk is nearly full
  memory         a node that could not take its share if another one stopped
  panics         a game's handler that keeps panicking, has exceeded a limit, or has killed a node
  settings       a setting that should be equal on all nodes, but differs
  stuck          work that has not advanced for a minute, such as a call, a timer or an unsaved change

Lines with a dot are notes, such as repaired entities or rejected unknown nodes. They do not change the exit code.`,
		Example: `  gamed check
  gamed check --ignore settings   # between the steps of a rolling restart that changes a setting`,
		Args: cobra.NoArgs,
	}

	names := cmd.Flags().StringSlice("ignore", nil,
		"show warnings of these `KINDS` as notes: certificates, clocks, disk, memory, panics, settings, stuck")
	showsLimits := cmd.Flags().Bool("limits", false, "also print the node's limits, and how much of each is used")
	var ignored []admin.FindingKind
	cmdkit.AddPreRunCheck(cmd, func() error {
		for _, name := range *names {
			if !slices.Contains(admin.FindingKinds, admin.FindingKind(name)) {
				return cmdkit.UsageError(fmt.Errorf("--ignore %q: want certificates, clocks, disk, memory, panics, settings or stuck", name))
			}
			ignored = append(ignored, admin.FindingKind(name))
		}
		return nil
	})

	ask := func(ctx context.Context, a *admin.Client, _ string) (checkResult, error) {
		c, err := fetchHealthAndLimits(ctx, a)
		c.IgnoreWarnings(ignored)
		return c, err
	}
	printResult := func(out io.Writer, c checkResult) {
		printCheck(out, c)
		if *showsLimits {
			fmt.Fprintln(out)
			printLimits(out, c.limits)
		}
	}
	return cmdkit.CheckCommand(e, cmd, ask, printResult, func(c checkResult) bool { return c.Level != admin.Healthy })
}

// checkResult is the output of gamed check. Scripts may search its JSON as text, so the keys keep their order.
type checkResult struct {
	admin.Verdict
	limits []admin.Limit
}

func (c checkResult) MarshalJSON() ([]byte, error) {
	fields := map[string]any{"ok": c.Level == admin.Healthy, "level": c.Level, "title": c.Title, "survives": c.Survives,
		"findings": c.Findings, "limits": c.limits, "rooms": append([]admin.Room{}, c.Rooms...)}
	if len(c.Notes) > 0 {
		fields["notes"] = c.Notes
	}
	return json.Marshal(fields)
}

func fetchHealthAndLimits(ctx context.Context, a *admin.Client) (c checkResult, err error) {
	if c.Verdict, err = admin.GetVerdict.Call(ctx, a, admin.None{}); err == nil {
		c.limits, err = admin.ListLimits.Call(ctx, a, admin.None{})
	}
	return c, err
}

func printCheck(out io.Writer, c checkResult) {
	mark := map[admin.Level]string{admin.Healthy: "✓", admin.Note: "·", admin.Warning: "!", admin.Critical: "✗"}
	if c.Level == admin.Healthy {
		c.Title = admin.Plural(c.Nodes, "node") + ", the cluster is healthy"
	}

	fmt.Fprintln(out, mark[c.Level], c.Title)
	for _, f := range slices.Concat(c.Findings, c.Notes) {
		fmt.Fprintln(out, " ", mark[f.Level], cmdkit.Printable(f.Text))
		if f.Todo != "" {
			fmt.Fprintln(out, "     ", cmdkit.Printable(f.Todo))
		}
	}

	fmt.Fprintf(out, "  %s\n", cmdkit.Printable(c.Survives))
	for _, r := range c.Rooms {
		fmt.Fprintf(out, "  %s: %s, on %s\n", cmdkit.Printable(r.Topic), admin.Plural(r.Members, "member"), cmdkit.Printable(r.Node))
		for _, i := range r.Islands {
			fmt.Fprintf(out, "    island %s: %s, %d ms, connected: %t, counted: %t\n", cmdkit.Printable(i.Name), admin.Plural(i.Players, "player"),
				i.DelayMS, i.IsConnected, i.IsCounted)
		}
	}
}

// printLimits prints the limits in force.
func printLimits(out io.Writer, limits []admin.Limit) {
	rows := make([]string, 0, len(limits))
	for _, l := range limits {
		limit := "off"
		used := ""
		if l.Limit > 0 {
			limit = strconv.FormatInt(l.Limit, 10)
		}
		if l.Used >= 0 {
			used = strconv.FormatInt(l.Used, 10)
		}
		rows = append(rows, cmdkit.FormatRow("%s\t%s\t%s\t%s", l.Name, limit, used, l.By))
	}
	cmdkit.PrintColumns(out, "LIMIT\tVALUE\tTAKEN\tBY", rows)
}
