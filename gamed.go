// Package gamed is a live-game server that is a cluster out of the box. A server with your own games is a main of one line:
//
//	func main() { gamed.Main(buttons) }
//
// It has the flags and the operators' commands of the stock binary, and links none of its games. [MainWith] adds to it. [New] starts a node
// inside a program or a test. Package game explains how to write a game.
package gamed

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"gamed/game"
	"gamed/internal/catalog"
	"gamed/internal/cli"
	"gamed/internal/listener"
	"gamed/internal/loadtest/command"
	"gamed/internal/node"
	"gamed/internal/wait"
	"gamed/loadtest"
	"gamed/protocol"
)

// Options describe a server. Only Games is needed.
type Options struct {
	// Games are the games that the server can run, each with a name of its own. The flag --games chooses among them.
	Games []game.Game

	// Name is the program's name in its help and errors; "": gamed. A node's name is the flag --node.
	Name string

	// Extensions add games together with their routes and commands. Package show is one.
	Extensions []Extension

	// Scenarios are load tests of the games. With any, [MainWith] has the command load. Package loadtest explains how to write one.
	Scenarios []loadtest.Scenario

	// Commands are further commands of [MainWith].
	Commands []Command

	// Routes are served on the player port, by the patterns of [http.ServeMux]. Nobody is authenticated there. A request may have
	// 64 KiB, and 30 s for its answer.
	Routes map[string]http.Handler

	// Metrics are added to /metrics of the admin port.
	Metrics []prometheus.Collector

	// CheckToken decides who a player is. With it every client needs a token; with --auth jwt it gets those that gamed does not accept.
	//
	// It may ask another service, and must return when ctx ends after 3 s. Up to 256 checks run at a time, and a result counts for 2 s.
	// An error refuses the client for good, with bad_token. Return a [game.Refuse] to choose the code and the text: after unavailable
	// the client tries again, as it does after a timeout or a panic.
	CheckToken func(ctx context.Context, token string) (Identity, error)
}

// Extension is a ready-made part of a server, such as the result of show.New. Only the server calls its methods.
type Extension interface{ cli.Extension }

// Identity is the holder of a token.
type Identity struct {
	Player string // 1 to 64 of A-Z a-z 0-9 _ . -
	Role   string // for game.Role; "": none; "*": all; "guest": only the events in game.Game.Guests

	// IssuedAt is when the token was made. After "gamed revoke" only later tokens are good; with the zero value none is.
	IssuedAt time.Time
}

// Command is a further command of a server, such as "mygame import FILE".
type Command struct {
	Name string
	Help string // one line
	// Run gets all arguments after the name, also flags. ctx ends with SIGINT or SIGTERM. An error is printed, and the exit code is 1.
	Run func(ctx context.Context, args []string) error
}

// Main runs the command line of a server with these games, and ends the process with the command's exit code.
// It handles SIGINT, SIGTERM and SIGHUP. A node's log becomes [slog.Default], unless main has set another.
//
// On Linux a node starts its own executable once more, as a crash reporter. That process may run the init functions of imported packages,
// but not main. The node calls [runtime/debug.SetCrashOutput], and limits stacks to 32 MiB unless main has set another limit.
func Main(games ...game.Game) { MainWith(Options{Games: games}) }

// MainWith is [Main] with options. It panics if one of the Commands has a name that is taken.
func MainWith(opt Options) { os.Exit(opt.toCLIProgram().Main(os.Args[1:])) }

func (o Options) toCLIProgram() cli.Program {
	p := cli.Program{Name: o.Name, Games: catalog.Of(o.Games...), Routes: o.Routes, Metrics: o.Metrics, Extend: o.addCommands}
	if o.CheckToken != nil {
		p.CheckToken = o.checkToken
	}
	for _, extension := range o.Extensions {
		extension.ExtendProgram(&p)
	}
	return p
}

func (o Options) addCommands(root *cobra.Command, e *cli.Env) {
	if len(o.Scenarios) > 0 {
		root.AddCommand(newLoadCommand(root.Name()+" load", o.Scenarios))
	}

	for _, c := range o.Commands {
		if taken, _, _ := root.Find([]string{c.Name}); taken != root {
			panic("gamed: there is a command " + c.Name + " already: choose another name")
		}
		root.AddCommand(&cobra.Command{Use: c.Name, Short: c.Help, DisableFlagParsing: true, RunE: e.Interruptible(c.Run)})
	}
}

// newLoadCommand returns the command load. It has flags, signals and exit codes of its own, which it shares with gamed-load.
func newLoadCommand(name string, scenarios []loadtest.Scenario) *cobra.Command {
	program := command.Program{Name: name, IsServer: true,
		Example: `  PROGRAM --players 2000 --fault '5s:kill n2; 10s:start n2'   # three nodes of this program; one dies and comes back
  PROGRAM --stages '30s:0-5000, 2m:5000' --html report.html   # up to 5,000 turns a second, and a page with charts
  PROGRAM --addr 10.0.0.1:7300 --max-p99 50ms                 # a cluster that is running; exit code 1 when it is slower
  PROGRAM --compose PROJECT --save-checks checks.jsonl        # the containers of docker compose up
  PROGRAM verify checks.jsonl --compose PROJECT               # later: is everything still there?`}
	for _, s := range scenarios {
		program.Scenarios = append(program.Scenarios, command.ScenarioOf(s))
	}

	return &cobra.Command{Use: "load", Short: "Play many players against a cluster, break its nodes, and check the outcome",
		GroupID: "write", DisableFlagParsing: true,
		RunE: func(_ *cobra.Command, args []string) error { return cli.ExitWith(program.Main(args)) }}
}

var errBadToken = errors.New("the token is not accepted")

// checkToken hides the text of a plain error from the client, because it may describe the program's own services.
func (o Options) checkToken(ctx context.Context, token string) (listener.Identity, protocol.Code, error) {
	identity, err := o.CheckToken(ctx, token)
	if err == nil {
		return listener.Identity{Player: identity.Player, Role: identity.Role, IssuedAt: identity.IssuedAt.Unix()}, protocol.CodeOK, nil
	}
	if refusal, ok := errors.AsType[*game.Refusal](err); ok && refusal.Code != protocol.CodeOK {
		return listener.Identity{}, refusal.Code, refusal
	}
	return listener.Identity{}, protocol.CodeBadToken, errBadToken
}

// Node is a gamed node inside this process. A process may have several. Its methods may be called from any goroutine.
type Node struct{ server *node.Node }

// Addrs are a node's name and the addresses that it listens on, each as HOST:PORT.
type Addrs struct{ Node, Players, Mesh, Gossip, Admin string }

// New creates a node and binds its ports. Call Run afterwards, which also closes them. flags are those of "gamed serve", for example
// "--listen=127.0.0.1:0" for a free port. New reads no settings from the environment, and handles no signals. The node logs to
// [slog.Default]. It has no crash reporter, so a stack overflow in a game can take down several nodes; prefer [Main] for servers.
//
// The error names a wrong flag, a port that is in use, or a mistake in the options. Nothing is left open then.
func New(opt Options, flags ...string) (*Node, error) {
	program := opt.toCLIProgram()
	settings, err := program.ParseFlags(flags)
	if err != nil {
		return nil, err
	}
	server, err := node.New(program.NodeOptions(settings, slog.Default()))
	if err != nil {
		return nil, err
	}
	return &Node{server}, nil
}

// Run serves until ctx ends. Then it moves the players to other nodes, within --drain-timeout. The error says why the node failed, or
// what it could not move. Call Run once.
func (n *Node) Run(ctx context.Context) error { return n.server.Run(ctx) }

// Addrs returns the addresses, with the ports that were chosen.
func (n *Node) Addrs() Addrs { return Addrs(n.server.Addrs()) }

// WaitReady blocks until the running node takes players. If ctx ends first, the error says what is missing.
func (n *Node) WaitReady(ctx context.Context) error {
	for {
		isReady, reasons := n.server.Ready()
		if isReady {
			return nil
		}
		if !wait.Sleep(ctx, 10*time.Millisecond) {
			return fmt.Errorf("the node is not ready (%s): %w", strings.Join(reasons, "; "), ctx.Err())
		}
	}
}
