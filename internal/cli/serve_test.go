package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"gamed/internal/cli/cmdkit"
	"gamed/internal/cluster"
	"gamed/internal/node"
	"gamed/internal/testkit"
)

// puppet is a fake Server that the test controls.
type puppet struct {
	opt    node.Options
	drain  func() error // called by Run when its context is canceled
	fail   chan error   // makes Run return this error
	killed chan struct{}
	once   sync.Once

	reloads atomic.Int32
}

func newPuppet() *puppet {
	return &puppet{drain: func() error { return nil }, fail: make(chan error, 1), killed: make(chan struct{})}
}

func (p *puppet) start(o node.Options) (Server, error) { p.opt = o; return p, nil }
func (p *puppet) Kill()                                { p.once.Do(func() { close(p.killed) }) }
func (p *puppet) Addrs() node.Addrs {
	return node.Addrs{Node: p.opt.Config.Node, Players: "127.0.0.1:1", Mesh: "127.0.0.1:2", Gossip: "127.0.0.1:3", Admin: "127.0.0.1:4"}
}
func (p *puppet) Reload() error { p.reloads.Add(1); return nil }

func (p *puppet) Run(ctx context.Context) error {
	select {
	case <-ctx.Done():
		return p.drain()
	case err := <-p.fail:
		return err
	case <-p.killed:
		return nil
	}
}

// serving runs `gamed serve` with a puppet. When it returns, the line with the addresses has been printed.
func serving(t *testing.T, p *puppet, args ...string) (tm *terminal, code chan int) {
	t.Helper()
	tm = newTerminal()
	tm.newServer = p.start
	code = make(chan int, 1)
	go func() { code <- tm.run(args...) }()
	testkit.Await(t, "the ready line", func() bool { return strings.Contains(tm.out.String(), "\n") })
	return tm, code
}

func TestServe_PrintsOnlyReadyLine(t *testing.T) {
	tm, code := serving(t, newPuppet(), "serve", "--node", "a", "--listen", "127.0.0.1:0")
	tm.signals <- syscall.SIGTERM
	if c := <-code; c != cmdkit.ExitOK {
		t.Errorf("exit code %d, want 0: %s", c, tm.err.String())
	}
	want := `{"ready":true,"node":"a","players":"127.0.0.1:1","mesh":"127.0.0.1:2","gossip":"127.0.0.1:3","admin":"127.0.0.1:4"}` + "\n"
	if tm.out.String() != want {
		t.Errorf("output %q\nwant   %q", tm.out.String(), want)
	}
}

func TestServe_IsDefaultCommand(t *testing.T) {
	p := newPuppet()
	tm, code := serving(t, p, "--heartbeat", "3s", "--log-format", "json")
	tm.signals <- syscall.SIGINT
	if c := <-code; c != cmdkit.ExitOK || p.opt.Config.Heartbeat.Seconds() != 3 || p.opt.Config.Node == "" {
		t.Errorf("exit code %d, config %+v, want 0, a heartbeat of 3s and a node name", c, p.opt.Config)
	}

	for line := range strings.Lines(tm.err.String()) {
		if !json.Valid([]byte(line)) {
			t.Errorf("a log line is not JSON: %s", line)
		}
	}
}

func TestServe_Exit(t *testing.T) {
	for _, tc := range []struct {
		name string
		do   func(p *puppet, tm *terminal)
		code int
		want string
	}{
		{"drained", func(p *puppet, tm *terminal) { tm.signals <- syscall.SIGTERM }, cmdkit.ExitOK, ""},
		{"not drained in time", func(p *puppet, tm *terminal) {
			p.drain = func() error { return errors.New("3 players left") }
			tm.signals <- syscall.SIGTERM
		}, cmdkit.ExitProblem, "3 players left"},
		{"two signals", func(p *puppet, tm *terminal) {
			p.drain = func() error { <-p.killed; return nil }
			tm.signals <- syscall.SIGTERM
			tm.signals <- syscall.SIGTERM
		}, cmdkit.ExitProblem, "stopped at once"},
		{"duplicate name", func(p *puppet, tm *terminal) {
			p.fail <- fmt.Errorf("%w: a is at 127.0.0.1:9", cluster.ErrDuplicate)
		}, cmdkit.ExitUsage, "a is at 127.0.0.1:9"},
		{"failed", func(p *puppet, tm *terminal) { p.fail <- errors.New("mesh broke") }, cmdkit.ExitProblem, "mesh broke"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			p := newPuppet()
			tm, code := serving(t, p)
			tc.do(p, tm)
			if c := <-code; c != tc.code || !strings.Contains(tm.err.String(), tc.want) {
				t.Errorf("exit code %d, want %d: %s", c, tc.code, tm.err.String())
			}
			p.Kill()
		})
	}
}

func TestServe_ReloadsLogLevelOnSIGHUP(t *testing.T) {
	file := filepath.Join(t.TempDir(), "gamed.yaml")
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	write("log-level: warn\n")
	p := newPuppet()
	tm, code := serving(t, p, "--config", file)
	p.opt.Log.Info("before")
	write("log-level: debug\nheartbeat: 5s\n")
	tm.signals <- syscall.SIGHUP
	testkit.Await(t, "the settings to be reloaded", func() bool { return strings.Contains(tm.err.String(), "settings reloaded") })
	p.opt.Log.Debug("after")
	write("log-lvel: debug\n")
	tm.signals <- syscall.SIGHUP
	testkit.Await(t, "the typo to be rejected", func() bool { return strings.Contains(tm.err.String(), "did you mean log-level?") })
	tm.signals <- syscall.SIGTERM

	if c := <-code; c != cmdkit.ExitOK {
		t.Errorf("exit code %d, want 0", c)
	}

	log := tm.err.String()
	if strings.Contains(log, "before") || !strings.Contains(log, "after") || !strings.Contains(log, "need_restart=[heartbeat]") {
		t.Errorf("want the debug level only after the reload, and heartbeat in need_restart; log:\n%s", log)
	}
}
