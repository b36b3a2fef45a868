package show

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"gamed/client"
	"gamed/game"
	"gamed/games/trivia"
	"gamed/internal/cli"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/config/textfile"
	"gamed/protocol"
	"gamed/protocol/payload"
)

func newShowExport(e *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "export",
		Short: "Write every player's answers, times, points and prize as CSV",
		Long: `Reads the results of a show from the running nodes, also while it is being played. They keep them for a week, or
until the next show of that name is opened. There is one row for each player, the best first. If a node or an island (another
cluster in the show) does not reply, the file has a row with the role "unreachable", and the command fails after writing it.

On a cluster, use a token of another player than the host's page has: a second login replaces the first.`,
		Example: `  gamed show export > results.csv
  gamed show export --name friday --addr play.example.com:443 --tls --token-file host.token --file results.csv`,
		Args: cmdkit.ArgsFromUsage,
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
	questions, err := readQuestions(ctx, c, topic)
	if err != nil {
		return err
	}

	claims, err := readClaimCodes(ctx, c, topic)
	if err != nil {
		return err
	}

	var exported strings.Builder
	isIncomplete := false
	for next := payload.Encode(game.None{}); len(next) > 0; {
		var page struct {
			CSV        string
			Next       client.Payload
			Incomplete bool `msgpack:",optional"`
		}
		answer, err := readExportPage(ctx, c, topic, next)
		if err != nil {
			return err
		} else if err := answer.Decode(&page); err != nil {
			return fmt.Errorf("export %s: %w", topic, err)
		}
		exported.WriteString(page.CSV)
		next = page.Next
		isIncomplete = page.Incomplete
	}

	if err := writeRankedResults(out, exported.String(), questions, claims); err != nil || !isIncomplete {
		return err
	}
	return errIncomplete
}

var errIncomplete = errors.New(`the export is incomplete: its last rows say who is missing. Export again when "gamed check" is green`)

// readClaimCodes returns, by player, the codes with which the winners claim their prizes. The export includes them because the next show
// replaces the codes on the server, and a winner may come for the prize after that.
func readClaimCodes(ctx context.Context, c *client.Client, topic string) (map[string]string, error) {
	var status struct {
		Claims []struct{ Player, Claim string }
	}
	answer, err := c.Call(ctx, topic, "status", nil)
	if err = errors.Join(err, answer.Decode(&status)); err != nil {
		return nil, err
	}

	codes := map[string]string{}
	for _, winner := range status.Claims {
		codes[winner.Player] = winner.Claim
	}
	return codes, nil
}

func readQuestions(ctx context.Context, c *client.Client, topic string) (all []trivia.Question, _ error) {
	for {
		var page struct{ Questions []trivia.Question }
		answer, err := c.Call(ctx, topic, "questions", struct{ After int }{len(all)})
		if err != nil {
			return nil, err
		} else if err := answer.Decode(&page); err != nil || len(page.Questions) == 0 {
			return all, err
		}
		all = append(all, page.Questions...)
	}
}

// maxExportTries limits the attempts to fetch a page. In a show with islands, a call is aborted if the bridge to an island does not respond
// in time.
const maxExportTries = 5

func readExportPage(ctx context.Context, c *client.Client, topic string, cursor client.Payload) (client.Payload, error) {
	for try := 1; ; try++ {
		answer, err := c.Call(ctx, topic, "export", cursor)
		refusal, isRefused := errors.AsType[*client.Error](err)
		if !isRefused || refusal.Code != protocol.CodeAborted || try == maxExportTries {
			return answer, err
		}
	}
}

// exportResultsToFile creates the file under its final name only when all pages have been read.
func exportResultsToFile(ctx context.Context, c *client.Client, topic, name string) error {
	var results bytes.Buffer
	exportErr := exportResults(ctx, c, topic, &results)
	if exportErr != nil && !errors.Is(exportErr, errIncomplete) {
		return exportErr
	}
	writeErr := textfile.Replace(name, func(f *os.File) error {
		_, err := io.Copy(f, io.MultiReader(strings.NewReader("\ufeff"), &results))
		return err
	})
	return cmp.Or(writeErr, exportErr)
}
