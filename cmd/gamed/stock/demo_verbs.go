package stock

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"gamed/internal/cli"
	"gamed/internal/cluster"
	"gamed/internal/shard"
)

func (d *demo) status() {
	nodes := d.running()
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
		v, bots := n.view(), d.on(n)
		rows = append(rows, cli.Cells("%d\t%s\t%s\thttp://%s/\t%d\t%d\t%d", n.number, state, n.addrs.Players, n.addrs.Admin, v.Term,
			v.Owned[n.addrs.Node], bots))
	}
	var page strings.Builder
	cli.Columns(&page, "NODE\tSTATE\tPLAYERS\tCONSOLE\tTERM\tPARTITIONS\tBOTS", rows)
	if len(d.bots) > 0 {
		d.botTotals(&page)
	}
	if !together(nodes) {
		fmt.Fprintln(&page, "the nodes do not all hold the same table")
	}
	d.say("%s", strings.TrimSuffix(page.String(), "\n"))
}

func (d *demo) botTotals(out io.Writer) {
	var up int
	var answers, refused, failed, returned, lost uint64
	for _, b := range d.bots {
		if b.where() != "" {
			up++
		}
		answers += b.answers.Load()
		refused += b.refused.Load()
		failed += b.failed.Load()
		returned += b.returned.Load()
		lost += b.lost.Load()
	}
	fmt.Fprintf(out, "bots: %d of %d connected; answers taken %d, refused %d (out, or too late), without outcome %d; "+
		"reconnects %d, sessions lost %d\n",
		up, len(d.bots), answers, refused, failed, returned, lost)
}

// kill ends a node as kill -9 would, and reports how the others take over.
func (d *demo) kill(ctx context.Context, n *demoNode) {
	before := d.picture(d.running())
	owned := n.view().Owned[n.addrs.Node]
	bots := d.on(n)
	n.server.Kill()
	d.end(n, "killed")
	d.say("killed node %d: %d partitions, %d of %d bots' sessions, %d bots' connections", n.number, owned, before.held(n.addrs.Node),
		len(d.bots), bots)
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
	for _, n := range d.running() {
		if v := n.view(); v.Copied < len(v.Owner) || slices.Contains(v.Owner, "") {
			return false
		}
	}
	return true
}

// outcome prints what has changed for partitions and sessions.
func (d *demo) outcome(before picture) {
	after := d.picture(d.running())
	partitions, sessions, sockets := after.since(before)
	d.say("  in all: %d partitions have another owner; of %d bots %d live on another node, %d are connected to another, %d lost their session",
		partitions, len(d.bots), sessions, sockets, after.lost-before.lost)
}

func (d *demo) drain(ctx context.Context, n *demoNode) {
	before := d.picture(d.running())
	owned, bots, start := n.view().Owned[n.addrs.Node], d.on(n), time.Now()
	d.say("draining node %d: %d partitions, %d of %d bots' sessions, %d bots' connections", n.number, owned, before.held(n.addrs.Node),
		len(d.bots), bots)
	n.cancel()
	select {
	case <-n.done:
	case <-time.After(30 * time.Second):
		d.say("  NOT within %s: node %d has ended", seconds(time.Since(start)), n.number)
		return
	case <-ctx.Done():
		return
	}
	d.end(n, "drained")
	what := fmt.Sprintf("node %d had ended", n.number)
	if n.err != nil {
		what += fmt.Sprintf(" (%v)", n.err)
	}
	d.tell(what, time.Since(start), true)
	d.without(ctx, n, before, start)
	d.expect(ctx, start, "all bots were connected elsewhere", d.botsBack)
	d.outcome(before)
}

func (d *demo) grow(ctx context.Context) {
	if len(d.nodes) >= 20 {
		d.say("20 nodes are enough for one process")
		return
	}
	before, start := d.picture(d.running()), time.Now()
	n, err := d.add(0)
	if err != nil {
		d.say("%v", err)
		return
	}
	d.say("started node %d: players %s, console http://%s/", n.number, n.addrs.Players, n.addrs.Admin)
	_, ok := d.await(ctx, settleTimeout, d.whole)
	d.tell(fmt.Sprintf("node %d owned %d partitions, known to all,", n.number, n.view().Owned[n.addrs.Node]), time.Since(start), ok)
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
	before, start := d.picture(d.running()), time.Now()
	d.cut(func(a, b *demoNode) bool { return of[a.number] != of[b.number] })
	sides := make([][]*demoNode, len(groups))
	for _, n := range d.running() {
		sides[of[n.number]] = append(sides[of[n.number]], n)
	}
	sides = slices.DeleteFunc(sides, func(s []*demoNode) bool { return len(s) == 0 })
	d.say("cut: %s", describeSides(sides))
	d.sides = sides
	for _, side := range sides {
		d.expect(ctx, start, describeSides([][]*demoNode{side})+" had a table of its own", func() bool { return apart(side, len(sides) > 1) })
		d.describe(side, before)
	}
}

// apart reports whether these nodes have the same table, with no other nodes in it. missing says whether they must also report that they
// are degraded.
func apart(side []*demoNode, missing bool) bool {
	var hash uint64
	for i, n := range side {
		v := n.view()
		if i > 0 && v.Hash != hash || v.Degraded != missing {
			return false
		}
		hash = v.Hash
		for name := range v.Owned {
			if !slices.ContainsFunc(side, func(n *demoNode) bool { return n.addrs.Node == name }) {
				return false
			}
		}
	}
	return true
}

// describe prints what one side of a split serves.
func (d *demo) describe(side []*demoNode, before picture) {
	p, own, bots, here := d.picture(side), 0, 0, 0
	for part, owner := range p.owner {
		if owner != "" && owner == before.owner[part] {
			own++
		}
	}
	for _, at := range p.bots {
		if at != "" {
			bots++
		}
	}
	for _, n := range side {
		here += d.on(n)
	}
	state := ""
	if side[0].view().Degraded {
		state = "; it says that it is degraded"
	}
	d.say("    serves %d of %d partitions: %d as before, %d taken over from copies; %d cannot be served here%s", p.served(), len(p.owner), own,
		p.served()-own, len(p.owner)-p.served(), state)
	d.say("    %d of %d bots' sessions can be served here, %d bots are connected here", bots, len(d.bots), here)
	home := p.owner[shard.PartitionOf("trivia/"+d.show())]
	switch {
	case home == "":
		d.say("    the show cannot be served here")
	case p.served() < len(p.owner):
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
	var sides []picture
	for _, side := range d.sides {
		if side = slices.DeleteFunc(slices.Clone(side), func(n *demoNode) bool { return n.gone != "" }); len(side) > 0 {
			sides = append(sides, d.picture(side))
		}
	}
	d.sides = nil
	start, twice := time.Now(), both(sides)
	d.cut(func(a, b *demoNode) bool { return false })
	d.say("healed all links: %d partitions were served by more than one side; what nodes without a majority did is dropped", twice)
	d.expect(ctx, start, "one table was in force on all, one owner for each partition", d.whole)
	d.expect(ctx, start, "every partition had a copy, no running node was missing", func() bool { return d.isCopied() && d.nobodyAway() })
	d.sayMissing()
	d.expect(ctx, start, "all bots were connected", d.botsBack)
	d.outcome(before)
}

// nobodyAway reports whether the only missing nodes are those that have ended.
func (d *demo) nobodyAway() bool {
	missing := d.running()[0].view().Missing
	return !slices.ContainsFunc(d.running(), func(n *demoNode) bool { return slices.Contains(missing, n.addrs.Node) })
}

// sayMissing names the nodes whose absence keeps the cluster degraded, and says what to do.
func (d *demo) sayMissing() {
	missing := d.running()[0].view().Missing
	for _, n := range d.nodes {
		if slices.Contains(missing, n.addrs.Node) {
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
	d.await(ctx, settleTimeout, func() bool { // gossip needs some seconds until it declares a node dead
		err = d.running()[0].server.Cluster().Forget(ctx, n.addrs.Node)
		return err == nil || !errors.Is(err, cluster.ErrLive)
	})
	if err != nil {
		d.say("%v", err)
		return
	}
	d.expect(ctx, start, fmt.Sprintf("nobody waited for node %d any more", n.number), func() bool {
		return !slices.ContainsFunc(d.running(), func(r *demoNode) bool { return slices.Contains(r.view().Missing, n.addrs.Node) })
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

// on returns how many bots are connected to n.
func (d *demo) on(n *demoNode) (bots int) {
	for _, b := range d.bots {
		if b.where() == n.addrs.Node {
			bots++
		}
	}
	return bots
}

// end marks a node as ended; how says in which way.
func (d *demo) end(n *demoNode, how string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n.gone = how
}
