package demo

import (
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/spf13/cobra"

	"gamed/internal/base/address"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/command"
	"gamed/internal/loadtest/scenario"
	"gamed/internal/loadtest/scenario/recording"
)

// LoadTest returns the command "gamed load", which has the scenarios of the built-in games.
func LoadTest() command.Program {
	return command.Program{Name: "gamed load", Scenarios: scenario.All(), HasPayloadFlag: true,
		Commands: func(stop <-chan struct{}) []*cobra.Command { return []*cobra.Command{newRecordCommand(stop)} },
		Example: `  gamed load                                            # a quiz show with 1,000 players on three nodes of its own
  gamed load bank --stages '30s:0-5000, 2m:5000'        # deposits: up to 5,000 a second, then two minutes of that
  gamed load bank --fault '5s:kill n2; 10s:start n2'    # deposits while a node dies and comes back
  gamed load chat --addr 10.0.0.1:7300 --max-p99 50ms   # a cluster that is running; exit code 1 when it is slower
  gamed load echo --payload 1000 --html report.html     # a page with charts
  gamed load compare before.json after.json`,
	}
}

func newRecordCommand(stop <-chan struct{}) *cobra.Command {
	cmd := &cobra.Command{Use: "record FILE", Short: "Proxy between clients and a node, and record their calls for replay (plain TCP)",
		Args: cobra.ExactArgs(1)}
	listen := cmd.Flags().String("listen", "127.0.0.1:7311", "`HOST:PORT` that the clients connect to")
	addr := cmd.Flags().String("addr", "127.0.0.1:7300", "players' `HOST:PORT` of a node")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if address.IsURL(*addr) {
			return fmt.Errorf("--addr %q: record speaks only plain TCP, so use HOST:PORT", *addr)
		}

		l, err := net.Listen("tcp", *listen)
		if err != nil {
			return fmt.Errorf("--listen: %w", err)
		}
		defer l.Close()

		file, err := os.Create(args[0])
		if err != nil {
			return err
		}

		fmt.Fprintln(cmd.OutOrStdout(), "recording until Ctrl-C; connect your clients to", l.Addr())
		ctx, cancel := wait.UntilClosed(cmd.Context(), stop)
		defer cancel()

		err = recording.Record(ctx, l, *addr, file)
		if failed, ok := errors.AsType[*net.OpError](err); ok && failed.Op == "dial" {
			err = fmt.Errorf("%w to %s: %w", cluster.ErrConnect, *addr, err)
		}
		return errors.Join(err, file.Close())
	}
	return cmd
}
