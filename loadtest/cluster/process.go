package cluster

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"time"

	"gamed/internal/admin"
	"gamed/internal/wait"
)

// startLimit is how long a node may take to bind its ports. endLimit is how long it may take to end after SIGKILL.
const (
	startLimit = 15 * time.Second
	endLimit   = 10 * time.Second
)

// OnLoopback has the flags that give a node free ports on loopback.
var OnLoopback = []string{"--listen", "127.0.0.1:0", "--mesh", "127.0.0.1:0", "--gossip", "127.0.0.1:0", "--admin", "127.0.0.1:0"}

// Process is one run of gamed serve. Its methods may be called from any goroutine.
type Process struct {
	// The node's name and addresses, from the first line that it prints.
	Node, Players, Mesh, Gossip, Admin string

	cmd  *exec.Cmd
	log  *tail
	done chan struct{}
	dial func(ctx context.Context, addr string) (net.Conn, error) // connects from the node's own host
}

// ExitError says that a node ended before it had bound its ports.
type ExitError struct {
	Code int
	Log  string // the last lines
}

func (e *ExitError) Error() string { return fmt.Sprintf("it ended with code %d:\n%s", e.Code, e.Log) }

// Serve runs a gamed serve command and waits until its ports are bound. If the command has a Stderr, that gets a copy of the log. After an
// error no process is left.
func Serve(ctx context.Context, cmd *exec.Cmd) (*Process, error) {
	p := &Process{cmd: cmd, log: &tail{copyTo: cmd.Stderr}, done: make(chan struct{}), dial: Dial}
	cmd.Stderr, cmd.WaitDelay = p.log, time.Second
	DieWithUs(cmd)
	out, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		return nil, err
	}
	first := make(chan []byte, 1)
	go func() {
		if line, err := bufio.NewReader(out).ReadBytes('\n'); err == nil {
			first <- line
			_, _ = io.Copy(io.Discard, out) // until Wait closes the pipe
		}
	}()
	go func() {
		_ = cmd.Wait() // ExitCode and the log say how it ended
		close(p.done)
	}()
	ctx, stop := context.WithTimeout(ctx, startLimit)
	defer stop()
	select {
	case line := <-first:
		if err := json.Unmarshal(line, p); err != nil || p.Admin == "" {
			return nil, errors.Join(fmt.Errorf("its first line is %q", line), err, p.Kill())
		}
		return p, nil
	case <-p.done:
		return nil, &ExitError{Code: p.ExitCode(), Log: p.log.last(5)}
	case <-ctx.Done():
		return nil, errors.Join(fmt.Errorf("%w:\n%s", ctx.Err(), p.log.last(5)), p.Kill())
	}
}

// Pid returns the process id.
func (p *Process) Pid() int { return p.cmd.Process.Pid }

// Signal sends a signal to the process.
func (p *Process) Signal(s os.Signal) error { return p.cmd.Process.Signal(s) }

// Kill ends the process with SIGKILL and waits until it is gone. It is no error if the process had ended already.
func (p *Process) Kill() error {
	_ = p.cmd.Process.Kill() // can fail only when the process has ended
	select {
	case <-p.done:
		return nil
	case <-time.After(endLimit):
		return errors.New("node " + p.Node + " does not end")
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

// Client returns a client of the node's admin port. token may be "".
func (p *Process) Client(token string) *admin.Client {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) { return p.dial(ctx, addr) }
	return &admin.Client{URL: "http://" + p.Admin, Token: token,
		HTTP: &http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DialContext: dial, DisableKeepAlives: true}}}
}

// Dial connects over TCP.
func Dial(ctx context.Context, addr string) (net.Conn, error) {
	return (&net.Dialer{KeepAlive: -1}).DialContext(ctx, "tcp", addr) // no TCP keep-alive: the protocol has its own heartbeat
}
