package show

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"

	"gamed/client"
	"gamed/game"
	"gamed/internal/cli"
	"gamed/internal/config/textfile"
	"gamed/protocol"
)

func newShowExport(e *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export",
		Short: "Write every player's answers, times, points and prize as CSV",
		Long: `Reads the results of a show that is over, or waits for the host's approval, from the running nodes. They keep them for a week, or
until the next show of that name is opened. There is one row for each player, and four columns for each question.

On a cluster, use a token of another player than the host's page has: a second login replaces the first.`,
		Example: `  gamed show export > results.csv
  gamed show export --name friday --addr play.example.com:443 --tls --token-file host.token --file results.csv`,
		Args: cli.ArgsFromUsage,
	}

	target := addShowTargetFlags(cmd)
	file := cmd.Flags().String("file", "", "write to `FILE`, marked as UTF-8 for Excel (default: standard output)")
	cmd.RunE = e.Interruptible(func(ctx context.Context, _ []string) error {
		c, _, err := target.dialAsHost(ctx)
		if err != nil {
			return err
		}
		defer c.Close()
		if *file != "" {
			return exportResultsToFile(ctx, c, target.showTopic(), *file)
		}
		return exportResults(ctx, c, target.showTopic(), e.Stdout)
	})
	return cmd
}

func exportResults(ctx context.Context, c *client.Client, topic string, out io.Writer) error {
	for next := game.Encode(game.None{}); len(next) > 0; {
		var page struct {
			CSV  string
			Next game.Payload
		}
		answer, err := readExportPage(ctx, c, topic, next)
		if err != nil {
			return err
		} else if err := answer.Decode(&page); err != nil {
			return fmt.Errorf("export %s: %w", topic, err)
		} else if _, err := io.WriteString(out, page.CSV); err != nil {
			return fmt.Errorf("write the results: %w", err)
		}
		next = page.Next
	}
	return nil
}

// maxExportTries is how often a page is asked for. A call is aborted if its island's bridge does not answer in time.
const maxExportTries = 5

func readExportPage(ctx context.Context, c *client.Client, topic string, cursor game.Payload) (game.Payload, error) {
	for try := 1; ; try++ {
		answer, err := c.Call(ctx, topic, "export", cursor)
		refusal, isRefused := errors.AsType[*client.Error](err)
		if !isRefused || refusal.Code != protocol.CodeAborted || try == maxExportTries {
			return answer, err
		}
	}
}

// exportResultsToFile gives the file its name only when it is complete.
func exportResultsToFile(ctx context.Context, c *client.Client, topic, name string) error {
	return textfile.Replace(name, func(f *os.File) error {
		_, err := f.WriteString("\ufeff")
		return errors.Join(err, exportResults(ctx, c, topic, f))
	})
}
