package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"gamed/internal/cli/subprocess"
	"gamed/internal/loadtest/cluster/netlab"
)

// NodesOptions say which nodes to start. The zero value of a field means its default.
type NodesOptions struct {
	Binary string       // path of gamed, see Build; required
	Count  int          // number of nodes, named a, b, c, …; default 3, at most 26; below 0: start none yet
	Names  []string     // names of the nodes, instead of Count
	Args   []string     // more flags for every node; {node} stands for its name
	LogDir string       // folder for the nodes' logs, NODE.log; "": only the end of each log is kept, in memory
	Logger *slog.Logger // logs what happens to the nodes; nil: silent

	// Lab runs each node on the host with its name, and the clients outside. The caller must close the lab. nil: all nodes run on
	// loopback.
	Lab *netlab.Lab
	// AtOnce starts all nodes at the same moment, and each gets the addresses of all. It needs Lab. Otherwise the nodes start one after
	// the other.
	AtOnce bool
}

// StartOptions changes one start of one node.
type StartOptions struct {
	Args []string // more flags
	Env  []string // more environment variables, NAME=VALUE
	Host string   // host in the lab; default the node's name
	// NoJoin starts the node without --join.
	NoJoin bool
	// Binary replaces the binary of the other nodes, for tests with two versions.
	Binary string
}

// Nodes is a cluster of real processes, on loopback or in a network of its own. It is safe for concurrent use.
type Nodes struct {
	opt NodesOptions

	islands []*Nodes // separate clusters that take part in this cluster's show; Close stops them too

	mu    sync.Mutex // guards the fields below
	procs []*process // by number; a process that has exited stays here until it is started again

	damage           []string // what replaced processes have logged about damage
	isDamageExpected bool
}

// process is one run of a node, with what the test has done to it.
type process struct {
	*subprocess.Process
	isExitExpected atomic.Bool // the test has ended it, or is about to
	isFrozen       atomic.Bool // it is paused with SIGSTOP
}

// OnLoopback has the flags that give a node free ports on loopback.
var OnLoopback = []string{"--listen", "127.0.0.1:0", "--mesh", "127.0.0.1:0", "--gossip", "127.0.0.1:0", "--admin", "127.0.0.1:0"}

// Dial connects over TCP.
func Dial(ctx context.Context, addr string) (net.Conn, error) {
	return (&net.Dialer{KeepAlive: -1}).DialContext(ctx, "tcp", addr) // no TCP keep-alive: the protocol has its own heartbeat
}

// Build compiles gamed into dir and returns the path of the binary. It needs the Go tool and must run inside the module's tree. Unlike go
// build, go run keeps the binary in the build cache. So it is linked once for all packages that test it.
func Build(ctx context.Context, dir string, flags ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", slices.Concat([]string{"run", "-exec", "cp"}, flags, []string{"gamed/cmd/gamed", dir})...)
	if out, err := cmd.CombinedOutput(); err != nil {
		return "", fmt.Errorf("build gamed: %w\n%s", err, out)
	}
	return filepath.Join(dir, "gamed"), nil
}

// HostNames returns the names of count nodes. Use them as the hosts of a lab.
func HostNames(count int) []string {
	var names []string
	for i := range count {
		names = append(names, string(rune('a'+i)))
	}
	return names
}

// StartNodes starts the processes. It waits until they are one cluster and every partition has its copy. After an error no process is
// left.
func StartNodes(ctx context.Context, o NodesOptions) (*Nodes, error) {
	o.Count = max(cmp.Or(o.Count, 3), 0)
	o.Logger = cmp.Or(o.Logger, slog.New(slog.DiscardHandler))
	if o.Binary == "" || o.Count > 26 || o.AtOnce && o.Lab == nil {
		return nil, errors.New("start nodes: Binary is required, Count must be at most 26, and AtOnce needs a Lab (a simulated network)")
	}

	n := &Nodes{opt: o}
	var err error
	names := o.Names
	if names == nil {
		names = HostNames(o.Count)
	}

	if o.AtOnce {
		err = n.StartAll(ctx, names...)
	} else {
		for _, name := range names {
			if err = n.Start(ctx, name, StartOptions{}); err != nil {
				break
			}
		}
	}

	if err == nil && o.Count > 0 {
		err = n.AwaitHealthy(ctx, 30*time.Second)
	}
	if err != nil {
		text, _ := n.Logs(10)
		return nil, errors.Join(err, errors.New(text), n.Close())
	}
	return n, nil
}

// StartAll starts these nodes at the same moment.
func (n *Nodes) StartAll(ctx context.Context, names ...string) error {
	errs := make([]error, len(names))
	var all sync.WaitGroup
	for i, name := range names {
		all.Go(func() { errs[i] = n.Start(ctx, name, StartOptions{}) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// Start starts a node that has never run or that has exited. It returns when the node's ports are bound.
func (n *Nodes) Start(ctx context.Context, name string, extra StartOptions) error {
	if p := n.Process(name); p != nil && p.IsAlive() {
		return fmt.Errorf("start %s: it is already running", name)
	}

	host := cmp.Or(extra.Host, name)
	lab := n.opt.Lab
	if lab != nil && lab.Addr(host) == "" {
		return fmt.Errorf("start %s: the simulated network has no host %s", name, host)
	}

	args := slices.Concat([]string{"serve", "--node", name}, n.addressFlags(host, extra), n.opt.Args, extra.Args)
	for i := range args {
		args[i] = strings.ReplaceAll(args[i], "{node}", name)
	}

	cmd := n.commandOnHost(host, cmp.Or(extra.Binary, n.opt.Binary), args)
	cmd.Env = append(os.Environ(), extra.Env...)
	if n.opt.LogDir != "" {
		log := logFile(filepath.Join(n.opt.LogDir, name+".log"))
		_ = os.MkdirAll(n.opt.LogDir, 0o755) // if that fails, Write does too
		if _, err := log.Write(nil); err != nil {
			return fmt.Errorf("log of node %s: %w", name, err)
		}
		cmd.Stderr = log
	}

	p, err := subprocess.Serve(ctx, cmd)
	if err != nil {
		return fmt.Errorf("start node %s: %w", name, err)
	}
	if lab != nil {
		p.Dial = func(ctx context.Context, _, addr string) (net.Conn, error) { return lab.Dial(ctx, host, addr) }
	}

	n.opt.Logger.Info("node started", "node", name, "pid", p.Pid(), "players", p.Players, "admin", p.Admin)
	n.mu.Lock()
	defer n.mu.Unlock()

	if i := slices.IndexFunc(n.procs, func(p *process) bool { return p.Node == name }); i >= 0 {
		n.damage = append(n.damage, DamageIn(n.procs[i].Log())...)
		n.procs[i] = &process{Process: p}
	} else {
		n.procs = append(n.procs, &process{Process: p})
	}
	return nil
}

// addressFlags returns the flags for a node's own addresses and for --join. On loopback it gets free ports, and joins the running nodes. In
// a lab it gets the default ports of its host, and joins all other hosts.
func (n *Nodes) addressFlags(host string, extra StartOptions) []string {
	own := OnLoopback
	join := []string{}
	if lab := n.opt.Lab; lab != nil {
		ip := lab.Addr(host)
		own = []string{"--insecure", "--listen", ip + ":7300", "--mesh", ip + ":7301", "--gossip",
			ip + ":7302", "--admin", "127.0.0.1:7303"}
		for _, other := range lab.Hosts() {
			if other != host {
				join = append(join, lab.Addr(other)+":7302")
			}
		}
	} else {
		for _, p := range n.processes() {
			if p.IsAlive() {
				join = append(join, p.Gossip)
			}
		}
	}

	if len(join) == 0 || extra.NoJoin {
		return own
	}
	return append(slices.Clone(own), "--join", strings.Join(join, ","))
}

func (n *Nodes) commandOnHost(host, binary string, args []string) *exec.Cmd {
	if n.opt.Lab != nil {
		return n.opt.Lab.Command(host, binary, args...)
	}
	return exec.Command(binary, args...)
}

// Command returns a command of gamed that talks to a node's admin port, such as "check". The node must have been started.
func (n *Nodes) Command(node string, args ...string) *exec.Cmd {
	return n.commandOnHost(node, n.opt.Binary, append(slices.Clone(args), "--admin", n.Process(node).Admin))
}

// logFile appends to the file of this name. It keeps nothing open.
type logFile string

func (name logFile) Write(b []byte) (int, error) {
	f, err := os.OpenFile(string(name), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o644)
	if err != nil {
		return 0, err
	}
	defer f.Close()
	return f.Write(b)
}

func (n *Nodes) processes() []*process {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Clone(n.procs)
}

// Process returns the last process of a node, also when it has exited. It returns nil if the node has never run.
func (n *Nodes) Process(name string) *subprocess.Process {
	for _, p := range n.processes() {
		if p.Node == name {
			return p.Process
		}
	}
	return nil
}

// Names returns the names of all nodes in the order of their start, including dead ones.
func (n *Nodes) Names() []string {
	var names []string
	for _, p := range n.processes() {
		names = append(names, p.Node)
	}
	return names
}

// Addrs returns the addresses that clients give to Dial. In a lab they are those that the nodes advertise. On loopback they are the nodes'
// names, because a restarted node has another port.
func (n *Nodes) Addrs() []string {
	if n.opt.Lab == nil {
		return n.Names()
	}
	return n.playerPortAddrs()
}

func (n *Nodes) playerPortAddrs() (addrs []string) {
	for _, p := range n.processes() {
		addrs = append(addrs, p.Players)
	}
	return addrs
}

// Ports returns the players' addresses by node. n may be nil.
func (n *Nodes) Ports() map[string]string {
	ports := map[string]string{}
	if n != nil {
		for _, p := range n.processes() {
			ports[p.Node] = p.Players
		}
		for _, island := range n.islands {
			maps.Copy(ports, island.Ports())
		}
	}
	return ports
}

// Alive returns the names of the nodes that are running and not paused.
func (n *Nodes) Alive() []string {
	var names []string
	for _, p := range n.processes() {
		if p.IsAlive() && !p.isFrozen.Load() {
			names = append(names, p.Node)
		}
	}
	return names
}

// Dial connects to the players' port of a node, which is given by its name or by its address.
func (n *Nodes) Dial(ctx context.Context, name string) (net.Conn, error) {
	addr := cmp.Or(n.Ports()[name], name)
	if n.opt.Lab != nil {
		return n.opt.Lab.Dial(ctx, netlab.Outside, addr)
	}
	return Dial(ctx, addr)
}

// Kill ends a node with SIGKILL. It returns the time just before the signal.
func (n *Nodes) Kill(name string) (time.Time, error) {
	p, err := n.markExitExpected(name)
	if err != nil {
		return time.Time{}, fmt.Errorf("kill %w", err)
	}
	at := time.Now()
	if err := p.Kill(); err != nil {
		return at, err
	}
	n.opt.Logger.Info("node killed", "node", name, "pid", p.Pid())
	return at, nil
}

// ExpectExit declares that the node will exit by itself, and that this is not a failure. The channel is closed when it has exited.
func (n *Nodes) ExpectExit(name string) (<-chan struct{}, error) {
	p, err := n.markExitExpected(name)
	if err != nil {
		return nil, fmt.Errorf("expect the exit of %w", err)
	}
	return p.Done(), nil
}

// Terminate sends SIGTERM and waits until the node has exited. It returns the exit code.
func (n *Nodes) Terminate(name string, limit time.Duration) (code int, took time.Duration, err error) {
	p, err := n.markExitExpected(name)
	if err != nil {
		return 0, 0, fmt.Errorf("terminate %w", err)
	}
	at := time.Now()
	if err := p.Terminate(limit); err != nil {
		return 0, time.Since(at), err
	}
	n.opt.Logger.Info("node terminated", "node", name, "pid", p.Pid(), "took", time.Since(at))
	return p.ExitCode(), time.Since(at), nil
}

func (n *Nodes) findRunningProcess(name string) (*process, error) {
	for _, p := range n.processes() {
		if p.Node == name && p.IsAlive() {
			return p, nil
		}
	}
	return nil, fmt.Errorf("%s: no such node is running", name)
}

// markExitExpected returns a running node and records that its exit is intended.
func (n *Nodes) markExitExpected(name string) (*process, error) {
	p, err := n.findRunningProcess(name)
	if err == nil {
		p.isExitExpected.Store(true)
		p.isFrozen.Store(false)
	}
	return p, err
}

// Freeze pauses a node with SIGSTOP. Thaw lets it continue.
func (n *Nodes) Freeze(name string) error { return n.sendStopOrContinue(name, freezeSignal) }

// Thaw continues a node after Freeze.
func (n *Nodes) Thaw(name string) error { return n.sendStopOrContinue(name, thawSignal) }

func (n *Nodes) sendStopOrContinue(name string, signal syscall.Signal) error {
	p, err := n.findRunningProcess(name)
	if err != nil {
		return fmt.Errorf("pause %w", err)
	}
	p.isFrozen.Store(signal == freezeSignal)
	n.opt.Logger.Info("node paused", "node", name, "stopped", signal == freezeSignal)
	return p.Signal(signal)
}

// UnexpectedExits returns the nodes that exited unexpectedly, with the last lines of their logs.
func (n *Nodes) UnexpectedExits() []string {
	var died []string
	for _, p := range n.processes() {
		if !p.IsAlive() && !p.isExitExpected.Load() {
			died = append(died, fmt.Sprintf("node %s exited unexpectedly:\n%s", p.Node, p.LastLines(20)))
		}
	}
	return died
}

// Logs returns the last lines of each node's log, and the total number of lines with errors.
func (n *Nodes) Logs(lines int) (text string, errorLines int) {
	for _, p := range n.processes() {
		text += fmt.Sprintf("--- node %s\n%s\n", p.Node, p.LastLines(lines))
		errorLines += p.ErrorLines()
	}
	return text, errorLines
}

// Close kills the nodes that are still running. It may be called more than once.
func (n *Nodes) Close() error {
	var errs []error
	for _, island := range n.islands {
		errs = append(errs, island.Close())
	}

	for _, p := range n.processes() {
		if p.IsAlive() {
			_, err := n.Kill(p.Node)
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
