// Package cli is the command line of gamed: it parses the arguments and runs the command. The operators' commands are in
// playercmd, roomcmd, nodecmd and clustercmd, and what all commands share is in cmdkit.
//
// Results go to standard output, everything else to standard error. The exit codes are:
//   - 0: success.
//   - 1: the command found a problem, or did not find what it looked for.
//   - 2: a usage error, such as an unknown option or a port that is in use. One line on standard error says what to do.
//   - 3: the node cannot be reached.
package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/signal"
	"reflect"
	"regexp"
	"runtime/debug"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"gamed/internal/admin"
	"gamed/internal/cli/clustercmd"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/cli/nodecmd"
	"gamed/internal/cli/playercmd"
	"gamed/internal/cli/roomcmd"
	"gamed/internal/config"
	"gamed/internal/node"
	"gamed/internal/part"
	"gamed/protocol/payload"
)

// Program is one server: its games, and what its author adds to gamed. Package gamed explains the fields.
type Program struct {
	PublicGames []string // the games that gamed init enables beyond loopback; nil: all

	Name       string // "": gamed
	Version    string // "": that of the main module
	Games      []part.Game
	Routes     map[string]http.Handler
	Metrics    []prometheus.Collector
	CheckToken node.TokenCheck
	Extend     func(root *cobra.Command, e *Env) // adds commands; may be nil

	NodeRoutes func(*node.Node) map[string]http.Handler // returns further routes, whose handlers need the node; may be nil
	PushTexts  map[string]func(*payload.Fields) string  // by event; see DescribePush
}

// Extension is a package that adds games, routes and commands to a program.
type Extension interface {
	ExtendProgram(p *Program)
}

// Main runs the command line and returns the exit code. args does not contain the program's name. Main handles SIGINT, SIGTERM and
// SIGHUP. Call it only once.
func (p Program) Main(args []string) int {
	signals := make(chan os.Signal, 4)
	signal.Notify(signals, syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP)
	defer signal.Stop(signals)
	return Run(args, &Env{Program: p,
		Stdin: os.Stdin, Stdout: os.Stdout, Stderr: os.Stderr, Environ: os.Environ(),
		Signals:     signals,
		ownsProcess: true})
}

// Env is a command's process environment. Tests replace it.
type Env struct {
	Program
	cmdkit.Process
	Signals <-chan os.Signal

	newServer   func(node.Options) (Server, error) // nil: a real node
	ownsProcess bool                               // false in tests, which run many commands in one process
	atExit      func()                             // writes buffered output
	settings    config.Config                      // what loadConfig has read
}

// redact hides the passwords that a command was given, in its arguments, its environment or its configuration file.
func (e *Env) redact(err error, args []string) string {
	variables := slices.DeleteFunc(slices.Clone(e.Environ), func(v string) bool { return !strings.HasPrefix(v, "GAMED_") })
	return e.settings.RedactError(err, slices.Concat(args, variables)...).Error()
}

func (e *Env) programName() string { return cmp.Or(e.Name, "gamed") }

// awaitInterrupt returns with the first SIGINT or SIGTERM, or when ctx is done.
func (e *Env) awaitInterrupt(ctx context.Context) {
	for {
		select {
		case s := <-e.Signals:
			if s != syscall.SIGHUP {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}

// Run executes a command and returns its exit code. Tests call it with their own env. The first SIGINT or SIGTERM cancels the context of
// every command but serve, with the cause ErrInterrupted.
func Run(args []string, e *Env) int {
	e.atExit = func() {}
	defer func() { e.atExit() }()

	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)

	root := NewRoot(e)
	root.PersistentPreRun = func(cmd *cobra.Command, _ []string) {
		if cmd != root && cmd.Name() != "serve" { // serve reads the signals itself: SIGHUP and a second SIGTERM matter there
			go func() { e.awaitInterrupt(ctx); cancel(cmdkit.ErrInterrupted) }()
		}
	}

	root.SetArgs(expandAlias(root, JoinWatchArg(args)))
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return cmdkit.ExitOK
	}

	ex, ok := errors.AsType[*cmdkit.ExitError](err)
	if !ok { // cobra could not parse the arguments
		ex = &cmdkit.ExitError{Code: cmdkit.ExitUsage, Err: fmt.Errorf("%w; see %s --help", err, cmd.CommandPath())}
	}
	if ex.Err != nil {
		fmt.Fprintln(e.Stderr, e.programName()+": "+cmdkit.Printable(strings.Join(strings.Fields(e.redact(ex.Err, args)), " ")))
	}
	return ex.Code
}

// JoinWatchArg changes "--watch 1s" to "--watch=1s". The flag also works without a value, so cobra would take 1s for an argument.
func JoinWatchArg(args []string) []string {
	var out []string
	for i := 0; i < len(args); i++ {
		if i+1 < len(args) && (args[i] == "--watch" || args[i] == "-w") {
			if _, err := time.ParseDuration(args[i+1]); err == nil {
				out = append(out, "--watch="+args[i+1])
				i++
				continue
			}
		}
		out = append(out, args[i])
	}
	return out
}

// NewRoot returns the tree of all commands.
func NewRoot(e *Env) *cobra.Command {
	p := &e.Process
	serve := newServe(e)
	root := &cobra.Command{
		Use:           e.programName(),
		Short:         "A live-game server that is a cluster out of the box",
		Long:          "A live-game server that is a cluster out of the box. Without a command, it runs a node.",
		Args:          cmdkit.RejectUnknownCommand,
		RunE:          serve.RunE,
		SilenceUsage:  true,
		SilenceErrors: true,
	}

	addConfigFlags(root)
	root.Version = e.version()
	root.SetVersionTemplate(e.versionLine() + "\n")
	root.SetIn(e.Stdin)
	root.SetOut(e.Stdout)
	root.SetErr(e.Stderr)
	root.SetFlagErrorFunc(withFlagSuggestion)
	root.SetUsageTemplate(usageTemplate)

	root.CompletionOptions.HiddenDefaultCmd = true // the last line of the help names it
	root.SetHelpCommandGroupID("operate")          // unlisted, but without a group it would add an empty heading
	root.AddGroup(&cobra.Group{ID: "play", Title: "Run and play:"}, &cobra.Group{ID: "write", Title: "Write a game:"},
		&cobra.Group{ID: "setup", Title: "Set up and back up:"}, &cobra.Group{ID: "operate", Title: "Operate:"})
	addToGroup(root, "play", serve, newPlay(e))
	addToGroup(root, "write", newNew(e), newUpdate(e), newDev(e), newTypes(e))
	addToGroup(root, "setup", newInit(e), newToken(e), newCerts(e), newBackup(e), newRestore(e), newStore(e))
	addToGroup(root, "operate", clustercmd.NewCheck(p), playercmd.New(p), roomcmd.New(p), nodecmd.New(p), clustercmd.New(p), newVersion(e))
	cmdkit.Find(root, "room").AddCommand(newBridge(e))
	cmdkit.Find(root, "node").AddCommand(newConfig(e))
	cmdkit.AddOperations(root, p, admin.Specs())

	if e.Extend != nil {
		e.Extend(root, e)
	}

	cmdkit.AcceptDays(root)
	addAliases(root)
	renameExamples(root, e.programName())
	return root
}

var programInExample = regexp.MustCompile(`( )gamed( |\n|$)`)

// renameExamples makes the examples in the help fit a program with another name.
func renameExamples(cmd *cobra.Command, name string) {
	cmd.Example = programInExample.ReplaceAllString(cmd.Example, "${1}"+name+"${2}")
	for _, sub := range cmd.Commands() {
		renameExamples(sub, name)
	}
}

func addToGroup(root *cobra.Command, id string, cmds ...*cobra.Command) {
	for _, c := range cmds {
		c.GroupID = id
		root.AddCommand(c)
	}
}

// withFlagSuggestion adds a suggestion to the error about an unknown flag.
func withFlagSuggestion(cmd *cobra.Command, err error) error {
	hint := ""
	if name, ok := strings.CutPrefix(err.Error(), "unknown flag: --"); ok {
		var names []string
		cmd.Flags().VisitAll(func(f *pflag.Flag) { names = append(names, f.Name) })
		if s := config.Suggest(name, names); s != "" {
			hint = "; did you mean --" + s + "?"
		}
	}
	return cmdkit.UsageError(fmt.Errorf("%w%s (see %s --help)", err, hint, cmd.CommandPath()))
}

// version returns the version of this program.
func (p Program) version() string {
	if p.Version != "" {
		return p.Version
	}
	if info, ok := debug.ReadBuildInfo(); ok && info.Main.Version != "" && info.Main.Version != "(devel)" {
		return info.Main.Version
	}
	return Release
}

// libraryVersion returns the version of gamed that a studio's go.mod requires. It is "" in the stock binary.
func libraryVersion() string {
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return ""
	}

	for _, dependency := range info.Deps {
		if dependency.Path+"/internal/cli" == reflect.TypeFor[Env]().PkgPath() {
			return dependency.Version
		}
	}
	return ""
}

// usageTemplate is cobra's template with one change: `gamed --help` lists the commands, and says where to find the flags instead of
// listing forty of them.
const usageTemplate = `Usage:
  {{.UseLine}}{{if .HasAvailableSubCommands}}
  {{.CommandPath}} COMMAND{{end}}
{{if .HasExample}}
Examples:
{{.Example}}
{{end}}{{if .HasAvailableSubCommands}}{{$cmds := .Commands}}{{range $group := .Groups}}
{{.Title}}{{range $cmds}}{{if (and (eq .GroupID $group.ID) .IsAvailableCommand)}}
  {{rpad .Name .NamePadding}} {{.Short}}{{end}}{{end}}
{{end}}{{if not .AllChildCommandsHaveGroup}}
{{if .HasParent}}Commands:{{else}}More:{{end}}{{range $cmds}}{{if (and (eq .GroupID "") .IsAvailableCommand)}}
  {{rpad .Name .NamePadding}} {{.Short}}{{end}}{{end}}
{{end}}{{end}}{{if .HasParent}}{{formatFlags .LocalFlags}}{{else}}
More help: {{.Name}} COMMAND --help. Shell completion: {{.Name}} completion --help.
{{end}}`
