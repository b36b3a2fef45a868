package cli

import (
	"context"
	"errors"
	"io"
	"maps"
	"net"
	"os/exec"
	"strconv"
	"time"

	"gamed/internal/admin"
	"gamed/internal/child"
	"gamed/internal/wait"
)

// devPatience is how long a version may take to become ready, and to drain.
const devPatience = 30 * time.Second

// start runs a program as a node beside the present one, and waits until it is ready.
func (d *dev) start(ctx context.Context, program string) (*child.Process, error) {
	d.version++
	cmd := exec.Command(program, d.arguments()...)
	cmd.Env = append([]string{"GAMED_LOG_LEVEL=warn"}, d.env.Environ...)
	cmd.Stdout = d.env.Stderr
	cmd.Stderr = d.env.Stderr

	p, err := child.Serve(ctx, cmd)
	if _, hasEnded := errors.AsType[*child.ExitError](err); hasEnded { // its log has been shown
		return nil, errors.New("the program ended at its start")
	} else if err != nil {
		return nil, err
	}

	var state admin.Readiness
	wait.Within(ctx, devPatience, func() bool {
		state, _ = p.Client("").Ready(ctx) // without an answer it is not ready
		return state.Ready || !p.IsAlive()
	})
	if !state.Ready {
		stopNode(p)
		return nil, errors.New("the program did not become ready: its log is above")
	}
	return p, nil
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

// stopNode drains a node and waits for its end.
func stopNode(p *child.Process) {
	if p.Terminate(devPatience) != nil {
		_ = p.Kill() // nothing else can be done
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
