package command

import (
	"encoding/json"
	"fmt"
	"io"
	"os"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/report/measure"
)

func newCompareCommand(stdout io.Writer) *cobra.Command {
	return &cobra.Command{
		Use: "compare BEFORE.json AFTER.json", Short: "Compare two reports that were written with --json", Args: cobra.ExactArgs(2),
		RunE: func(_ *cobra.Command, args []string) error {
			before, err := readReport(args[0])
			if err != nil {
				return err
			}
			after, err := readReport(args[1])
			if err != nil {
				return err
			}
			return printComparison(stdout, before, after)
		},
	}
}

func readReport(file string) (*report.Report, error) {
	b, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("compare: %w", err)
	}

	var r report.Report
	if err := json.Unmarshal(b, &r); err != nil {
		return nil, fmt.Errorf("compare: %s is not a report: %w", file, err)
	}
	if r.Version != report.Version {
		return nil, fmt.Errorf("compare: %s has version %d, this program reads version %d", file, r.Version, report.Version)
	}
	if r.Error != "" {
		return nil, fmt.Errorf("compare: the test of %s could not run: %s", file, r.Error)
	}
	return &r, nil
}

// printComparison prints both reports side by side.
func printComparison(w io.Writer, a, b *report.Report) error {
	t := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
	row := func(name, x, y, change string) { fmt.Fprintf(t, "%s\t%s\t%s\t%s\t\n", name, x, y, change) }
	count := func(name string, x, y float64) {
		row(name, fmt.Sprintf("%.0f", x), fmt.Sprintf("%.0f", y), formatChange(x, y))
	}
	ms := func(name string, x, y float64) {
		row(name, measure.FormatMillis(x), measure.FormatMillis(y), formatChange(x, y))
	}
	row("", "before", "after", "change")
	row("scenario", a.Scenario, b.Scenario, "")
	row("verdict", a.Outcome(), b.Outcome(), "")
	count("players", float64(a.Players), float64(b.Players))
	count("nodes", float64(a.Nodes), float64(b.Nodes))
	count("calls a second", a.PerSecond, b.PerSecond)
	ms("p50", a.Answer.P50, b.Answer.P50)
	ms("p99", a.Answer.P99, b.Answer.P99)
	ms("max", a.Answer.Max, b.Answer.Max)
	ms("login p99", a.Login.P99, b.Login.P99)
	count("errors", float64(a.Errors), float64(b.Errors))
	count("lost", float64(a.Lost), float64(b.Lost))
	count("doubled", float64(a.Doubled), float64(b.Doubled))
	count("wrong", float64(a.Wrong), float64(b.Wrong))
	count("unchecked", float64(a.Unchecked), float64(b.Unchecked))
	if isOf040(a) != isOf040(b) {
		fmt.Fprintln(t, "\nOne report is of 0.4.0 or older. Its latencies have only the turns' calls that succeeded, so they may be lower.")
	}
	return t.Flush()
}

func isOf040(r *report.Report) bool { return r.Answer.Count > 0 && r.AllCalls.Count == 0 }

// formatChange returns the difference in percent.
func formatChange(x, y float64) string {
	switch x {
	case y:
		return ""
	case 0:
		return "new"
	}
	return fmt.Sprintf("%+.0f%%", 100*(y-x)/x)
}
