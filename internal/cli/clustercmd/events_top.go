package clustercmd

import (
	"context"
	"fmt"
	"io"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/base/logging"
	"gamed/internal/cli/cmdkit"
)

func newEvents(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "events",
		Short: "Show the cluster's recent events",
		Long:  "Shows a node's recent events, oldest first. With --watch it also streams new events.",
		Args:  cobra.NoArgs,
	}

	a := cmdkit.AddAdminClient(cmd, e)
	o := cmdkit.AddOutput(cmd)
	follow := cmd.Flags().BoolP("watch", "w", false, "stream new events until interrupted")
	after := cmd.Flags().Uint64("after", 0, "only events with a larger `NUMBER`")
	cmd.RunE = e.Interruptible(func(ctx context.Context, _ []string) error {
		if *follow {
			return admin.StreamEvents.Watch(ctx, a, admin.EventsQuery{After: *after}, func(ev admin.Event) (bool, error) {
				return true, o.PrintJSONOrText(e.Stdout, ev, func(out io.Writer) { printEvent(out, ev) })
			})
		}
		list, err := admin.ListEvents.Call(ctx, a, admin.EventsQuery{After: *after})
		if err != nil {
			return err
		}
		return o.PrintJSONOrText(e.Stdout, list, func(out io.Writer) {
			for _, ev := range list {
				printEvent(out, ev)
			}
		})
	})
	return cmd
}

func printEvent(out io.Writer, ev admin.Event) {
	fmt.Fprintf(out, "%6d  %s  %-18s %-12s %s\n", ev.Seq, ev.Time.Local().Format("15:04:05.000"), cmdkit.Printable(ev.Kind),
		cmdkit.Printable(ev.Node),
		cmdkit.Printable(ev.Text))
}

func newTop(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "top",
		Short: "Show the cluster's load, live",
		Long: `Shows one node's activity and its view of the other nodes. On a terminal or with --watch it refreshes every second until
interrupted; otherwise it prints once. With -o json it prints one object per line.`,
		Args: cobra.NoArgs,
	}

	a := cmdkit.AddAdminClient(cmd, e)
	o := cmdkit.AddOutput(cmd)
	count := cmd.Flags().Int("count", 0, "end after `N` times")
	follow := cmd.Flags().BoolP("watch", "w", false, "refresh until interrupted (always on in a terminal)")
	cmd.RunE = e.Interruptible(func(ctx context.Context, _ []string) error {
		var before admin.Stats
		seen := 0
		last := *count
		once := last == 0 && !*follow && !logging.IsTerminal(e.Stdout)
		if once {
			last = 1
		}

		return admin.StreamStats.Watch(ctx, a, admin.None{}, func(s admin.Stats) (bool, error) {
			if once && o.Format == "text" && before.Time.IsZero() { // rates need two readings
				before = s
				return true, nil
			}
			if o.Format == "text" && logging.IsTerminal(e.Stdout) {
				_, _ = io.WriteString(e.Stdout, cmdkit.ClearScreen)
			}
			err := o.PrintJSONOrText(e.Stdout, s, func(out io.Writer) { printStats(out, before, s) })
			before = s
			seen++
			return err == nil && (last == 0 || seen < last), err
		})
	})
	return cmd
}

func printStats(out io.Writer, before, s admin.Stats) {
	state := ""
	if s.Degraded {
		state = "  DEGRADED"
	}

	rate := func(was, is uint64) string {
		took := s.Time.Sub(before.Time)
		if before.Time.IsZero() || took <= 0 || is < was {
			return "-"
		}
		return fmt.Sprintf("%.0f/s", float64(is-was)*float64(time.Second)/float64(took))
	}

	fmt.Fprintf(out, "%s  %s  term %d%s\n", s.Time.Local().Format("15:04:05"), cmdkit.Printable(s.Node), s.Term, state)
	fmt.Fprintf(out, "sockets %d  sessions %d  entities %d  calls %s  pushes %s  forwarded %s  failed %s\n\n", s.Connections, s.Sessions,
		s.Entities,
		rate(before.Calls, s.Calls), rate(before.Pushes, s.Pushes), rate(before.Forwarded, s.Forwarded), rate(before.Failed, s.Failed))
	rows := make([]string, 0, len(s.Nodes))
	for _, n := range s.Nodes {
		rows = append(rows, cmdkit.FormatRow("%s\t%s\t%.2fms\t%d\t%d\t%d", n.Node, n.State, n.RTT, n.Partitions, n.Connections, n.Sessions))
	}

	cmdkit.PrintColumns(out, "NODE\tSTATE\tRTT\tPARTITIONS\tSOCKETS\tSESSIONS", rows)
	fmt.Fprintln(out)
}
