package demo

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"gamed/client"
	"gamed/games/quizzes"
	"gamed/internal/admin"
	"gamed/internal/base/blackhole"
	"gamed/internal/base/wait"
	"gamed/internal/cli"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/config"
	"gamed/internal/node"
	"gamed/internal/show/autohost"
)

// showTopic returns the room in which the bots play. If islands take part in the show, the topic must be that of a show with branches.
func (d *demo) showTopic() string {
	if d.opt.islands > 0 {
		return "trivia:demo..2"
	}
	return "trivia:demo"
}

// showName returns the show's topic without the game's name, as the web pages expect it.
func (d *demo) showName() string { return strings.TrimPrefix(d.showTopic(), "trivia:") }

func newDemo(e *cli.Env) *cobra.Command {
	opt := demoOptions{}
	cmd := &cobra.Command{
		Use:   "demo",
		Short: "Run a demo cluster: nodes, bots and a quiz in one process",
		Long: `Starts nodes in one process on free ports of this machine, bots that play a quiz show after show through all of them, and a
prompt to disturb them: unplug 2, kill 2, split 1|23, heal, add, drain 2, status, quit. Each node has its console.

Play along in your browser, at the address that the demo prints. The page has a button that pulls the plug of the node you are on:
it falls silent, and starts again after 10 s. In a terminal you play with: gamed play --addr ADDRESS --as you --join trivia:demo.

With --islands these nodes are the hub of one show over several clusters, each with its own bots. "cut 2" cuts one off.
The topic is then the one that the demo prints.

Commands are read from standard input even if it is not a terminal. At the end of input the demo finishes the running show and quits, so
"gamed demo < /dev/null" shows one show.`,
		Example: `  gamed demo
  (sleep 5; echo kill 2; sleep 5; echo status) | gamed demo --nodes 5`,
		Args: cobra.NoArgs,
	}

	cmd.Flags().IntVar(&opt.nodes, "nodes", 3, "how many nodes to begin with")
	cmd.Flags().IntVar(&opt.islands, "islands", 0, "how many more clusters play in the same show")
	cmd.Flags().IntVar(&opt.bots, "bots", 24, "how many bots play")
	cmd.Flags().IntVar(&opt.questions, "questions", 5, "questions a show")
	cmd.Flags().DurationVar(&opt.answerTime, "seconds", 8*time.Second, "time to answer a question")
	cmd.Flags().DurationVar(&opt.pause, "pause", 3*time.Second, "pause after each result")
	cmd.Flags().StringVar(&opt.logLevel, "log-level", "off", "log of the nodes, on standard error: off, debug, info, warn or error")

	cmd.RunE = e.Interruptible(func(ctx context.Context, _ []string) error {
		if err := opt.validate(); err != nil {
			return cmdkit.UsageError(err)
		}
		return newDemoRun(e, opt).run(ctx)
	})
	return cmd
}

type demoOptions struct {
	nodes, islands, bots, questions int
	answerTime, pause               time.Duration
	logLevel                        string
}

func (o demoOptions) validate() error {
	for _, n := range []struct {
		flag     string
		value    int
		min, max int
	}{{"nodes", o.nodes, 1, 20}, {"islands", o.islands, 0, 9}, {"bots", o.bots, 0, 1000}, {"questions", o.questions, 1, 100}} {
		if n.value < n.min || n.value > n.max {
			return fmt.Errorf("--%s %d: want %d to %d", n.flag, n.value, n.min, n.max)
		}
	}

	if o.answerTime < 500*time.Millisecond || o.answerTime > 2*time.Minute {
		return fmt.Errorf("--seconds %v: want 500ms to 2m", o.answerTime)
	}
	if o.pause < 0 || o.pause > time.Minute {
		return fmt.Errorf("--pause %v: want 0 to 1m", o.pause)
	}
	return nil
}

// demo is a cluster in this process. Only the prompt's goroutine starts and stops nodes.
type demo struct {
	env            *cli.Env
	opt            demoOptions
	log            *slog.Logger
	bots           []*bot    // the bots of the main cluster, without those of the islands
	totals         botTotals // summed over bots
	islands        []*island
	correctAnswers map[string]int // index of the right answer, by the question's text

	sides [][]*demoNode // the sides of the current network partition; used by the prompt's goroutine alone

	unplugRequests   chan *demoNode // nodes whose plug a visitor of the quiz page pulls, for the prompt's goroutine
	loadToolCommands chan string    // commands from gamed load, for the same goroutine

	outMu sync.Mutex // guards env.Stdout

	mu    sync.Mutex // guards nodes; the prompt's goroutine needs it only to change them
	nodes []*demoNode
}

// demoNode is one node of a demo.
type demoNode struct {
	number    int // its number at the prompt
	addrs     node.Addrs
	server    *node.Node
	plug      *blackhole.Plug
	cancel    context.CancelFunc
	done      chan struct{} // closed after Run has returned
	err       error         // returned by Run; read it only after done is closed
	endReason string        // how the node ended; "" while it runs
}

// unplugged is the endReason of a node that has lost its power.
const unplugged = "unplugged"

// newDemoRun prepares a demo. run starts it.
func newDemoRun(e *cli.Env, opt demoOptions) *demo {
	d := &demo{env: e, opt: opt, log: slog.New(slog.DiscardHandler), correctAnswers: map[string]int{}, unplugRequests: make(chan *demoNode),
		loadToolCommands: make(chan string)}
	for _, q := range quizzes.General() {
		d.correctAnswers[q.Text] = q.Answer
	}
	if opt.logLevel != "off" {
		d.log = cli.NewLogger(e.Stderr, "text", cli.ParseLogLevel(opt.logLevel))
	}
	return d
}

func (d *demo) printLine(format string, args ...any) {
	d.outMu.Lock()
	defer d.outMu.Unlock()
	fmt.Fprintf(d.env.Stdout, format+"\n", args...)
}

// readyTimeout is how long the cluster may take to form.
const readyTimeout = 15 * time.Second

// run starts the nodes and bots, then executes commands until the user quits or the last show is over.
func (d *demo) run(ctx context.Context) error {
	ctx, cancel := context.WithCancel(ctx)
	defer d.killAllNodes()
	defer cancel()

	start := time.Now()
	for range d.opt.nodes {
		if _, err := d.addHubNode(d.opt.nodes); err != nil {
			return err
		}
	}

	if !wait.Within(ctx, readyTimeout, d.isClusterConverged) {
		return cmdkit.ProblemError(fmt.Errorf("the nodes did not become one cluster within %v%s", readyTimeout, d.notReadyReasons()))
	}

	d.printLine("%s ready in %s", admin.Plural(d.opt.nodes, "node"), secondsSince(start))
	d.printStatus()
	if err := d.startIslands(ctx); err != nil {
		return err
	}

	url, err := d.startPageServer(ctx)
	if err != nil {
		return err
	}

	d.printLine("\nplay along in your browser: %s", url)
	d.printLine("watch on a big screen: %strivia/screen.html?show=%s", url, d.showName())
	if len(d.islands) == 0 {
		d.printLine("or here: gamed play --addr %s --as you --join %s", d.nodes[0].addrs.Players, d.showTopic())
	}
	for i, it := range d.islands {
		d.printLine("or on island %d: http://%s/trivia/?show=%s · cut %d · mend %d", i+1, it.addrs.Players, d.showName(), i+1, i+1)
	}

	for _, g := range d.env.Games {
		if g.Page != nil && g.Name != "trivia" {
			d.printLine("another game to try: %s%s/", url, g.Name)
		}
	}
	d.printLine("commands: unplug 2 · plug 2 · kill 2 · split 1|23 · heal · add · drain 2 · status · quit · help\n")

	var playing sync.WaitGroup
	defer playing.Wait()
	defer cancel()

	for i := range d.opt.bots {
		b := d.newBot(i)
		d.bots = append(d.bots, b)
		playing.Go(func() { b.run(ctx) })
		for n, it := range d.islands {
			b := d.newBot((n+1)*d.opt.bots + i)
			b.addrs = []string{it.addrs.Players}
			b.dial = nil
			b.totals = new(botTotals)
			playing.Go(func() { b.run(ctx) })
		}
	}

	allowNextShow, endShows := context.WithCancel(ctx) // ends when no further show may start
	defer endShows()

	playing.Go(func() {
		d.hostShowsInLoop(ctx, allowNextShow)
		cancel()
	})
	lines := cmdkit.ReadLines(ctx, d.env.Stdin)
	for {
		select {
		case <-ctx.Done():
			return nil
		case line, ok := <-lines:
			if !ok {
				lines = nil
				d.printLine("end of input: the last show goes on to its end")
				endShows()
				continue
			}
			if quit := d.executeCommand(ctx, line); quit {
				return nil
			}
		case line := <-d.loadToolCommands:
			d.executeCommand(ctx, line)
		case n := <-d.unplugRequests:
			d.cutPowerForAWhile(ctx, n)
		}
	}
}

// addHubNode starts a node of the demo's main cluster. expectedNodes is the number of nodes that a new cluster waits for.
func (d *demo) addHubNode(expectedNodes int) (*demoNode, error) {
	node, err := d.startNode("demo", fmt.Sprint("demo-", len(d.nodes)+1), anyPorts, expectedNodes, d.gossipAddrs())
	if err != nil {
		return nil, err
	}

	node.number = len(d.nodes) + 1
	d.mu.Lock()
	d.nodes = append(d.nodes, node)
	d.mu.Unlock()
	return node, nil
}

// gossipAddrs returns where a new node finds the running ones.
func (d *demo) gossipAddrs() (addrs []string) {
	for _, n := range d.runningNodes() {
		addrs = append(addrs, n.addrs.Gossip)
	}
	return addrs
}

// anyPort is a free port of this machine.
const anyPort = "127.0.0.1:0"

// anyPorts are the addresses of a node that starts for the first time.
var anyPorts = node.Addrs{Players: anyPort, Admin: anyPort}

// startNode starts a node whose players and console use the given addresses.
func (d *demo) startNode(cluster, name string, addrs node.Addrs, expectedNodes int, joinAddrs []string) (*demoNode, error) {
	power := &blackhole.Plug{}
	players, err := power.Listen(addrs.Players)
	if err != nil {
		return nil, fmt.Errorf("start node %s: %w", name, err)
	}

	cfg := config.Default()
	cfg.AdvertisePlayers = players.Addr().String()
	cfg.Node = name
	cfg.Cluster = cluster
	cfg.Expect = expectedNodes
	cfg.DrainTimeout = 20 * time.Second
	cfg.Listen = anyPort
	cfg.Mesh = anyPort
	cfg.Gossip = anyPort
	cfg.Admin = addrs.Admin
	cfg.Guests = true
	cfg.Join = joinAddrs
	cfg.IsIsland = d.opt.islands > 0

	if d.opt.islands == 0 {
		cfg.Policy = "available" // so that both sides of a split have something to show
	}

	options := d.env.NodeOptions(cfg, d.log.With("node", cfg.Node))
	options.Plug = power
	s, err := node.New(options)
	if err != nil {
		players.Close()
		return nil, fmt.Errorf("start node %s: %w", name, err)
	}

	node := &demoNode{addrs: s.Addrs(), server: s, plug: power, done: make(chan struct{})}
	go relayPlayers(players, node.addrs.Players)
	node.addrs.Players = cfg.AdvertisePlayers

	var ctx context.Context
	ctx, node.cancel = context.WithCancel(context.Background())
	go func() {
		defer close(node.done)
		defer players.Close()
		node.err = s.Run(ctx)
	}()
	return node, nil
}

// killAllNodes kills all nodes that still run. There is no node left to which players could move.
func (d *demo) killAllNodes() {
	all := slices.Clone(d.nodes)
	for _, it := range d.islands {
		all = append(all, it.demoNode)
	}

	for _, n := range all {
		if n.endReason == "" {
			n.server.Kill()
		}
		n.cancel()
		n.plug.Release()
	}

	for _, n := range all {
		select {
		case <-n.done:
		case <-time.After(5 * time.Second):
			d.log.Error("a node does not stop", "node", n.addrs.Node)
		}
	}
}

// runningNodes returns the nodes that have not ended.
func (d *demo) runningNodes() []*demoNode {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(d.nodes), func(n *demoNode) bool { return n.endReason != "" })
}

// playerAddrs returns the player addresses of the running nodes. The list is rotated, so that bots spread over the nodes.
func (d *demo) playerAddrs(rotateBy int) []string {
	nodes := d.runningNodes()
	out := make([]string, len(nodes))
	for j := range nodes {
		out[j] = nodes[(rotateBy+j)%len(nodes)].addrs.Players
	}
	return out
}

// hostShowsInLoop plays one show after the other until allowNextShow ends, but at least one.
func (d *demo) hostShowsInLoop(ctx, allowNextShow context.Context) {
	for i := 0; i == 0 || allowNextShow.Err() == nil; i++ {
		show := d.randomShow()
		d.printLine("— show %d: %s, prize %d", i+1, admin.Plural(len(show.Questions), "question"), show.Prize)
		enough := min(d.opt.bots, 1) + d.opt.bots*d.opt.islands // so each island has a bot in the show; a late island would only watch
		h := &autohost.Quizmaster{Addrs: d.playerAddrs(i), Topic: d.showTopic(), Show: show, MinPlayers: enough, WaitTimeout: time.Minute,
			Logf:    func(string, ...any) {},
			OnEvent: func(event string, p client.Payload) { d.printLine("%s", d.env.DescribePush(d.showTopic(), event, p)) }}
		h.Login.Name = "host"
		h.Login.Dialer = d.dialRunningNode
		if err := h.Run(ctx); err != nil && ctx.Err() == nil {
			d.printLine("the show broke off: %v", err)
		}
		wait.Sleep(allowNextShow, 2*d.opt.pause) // long enough to read who has won
	}
}

func secondsSince(start time.Time) string { return fmt.Sprintf("%.2f s", time.Since(start).Seconds()) }
