package poison

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"os/exec"
	"os/signal"
	"runtime/debug"
	"sync/atomic"
	"syscall"
	"time"

	"gamed/internal/base/localhealth"
	"gamed/internal/base/retry"
	"gamed/internal/base/wait"
)

// The crash reporter is a child process of the same executable. Its standard input is the node's crash output. Its file descriptor 3 is
// shared memory that holds the table of the node's running handlers, followed by a reporterConfig.
const reporterName = "gamed-crash-reporter"

// init takes over before main, which may open ports or databases before it calls gamed.
func init() {
	if len(os.Args) == 1 && os.Args[0] == reporterName {
		signal.Ignore(syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP) // systemd signals all processes of a service
		awaitDeathAndReport(os.Stdin, os.NewFile(3, "breadcrumbs"))
		os.Exit(0)
	}
}

type reporterConfig struct {
	Node, Build string
	File        string // for the marks; "": the node has no data directory
	Peers       []Peer
}

// reporter is the node's side of the reporter process.
type reporter struct {
	log     *slog.Logger
	shared  *os.File
	config  reporterConfig
	written []byte // the encoded config that shared has

	process   *exec.Cmd // nil: it could not be started
	isRunning atomic.Bool
}

// With Go's default stack limit, an endless recursion would exhaust a container's memory before the stack overflows, and leave no
// traceback.
const (
	goMaxStackBytes = 1_000_000_000
	maxStackBytes   = 32 << 20
)

func (g *Guard) attachReporter() {
	if chosen := debug.SetMaxStack(maxStackBytes); chosen != goMaxStackBytes {
		debug.SetMaxStack(chosen)
	}

	shared, err := newSharedFile()
	if err == nil {
		g.crumbs, err = mapTable(shared)
	}
	if err != nil {
		if !errors.Is(err, errors.ErrUnsupported) {
			g.opt.Log.Warn(noReporter, "err", err)
		}
		return
	}

	g.reporter = &reporter{log: g.opt.Log, shared: shared, config: reporterConfig{Node: g.opt.Node, Build: g.build}}
	if g.opt.Dir != "" {
		g.reporter.config.File = g.path(reportFile)
	}
	g.SetPeers(nil)
	g.reporter.start()
}

const noReporter = "the crash reporter is not running: a stack overflow in a game can take down several nodes"

// IsReporterDown reports whether the node should have a reporter process, and has none.
func (g *Guard) IsReporterDown() bool { return g.reporter != nil && !g.reporter.isRunning.Load() }

// SetPeers sets the nodes that get this node's crash reports. Calls must not overlap.
func (g *Guard) SetPeers(peers []Peer) {
	g.peers.Store(&peers)
	r := g.reporter
	if r == nil {
		return
	}

	r.config.Peers = peers
	if encoded := encode(r.config); !bytes.Equal(encoded, r.written) {
		r.written = encoded
		if _, err := r.shared.WriteAt(encoded, int64(tableBytes)); err != nil {
			r.written = nil // the next call tries again
		}
	}
}

func (r *reporter) start() {
	var err error
	if r.process, err = startReporter(r.shared); err != nil {
		r.log.Warn(noReporter, "err", err)
	}
	r.isRunning.Store(err == nil)
}

// supervise restarts the process until ctx ends, and then kills it.
func (r *reporter) supervise(ctx context.Context) {
	for attempt := 0; ; attempt++ {
		if process := r.process; process != nil {
			stop := context.AfterFunc(ctx, func() { _ = process.Process.Kill() }) // fails only if it has ended
			err := process.Wait()
			r.isRunning.Store(false)
			if stop() {
				r.log.Warn(noReporter, "err", err)
			}
		}
		if !wait.Sleep(ctx, retry.Backoff{Min: 100 * time.Millisecond, Max: time.Minute}.Delay(attempt)) {
			return
		}
		r.start()
	}
}

// awaitDeathAndReport is the main function of the crash reporter process. It leaves most of a traceback unread, so the dying node blocks on
// the full pipe. That keeps the node's sockets and its container alive until the peers have been told of the crash.
func awaitDeathAndReport(crashOutput io.Reader, shared *os.File) {
	crumbs, err := mapTable(shared)
	if err != nil {
		return
	}

	trace, running := awaitDeath(crashOutput, crumbs, shared)
	config := readConfig(shared)
	marks := death{node: config.Node, build: config.Build, traceback: trace}.blame(running)
	var reports []report
	for i := range marks {
		reports = append(reports, report{Marks: marks[i : i+1]})
	}
	if len(marks) == 0 && trace.source == "" {
		return
	}

	last := newReport(config.Node, nil) // no stuck handlers, so the peers may start this node's entities
	last.Source = trace.source
	reports = append(reports, last)
	send(config.Peers, reports...)
	saved := make(chan struct{})
	go func() {
		defer close(saved)
		if f, err := os.OpenFile(config.File, os.O_WRONLY, 0); err == nil { // it never creates a file in a directory that is being wiped
			_, _ = f.Write(encode(marks)) // nobody is left to tell
			_ = f.Close()
		}
		_ = os.Stderr.Close() // whoever waits for the end of the node's log may now reuse the directory
	}()

	for range 2 { // packets may be lost
		time.Sleep(20 * time.Millisecond)
		send(config.Peers, reports...)
	}
	wait.ForClose(saved, time.Second)
}

// awaitDeath waits until the node exits, and meanwhile reports the node's stuck handlers to its peers. The node itself may be unable to
// report them: while Go copies a huge stack, a garbage collection stops all other goroutines.
func awaitDeath(crashOutput io.Reader, crumbs *crumbTable, shared *os.File) (trace traceback, suspects map[uint64]activity) {
	alive, stop := context.WithCancel(context.Background())
	go func() {
		defer stop()
		trace = readTraceback(crashOutput)
	}()

	var health localhealth.DelayMonitor // the reporter is a process of its own
	go health.Run(alive, nil)

	var watch stopwatch
	var isStopped bool
	for range wait.Ticks(alive, watchInterval) {
		running := crumbs.activities()
		if isStopped = len(running) > 0 && isParentStopped(); isStopped { // a paused node must not block a failover
			running = nil
		}
		watch.observe(health.Now(), running)
		if watch.hasNews {
			config := readConfig(shared)
			send(config.Peers, newReport(config.Node, watch.stuck))
		}
	}
	if isStopped && trace == (traceback{}) { // it was killed while paused, so no handler is to blame
		return trace, nil
	}
	return trace, watch.markSlow(crumbs.activities())
}

// isParentStopped reports whether SIGSTOP or a debugger has paused the node.
func isParentStopped() bool {
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", os.Getppid())) // without it, the answer is no
	return bytes.Contains(bytes.ToLower(status), []byte("\nstate:\tt"))
}

func readConfig(shared *os.File) (config reporterConfig) {
	_ = json.NewDecoder(io.NewSectionReader(shared, int64(tableBytes), 1<<20)).Decode(&config) // if it fails, no peer is notified
	return config
}

func send(peers []Peer, reports ...report) {
	for _, peer := range peers {
		conn, err := net.DialTimeout("udp", peer.Addr, 100*time.Millisecond)
		if err != nil {
			continue
		}
		for _, r := range reports {
			if packet, err := r.seal(peer.Key); err == nil {
				_, _ = conn.Write(packet) // a peer that misses it hears from the others
			}
		}
		_ = conn.Close()
	}
}
