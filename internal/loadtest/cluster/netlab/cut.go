package netlab

import (
	"context"
	"errors"
	"fmt"
	"strings"
)

// Kind says which packets a cut drops.
type Kind string

// The kinds.
const (
	All Kind = ""
	TCP Kind = "tcp"
	UDP Kind = "udp"
)

// Cut drops packets from one host to another. The other direction needs a second cut.
type Cut struct {
	From, To string
	Kind     Kind
	Percent  int  // how many packets to drop, at random, in percent; 0: all
	IsReset  bool // the sender gets a reset for each TCP packet, as from a firewall; otherwise it gets silence
	// LongerThan drops only the packets with more bytes, as a wrong MTU does; 0: packets of any length.
	LongerThan int
}

// Link cuts both directions between two hosts.
func Link(a, b string, kind Kind) []Cut {
	return []Cut{{From: a, To: b, Kind: kind}, {From: b, To: a, Kind: kind}}
}

// Split cuts all links between hosts of different groups.
func Split(groups ...[]string) []Cut { return Between(All, groups...) }

// Between drops packets of one kind on all links between hosts of different groups.
func Between(kind Kind, groups ...[]string) (cuts []Cut) {
	for i, g := range groups {
		for _, other := range groups[i+1:] {
			for _, a := range g {
				for _, b := range other {
					cuts = append(cuts, Link(a, b, kind)...)
				}
			}
		}
	}
	return cuts
}

// Cut atomically replaces all earlier cuts with these. Without arguments it heals the network.
func (l *Lab) Cut(cuts ...Cut) error {
	script, err := l.dropRulesScript(cuts)
	if err != nil {
		return fmt.Errorf("cut: %w", err)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return fmt.Errorf("cut: the network is closed")
	}
	return errors.Join(l.runNftScript(bridgeHost, script), l.replaceTCPResetRules(cuts))
}

func (l *Lab) runNftScript(host, script string) error {
	return runTool(context.Background(), script, "ip", "netns", "exec", l.prefix+host, "nft", "-f", "-")
}

// replaceTCPResetRules replaces the rules that answer with a reset. They are on the sending hosts, because many kernels cannot reject in a
// bridge.
func (l *Lab) replaceTCPResetRules(cuts []Cut) (err error) {
	rules := map[string]string{}
	for _, c := range cuts {
		if c.IsReset {
			rules[c.From] += "ip daddr " + l.addrs[c.To] + " ip protocol tcp reject with tcp reset\n"
		}
	}

	const head = "add table ip cut\ndelete table ip cut\ntable ip cut {\nchain output {\ntype filter hook output priority 0;\n"
	for _, host := range l.hosts {
		if rules[host] != l.resetRules[host] {
			err = errors.Join(err, l.runNftScript(host, head+rules[host]+"}\n}\n"))
		}
	}

	l.resetRules = rules
	return err
}

// dropRulesScript returns the commands for nft. They replace the old table by the new one in one transaction.
func (l *Lab) dropRulesScript(cuts []Cut) (string, error) {
	var b strings.Builder
	b.WriteString("add table bridge cut\ndelete table bridge cut\ntable bridge cut {\n")
	b.WriteString("chain forward {\ntype filter hook forward priority 0; policy accept;\n")

	for _, c := range cuts {
		from := l.addrs[c.From]
		to := l.addrs[c.To]
		if from == "" || to == "" || c.From == c.To {
			return "", fmt.Errorf("from %q to %q: want two hosts of the simulated network that differ", c.From, c.To)
		}

		fmt.Fprintf(&b, "ip saddr %s ip daddr %s", from, to)
		switch c.Kind {
		case All:
		case TCP, UDP:
			fmt.Fprintf(&b, " ip protocol %s", c.Kind)
		default:
			return "", fmt.Errorf("kind %q: want tcp or udp", c.Kind)
		}

		if c.Percent < 0 || c.Percent > 100 {
			return "", fmt.Errorf("%d percent", c.Percent)
		}
		if c.Percent > 0 && c.Percent < 100 {
			fmt.Fprintf(&b, " numgen random mod 100 < %d", c.Percent)
		}
		if c.LongerThan > 0 {
			fmt.Fprintf(&b, " meta length gt %d", c.LongerThan)
		}
		b.WriteString(" drop\n")
	}

	b.WriteString("}\n}\n")
	return b.String(), nil
}
