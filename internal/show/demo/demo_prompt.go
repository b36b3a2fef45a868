package demo

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/cli/cmdkit"
)

// demoCommand is one command at the demo's prompt.
type demoCommand struct {
	verb   string
	node   int     // for unplug, plug, kill, drain and forget; for cut and mend: the island
	groups [][]int // for split
}

const demoHelp = `unplug N     pull the plug of node N: it falls silent, as after a power loss
plug N       plug it in again: it starts with an empty memory
kill N       end node N as kill -9 would: its connections are reset
drain N      stop node N gracefully: its players go to the others first
forget N     stop waiting for node N, which was killed
add          start another node
split 1|23   cut all links between the groups (from 10 nodes on: split 1,2|3,10)
heal         undo all cuts
cut N        with --islands: cut island N off; mend N undoes it
status       nodes, partitions, bots
quit         stop everything`

// parseDemoCommand parses a line that was typed at the prompt.
func parseDemoCommand(line string, nodeCount int) (demoCommand, error) {
	verb, args, _ := strings.Cut(strings.TrimSpace(line), " ")
	o := demoCommand{verb: strings.ToLower(verb)}
	args = strings.TrimSpace(args)
	switch o.verb {
	case "", "heal", "add", "status", "quit", "help":
		if args != "" {
			return o, fmt.Errorf("%s takes no arguments", o.verb)
		}
		return o, nil
	case "cut", "mend":
		o.node, _ = strconv.Atoi(args) // 0 is no island
		return o, nil
	case "exit", "bye":
		return demoCommand{verb: "quit"}, nil
	case "unplug", "plug", "kill", "drain", "forget":
		node, err := strconv.Atoi(strings.TrimPrefix(args, "demo-"))
		if err != nil || node < 1 || node > nodeCount {
			return o, fmt.Errorf("%s needs a node from 1 to %d, for example: %s 2", o.verb, nodeCount, o.verb)
		}
		o.node = node
		return o, nil
	case "split":
		groups, err := parseGroups(args, nodeCount)
		o.groups = groups
		return o, err
	}
	return o, fmt.Errorf("unknown command %q; help lists them", cmdkit.Printable(o.verb))
}

// parseGroups parses groups such as 1|23 or 1|2,3. Nodes that are not mentioned belong to the last group.
func parseGroups(text string, nodeCount int) ([][]int, error) {
	hint := errors.New("split needs groups of nodes, for example: split 1|23")
	groupTexts := strings.Split(text, "|")
	if len(groupTexts) < 2 {
		return nil, hint
	}

	groups := make([][]int, len(groupTexts))
	seen := map[int]bool{}
	for i, groupText := range groupTexts {
		words := strings.FieldsFunc(groupText, func(r rune) bool { return r == ',' || r == ' ' })
		if !strings.Contains(groupText, ",") && nodeCount < 10 {
			words = strings.Split(strings.ReplaceAll(groupText, " ", ""), "")
		}

		for _, w := range words {
			node, err := strconv.Atoi(w)
			switch {
			case err != nil || node < 1 || node > nodeCount:
				return nil, fmt.Errorf("%q is not a node: want 1 to %d, for example: split 1|23", cmdkit.Printable(w), nodeCount)
			case seen[node]:
				return nil, fmt.Errorf("node %d is in two groups", node)
			}
			seen[node] = true
			groups[i] = append(groups[i], node)
		}

		if len(groups[i]) == 0 {
			return nil, hint
		}
	}

	for node := 1; node <= nodeCount; node++ {
		if !seen[node] {
			groups[len(groups)-1] = append(groups[len(groups)-1], node)
		}
	}
	return groups, nil
}

// executeCommand executes one command of the prompt.
func (d *demo) executeCommand(ctx context.Context, line string) (quit bool) {
	o, err := parseDemoCommand(line, len(d.nodes))
	if err != nil {
		d.printLine("%v", err)
		return false
	}

	switch o.verb {
	case "quit":
		return true
	case "help":
		d.printLine("%s", demoHelp)
	case "status":
		d.printStatus()
	case "cut", "mend":
		d.setIslandCutOff(ctx, o.node, o.verb == "cut")
	case "add":
		d.addNodeAndReport(ctx)
	case "forget":
		d.forgetNode(ctx, d.nodes[o.node-1])
	case "plug":
		d.plugNodeIn(ctx, d.nodes[o.node-1])
	case "unplug", "kill", "drain":
		node := d.nodes[o.node-1]
		switch {
		case node.endReason != "":
			d.printLine("node %d is %s already", o.node, node.endReason)
		case len(d.runningNodes()) == 1:
			d.printLine("node %d is the last one: quit ends the demo", o.node)
		case o.verb == "kill":
			d.killNode(ctx, node, "killed")
		case o.verb == "unplug":
			d.killNode(ctx, node, unplugged)
		default:
			d.drainNode(ctx, node)
		}
	case "split":
		d.splitNetwork(ctx, o.groups)
	case "heal":
		d.healNetwork(ctx)
	}
	return false
}

// effectTimeout is how long the demo waits for the effect of a command.
const effectTimeout = 20 * time.Second

// isClusterConverged reports whether the running nodes have a common table, in which each of them owns partitions.
func (d *demo) isClusterConverged() bool {
	return d.hasCommonTable() && haveSameTable(d.runningNodes(), func(n *demoNode) bool { return n.ownedPartitionCount() > 0 })
}

// hasCommonTable reports whether all running nodes are ready and have the same table, which names exactly these nodes.
func (d *demo) hasCommonTable() bool {
	return haveSameTable(d.runningNodes(), func(n *demoNode) bool {
		isReady, _ := n.server.Ready()
		return isReady
	})
}

// notReadyReasons says why nodes are not ready.
func (d *demo) notReadyReasons() string {
	var b strings.Builder
	for _, n := range d.runningNodes() {
		if ok, reasons := n.server.Ready(); !ok {
			fmt.Fprintf(&b, "; node %d: %s", n.number, strings.Join(reasons, ", "))
		}
	}
	return b.String()
}

// areAllBotsConnected reports whether every bot is connected to a running node.
func (d *demo) areAllBotsConnected() bool {
	names := map[string]bool{}
	for _, n := range d.runningNodes() {
		names[n.addrs.Node] = true
	}
	return !slices.ContainsFunc(d.bots, func(b *bot) bool { return !names[b.connectedNodeName()] })
}

// awaitAndPrintElapsed waits until condition is true, and prints how long after start that was.
func (d *demo) awaitAndPrintElapsed(ctx context.Context, start time.Time, description string, condition func() bool) {
	d.printElapsed(start, description, wait.Within(ctx, effectTimeout, condition))
}

// printElapsed prints how long something took.
func (d *demo) printElapsed(start time.Time, description string, hasHappened bool) {
	if hasHappened {
		d.printLine("  %s after %s", description, secondsSince(start))
	} else {
		d.printLine("  NOT within %s: %s", secondsSince(start), description)
	}
}
