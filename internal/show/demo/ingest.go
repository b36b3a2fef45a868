package demo

import (
	"context"
	"fmt"
	"net"

	"github.com/spf13/cobra"

	"gamed/client"
	"gamed/games/odds"
	"gamed/internal/base/wait"
	"gamed/internal/cli"
	"gamed/internal/cli/cmdkit"
)

func newIngest(e *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "ingest",
		Short: "Open a TCP port for the match events of the \"odds\" game",
		Long: `Takes one event per line, passes it on to the cluster, and replies "ok SEQ" when the cluster has acknowledged it:

  {"match":"final","seq":1,"kind":"goal","team":0,"minute":23}

kind is clock, goal or end. seq grows within a match; old numbers are ignored. ingest logs in as a player with the role "feed", so it
keeps working when a node dies. The port itself has no authentication.`,
		Example: `  gamed room ingest --listen 127.0.0.1:7310 --addr 127.0.0.1:7300`,
		Args:    cobra.NoArgs,
	}

	listen := cmd.Flags().String("listen", "127.0.0.1:7310", "`HOST:PORT` for the feed")
	insecure := cmd.Flags().Bool("insecure", false, "listen beyond loopback, where a firewall must keep out all but the feed")
	login := cli.AddLogin(cmd, "as", "feed")
	cmd.RunE = e.Interruptible(func(ctx context.Context, _ []string) error {
		opt, err := login.Options()
		if err != nil {
			return err
		}

		l, err := net.Listen("tcp", *listen)
		if err != nil {
			return cmdkit.UsageError(fmt.Errorf("%w: choose another port with --listen", err))
		}
		defer l.Close()

		if !l.Addr().(*net.TCPAddr).IP.IsLoopback() && !*insecure {
			return cmdkit.UsageError(
				fmt.Errorf("--listen %s: anybody who reaches it can decide matches; use a tunnel to 127.0.0.1, or --insecure", *listen))
		}

		c, err := client.Dial(ctx, login.Addrs, opt)
		if err != nil {
			return cli.LoginError(login.Addrs, err)
		}
		defer c.Close()

		ctx, cancel := wait.UntilClosed(ctx, c.Done())
		defer cancel()

		fmt.Fprintf(e.Stdout, `{"ready":true,"ingest":%q}`+"\n", l.Addr())
		if err := odds.Ingest(ctx, l, c); err != nil {
			return cmdkit.ProblemError(err)
		}
		if context.Cause(ctx) != cmdkit.ErrInterrupted {
			return cmdkit.UnreachableError(fmt.Errorf("the cluster has ended the feed's session: %w", c.Err()))
		}
		return nil
	})
	return cmd
}
