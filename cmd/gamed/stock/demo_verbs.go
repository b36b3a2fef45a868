package stock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"gamed/internal/cli"
	"gamed/internal/cluster"
	"gamed/internal/shard"
	"gamed/internal/wait"
)

func (d *demo) status() {
	sockets := d.picture(d.running()).sockets
	rows := make([]string, 0, len(d.nodes))
	for _, n := range d.nodes {
		if n.gone != "" {
			rows = append(rows, cli.Cells("%d\t%s\t-\t-\t-\t-\t-", n.number, n.gone))
			continue
		}
		state := "ready"
		if ok, reasons := n.server.Ready(); !ok {
			state = "not ready: " + strings.Join(reasons, "; ")
		}
		rows = append(rows, cli.Cells("%d\t%s\t%s\thttp://%s/\t%d\t%d\t%d", n.number, state, n.addrs.Players, n.addrs.Admin, n.table().Term,
			n.owned(), count(sockets, n.addrs.Node)))
	}

	var page strings.Builder
	cli.Columns(&page, "NODE\tSTATE\tPLAYERS\tCONSOLE\tTERM\tPARTITIONS\tBOTS", rows)
	if t := &d.totals; len(d.bots) > 0 {
		fmt.Fprintf(&page, "bots: %d of %d connected; answers taken %d, refused %d (out, or too late), without outcome %d; "+
			"reconnects %d, sessions lost %d\n", len(sockets)-count(sockets, ""), len(sockets),
			t.answers.Load(), t.refused.Load(), t.failed.Load(), t.returned.Load(), t.lost.Load())
	}

	if !d.whole() {
		fmt.Fprintln(&page, "the nodes do not all hold the same table")
	}
	d.say("%s", strings.TrimSuffix(page.String(), "\n"))
}

// announce prints what a node has that is about to end, and returns the present picture.
func (d *demo) announce(verb string, n *demoNode) picture {
	p := d.picture(d.running())
	name := n.addrs.Node
	d.say("%s node %d: %d partitions, %d of %d bots' sessions, %d bots' connections", verb, n.number, n.owned(), count(p.sessions, name),
		len(d.bots), count(p.sockets, name))
	return p
}

// kill ends a node as kill -9 would, and reports how the others take over.
func (d *demo) kill(ctx context.Context, n *demoNode) {
	before := d.announce("killed", n)
	n.server.Kill()
	d.end(n, "killed")
	start := time.Now()
	d.without(ctx, n, before, start)
	d.expect(ctx, start, "all bots were connected again", d.botsBack)
	d.sayMissing()
	d.outcome(before)
}

// without reports how the cluster changes after a node has ended.
func (d *demo) without(ctx context.Context, n *demoNode, before picture, start time.Time) {
	d.expect(ctx, start, fmt.Sprintf("a table without node %d was in force on all", n.number), d.whole)
	if takers := d.picture(d.running()).takers(before, n.addrs.Node); takers != "" {
		d.say("  its partitions went to: %s", takers)
	}
	if len(d.running()) > 1 {
		d.expect(ctx, start, "every partition had a copy again", d.isCopied)
	}
}

// isCopied reports whether every partition has an owner and a copy.
func (d *demo) isCopied() bool {
	hasNoCopy := func(l shard.Assignment) bool { return l.Count(shard.Copy) == 0 }
	return !slices.ContainsFunc(d.running(), func(n *demoNode) bool {
		return slices.Contains(n.owners(), "") || slices.ContainsFunc(n.table().Assignments[:], hasNoCopy)
	})
}

// outcome prints what has changed for partitions and sessions.
func (d *demo) outcome(before picture) {
	after := d.picture(d.running())
	d.say("  in all: %d partitions have another owner; of %d bots %d live on another node, %d are connected to another, %d lost their session",
		changes(before.owner, after.owner), len(d.bots), changes(before.sessions, after.sessions), changes(before.sockets, after.sockets),
		after.lost-before.lost)
}

func (d *demo) drain(ctx context.Context, n *demoNode) {
	before := d.announce("draining", n)
	start := time.Now()
	n.cancel()

	select {
	case <-n.done:
	case <-time.After(30 * time.Second):
		d.tell(start, fmt.Sprintf("node %d has ended", n.number), false)
		return
	case <-ctx.Done():
		return
	}

	d.end(n, "drained")
	what := fmt.Sprintf("node %d had ended", n.number)
	if n.err != nil {
		what += fmt.Sprintf(" (%v)", n.err)
	}

	d.tell(start, what, true)
	d.without(ctx, n, before, start)
	d.expect(ctx, start, "all bots were connected elsewhere", d.botsBack)
	d.outcome(before)
}

func (d *demo) grow(ctx context.Context) {
	if len(d.nodes) >= 20 {
		d.say("20 nodes are enough for one process")
		return
	}

	before := d.picture(d.running())
	start := time.Now()
	n, err := d.add(0)
	if err != nil {
		d.say("%v", err)
		return
	}

	d.say("started node %d: players %s, console http://%s/", n.number, n.addrs.Players, n.addrs.Admin)
	isWhole := wait.Within(ctx, settleTimeout, d.whole)
	d.tell(start, fmt.Sprintf("node %d owned %d partitions, known to all,", n.number, n.owned()), isWhole)
	d.expect(ctx, start, "every partition had a copy", d.isCopied)
	d.outcome(before)
}

// split cuts all links between the groups and restores all links inside them.
func (d *demo) split(ctx context.Context, groups [][]int) {
	of := map[int]int{}
	for i, g := range groups {
		for _, n := range g {
			of[n] = i
		}
	}

	before := d.picture(d.running())
	start := time.Now()
	d.cut(func(a, b *demoNode) bool { return of[a.number] != of[b.number] })
	sides := make([][]*demoNode, len(groups))
	for _, n := range d.running() {
		sides[of[n.number]] = append(sides[of[n.number]], n)
	}

	sides = slices.DeleteFunc(sides, func(s []*demoNode) bool { return len(s) == 0 })
	d.say("cut: %s", describeSides(sides))
	d.sides = sides

	for _, side := range sides {
		d.expect(ctx, start, describeSides([][]*demoNode{side})+" had a table of its own", func() bool {
			return agree(side, func(n *demoNode) bool { return n.table().Degraded() == (len(sides) > 1) })
		})
		d.describe(side, before)
	}
}

// describe prints what one side of a split serves.
func (d *demo) describe(side []*demoNode, before picture) {
	p := d.picture(side)
	own := 0
	here := 0

	for part, owner := range p.owner {
		if owner != "" && owner == before.owner[part] {
			own++
		}
	}

	for _, n := range side {
		here += count(p.sockets, n.addrs.Node)
	}

	served, bots := len(p.owner)-count(p.owner, ""), len(d.bots)-count(p.sessions, "")
	state := ""
	if side[0].table().Degraded() {
		state = "; it says that it is degraded"
	}

	d.say("    serves %d of %d partitions: %d as before, %d taken over from copies; %d cannot be served here%s", served, len(p.owner), own,
		served-own, len(p.owner)-served, state)
	d.say("    %d of %d bots' sessions can be served here, %d bots are connected here", bots, len(d.bots), here)
	home := p.owner[shard.PartitionOf("trivia/"+d.show())]
	switch {
	case home == "":
		d.say("    the show cannot be served here")
	case served < len(p.owner):
		d.say("    the show stands still here, at %s: a result waits for every partition's answers", home)
	default:
		d.say("    the show goes on here, at %s", home)
	}
}

func describeSides(sides [][]*demoNode) string {
	texts := make([]string, len(sides))
	for i, side := range sides {
		var names []string
		for _, n := range side {
			names = append(names, fmt.Sprint(n.number))
		}
		texts[i] = strings.Join(names, " ")
	}
	return strings.Join(texts, " | ")
}

// heal restores all links, and reports what becomes of the partitions that both sides served.
func (d *demo) heal(ctx context.Context) {
	before := d.picture(d.running())
	start := time.Now()
	twice := servedTwice(d.sides)
	d.sides = nil
	d.cut(func(a, b *demoNode) bool { return false })
	d.say("healed all links: %d partitions were served by more than one side; what nodes without a majority did is dropped", twice)
	d.expect(ctx, start, "one table was in force on all, one owner for each partition", d.whole)
	d.expect(ctx, start, "every partition had a copy, no running node was missing", func() bool { return d.isCopied() && d.nobodyAway() })
	d.sayMissing()
	d.expect(ctx, start, "all bots were connected", d.botsBack)
	d.outcome(before)
}

// nobodyAway reports whether the only missing nodes are those that have ended.
func (d *demo) nobodyAway() bool { return !slices.ContainsFunc(d.running(), d.running()[0].misses) }

// sayMissing names the nodes whose absence keeps the cluster degraded, and says what to do.
func (d *demo) sayMissing() {
	for _, n := range d.nodes {
		if d.running()[0].misses(n) {
			d.say("  the cluster is degraded while node %d is missing; if it will not come back: forget %d", n.number, n.number)
		}
	}
}

func (d *demo) forget(ctx context.Context, n *demoNode) {
	start := time.Now()
	if n.gone == "" {
		d.say("node %d runs: drain %d, or kill %d", n.number, n.number, n.number)
		return
	}

	var err error
	wait.Within(ctx, settleTimeout, func() bool { // gossip needs some seconds until it declares a node dead
		err = d.running()[0].server.Cluster().Forget(ctx, n.addrs.Node)
		return !errors.Is(err, cluster.ErrLive)
	})
	if err != nil {
		d.say("%v", err)
		return
	}

	d.expect(ctx, start, fmt.Sprintf("nobody waited for node %d any more", n.number), func() bool {
		return !slices.ContainsFunc(d.running(), func(r *demoNode) bool { return r.misses(n) })
	})
	d.sayMissing()
}

// cut cuts or restores the link of every pair of running nodes, as wanted returns true or false.
func (d *demo) cut(wanted func(a, b *demoNode) bool) {
	nodes := d.running()
	for _, a := range nodes {
		for _, b := range nodes {
			if a != b {
				a.server.Cluster().Cut(b.addrs.Node, wanted(a, b))
			}
		}
	}
}

// end marks a node as ended; how says in which way.
func (d *demo) end(n *demoNode, how string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n.gone = how
}
