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
	"gamed/internal/base/wait"
	"gamed/internal/cli/subprocess"
)

// devNodeTimeout is how long a node of gamed dev may take to become ready, and to drain.
const devNodeTimeout = 30 * time.Second

// startNode runs a program as a node beside the current one, and waits until it is ready.
func (d *devServer) startNode(ctx context.Context, executable string) (*subprocess.Process, error) {
	d.version++
	cmd := exec.Command(executable, d.nodeArgs()...)
	cmd.Env = d.env.Environ
	cmd.Stdout = d.env.Stderr
	cmd.Stderr = d.env.Stderr

	p, err := subprocess.Serve(ctx, cmd)
	if _, hasEnded := errors.AsType[*subprocess.ExitError](err); hasEnded { // its log has been shown
		return nil, errors.New("the program exited during startup")
	} else if err != nil {
		return nil, err
	}

	var state admin.Readiness
	wait.Within(ctx, devNodeTimeout, func() bool {
		state, _ = admin.GetReadiness.Call(ctx, p.Client(""), admin.None{}) // without a response it is not ready
		return state.Ready || !p.IsAlive()
	})
	if !state.Ready {
		stopNode(p)
		return nil, errors.New("the program did not become ready: its log is above")
	}
	return p, nil
}

func (d *devServer) nodeArgs() []string {
	flags := maps.Clone(d.settings.Flags)
	for _, port := range []string{"listen", "mesh", "gossip", "admin"} {
		flags[port] = []string{"127.0.0.1:0"}
	}

	flags["node"] = []string{"dev-" + strconv.Itoa(d.version)}
	if host, _, _ := net.SplitHostPort(d.playersAddr); flags["advertise-players"] == nil && !net.ParseIP(host).IsUnspecified() {
		flags["advertise-players"] = []string{d.playersAddr}
	}
	if old := d.node.Load(); old != nil {
		flags["join"] = []string{old.Gossip}
		flags["expect"] = []string{"0"}
	}
	if d.addsGuests {
		flags["guests"] = []string{"true"}
	}
	if d.settings.File != "" {
		flags["config"] = []string{d.settings.File}
	}

	args := []string{"serve", "--" + devNodeFlag}
	for name, values := range flags {
		for _, value := range values {
			args = append(args, "--"+name+"="+value)
		}
	}
	return args
}

// stopNode drains a node and waits for it to exit.
func stopNode(p *subprocess.Process) {
	if p.Terminate(devNodeTimeout) != nil {
		_ = p.Kill() // nothing else can be done
	}
}

// proxyConnections forwards each connection to an address, until l is closed. The node behind it limits and closes the connections.
func proxyConnections(l net.Listener, targetAddr func() string) {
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
			back, err := net.DialTimeout("tcp", targetAddr(), time.Second)
			if err != nil {
				return
			}
			defer back.Close()
			go func() {
				_, _ = io.Copy(back, front)
				_ = back.(*net.TCPConn).CloseWrite() // half-close, because a client such as nc still waits for its replies
			}()
			_, _ = io.Copy(front, back)
		}()
	}
}
