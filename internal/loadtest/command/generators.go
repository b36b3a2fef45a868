package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"gamed/internal/loadtest/cluster/netlab"
	"gamed/internal/loadtest/crowd"
	"gamed/internal/loadtest/report"
)

// generatorFleet starts the processes that share a load that is too large for one process.
type generatorFleet struct {
	count   int
	agents  []string
	keyFile string
	args    []string // the arguments that make this executable run as a generator

	conns    []net.Conn
	children []*exec.Cmd
}

func (f *generatorFleet) registerFlags(set *pflag.FlagSet) {
	set.IntVar(&f.count, "generators", 0, "how many processes share the players (default: as many as the limit of open files requires)")
	set.StringSliceVar(&f.agents, "agents", nil, "run the generators on the machines where the command agent listens at these `HOST:PORT`s")
	set.StringVar(&f.keyFile, "agent-key-file", "", "`FILE` with the secret that the agents require")
}

// generatorsNeeded returns the number of generators. 0 means that this process plays alone.
func (f *generatorFleet) generatorsNeeded(players int) int {
	n := f.count
	if n <= 0 {
		playersPerProcess := int(min(openFileLimit(), 20_000)) * 3 / 4 // the rest is for reconnects and for members who do not read
		machines := max(len(f.agents), 1)
		n = (players + playersPerProcess*machines - 1) / (playersPerProcess * machines) * machines
	}

	n = min(n, players)
	if n == 1 && len(f.agents) == 0 {
		return 0
	}
	return n
}

// startGenerators starts n generators. lab is the nodes' network, or nil. Call close, also after an error.
func (f *generatorFleet) startGenerators(ctx context.Context, n int, lab *netlab.Lab) error {
	key, err := readAgentKey(f.keyFile)
	for i := 0; i < n && err == nil; i++ {
		var conn net.Conn
		if len(f.agents) > 0 {
			conn, err = dialAgent(ctx, f.agents[i%len(f.agents)], key)
		} else {
			conn, err = f.startLocalGenerator(lab)
		}
		if err == nil {
			f.conns = append(f.conns, conn)
		}
	}
	return err
}

func (f *generatorFleet) startLocalGenerator(lab *netlab.Lab) (net.Conn, error) {
	ours, theirs, err := newSocketPair()
	if err != nil {
		return nil, fmt.Errorf("start a generator: %w", err)
	}
	defer ours.Close()

	child, err := startGenerator(f.args, theirs, lab)
	if err != nil {
		return nil, err
	}

	f.children = append(f.children, child)
	return net.FileConn(ours)
}

// startGenerator starts this program again as a load generator. Its standard input is leader, the connection to the coordinating process.
// startGenerator closes that file.
func startGenerator(args []string, leader *os.File, lab *netlab.Lab) (*exec.Cmd, error) {
	defer leader.Close()

	self, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("start a generator: %w", err)
	}

	cmd := exec.Command(self, args...)
	if lab != nil {
		cmd = lab.Command(netlab.Outside, self, args...)
	}

	cmd.Stdin = leader
	cmd.Stderr = os.Stderr
	cmd.Env = append([]string{"GOGC=200"}, os.Environ()...)
	leaveProcessGroup(cmd) // Ctrl-C is for the leader, which then collects the results

	if err := cmd.Start(); err != nil {
		return nil, fmt.Errorf("start a generator: %w", err)
	}
	return cmd, nil
}

func (f *generatorFleet) close() {
	for _, conn := range f.conns {
		conn.Close()
	}
	for _, child := range f.children {
		_ = child.Process.Kill() // can fail only when the process has exited
		_ = child.Wait()         // crowd.Lead has already reported any failure
	}
}

// newGeneratorCommand returns the command that a generator's process runs. It parses the command line of the coordinating process, so
// scenarios need no code to pass their settings to generators.
func (p Program) newGeneratorCommand(stderr io.Writer) *cobra.Command {
	return &cobra.Command{Use: "generator", Hidden: true, Args: cobra.NoArgs, RunE: func(cmd *cobra.Command, _ []string) error {
		conn, err := net.FileConn(os.Stdin)
		if err != nil {
			return fmt.Errorf("generators can be started only by a load test: %w", err)
		}

		return crowd.Follow(cmd.Context(), conn, func(ctx context.Context, g *crowd.Generator) (r *report.Report, err error) {
			root := p.newRootCommand(g.Args, io.Discard, stderr, func(ctx context.Context, o *options) error {
				site, err := o.buildSite()
				if err == nil {
					g.Share(&site)
					r, err = o.scenario.Play(ctx, site)
				}
				return err
			})
			if err = root.ExecuteContext(ctx); err == nil && r == nil {
				err = errors.New("the job names no scenario")
			}
			return r, err
		})
	}}
}
