package netlab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// Outside is the host of players and operators. It reaches all other hosts, and only a [Cut] that names it can change that.
const Outside = "outside"

const (
	prefix      = "gamedlab" // of the namespaces' names: prefix-PID-NUMBER-HOST
	runFolder   = "/run/netns"
	toolTimeout = 10 * time.Second // for one run of ip or nft
)

var labCount atomic.Int64

// Lab is a private network with its hosts. It is safe for concurrent use.
type Lab struct {
	prefix string
	addrs  map[string]string // by host
	hosts  []string

	mu         sync.Mutex // guards cutting and closing
	closed     bool
	resetRules map[string]string // by host: its rules that reset connections
}

// Check returns an error that says which prerequisite for a lab is missing, or nil.
func Check() error {
	if runtime.GOOS != "linux" {
		return errors.New("network namespaces need Linux")
	}
	if os.Geteuid() != 0 {
		return errors.New("network namespaces need root")
	}

	for tool, from := range map[string]string{"ip": "iproute2", "nft": "nftables"} {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("%s is not installed (package %s)", tool, from)
		}
	}

	ctx, stop := context.WithTimeout(context.Background(), toolTimeout)
	defer stop()

	l, err := New(ctx, "probe")
	if err != nil {
		return fmt.Errorf("network namespaces cannot be made here: %w", err)
	}

	err = l.Cut(Cut{From: "probe", To: Outside})
	return errors.Join(err, l.Close())
}

// New creates a network with these hosts and Outside. After an error nothing of it is left.
func New(ctx context.Context, hosts ...string) (*Lab, error) {
	removeOrphanedLabs(ctx)
	l := &Lab{prefix: fmt.Sprintf("%s-%d-%d-", prefix, os.Getpid(), labCount.Add(1)), addrs: map[string]string{}}
	if err := l.createNamespaces(ctx, hosts); err != nil {
		return nil, errors.Join(fmt.Errorf("make a network: %w", err), l.Close())
	}
	return l, nil
}

const bridgeHost = "bridge" // this namespace contains only the bridge

func (l *Lab) createNamespaces(ctx context.Context, hosts []string) error {
	if len(hosts) > 200 {
		return errors.New("want at most 200 hosts")
	}

	// One run of ip for each namespace. A run for each command would cost more CPU time than a short test.
	var spaces, ports strings.Builder
	fmt.Fprintln(&spaces, "netns add", l.prefix+bridgeHost)
	fmt.Fprintln(&ports, "link add br0 up type bridge mcast_snooping 0")

	for i, h := range append(slices.Clone(hosts), Outside) {
		if l.addrs[h] != "" || h == bridgeHost || h == "" || strings.ContainsAny(h, "/ -") {
			return fmt.Errorf("host %q: want unique names without dashes, slashes or spaces", h)
		}
		l.addrs[h] = fmt.Sprintf("10.77.0.%d", i+1)
		l.hosts = append(l.hosts, h)
		fmt.Fprintln(&spaces, "netns add", l.prefix+h)
		fmt.Fprintf(&ports, "link add p%d type veth peer name eth0 netns %s\nlink set p%[1]d master br0 up\n", i, l.prefix+h)
	}

	err := errors.Join(
		runTool(ctx, spaces.String(), "ip", "-batch", "-"),
		runTool(ctx, ports.String(), "ip", "-n", l.prefix+bridgeHost, "-batch", "-"),
	)
	for h, addr := range l.addrs {
		commands := "link set lo up\naddress add " + addr + "/24 dev eth0\nlink set eth0 up\n"
		err = errors.Join(err, runTool(ctx, commands, "ip", "-n", l.prefix+h, "-batch", "-"))
	}
	return err
}

// Addr returns the address of a host, "" if the host does not exist.
func (l *Lab) Addr(host string) string { return l.addrs[host] }

// Hosts returns the hosts given to New.
func (l *Lab) Hosts() []string { return slices.Clone(l.hosts[:len(l.hosts)-1]) }

// Command is exec.Command on a host. The new process has the pid of the command, so it can be killed by that.
func (l *Lab) Command(host, file string, args ...string) *exec.Cmd {
	return exec.Command("ip", append([]string{"netns", "exec", l.prefix + host, file}, args...)...)
}

// Dial connects from a host. address is IP:PORT.
func (l *Lab) Dial(ctx context.Context, from, address string) (net.Conn, error) {
	if l.addrs[from] == "" {
		return nil, fmt.Errorf("dial from %s: no such host", from)
	}
	conn, err := dialInNamespace(ctx, filepath.Join(runFolder, l.prefix+from), address)
	if err != nil {
		return nil, fmt.Errorf("dial %s from %s: %w", address, from, err)
	}
	return conn, nil
}

// Close removes the network. Processes that still run on its hosts keep their sockets, but cannot reach anything. Close may be called
// more than once.
func (l *Lab) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return nil
	}
	l.closed = true
	ctx, stop := context.WithTimeout(context.Background(), toolTimeout)
	defer stop()
	return removeNamespaces(ctx, func(name string) bool { return strings.HasPrefix(name, l.prefix) })
}

// removeOrphanedLabs removes the labs of processes that are gone. If that fails, the next lab retries.
func removeOrphanedLabs(ctx context.Context) {
	_ = removeNamespaces(ctx, func(name string) bool {
		rest, ours := strings.CutPrefix(name, prefix+"-")
		pid, _, _ := strings.Cut(rest, "-")
		if _, err := strconv.Atoi(pid); err != nil || !ours {
			return false
		}
		_, err := os.Stat("/proc/" + pid)
		return os.IsNotExist(err)
	})
}

func removeNamespaces(ctx context.Context, shouldRemove func(name string) bool) error {
	entries, err := os.ReadDir(runFolder)
	if os.IsNotExist(err) {
		return nil
	}

	errs := []error{err}
	for _, e := range entries {
		if shouldRemove(e.Name()) {
			errs = append(errs, runTool(ctx, "", "ip", "netns", "delete", e.Name()))
		}
	}
	return errors.Join(errs...)
}

// runTool runs a tool and waits for it to exit.
func runTool(ctx context.Context, stdin, tool string, args ...string) error {
	ctx, stop := context.WithTimeout(ctx, toolTimeout)
	defer stop()
	cmd := exec.CommandContext(ctx, tool, args...)
	cmd.Stdin = strings.NewReader(stdin)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s %s: %w: %s", tool, strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return nil
}
