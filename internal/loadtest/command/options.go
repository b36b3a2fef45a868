package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"slices"
	"time"

	"github.com/spf13/pflag"

	"gamed/internal/base/address"
	"gamed/internal/base/logging"
	"gamed/internal/loadtest/check"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/loadtest/cluster/netlab"
	"gamed/internal/loadtest/crowd"
	"gamed/internal/loadtest/report"
	"gamed/internal/loadtest/report/measure"
)

// defaultLength is the length of a test whose scenario names no stages.
const defaultLength = 20 * time.Second

// options are the flags that all scenarios have.
type options struct {
	program        Program
	scenario       Scenario
	stdout, stderr io.Writer

	players int
	stages  string
	think   time.Duration
	payload int
	seed    uint64

	faults     string
	nodes      nodeOptions
	access     accessOptions
	fleet      generatorFleet
	limits     report.Limits
	html       string
	checksFile string
	json       bool
	verbose    bool
}

func (o *options) registerFlags(f *pflag.FlagSet) {
	f.IntVar(&o.players, "players", o.scenario.Players, "how many players")
	if !o.scenario.HasOwnSchedule {
		help := "turns per second of all players together, as `DURATION:RATE` or DURATION:FROM-TO, separated by commas"
		if o.scenario.Stages == "" {
			help += " (default: 20 s, one turn a second for each player)"
		}
		f.StringVar(&o.stages, "stages", o.scenario.Stages, help)
		f.DurationVar(&o.think, "think", 0,
			"mean `TIME` between two turns of a player; it replaces the rates of --stages, whose length stays")
	}

	if o.program.HasPayloadFlag {
		f.IntVar(&o.payload, "payload", 0, "`BYTES` in each call, where the game allows it")
	}
	f.Uint64Var(&o.seed, "seed", 0, "random seed, to repeat an earlier run (default: a new one each time)")
	f.StringVar(&o.faults, "fault", "", "inject these faults, as `TIME:ACTION; …`: kill n2, start n2, drain n2, stop n2 8s, "+
		"stop n2 (never resumes), split n1|n2,n3, heal")
	o.fleet.args = generatorArgs
	o.nodes.registerFlags(f)
	o.access.registerFlags(f)
	o.fleet.registerFlags(f)

	defaultErrors := "0%"
	if o.scenario.ToleratesErrors {
		defaultErrors = "any"
		o.limits.Errors = -1
	}
	f.DurationVar(&o.limits.P99, "max-p99", 0, "fail when the p99 latency of calls, failed ones too, exceeds this `TIME` or has no samples")
	f.Func("max-errors", "fail when more than this `PERCENTAGE` of the calls fails (default "+defaultErrors+")", o.limits.SetErrors)
	f.Int64Var(&o.limits.Lost, "max-lost", 0, "how many losses are tolerated")
	f.StringVar(&o.html, "html", "", "write a page with charts to this `FILE`")
	f.StringVar(&o.checksFile, "save-checks", "", "write what the scenario has verified to this `FILE`, for the command verify")
	f.BoolVar(&o.json, "json", false, "print the report as JSON")
	f.BoolVarP(&o.verbose, "verbose", "v", false, "log every connection of every player")
}

// buildSite returns what the flags say about players, load and faults. It starts nothing.
func (o *options) buildSite() (site crowd.Site, err error) {
	if o.players < 1 || o.think < 0 || o.payload < 0 || o.access.roundTrip < 0 {
		return site, errors.New("want at least 1 for --players, and no negative --think, --round-trip or --payload")
	}

	if o.limits.P99 < 0 {
		return site, fmt.Errorf("--max-p99 %v: want a positive time", o.limits.P99)
	}

	level := slog.LevelWarn
	if o.verbose {
		level = slog.LevelDebug
	}

	var stages measure.Stages
	switch {
	case o.scenario.HasOwnSchedule:
	case o.stages == "":
		stages = measure.Stages{{For: defaultLength, From: float64(o.players), To: float64(o.players)}}
	default:
		if stages, err = measure.ParseStages(o.stages); err != nil {
			return site, fmt.Errorf("--stages: %w", err)
		}
	}

	if o.think > 0 {
		rate := float64(o.players) / o.think.Seconds()
		stages = measure.Stages{{For: stages.Length(), From: rate, To: rate}}
	}

	site = crowd.Site{Players: o.players, Seed: o.seed, Load: crowd.Load{Stages: stages, Payload: o.payload},
		Logger: slog.New(slog.NewTextHandler(o.stderr, &slog.HandlerOptions{Level: level}))}
	if o.faults != "" {
		if site.Faults, err = cluster.ParseFaults(o.faults); err != nil {
			return site, fmt.Errorf("--fault: %w", err)
		}
	}

	err = o.access.applyToLoad(&site.Load, o.players)
	if o.nodes.compose != "" && site.Load.TLS != nil {
		acceptAnyName(site.Load.TLS)
	}
	return site, err
}

// playScenario plays the scenario, in this process or in as many as it needs.
func (o *options) playScenario(ctx context.Context, site crowd.Site, commandLine []string) (*report.Report, error) {
	display := &progressPrinter{out: o.stderr, isEnabled: logging.IsTerminal(o.stderr), seconds: int(site.Load.Stages.Length().Seconds())}
	if n := o.fleet.generatorsNeeded(o.players); n > 0 {
		defer o.fleet.close()
		if err := o.fleet.startGenerators(ctx, n, o.nodes.lab); err != nil {
			return nil, err
		}
		return crowd.Lead(ctx, site, o.fleet.conns, commandLine, display.printSecond)
	}

	site.Load.Meter = measure.NewMeter(display.printSecond)
	if site.Faults != nil {
		site.Faults.OnFault = site.Load.Meter.RecordFault
	}
	return o.scenario.Play(ctx, site)
}

// playAndReport plays the scenario and writes the reports. commandLine is for the generators.
func (o *options) playAndReport(ctx context.Context, commandLine []string, stop <-chan struct{}) (err error) {
	if o.access.isSecure {
		dir, err := os.MkdirTemp("", "gamed-load")
		if err != nil {
			return fmt.Errorf("--secure: %w", err)
		}
		defer os.RemoveAll(dir)

		nodeArgs, secretArgs, err := o.access.createSecrets(dir)
		if err != nil {
			return fmt.Errorf("--secure: %w", err)
		}
		o.nodes.args = append(nodeArgs, o.nodes.args...)
		commandLine = slices.Concat(commandLine, secretArgs)
	}

	site, err := o.buildSite()
	if err != nil {
		return err
	}

	site.Load.Stop = stop
	defer func() { err = errors.Join(err, o.nodes.close()) }()

	if err := o.nodes.findOrStartNodes(ctx, &site); err != nil {
		return o.reportError(err)
	}

	if o.scenario.Prepare != nil {
		if err := o.scenario.Prepare(ctx, &site); err != nil {
			return o.reportError(err)
		}
	}

	r, err := o.playScenario(ctx, site, commandLine)
	if err == nil && o.scenario.Done != nil {
		err = o.scenario.Done(r)
	}
	if err != nil {
		return o.reportError(err)
	}

	r.Scenario = o.scenario.Name
	r.CheckLimits(o.limits)
	if err := o.writeReport(r); err != nil {
		return err
	}

	if o.checksFile != "" {
		err = saveExpectations(o.checksFile, r.Expectations)
	}

	switch {
	case err != nil && r.OK:
		return fmt.Errorf("--save-checks: %w", err)
	case r.Interrupted:
		return errInterrupted
	case !r.OK:
		return errBroken
	}
	return nil
}

// reportError writes the report of a test that could not run, and returns err. Otherwise the page of an earlier run would still say PASSED.
func (o *options) reportError(err error) error {
	r := &report.Report{Version: report.Version, Scenario: o.scenario.Name, Error: err.Error(), Violations: []check.Violation{}}
	return errors.Join(err, o.writeReport(r))
}

// writeReport writes the report: text for people, or JSON for programs and the text beside it.
func (o *options) writeReport(r *report.Report) error {
	if o.html != "" {
		if err := r.WritePageFile(o.html); err != nil {
			return fmt.Errorf("--html: %w", err)
		}
	}
	if !o.json {
		return r.WriteText(o.stdout)
	}
	return errors.Join(r.WriteText(o.stderr), r.WriteJSON(o.stdout))
}

// nodeOptions say which nodes to play on.
type nodeOptions struct {
	addrs, args    []string
	binary, logDir string
	compose, demo  string
	count          int

	target cluster.Target // nil: only addresses are known
	lab    *netlab.Lab
}

func (o *nodeOptions) registerFlags(f *pflag.FlagSet) {
	f.StringSliceVar(&o.addrs, "addr", nil, "players' `HOST:PORT` of nodes that are running; default: start some on free ports of loopback")
	f.StringVar(&o.compose, "compose", "", "play on the containers of this compose `PROJECT`, which is named after its directory")
	f.StringVar(&o.demo, "demo", "", "play on the gamed demo that has its quiz page at this `URL`")
	f.StringVar(&o.binary, "gamed", "", "start nodes from this `FILE` (default: this program)")
	f.IntVar(&o.count, "nodes", 3, "how many nodes to start; they are named n1, n2, …")
	f.StringArrayVar(&o.args, "node-arg", nil, "extra `FLAG` for each node, such as --data-dir=data/{node}; repeat for more")
	f.StringVar(&o.logDir, "log-dir", "", "keep the nodes' logs in this `FOLDER`")
}

// findOrStartNodes finds or starts the nodes to test, and stores in site how to reach them. Call o.close afterwards, also after an error.
func (o *nodeOptions) findOrStartNodes(ctx context.Context, site *crowd.Site) error {
	if err := address.Check(o.addrs, site.Load.TLS != nil); err != nil {
		return fmt.Errorf("--addr: %w", err)
	}

	switch {
	case len(o.addrs) > 0 && site.Faults != nil:
		return errors.New("--fault: cannot inject faults through --addr; use --compose, --demo, or nodes that the tool " +
			"has started itself")
	case len(o.addrs) > 0:
		site.Addrs = site.Load.UniformAddrs(o.addrs)
	case o.compose != "":
		c, err := cluster.FindCompose(ctx, o.compose)
		if err != nil {
			return err
		}
		o.target = c
		site.Addrs = c.Addrs
		site.NodeCount = len(c.Names())
	case o.demo != "" && site.Faults != nil && site.Faults.Has("stop"):
		return errors.New("--fault: the nodes of a demo share one process, so none can be stopped alone; use split")
	case o.demo != "":
		d, err := cluster.FindDemo(ctx, o.demo)
		if err != nil {
			return err
		}
		o.target = d
		site.Addrs = d.Addrs
	default:
		nodes, err := o.startLocalNodes(ctx, site.Logger, site.Faults)
		if err != nil {
			return err
		}
		o.target = nodes
		site.Nodes = nodes
	}

	if site.Faults == nil {
		return nil
	}

	site.Faults.Nodes = o.target
	return site.Faults.ResolveNodeNames(o.target.Names())
}

// maxNodes protects the machine from a typo.
const maxNodes = 26

// startLocalNodes starts nodes on this machine. If the faults include a network partition, the nodes run in a network of their own.
func (o *nodeOptions) startLocalNodes(ctx context.Context, log *slog.Logger, faults *cluster.Faults) (nodes *cluster.Nodes, err error) {
	if o.count < 1 || o.count > maxNodes {
		return nil, fmt.Errorf("--nodes %d: want 1 to %d", o.count, maxNodes)
	}

	var names []string
	for i := range o.count {
		names = append(names, fmt.Sprint("n", i+1))
	}

	binary := o.binary
	if binary == "" {
		if binary, err = os.Executable(); err != nil {
			return nil, fmt.Errorf("find this program: %w; name it with --gamed", err)
		}
	}

	nodesOptions := cluster.NodesOptions{Binary: binary, Names: names, Args: o.args, LogDir: o.logDir, Logger: log}
	if faults != nil && faults.Has("split") {
		if err := netlab.Check(); err != nil {
			return nil, fmt.Errorf("--fault: a split needs a network of its own (Linux network namespaces): %w", err)
		}
		if o.lab, err = netlab.New(ctx, names...); err != nil {
			return nil, err
		}
		nodesOptions.Lab = o.lab
	}
	return cluster.StartNodes(ctx, nodesOptions)
}

// close stops the nodes that the tool started, and reverts the faults on other nodes.
func (o *nodeOptions) close() (err error) {
	if o.target != nil {
		err = o.target.Close()
	}
	if o.lab != nil {
		_ = o.lab.Close() // the next lab removes what is left
	}
	return err
}
