package loadtest

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"gamed/loadtest/netlab"
)

// startLimit is how long a node may take to bind its ports. endLimit is how long it may take to end after SIGKILL.
const (
	startLimit = 15 * time.Second
	endLimit   = 10 * time.Second
)

// addresses is the first line that a node prints.
type addresses struct {
	Ready   bool   `json:"ready"`
	Node    string `json:"node"`
	Players string `json:"players"`
	Mesh    string `json:"mesh"`
	Gossip  string `json:"gossip"`
	Admin   string `json:"admin"`
}

// process is one running gamed. Its fields do not change after startProcess.
type process struct {
	name string
	host string // host in the lab
	addr addresses
	lab  *netlab.Lab // nil: the process runs on loopback
	cmd  *exec.Cmd
	log  *tail
	done chan struct{} // closed when the process has ended
}

// startProcess runs gamed serve and waits for its first line. On loopback the node gets free ports. In a lab it runs on its own host with
// the default ports, and the admin port is on that host's loopback. join contains the gossip addresses of other nodes.
func startProcess(ctx context.Context, o NodesOptions, name string, join []string, with Extra, copyLog io.Writer) (*process, error) {
	line := []string{"serve", "--node", name}
	players, mesh, gossip, admin := "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
	command := exec.Command
	if o.Lab != nil {
		host := o.Lab.Addr(with.Host)
		players, mesh, gossip, admin = host+":7300", host+":7301", host+":7302", "127.0.0.1:7303"
		line = append(line, "--insecure")
		command = func(file string, args ...string) *exec.Cmd { return o.Lab.Command(with.Host, file, args...) }
	}
	line = append(line, "--listen", players, "--mesh", mesh, "--gossip", gossip, "--admin", admin)
	if len(join) > 0 {
		line = append(line, "--join", strings.Join(join, ","))
	}
	line = slices.Concat(line, o.Args, with.Args)
	for i := range line {
		line[i] = strings.ReplaceAll(line[i], "{node}", name)
	}
	p := &process{name: name, host: with.Host, lab: o.Lab, cmd: command(cmp.Or(with.Binary, o.Binary), line...), log: &tail{copyTo: copyLog}, done: make(chan struct{})}
	p.cmd.Env = append(os.Environ(), with.Env...)
	first := &firstLine{got: make(chan []byte, 1)}
	p.cmd.Stdout, p.cmd.Stderr = first, p.log
	p.cmd.WaitDelay = time.Second
	dieWithUs(p.cmd)
	if err := p.cmd.Start(); err != nil {
		return nil, fmt.Errorf("start node %s: %w", name, err)
	}
	go func() {
		_ = p.cmd.Wait() // the log says how it ended
		close(p.done)
	}()
	ctx, stop := context.WithTimeout(ctx, startLimit)
	defer stop()
	select {
	case b := <-first.got:
		if err := json.Unmarshal(b, &p.addr); err != nil || !p.addr.Ready {
			_ = p.kill()
			return nil, fmt.Errorf("start node %s: first line %q: %w", name, b, err)
		}
		return p, nil
	case <-p.done:
		return nil, fmt.Errorf("start node %s: it ended:\n%s", name, p.log.last(5))
	case <-ctx.Done():
		_ = p.kill()
		return nil, fmt.Errorf("start node %s: %w:\n%s", name, ctx.Err(), p.log.last(5))
	}
}

// kill ends the process with SIGKILL and waits until it is gone. It is no error if the process had ended already.
func (p *process) kill() error {
	_ = p.cmd.Process.Kill() // can fail only when the process has ended
	select {
	case <-p.done:
		return nil
	case <-time.After(endLimit):
		return errors.New("node " + p.name + " does not end")
	}
}

// dial connects to the process: to its admin port if admin is set, otherwise to its port for players.
func (p *process) dial(ctx context.Context, admin bool) (net.Conn, error) {
	switch {
	case p.lab != nil && admin:
		return p.lab.Dial(ctx, p.host, p.addr.Admin)
	case p.lab != nil:
		return p.lab.Dial(ctx, netlab.Outside, p.addr.Players)
	case admin:
		return dialTCP(ctx, p.addr.Admin)
	}
	return dialTCP(ctx, p.addr.Players)
}

func dialTCP(ctx context.Context, addr string) (net.Conn, error) {
	return newDialer().DialContext(ctx, "tcp", addr)
}

func newDialer() *net.Dialer { return &net.Dialer{KeepAlive: -1} } // no TCP keep-alive: the protocol has its own heartbeat

func (p *process) alive() bool {
	select {
	case <-p.done:
		return false
	default:
		return true
	}
}
