package cli

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/cli/cmdkit"
	"gamed/internal/cli/subprocess"
	"gamed/internal/config"
	"gamed/internal/node"
)

func newDev(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "dev",
		Short: "Run your game, and reload its code whenever you save a file",
		Long: `Runs a node and watches the Go files in this directory and below. When one is saved, dev builds the package in this
directory, lets the new program join the old one, and drains the old one. Players resume at the same address and keep their state. If the
build fails, or the new program does not start, the old one keeps running.

It takes the flags of serve. The first line on standard output lists the addresses. The state is kept in memory and is lost when dev exits.
Unlike serve, it accepts pages from any port of localhost, and it turns --guests on unless you configure authentication.
--log-level applies to your game's lines. Of the node's own, dev shows only warnings and errors.`,
		Example: `  gamed dev
  gamed dev --listen 127.0.0.1:7400 --admin 127.0.0.1:7403`,
		Args: cobra.NoArgs,
	}

	pages := cmd.Flags().String("pages", "127.0.0.1:0", "`HOST:PORT` for the games' web pages, and for the files in ./page")
	addConfigFlags(cmd)
	cmd.RunE = e.Interruptible(func(ctx context.Context, _ []string) error {
		in, l, err := loadConfig(cmd, e)
		if err != nil {
			return err
		}
		if l.DataDir != "" || len(l.Join) > 0 {
			return cmdkit.UsageError(errors.New("dev runs a cluster of its own, in which the old and the new build of your game " +
				"cannot share a data directory: leave out --data-dir and --join, or use serve"))
		}
		d := &devServer{env: e, settings: in, addsGuests: !l.HasAuthentication() && l.Origin("guests") == "default"}
		if d.buildDir, err = os.MkdirTemp("", "gamed-dev-"); err != nil {
			return cmdkit.ProblemError(err)
		}
		defer os.RemoveAll(d.buildDir)
		return d.run(ctx, l.Listen, l.Admin, *pages)
	})
	return cmd
}

// devServer owns the addresses that players and operators know, and proxies their connections to the newest node.
type devServer struct {
	env         *Env
	settings    config.Input
	buildDir    string // where the built executables go
	playersAddr string // the address for players
	addsGuests  bool
	version     int
	node        atomic.Pointer[subprocess.Process]
}

func (d *devServer) logf(format string, args ...any) {
	fmt.Fprintf(d.env.Stderr, "dev: "+format+"\n", args...)
}

func (d *devServer) run(ctx context.Context, playersAddr, adminAddr, pagesAddr string) error {
	var ports []net.Listener
	for _, addr := range []string{playersAddr, adminAddr, pagesAddr} {
		l, err := net.Listen("tcp", addr)
		if err != nil {
			return cmdkit.UsageError(fmt.Errorf("%w: choose other ports with --listen, --admin and --pages", err))
		}
		defer l.Close()
		ports = append(ports, l)
	}

	players := ports[0]
	admin := ports[1]
	pages := ports[2]
	d.playersAddr = players.Addr().String()

	self, err := os.Executable()
	if err != nil {
		return cmdkit.ProblemError(err)
	}

	built, saved := sourceFingerprint()
	if info, err := os.Stat(self); err == nil && saved.After(info.ModTime()) {
		built = "" // this executable is older than its sources, so force a rebuild
	}

	first, err := d.startNode(ctx, self)
	if err != nil {
		return cmdkit.ProblemError(err)
	}

	d.node.Store(first)
	defer func() { stopNode(d.node.Load()) }()

	go proxyConnections(players, func() string { return d.node.Load().Players })
	go proxyConnections(admin, func() string { return d.node.Load().Admin })
	shown := node.Addrs{Node: first.Node, Players: d.playersAddr, Mesh: first.Mesh, Gossip: first.Gossip, Admin: admin.Addr().String()}
	if err := cmdkit.PrintJSON(d.env.Stdout, readyLine{true, shown}); err != nil {
		return err
	}

	d.serveGamePages(pages)
	d.logf("players on %s, console on http://%s; save a Go file to replace the code", shown.Players, shown.Admin)
	return d.rebuildOnChange(ctx, built)
}

func (d *devServer) serveGamePages(l net.Listener) {
	mux := http.NewServeMux()
	for _, path := range node.MountPages(mux, d.env.Games, false) {
		d.logf("play in your browser: http://%s/%s", l.Addr(), path)
	}
	if _, err := os.Stat("page"); err == nil {
		mux.Handle("GET /_page/", http.StripPrefix("/_page", http.FileServer(http.Dir("page"))))
		d.logf("the files of your folder page: http://%s/_page/", l.Addr())
	}

	// A page's Content Security Policy allows POST /guest only at its own origin. Beyond loopback, this proxy would expose the node.
	nodeAddr := d.playersAddr
	if config.IsLoopback(l.Addr().String()) {
		nodeAddr = l.Addr().String()
		mux.Handle("/", httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: d.playersAddr}))
	}
	mux.HandleFunc("GET /config.json", func(w http.ResponseWriter, _ *http.Request) {
		fmt.Fprintf(w, `{"nodes":[%q]}`, "ws://"+nodeAddr)
	})
	go func() { _ = (&http.Server{Handler: mux, ReadHeaderTimeout: 5 * time.Second}).Serve(l) }() // ends with l
}

// rebuildOnChange replaces the node whenever the sources differ from those that were built.
func (d *devServer) rebuildOnChange(ctx context.Context, builtFingerprint string) error {
	for previous := builtFingerprint; ; {
		select {
		case <-ctx.Done():
			return nil
		case <-d.node.Load().Done():
			return cmdkit.ProblemError(errors.New("the node has exited: its log is above"))
		case <-time.After(100 * time.Millisecond):
		}
		current, _ := sourceFingerprint()
		// Debounce: an editor saves in several steps, so wait until the files stop changing.
		if current != builtFingerprint && current == previous {
			builtFingerprint = current
			if err := d.rebuildAndReplaceNode(ctx); err != nil && ctx.Err() == nil {
				d.logf("the old code keeps running: %v", err)
			}
		}
		previous = current
	}
}

// sourceFingerprint returns a text that changes when a source file does, and when the last one was saved. Polling works with every editor
// and file system.
func sourceFingerprint() (fingerprint string, lastModified time.Time) {
	var all strings.Builder
	_ = filepath.WalkDir(".", func(path string, entry fs.DirEntry, err error) error { // a file that vanishes shows at the next poll
		name := filepath.Base(path)
		isHidden := path != "." && name[0] == '.' || name == "node_modules"
		switch {
		case err == nil && isHidden && entry.IsDir():
			return fs.SkipDir
		case err != nil || isHidden || strings.HasSuffix(name, "_test.go"):
		case strings.HasSuffix(name, ".go") || name == "go.mod" || name == "go.sum":
			if info, err := entry.Info(); err == nil {
				fmt.Fprintln(&all, path, info.Size(), info.ModTime().UnixNano())
				if info.ModTime().After(lastModified) {
					lastModified = info.ModTime()
				}
			}
		}
		return nil
	})
	return all.String(), lastModified
}

// rebuildAndReplaceNode is a rolling upgrade of a cluster of one: build, join, drain.
func (d *devServer) rebuildAndReplaceNode(ctx context.Context) error {
	d.logf("building")
	begun := time.Now()
	program := filepath.Join(d.buildDir, "v"+strconv.Itoa(d.version+1))
	defer os.Remove(program) // a running program does not need its file

	build := exec.CommandContext(ctx, "go", "build", "-ldflags=-w", "-o", program, ".")
	build.Env = d.env.Environ
	build.Stderr = d.env.Stderr
	build.WaitDelay = time.Second

	if err := build.Run(); err != nil {
		return fmt.Errorf("go build: %w", err)
	}

	built := time.Now()
	next, err := d.startNode(ctx, program)
	if err != nil {
		return err
	}

	stopNode(d.node.Swap(next))
	d.logf("the new code runs: built in %.1f s, replaced in %.1f s", built.Sub(begun).Seconds(), time.Since(built).Seconds())
	return nil
}
