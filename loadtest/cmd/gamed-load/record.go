package main

import (
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/spf13/cobra"

	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/scenario/recording"
	"gamed/internal/wait"
)

func newRecordCommand(stop <-chan struct{}) *cobra.Command {
	cmd := &cobra.Command{Use: "record FILE", Short: "Proxy between clients and a node, and record their calls for replay (plain TCP)",
		Args: cobra.ExactArgs(1)}
	listen := cmd.Flags().String("listen", "127.0.0.1:7311", "`HOST:PORT` that the clients connect to")
	addr := cmd.Flags().String("addr", "127.0.0.1:7300", "players' `HOST:PORT` of a node")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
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
