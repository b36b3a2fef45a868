package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"os/signal"
	"reflect"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"gamed/internal/base/logging"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/cluster"
	"gamed/internal/config"
	"gamed/internal/listener"
	"gamed/internal/node"
)

// Server is the subset of node.Node that serve uses. Tests use a fake.
type Server interface {
	Run(ctx context.Context) error
	Reload() error
	Kill()
	Addrs() node.Addrs
}

// readyLine is the first line that `gamed serve` prints.
type readyLine struct {
	Ready bool `json:"ready"`
	node.Addrs
}

// NodeOptions returns the options for a node of this program.
func (p Program) NodeOptions(settings config.Config, log *slog.Logger) node.Options {
	return node.Options{Config: settings, Version: nodeVersion(p.version()), Log: log,
		Games: p.Games, Routes: p.Routes, NodeRoutes: p.NodeRoutes, Metrics: p.Metrics, CheckToken: p.CheckToken}
}

func newServe(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "serve",
		Short: "Run a node (the default command)",
		Long: `Runs one node, everything embedded. As soon as the ports are bound, the first line on standard output lists the addresses:
{"ready":true,"node","players","mesh","gossip","admin"}; the log goes to standard error. Port 0 picks a free port.

SIGTERM or SIGINT: players and partitions move to the other nodes, then it exits with 0 (1 when --drain-timeout passed first); a
second signal exits immediately. SIGHUP reloads the settings, of which --log-level takes effect, and all keys, certificates and tokens;
those are also reloaded within seconds when their files change.

Each flag is also an environment variable (--log-level: GAMED_LOG_LEVEL) and a YAML key (log-level: debug) in the file named by
--config or GAMED_CONFIG. "gamed node config" shows the result.`,
		Example: `  gamed serve --listen 127.0.0.1:0 --admin 127.0.0.1:0
  gamed serve --node b --listen 127.0.0.1:7400 --mesh 127.0.0.1:7401 --gossip 127.0.0.1:7402 --admin 127.0.0.1:7403 --join 127.0.0.1:7302
  GAMED_JOIN=dns+gamed:7302 GAMED_EXPECT=3 GAMED_INSECURE=true gamed serve --listen 0.0.0.0 --mesh 0.0.0.0 --gossip 0.0.0.0`,
		Args: cobra.NoArgs,
	}

	addConfigFlags(cmd)
	isDev := cmd.Flags().Bool(devNodeFlag, false, "run as a node of gamed dev")
	cmd.Flags().Lookup(devNodeFlag).Hidden = true
	cmd.RunE = cmdkit.Action(func(cmd *cobra.Command, _ []string) error {
		in, l, err := loadConfig(cmd, e)
		if err != nil {
			return err
		}
		return serve(e, in, l, *isDev)
	})
	return cmd
}

// serve runs a node until a signal drains and stops it. A second signal stops it at once. SIGHUP makes it reload its settings and secrets.
func serve(e *Env, in config.Input, l *config.Loaded, isDev bool) error {
	// The program that reads our output may stop reading or exit at any time. That must neither stop nor block the node.
	signal.Ignore(syscall.SIGPIPE)
	errs := logging.NewWriter(e.Stderr)
	out := logging.NewWriter(e.Stdout)
	e.Stderr = errs
	e.atExit = func() { errs.Close(time.Second); out.Close(time.Second) }
	cfg := l.Config
	cfg.Node = cfg.NodeName()
	level := new(slog.LevelVar)
	level.Set(ParseLogLevel(cfg.LogLevel))
	gameLog := NewLogger(e.Stderr, cfg.LogFormat, level)
	if e.ownsProcess {
		setDefaultLogger(gameLog)
	}
	log := gameLog
	if isDev {
		log = NewLogger(stackExpander{to: e.Stderr}, cfg.LogFormat, max(level.Level(), slog.LevelWarn))
		logNonFiniteNumbers(log)
	}

	if e.newServer == nil {
		e.newServer = func(o node.Options) (Server, error) { return node.New(o) }
	}

	options := e.NodeOptions(cfg, log)
	options.IsDev = isDev
	options.GameLog = gameLog
	options.OwnsProcess = e.ownsProcess
	options.LogDropped = errs.Dropped
	n, err := e.newServer(options)
	if err != nil {
		return cmdkit.UsageError(err)
	}
	if n := listener.MaxFiles(); n > 0 { // each player's connection needs one
		log.Info("limits", "open_files", n, "pid", os.Getpid())
	}
	if err := cmdkit.PrintJSON(out, readyLine{true, n.Addrs()}); err != nil {
		n.Kill()
		return err
	}

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()

	done := make(chan error, 1)
	go func() { done <- n.Run(ctx) }()
	isStopping := false
	for {
		select {
		case err := <-done:
			switch {
			case err == nil:
				return nil
			case isStopping:
				return cmdkit.ProblemError(fmt.Errorf("stopped before everything was moved to other nodes: %w", err))
			case errors.Is(err, cluster.ErrDuplicate):
				return cmdkit.UsageError(err)
			}
			return cmdkit.ProblemError(err)
		case s := <-e.Signals:
			switch {
			case s == syscall.SIGHUP && !cmdkit.IsClosedTerminal(e.Stdout):
				reloadSettings(log, level, in, l)
				_ = n.Reload() // errors have been logged
			case isStopping:
				log.Warn("stopping now", "signal", s.String())
				n.Kill()
				return cmdkit.ProblemError(errors.New("stopped at once: a second signal came before everything was moved to other nodes"))
			default:
				log.Info("stopping", "signal", s.String(), "drain_timeout", cfg.DrainTimeout)
				isStopping = true
				cancel()
			}
		}
	}
}

// reloadSettings reads the settings again. The log names changed settings that need a restart.
func reloadSettings(log *slog.Logger, level *slog.LevelVar, in config.Input, l *config.Loaded) {
	fresh, err := config.Load(in)
	if err != nil {
		log.Error("settings not reloaded", "err", err)
		return
	}

	var restart []string
	for _, f := range config.Fields() {
		if f.Key != "log-level" && !reflect.DeepEqual(f.Value(&fresh.Config), f.Value(&l.Config)) {
			restart = append(restart, f.Key)
		}
	}

	level.Set(ParseLogLevel(fresh.LogLevel))
	log.Info("settings reloaded", "log_level", fresh.LogLevel, "need_restart", restart)
}

// ParseLogLevel parses the value of --log-level.
func ParseLogLevel(name string) (l slog.Level) {
	_ = l.UnmarshalText([]byte(name)) // package config has checked the name; after an error it is info
	return l
}

// NewLogger creates a logger for the value of --log-format.
func NewLogger(w io.Writer, format string, level slog.Leveler) *slog.Logger {
	opts := &slog.HandlerOptions{Level: level}
	if format == "json" {
		return slog.New(slog.NewJSONHandler(w, opts))
	}
	return slog.New(slog.NewTextHandler(w, opts))
}
