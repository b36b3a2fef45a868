package stock

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/cli"
	"gamed/internal/wait"
)

// order is one command at the demo's prompt.
type order struct {
	verb   string
	node   int     // for kill, drain and forget; for cut and mend: the island
	groups [][]int // for split
}

const demoHelp = `kill N       end node N as kill -9 would
drain N      stop node N in order: its players go to the others first
forget N     wait no more for node N, which was killed
add          start another node
split 1|23   cut all links between the groups (from 10 nodes on: split 1,2|3,10)
heal         undo all cuts
cut N        with --islands: cut island N off; mend N undoes it
status       nodes, partitions, bots
quit         stop everything`

// parseOrder parses a command. n is the number of nodes in the demo.
func parseOrder(line string, n int) (order, error) {
	verb, args, _ := strings.Cut(strings.TrimSpace(line), " ")
	o := order{verb: strings.ToLower(verb)}
	args = strings.TrimSpace(args)
	switch o.verb {
	case "", "heal", "add", "status", "quit", "help":
		if args != "" {
			return o, fmt.Errorf("%s stands alone", o.verb)
		}
		return o, nil

	case "cut", "mend":
		o.node, _ = strconv.Atoi(args) // 0 is no island
		return o, nil
	case "exit", "bye":
		return order{verb: "quit"}, nil
	case "kill", "drain", "forget":
		node, err := strconv.Atoi(strings.TrimPrefix(args, "demo-"))
		if err != nil || node < 1 || node > n {
			return o, fmt.Errorf("%s which node? 1 to %d, for example: %s 2", o.verb, n, o.verb)
		}
		o.node = node
		return o, nil

	case "split":
		groups, err := parseGroups(args, n)
		o.groups = groups
		return o, err
	}
	return o, fmt.Errorf("there is no command %q; help lists them", cli.Printable(o.verb))
}

// parseGroups parses groups such as 1|23 or 1|2,3. Nodes that are not mentioned belong to the last group.
func parseGroups(text string, n int) ([][]int, error) {
	hint := errors.New("split how? for example: split 1|23")
	parts := strings.Split(text, "|")
	if len(parts) < 2 {
		return nil, hint
	}

	groups := make([][]int, len(parts))
	seen := map[int]bool{}
	for i, part := range parts {
		words := strings.FieldsFunc(part, func(r rune) bool { return r == ',' || r == ' ' })
		if !strings.Contains(part, ",") && n < 10 {
			words = strings.Split(strings.ReplaceAll(part, " ", ""), "")
		}

		for _, w := range words {
			node, err := strconv.Atoi(w)
			switch {
			case err != nil || node < 1 || node > n:
				return nil, fmt.Errorf("%q is no node: want 1 to %d, for example: split 1|23", cli.Printable(w), n)
			case seen[node]:
				return nil, fmt.Errorf("node %d stands in two groups", node)
			}
			seen[node] = true
			groups[i] = append(groups[i], node)
		}

		if len(groups[i]) == 0 {
			return nil, hint
		}
	}

	for node := 1; node <= n; node++ {
		if !seen[node] {
			groups[len(groups)-1] = append(groups[len(groups)-1], node)
		}
	}
	return groups, nil
}

// prompt executes one command. True: end the demo.
func (d *demo) prompt(ctx context.Context, line string) (quit bool) {
	o, err := parseOrder(line, len(d.nodes))
	if err != nil {
		d.say("%v", err)
		return false
	}

	switch o.verb {
	case "quit":
		return true
	case "help":
		d.say("%s", demoHelp)
	case "status":
		d.status()
	case "cut", "mend":
		d.cutIsland(ctx, o.node, o.verb == "cut")
	case "add":
		d.grow(ctx)
	case "forget":
		d.forget(ctx, d.nodes[o.node-1])

	case "kill", "drain":
		node := d.nodes[o.node-1]
		switch {
		case node.gone != "":
			d.say("node %d is %s already", o.node, node.gone)
		case len(d.running()) == 1:
			d.say("node %d is the last one: quit ends the demo", o.node)
		case o.verb == "kill":
			d.kill(ctx, node)
		default:
			d.drain(ctx, node)
		}

	case "split":
		d.split(ctx, o.groups)
	case "heal":
		d.heal(ctx)
	}
	return false
}

// settleTimeout is how long the demo waits for the effect of a command.
const settleTimeout = 20 * time.Second

// whole reports whether all running nodes are ready and have the same table, which names exactly these nodes.
func (d *demo) whole() bool {
	return agree(d.running(), func(n *demoNode) bool {
		isReady, _ := n.server.Ready()
		return isReady && n.owned() > 0
	})
}

// whyNot says why nodes are not ready.
func (d *demo) whyNot() string {
	var b strings.Builder
	for _, n := range d.running() {
		if ok, reasons := n.server.Ready(); !ok {
			fmt.Fprintf(&b, "; node %d: %s", n.number, strings.Join(reasons, ", "))
		}
	}
	return b.String()
}

// botsBack reports whether every bot is connected to a running node.
func (d *demo) botsBack() bool {
	names := map[string]bool{}
	for _, n := range d.running() {
		names[n.addrs.Node] = true
	}
	return !slices.ContainsFunc(d.bots, func(b *bot) bool { return !names[b.where()] })
}

// expect waits until something is true, and prints how long after start that was.
func (d *demo) expect(ctx context.Context, start time.Time, what string, isTrue func() bool) {
	d.tell(start, what, wait.Within(ctx, settleTimeout, isTrue))
}

// tell prints how long something took.
func (d *demo) tell(start time.Time, what string, hasHappened bool) {
	if hasHappened {
		d.say("  %s after %s", what, secondsSince(start))
	} else {
		d.say("  NOT within %s: %s", secondsSince(start), what)
	}
}
