package command

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
)

const (
	handshakeTimeout = 10 * time.Second
	maxGenerators    = 256 // of one agent at a time, including connections that have not proved the key yet
	minKeyBytes      = 16  // bytes
)

func (p Program) newAgentCommand(stop <-chan struct{}, stdout, stderr io.Writer) *cobra.Command {
	cmd := &cobra.Command{Use: "agent", Short: "Generate load for a test that lists this machine in --agents", Args: cobra.NoArgs,
		Long: `Starts generators for a load test on another machine. They read keys, tokens, certificates and other files from this machine,
at the paths of that command line. The connection is not encrypted: use a private network.`}
	listen := cmd.Flags().String("listen", "127.0.0.1:7310", "`HOST:PORT` to listen at; beyond loopback it needs --agent-key-file")
	keyFile := cmd.Flags().String("agent-key-file", "", "accept only a load test that has the secret in this `FILE`")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		key, err := readAgentKey(*keyFile)
		if err != nil {
			return err
		}

		addr, err := net.ResolveTCPAddr("tcp", *listen)
		if err != nil {
			return fmt.Errorf("--listen: %w", err)
		}
		if key == nil && !addr.IP.IsLoopback() {
			return fmt.Errorf("--listen %s: anybody could send load from this machine; add --agent-key-file", *listen)
		}

		l, err := net.ListenTCP("tcp", addr)
		if err != nil {
			return fmt.Errorf("--listen: %w", err)
		}

		fmt.Fprintln(stdout, "agent listens at", l.Addr())
		ctx, cancel := wait.UntilClosed(cmd.Context(), stop)
		defer cancel()
		return p.serveAgent(ctx, l, key, stderr)
	}
	return cmd
}

func readAgentKey(file string) ([]byte, error) {
	if file == "" {
		return nil, nil
	}

	key, err := os.ReadFile(file)
	if err != nil {
		return nil, fmt.Errorf("--agent-key-file: %w", err)
	}

	key = bytes.TrimSpace(key)
	if len(key) < minKeyBytes {
		return nil, fmt.Errorf("--agent-key-file: %s has %d bytes, want at least %d; make one with: openssl rand -hex 32",
			file, len(key), minKeyBytes)
	}
	return key, nil
}

// serveAgent starts one load generator process for each connection from a load test's coordinator, until ctx ends.
func (p Program) serveAgent(ctx context.Context, l *net.TCPListener, key []byte, stderr io.Writer) error {
	context.AfterFunc(ctx, func() { l.Close() })
	var all sync.WaitGroup
	defer all.Wait()

	slots := make(chan struct{}, maxGenerators)
	for {
		slots <- struct{}{} // cannot block forever: all slots are released when ctx ends
		conn, err := l.AcceptTCP()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return err
		}
		all.Go(func() {
			defer func() { <-slots }()
			if err := p.serveLeader(ctx, conn, key); err != nil && ctx.Err() == nil {
				fmt.Fprintf(stderr, "%s: leader %s: %v\n", p.Name, conn.RemoteAddr(), err)
			}
		})
	}
}

// serveLeader checks that the leader, the process that coordinates a load test, has the key. It then hands the connection to a new
// generator process.
func (p Program) serveLeader(ctx context.Context, conn *net.TCPConn, key []byte) error {
	defer conn.Close()

	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout)) // fails only when the write fails too
	var challenge, answer [sha256.Size]byte
	_, _ = rand.Read(challenge[:]) // never fails
	if _, err := conn.Write(challenge[:]); err != nil {
		return err
	}
	if _, err := io.ReadFull(conn, answer[:]); err != nil {
		return err
	}
	if !hmac.Equal(answer[:], signChallenge(key, challenge[:])) {
		return errors.New("the load test's leader was rejected: it has a different --agent-key-file than this agent")
	}
	if _, err := conn.Write([]byte{1}); err != nil {
		return err
	}

	file, err := conn.File()
	if err != nil {
		return err
	}

	child, err := startGenerator(generatorArgs, file, nil)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = child.Process.Kill() })() // can fail only when the process has exited
	return child.Wait()
}

// dialAgent returns the connection to a new generator on the agent's machine.
func dialAgent(ctx context.Context, addr string, key []byte) (net.Conn, error) {
	conn, err := (&net.Dialer{Timeout: handshakeTimeout}).DialContext(ctx, "tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("%w to agent %s: %w; start the command agent there", cluster.ErrConnect, addr, err)
	}

	_ = conn.SetDeadline(time.Now().Add(handshakeTimeout)) // fails only when the read fails too
	var challenge [sha256.Size]byte
	if _, err = io.ReadFull(conn, challenge[:]); err == nil {
		_, err = conn.Write(signChallenge(key, challenge[:]))
	}
	if err == nil {
		_, err = io.ReadFull(conn, make([]byte, 1))
	}
	if err != nil {
		conn.Close()
		return nil, fmt.Errorf("%w to agent %s: %w; both sides need the same --agent-key-file", cluster.ErrConnect, addr, err)
	}
	return conn, nil
}

func signChallenge(key, challenge []byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write(challenge)
	return mac.Sum(nil)
}
