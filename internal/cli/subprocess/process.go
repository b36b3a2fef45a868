// Package subprocess runs gamed serve as a child process: for gamed dev, the load tool and tests. On Linux it dies with its parent.
package subprocess

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"syscall"
	"time"

	"gamed/internal/admin"
	"gamed/internal/base/wait"
)

// startTimeout is how long a node may take to bind its ports. killTimeout is how long it may take to end after SIGKILL.
const (
	startTimeout = 30 * time.Second
	killTimeout  = 10 * time.Second
)

// Process is one run of gamed serve. Its methods may be called from any goroutine.
type Process struct {
	// The node's name and addresses, from the first line that it prints.
	Node, Players, Mesh, Gossip, Admin string

	// Dial opens connections to the admin port. It is needed if the node runs on another host, and must connect from that host. Set it before
	// the first call of Client.
	Dial func(ctx context.Context, network, addr string) (net.Conn, error)

	cmd  *exec.Cmd
	log  *logTail
	done chan struct{}
}

// ExitError says that a node ended before it had bound its ports.
type ExitError struct {
	Code int
	Log  string // the last lines
}

func (e *ExitError) Error() string { return fmt.Sprintf("it ended with code %d:\n%s", e.Code, e.Log) }

// Serve runs a gamed serve command and waits until its ports are bound. If the command has a Stderr, that gets a copy of the log. If it has
// a Stdout, that gets all lines but the one with the addresses; otherwise this line must be the first. After an error no process is left.
func Serve(ctx context.Context, cmd *exec.Cmd) (*Process, error) {
	p := &Process{cmd: cmd, log: &logTail{copyTo: cmd.Stderr}, done: make(chan struct{})}
	rest := cmp.Or(cmd.Stdout, io.Discard)
	first := make(chan []byte, 1)
	out, in := io.Pipe()
	cmd.Stdout = in
	cmd.Stderr = p.log
	cmd.WaitDelay = time.Second
	KillWithParent(cmd)

	if err := cmd.Start(); err != nil {
		return nil, err
	}

	go readOutput(bufio.NewReader(out), first, rest)
	go func() {
		_ = cmd.Wait() // ExitCode and the log say how it ended
		_ = in.Close()
		close(p.done)
	}()
	ctx, stop := context.WithTimeout(ctx, startTimeout)
	defer stop()

	select {
	case line, isPrinted := <-first:
		if !isPrinted {
			<-p.done
			return nil, &ExitError{Code: p.ExitCode(), Log: p.LastLines(5)}
		}
		if err := json.Unmarshal(line, p); err != nil || p.Admin == "" {
			return nil, errors.Join(fmt.Errorf("its first line is %q", line), err, p.Kill())
		}
		return p, nil
	case <-ctx.Done():
		return nil, errors.Join(fmt.Errorf("%w:\n%s", ctx.Err(), p.LastLines(5)), p.Kill())
	}
}

// readOutput finds the line with the addresses, and passes on what a game prints before and after it. It closes the channel first only when
// the process has ended. So a node that prints its addresses and ends at once always counts as started.
func readOutput(out *bufio.Reader, first chan<- []byte, rest io.Writer) {
	defer close(first)
	for {
		line, err := out.ReadBytes('\n')
		hasAddresses := rest == io.Discard || bytes.HasPrefix(line, []byte(`{"ready":true,`))
		if err == nil && first != nil && hasAddresses {
			first <- line
			first = nil
			continue
		}
		_, _ = rest.Write(line)
		if err != nil {
			return
		}
	}
}

// Pid returns the process id.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Signal sends a signal to the process.
func (p *Process) Signal(s os.Signal) error { return p.cmd.Process.Signal(s) }

// Kill ends the process with SIGKILL and waits until it is gone. It is no error if the process had ended already.
func (p *Process) Kill() error {
	_ = p.cmd.Process.Kill() // can fail only when the process has ended
	return p.waitForExit(killTimeout)
}

// Terminate sends SIGTERM, which drains the node, and waits until the process has ended.
func (p *Process) Terminate(timeout time.Duration) error {
	if err := p.Signal(syscall.SIGTERM); err != nil {
		return fmt.Errorf("terminate %s: %w", p.Node, err)
	}
	return p.waitForExit(timeout)
}

func (p *Process) waitForExit(timeout time.Duration) error {
	select {
	case <-p.done:
		return nil
	case <-time.After(timeout):
		return fmt.Errorf("node %s has not exited after %v", p.Node, timeout)
	}
}

// Done is closed when the process has ended.
func (p *Process) Done() <-chan struct{} { return p.done }

// IsAlive reports whether the process has not ended yet.
func (p *Process) IsAlive() bool { return !wait.IsClosed(p.done) }

// ExitCode waits for the end of the process and returns its exit code, or -1 if a signal ended it.
func (p *Process) ExitCode() int {
	<-p.done
	return p.cmd.ProcessState.ExitCode()
}

// Log returns the end of the node's log, a MiB or more.
func (p *Process) Log() string { return p.log.String() }

// LastLines returns the last n lines of the log.
func (p *Process) LastLines(n int) string { return p.log.lastLines(n) }

// ErrorLines returns the number of errors in the log.
func (p *Process) ErrorLines() int { return p.log.errorLineCount() }

// Client returns a client of the node's admin port. token may be "".
func (p *Process) Client(token string) *admin.Client {
	return &admin.Client{URL: "http://" + p.Admin, Token: token,
		HTTP: &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DialContext: p.Dial, DisableKeepAlives: true}}}
}
