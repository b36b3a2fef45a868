package cli

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
)

func newCheck(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Is the cluster well? (exit code 1 when not)",
		Long: `Asks a node whether everything is well, as the console does. If not, it lists the reasons and what to do: nodes that are dead or
cannot be reached, partitions without an owner or a copy, limits that are nearly reached, a show whose count waits. Then it shows the
largest rooms, the limits of that node, and which player's connection has most data waiting.`,
		Args: cobra.NoArgs,
	}
	a, o, w := addAPI(cmd, e), AddOutput(cmd), addWatch(cmd)
	cmd.RunE = Action(func(cmd *cobra.Command, _ []string) error {
		found := false
		err := w.repeat(e, o, func(out io.Writer) error {
			v, err := a.Verdict(cmd.Context())
			if err != nil {
				return err
			}
			limits, err := a.Limits(cmd.Context())
			if err != nil {
				return err
			}
			found = v.Level != admin.Well
			return o.print(out, map[string]any{"ok": !found, "level": v.Level, "title": v.Title, "survives": v.Survives, "findings": v.Findings,
				"limits": limits, "rooms": append([]admin.Room{}, v.Rooms...)}, func(out io.Writer) {
				mark := map[admin.Level]string{admin.Well: "✓", admin.Warning: "!", admin.Critical: "✗"}
				title := v.Title
				if v.Level == admin.Well {
					title = Plural(int64(v.Nodes), "node") + ", all is well"
				}
				fmt.Fprintln(out, mark[v.Level], title)
				for _, f := range v.Findings {
					fmt.Fprintln(out, " ", mark[f.Level], Printable(f.Text))
					if f.Todo != "" {
						fmt.Fprintln(out, "     ", Printable(f.Todo))
					}
				}
				fmt.Fprintf(out, "  %s\n", Printable(v.Survives))
				for _, r := range v.Rooms {
					fmt.Fprintf(out, "  %s: %s, on %s\n", Printable(r.Topic), Plural(int64(r.Members), "member"), Printable(r.Node))
				}
				fmt.Fprintln(out)
				showLimits(out, limits)
			})
		})
		if err == nil && found {
			err = Finding(nil)
		}
		return err
	})
	return cmd
}

func newHealth(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Does the local node take players? (for container health checks)",
		Long:  "Asks /readyz: exit code 0 when the node takes players, 1 with the reasons when not, 3 when it does not answer.",
		Args:  cobra.NoArgs,
	}
	a, o, w := addAPI(cmd, e), AddOutput(cmd), addWatch(cmd)
	cmd.RunE = Action(func(cmd *cobra.Command, _ []string) error {
		var r admin.Readiness
		err := w.repeat(e, o, func(out io.Writer) error {
			var err error
			if r, err = a.Ready(cmd.Context()); err != nil {
				return err
			}
			return o.print(out, r, func(out io.Writer) {
				if r.Ready {
					fmt.Fprintln(out, "ready")
				} else {
					fmt.Fprintln(out, "not ready:", Printable(strings.Join(r.Reasons, "; ")))
				}
				for _, d := range r.Degraded {
					fmt.Fprintln(out, "degraded:", Printable(d))
				}
			})
		})
		if err == nil && !r.Ready {
			err = Finding(nil)
		}
		return err
	})
	return cmd
}
