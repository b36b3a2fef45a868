package cli

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"os/exec"
	"strconv"
	"syscall"
	"time"
)

// devNode is one version of the game, as a process.
type devNode struct {
	firstLine
	cmd   *exec.Cmd
	ended chan struct{}
}

// devPatience is how long a version may take to become ready, and to drain.
const devPatience = 30 * time.Second

// start runs a program as a node beside the present one, and waits until it is ready.
func (d *dev) start(ctx context.Context, program string) (*devNode, error) {
	d.version++
	n := &devNode{cmd: exec.Command(program, d.arguments()...), ended: make(chan struct{})}
	n.cmd.Env, n.cmd.Stderr = append([]string{"GAMED_LOG_LEVEL=warn"}, d.env.Environ...), d.env.Stderr
	endWithUs(n.cmd)
	out, err := n.cmd.StdoutPipe()
	if err == nil {
		err = n.cmd.Start()
	}
	if err != nil {
		return nil, err
	}
	bound := make(chan struct{})
	go func() {
		defer close(n.ended)
		n.readOutput(bufio.NewReader(out), d.env.Stderr, bound)
		_ = n.cmd.Wait() // the node has logged why
	}()
	if err := n.awaitReady(ctx, bound); err != nil {
		n.stop()
		return nil, err
	}
	return n, nil
}

func (d *dev) arguments() []string {
	flags := maps.Clone(d.settings.Flags)
	for _, port := range []string{"listen", "mesh", "gossip", "admin"} {
		flags[port] = []string{"127.0.0.1:0"}
	}
	flags["node"] = []string{"dev-" + strconv.Itoa(d.version)}
	if host, _, _ := net.SplitHostPort(d.players); flags["advertise-players"] == nil && !net.ParseIP(host).IsUnspecified() {
		flags["advertise-players"] = []string{d.players}
	}
	if old := d.node.Load(); old != nil {
		flags["join"], flags["expect"] = []string{old.Gossip}, []string{"0"}
	}
	if d.settings.File != "" {
		flags["config"] = []string{d.settings.File}
	}
	args := []string{"serve"}
	for name, values := range flags {
		for _, value := range values {
			args = append(args, "--"+name+"="+value)
		}
	}
	return args
}

// readOutput finds the line with the addresses, and passes on what the game prints before and after it.
func (n *devNode) readOutput(out *bufio.Reader, rest io.Writer, bound chan<- struct{}) {
	for {
		line, err := out.ReadBytes('\n')
		if json.Unmarshal(line, &n.firstLine) == nil && n.Ready {
			break
		}
		if _, _ = rest.Write(line); err != nil {
			return
		}
	}
	close(bound)
	_, _ = io.Copy(rest, out)
}

func (n *devNode) awaitReady(ctx context.Context, bound <-chan struct{}) error {
	ctx, cancel := context.WithTimeout(ctx, devPatience)
	defer cancel()
	probe := http.Client{Timeout: time.Second, Transport: &http.Transport{DisableKeepAlives: true}}
	for {
		select {
		case <-n.ended:
			return errors.New("the program ended at its start")
		case <-ctx.Done():
			return fmt.Errorf("the program did not become ready: %w", context.Cause(ctx))
		case <-bound:
		}
		if answer, err := probe.Get("http://" + n.Admin + "/readyz"); err == nil {
			if answer.Body.Close(); answer.StatusCode == http.StatusOK {
				return nil
			}
		}
		time.Sleep(20 * time.Millisecond)
	}
}

// stop drains the node and waits for its end.
func (n *devNode) stop() {
	_ = n.cmd.Process.Signal(syscall.SIGTERM) // it may have ended already
	select {
	case <-n.ended:
	case <-time.After(devPatience):
		_ = n.cmd.Process.Kill()
		<-n.ended
	}
}

// forward passes each connection on to an address, until l is closed. The node behind it limits and ends the connections.
func forward(l net.Listener, to func() string) {
	for {
		front, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return
		} else if err != nil { // no file descriptor is free
			time.Sleep(100 * time.Millisecond)
			continue
		}
		go func() {
			defer front.Close()
			back, err := net.DialTimeout("tcp", to(), time.Second)
			if err != nil {
				return
			}
			defer back.Close()
			go func() {
				_, _ = io.Copy(back, front)
				_ = back.(*net.TCPConn).CloseWrite() // nc still wants its answers
			}()
			_, _ = io.Copy(front, back)
		}()
	}
}
