// Package gamed is a live-game server with built-in clustering. A server with your own games needs a one-line main:
//
//	func main() { gamed.Main(buttons) }
//
// That server has the flags and admin commands of the stock binary, but none of its games. [MainWith] extends it. [New] starts a node
// inside a program or a test. Package game explains how to write a game.
package gamed

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"strings"
	"time"
	_ "time/tzdata" // the image has no zone files, and time.LoadLocation must work there as in a game's tests

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"

	"gamed/game"
	"gamed/internal/base/wait"
	"gamed/internal/cli"
	"gamed/internal/cli/catalog"
	"gamed/internal/listener"
	"gamed/internal/node"
	"gamed/protocol"
)

// Options configure a server. Only Games is required.
type Options struct {
	// Games are the games that the server can run, each with a unique name. The --games flag selects among them.
	Games []game.Game

	// Name is the program's name in help and error messages. The default is "gamed". The node's name is set separately, with --node.
	Name string

	// Version is the program's version, which the version command prints and nodes report to each other. The default is the version of the
	// main module, or else gamed's release. Nodes report it after that release, as in "0.4.0 (build 1.7.2)".
	Version string

	// Extensions add games, routes and commands. show.New adds quiz shows, and loadcmd.New adds a load test of your games.
	Extensions []Extension

	// Commands are additional subcommands for [MainWith].
	Commands []Command

	// Routes are served on the player port, without authentication. The keys are [http.ServeMux] patterns. A request is limited to 64 KiB,
	// and its response times out after 30 s.
	Routes map[string]http.Handler

	// Metrics are added to /metrics on the admin port.
	Metrics []prometheus.Collector

	// CheckToken authenticates players. If it is set, every client needs a token. With --auth jwt, it is called for the tokens that gamed
	// does not accept itself.
	//
	// It may call another service, and must return when ctx times out after 3 s. Up to 256 checks run concurrently, and results are cached
	// for 2 s. An error rejects the client permanently, with bad_token. Use [game.Refuse] to choose the code and message. The client
	// retries after unavailable, a timeout or a panic.
	CheckToken func(ctx context.Context, token string) (Identity, error)
}

// Extension is a ready-made server component, such as the result of show.New. Only the server calls its methods.
type Extension interface{ cli.Extension }

// Identity is the holder of a token.
type Identity struct {
	Player string // 1 to 64 of A-Z a-z 0-9 _ . -
	Role   string // for game.Role; "": none; "*": all; "guest": only the events in game.Game.Guests

	// IssuedAt is when the token was issued. After "gamed player revoke", only tokens issued later are valid, and the zero value is rejected.
	IssuedAt time.Time
	// ExpiresAt is when the token expires. 30 s later it can neither log in nor call, except that a player without a role may finish a game
	// in progress. It does not apply to the role guest. The zero value means never.
	ExpiresAt time.Time
}

// Command is an additional subcommand of a server, such as "mygame import FILE".
type Command struct {
	Name string
	Help string // one line
	// Run receives all arguments after the name, including flags. ctx is cancelled on SIGINT or SIGTERM. If Run returns an error, the
	// program prints it and exits with code 1.
	Run func(ctx context.Context, args []string) error
}

// Main runs the command line of a server with these games, and exits with the command's exit code. It handles SIGINT, SIGTERM and SIGHUP.
// The node's logger becomes [slog.Default], unless main has set another.
//
// On Linux a node starts a second instance of its executable as a crash reporter. That process may run the init functions of imported
// packages, but not main. The node calls [runtime/debug.SetCrashOutput], and limits stacks to 32 MiB unless main has set another limit.
func Main(games ...game.Game) { MainWith(Options{Games: games}) }

// MainWith is [Main] with options. It panics if the name of one of the Commands is already in use.
func MainWith(opt Options) { os.Exit(opt.toCLIProgram().Main(os.Args[1:])) }

func (o Options) toCLIProgram() cli.Program {
	p := cli.Program{Name: o.Name, Version: o.Version, Games: catalog.Of(o.Games...), Routes: o.Routes, Metrics: o.Metrics,
		Extend: o.addCommands}
	if o.CheckToken != nil {
		p.CheckToken = o.checkToken
	}
	for _, extension := range o.Extensions {
		extension.ExtendProgram(&p)
	}
	return p
}

func (o Options) addCommands(root *cobra.Command, e *cli.Env) {
	for _, c := range o.Commands {
		if taken, _, _ := root.Find([]string{c.Name}); taken != root {
			panic("gamed: there is a command " + c.Name + " already: choose another name")
		}
		root.AddCommand(&cobra.Command{Use: c.Name, Short: c.Help, DisableFlagParsing: true, RunE: e.Interruptible(c.Run)})
	}
}

var errBadToken = errors.New("the token is not accepted")

// checkToken hides the text of a plain error from the client, because it may describe the program's own services.
func (o Options) checkToken(ctx context.Context, token string) (listener.Identity, protocol.Code, error) {
	identity, err := o.CheckToken(ctx, token)
	if err == nil {
		return listener.Identity{Player: identity.Player, Role: identity.Role, IssuedAt: identity.IssuedAt.Unix(),
			ExpiresAt: max(identity.ExpiresAt.Unix(), 0)}, protocol.CodeOK, nil
	}
	if refusal, ok := errors.AsType[*game.Refusal](err); ok && refusal.Code != protocol.CodeOK {
		return listener.Identity{}, cmp.Or(refusal.Code, protocol.CodeBadToken), refusal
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
// New fails if a flag or option is invalid, or a port is in use. It leaves nothing open in that case.
func New(opt Options, flags ...string) (*Node, error) {
	program := opt.toCLIProgram()
	settings, err := program.ParseFlags(flags)
	if err != nil {
		return nil, err
	}
	server, err := node.New(program.NodeOptions(settings, slog.Default()))
	if err != nil {
		return nil, settings.RedactError(err)
	}
	return &Node{server}, nil
}

// Run serves until ctx is cancelled, then drains the node: it moves the players to other nodes within --drain-timeout. The error reports
// why the node failed, or what it could not move. Call Run only once.
func (n *Node) Run(ctx context.Context) error { return n.server.Run(ctx) }

// Addrs returns the addresses, with the ports that were chosen.
func (n *Node) Addrs() Addrs { return Addrs(n.server.Addrs()) }

// WaitReady blocks until the running node accepts players. If ctx is done first, the error reports why the node is not ready.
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
