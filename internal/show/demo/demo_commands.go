package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/cluster"
	"gamed/internal/shard"
)

func (d *demo) printStatus() {
	sockets := d.snapshotCluster(d.runningNodes()).sockets
	rows := make([]string, 0, len(d.nodes))
	for _, n := range d.nodes {
		if n.endReason != "" {
			rows = append(rows, cmdkit.FormatRow("%d\t%s\t-\t-\t-\t-\t-", n.number, n.endReason))
			continue
		}
		state := "ready"
		if ok, reasons := n.server.Ready(); !ok {
			state = "not ready: " + strings.Join(reasons, "; ")
		}
		rows = append(rows, cmdkit.FormatRow("%d\t%s\t%s\thttp://%s/\t%d\t%d\t%d", n.number, state, n.addrs.Players, n.addrs.Admin,
			n.partitionTable().Term, n.ownedPartitionCount(), countOccurrences(sockets, n.addrs.Node)))
	}

	var page strings.Builder
	cmdkit.PrintColumns(&page, "NODE\tSTATE\tPLAYERS\tCONSOLE\tTERM\tPARTITIONS\tBOTS", rows)
	if t := &d.totals; len(d.bots) > 0 {
		fmt.Fprintf(&page, "bots: %d of %d connected; answers taken %d, refused %d (out, or too late), without outcome %d; "+
			"reconnects %d, sessions lost %d\n", len(sockets)-countOccurrences(sockets, ""), len(sockets),
			t.answers.Load(), t.refused.Load(), t.failed.Load(), t.reconnects.Load(), t.lostSessions.Load())
	}

	if !d.hasCommonTable() {
		fmt.Fprintln(&page, "the nodes do not all hold the same table")
	}
	d.printLine("%s", strings.TrimSuffix(page.String(), "\n"))
}

// announceNodeRemoval prints the partitions and bots of a node that is about to end, and returns a snapshot of the cluster.
func (d *demo) announceNodeRemoval(verb string, n *demoNode) clusterSnapshot {
	snapshot := d.snapshotCluster(d.runningNodes())
	name := n.addrs.Node
	d.printLine("%s node %d: %d partitions, %d of %d bots' sessions, %d bots' connections", verb, n.number,
		n.ownedPartitionCount(), countOccurrences(snapshot.sessions, name), len(d.bots), countOccurrences(snapshot.sockets, name))
	return snapshot
}

// killNode ends a node at once, and reports how the others take over. reason is "killed" or unplugged.
func (d *demo) killNode(ctx context.Context, n *demoNode, reason string) {
	before := d.announceNodeRemoval(reason, n)
	if reason == unplugged {
		n.plug.Pull()
	}

	n.server.Kill()
	d.markNodeEnded(n, reason)
	start := time.Now()
	d.awaitAndReportFailover(ctx, n, before, start)
	d.awaitAndPrintElapsed(ctx, start, "all bots were connected again", d.areAllBotsConnected)
	d.printMissingNodes()
	d.printChangesSince(before)
}

// awaitAndReportFailover reports how the cluster changes after a node has ended.
func (d *demo) awaitAndReportFailover(ctx context.Context, removed *demoNode, before clusterSnapshot, start time.Time) {
	d.awaitAndPrintElapsed(ctx, start, fmt.Sprintf("a table without node %d was in force on all", removed.number), d.hasCommonTable)
	if takers := d.snapshotCluster(d.runningNodes()).describeNewOwners(before, removed.addrs.Node); takers != "" {
		d.printLine("  its partitions went to: %s", takers)
	}
	if len(d.runningNodes()) > 1 {
		d.awaitAndPrintElapsed(ctx, start, "every partition had a copy again", d.areAllPartitionsReplicated)
	}
}

// areAllPartitionsReplicated reports whether every partition has an owner and a copy.
func (d *demo) areAllPartitionsReplicated() bool {
	hasNoCopy := func(l shard.Assignment) bool { return l.Count(shard.Copy) == 0 }
	return !slices.ContainsFunc(d.runningNodes(), func(n *demoNode) bool {
		return slices.Contains(n.partitionOwners(), "") || slices.ContainsFunc(n.partitionTable().Assignments[:], hasNoCopy)
	})
}

// printChangesSince prints what has changed for partitions and sessions.
func (d *demo) printChangesSince(before clusterSnapshot) {
	after := d.snapshotCluster(d.runningNodes())
	d.printLine(
		"  in all: %d partitions have another owner; of %d bots %d live on another node, %d are connected to another, %d lost their session",
		countDifferences(before.owners, after.owners), len(d.bots), countDifferences(before.sessions, after.sessions),
		countDifferences(before.sockets, after.sockets), after.lostSessions-before.lostSessions)
}

func (d *demo) drainNode(ctx context.Context, n *demoNode) {
	before := d.announceNodeRemoval("draining", n)
	start := time.Now()
	n.cancel()

	select {
	case <-n.done:
	case <-time.After(30 * time.Second):
		d.printElapsed(start, fmt.Sprintf("node %d has ended", n.number), false)
		return
	case <-ctx.Done():
		return
	}

	d.markNodeEnded(n, "drained")
	description := fmt.Sprintf("node %d had ended", n.number)
	if n.err != nil {
		description += fmt.Sprintf(" (%v)", n.err)
	}

	d.printElapsed(start, description, true)
	d.awaitAndReportFailover(ctx, n, before, start)
	d.awaitAndPrintElapsed(ctx, start, "all bots were connected elsewhere", d.areAllBotsConnected)
	d.printChangesSince(before)
}

func (d *demo) addNodeAndReport(ctx context.Context) {
	if len(d.nodes) >= 20 {
		d.printLine("20 nodes are enough for one process")
		return
	}

	d.startNodeAndReport(ctx, func() (*demoNode, error) { return d.addHubNode(0) })
}

// startNodeAndReport reports how a node that starts gets its share of the cluster.
func (d *demo) startNodeAndReport(ctx context.Context, startNode func() (*demoNode, error)) {
	before := d.snapshotCluster(d.runningNodes())
	start := time.Now()
	n, err := startNode()
	if err != nil {
		d.printLine("%v", err)
		return
	}

	d.printLine("started node %d: players %s, console http://%s/", n.number, n.addrs.Players, n.addrs.Admin)
	isConverged := wait.Within(ctx, effectTimeout, d.isClusterConverged)
	d.printElapsed(start, fmt.Sprintf("node %d owned %d partitions, known to all,", n.number, n.ownedPartitionCount()), isConverged)
	d.awaitAndPrintElapsed(ctx, start, "every partition had a copy", d.areAllPartitionsReplicated)
	d.printChangesSince(before)
}

// splitNetwork cuts all links between the groups and restores all links inside them.
func (d *demo) splitNetwork(ctx context.Context, nodeGroups [][]int) {
	groupOf := map[int]int{}
	for i, g := range nodeGroups {
		for _, n := range g {
			groupOf[n] = i
		}
	}

	before := d.snapshotCluster(d.runningNodes())
	start := time.Now()
	d.cutOrRestoreLinks(func(a, b *demoNode) bool { return groupOf[a.number] != groupOf[b.number] })
	sides := make([][]*demoNode, len(nodeGroups))
	for _, n := range d.runningNodes() {
		sides[groupOf[n.number]] = append(sides[groupOf[n.number]], n)
	}

	sides = slices.DeleteFunc(sides, func(s []*demoNode) bool { return len(s) == 0 })
	d.printLine("cut: %s", describeSides(sides))
	d.sides = sides

	for _, side := range sides {
		d.awaitAndPrintElapsed(ctx, start, describeSides([][]*demoNode{side})+" had a table of its own", func() bool {
			return haveSameTable(side, func(n *demoNode) bool { return n.partitionTable().IsDegraded() == (len(sides) > 1) })
		})
		d.printWhatSideServes(side, before)
	}
}

// printWhatSideServes prints what one side of a split serves.
func (d *demo) printWhatSideServes(side []*demoNode, before clusterSnapshot) {
	snapshot := d.snapshotCluster(side)
	own := 0
	here := 0

	for partition, owner := range snapshot.owners {
		if owner != "" && owner == before.owners[partition] {
			own++
		}
	}

	for _, n := range side {
		here += countOccurrences(snapshot.sockets, n.addrs.Node)
	}

	served := len(snapshot.owners) - countOccurrences(snapshot.owners, "")
	bots := len(d.bots) - countOccurrences(snapshot.sessions, "")
	state := ""
	if side[0].partitionTable().IsDegraded() {
		state = "; it says that it is degraded"
	}

	d.printLine("    serves %d of %d partitions: %d as before, %d taken over from copies; %d cannot be served here%s",
		served, len(snapshot.owners), own, served-own, len(snapshot.owners)-served, state)
	d.printLine("    %d of %d bots' sessions can be served here, %d bots are connected here", bots, len(d.bots), here)
	showOwner := snapshot.owners[shard.PartitionOf("trivia/"+d.showName())]
	switch {
	case showOwner == "":
		d.printLine("    the show cannot be served here")
	case served < len(snapshot.owners):
		d.printLine("    the show stands still here, at %s: a result waits for every partition's answers", showOwner)
	default:
		d.printLine("    the show goes on here, at %s", showOwner)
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

// healNetwork restores all links, and reports what becomes of the partitions that both sides served.
func (d *demo) healNetwork(ctx context.Context) {
	before := d.snapshotCluster(d.runningNodes())
	start := time.Now()
	twice := countMultiplyOwned(d.sides)
	d.sides = nil
	d.cutOrRestoreLinks(func(a, b *demoNode) bool { return false })
	d.printLine("healed all links: %d partitions were served by more than one side; what nodes without a majority did is dropped", twice)
	d.awaitAndPrintElapsed(ctx, start, "one table was in force on all, one owner for each partition", d.hasCommonTable)
	d.awaitAndPrintElapsed(ctx, start, "every partition had a copy, no running node was missing",
		func() bool { return d.areAllPartitionsReplicated() && d.isNoRunningNodeMissing() })
	d.printMissingNodes()
	d.awaitAndPrintElapsed(ctx, start, "all bots were connected", d.areAllBotsConnected)
	d.awaitAndPrintElapsed(ctx, start, "every node owned partitions again", d.isClusterConverged)
	d.printChangesSince(before)
}

// isNoRunningNodeMissing reports whether the only missing nodes are those that have ended.
func (d *demo) isNoRunningNodeMissing() bool {
	return !slices.ContainsFunc(d.runningNodes(), d.runningNodes()[0].listsAsMissing)
}

// printMissingNodes names the nodes whose absence keeps the cluster degraded, and says what to do.
func (d *demo) printMissingNodes() {
	for _, n := range d.nodes {
		if d.runningNodes()[0].listsAsMissing(n) {
			d.printLine("  the cluster is degraded while node %d is missing; if it will not come back: forget %d", n.number, n.number)
		}
	}
}

func (d *demo) forgetNode(ctx context.Context, n *demoNode) {
	start := time.Now()
	if n.endReason == "" {
		d.printLine("node %d runs: drain %d, or kill %d", n.number, n.number, n.number)
		return
	}

	var err error
	wait.Within(ctx, effectTimeout, func() bool { // gossip needs some seconds until it declares a node dead
		err = d.runningNodes()[0].server.Cluster().Forget(ctx, n.addrs.Node)
		return !errors.Is(err, cluster.ErrLive)
	})
	if err != nil {
		d.printLine("%v", err)
		return
	}

	d.awaitAndPrintElapsed(ctx, start, fmt.Sprintf("nobody waited for node %d any more", n.number), func() bool {
		return !slices.ContainsFunc(d.runningNodes(), func(r *demoNode) bool { return r.listsAsMissing(n) })
	})
	d.printMissingNodes()
}

// cutOrRestoreLinks cuts or restores the link of every pair of running nodes, as shouldCut returns true or false.
func (d *demo) cutOrRestoreLinks(shouldCut func(a, b *demoNode) bool) {
	nodes := d.runningNodes()
	for _, a := range nodes {
		for _, b := range nodes {
			if a != b {
				a.server.Cluster().Cut(b.addrs.Node, shouldCut(a, b))
			}
		}
	}
}

func (d *demo) markNodeEnded(n *demoNode, reason string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	n.endReason = reason
}
