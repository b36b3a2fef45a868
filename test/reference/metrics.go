package main

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/prometheus/client_golang/prometheus"

	"gamed/internal/cli"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/node"
	"gamed/internal/show/demo"
)

// descriptionPattern matches prometheus.Desc.String, which is the only way to read a Desc.
var descriptionPattern = regexp.MustCompile(
	`fqName: "(\w+)", help: ("(?:[^"\\]|\\.)*").*constLabels: \{(.*)\}, variableLabels: \{(.*)\}\}`)

var labelValue = regexp.MustCompile(`="[^"]*"`)

type metric struct{ name, kind, labels, help string }

// metricUsers are the alerts, dashboards and guides. A metric that one of them names is stable.
var metricUsers = []string{"deploy/prometheus/alerts.yml", "deploy/grafana/dashboards/*.json", "docs/guides/*.md"}

func readMetricUsers(root string) (all []byte, _ error) {
	for _, pattern := range metricUsers {
		files, _ := filepath.Glob(filepath.Join(root, pattern)) // the patterns are valid
		if len(files) == 0 {
			return nil, fmt.Errorf("no file matches %s", pattern)
		}
		for _, file := range files {
			text, err := os.ReadFile(file)
			if err != nil {
				return nil, err
			}
			all = append(all, text...)
		}
	}
	return all, nil
}

func writeMetrics(p *page, root string) error {
	metrics, err := listNodeMetrics()
	if err != nil {
		return err
	}
	users, err := readMetricUsers(root)
	if err != nil {
		return err
	}

	p.addBlock("# Metrics")
	p.addBlock("Each node serves these at `/metrics` of its admin port, beside Go's usual `go_` and `process_` metrics.\n" +
		"A metric with labels may be missing until it has a value. No label is the name of a player or a room.\n" +
		"Those under *backup* come from `gamed backup --every`, and those under *bridge* from `gamed room bridge`.\n" +
		"Those marked *diagnostic* may change in any release. The others are [stable](compatibility.md).")
	section := ""
	for _, m := range metrics {
		if subsystem := strings.Split(m.name, "_")[1]; subsystem != section {
			section = subsystem
			p.addBlock("## " + section)
			p.beginTable("metric", "type", "labels", "meaning")
		}
		if !regexp.MustCompile(m.name + `(_bucket|_sum|_count)?\b`).Match(users) {
			m.kind += ", diagnostic"
		}
		p.addRow(quoteCode(m.name), m.kind, m.labels, m.help)
	}
	return nil
}

// listNodeMetrics returns the metrics of a node with a data directory, of a bridge and of scheduled backups, sorted by name.
func listNodeMetrics() ([]metric, error) {
	dir, err := os.MkdirTemp("", "gamed-reference")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(dir)

	program := demo.Program()
	settings, err := program.ParseFlags(append([]string{"--data-dir", dir}, cluster.OnLoopback...))
	if err != nil {
		return nil, err
	}

	options := program.NodeOptions(settings, slog.New(slog.DiscardHandler))
	options.LogDropped = func() uint64 { return 0 }
	options.Registry = prometheus.NewRegistry()
	(&cli.Bridge{Metrics: options.Registry}).RegisterMetrics()
	(&cli.BackupSchedule{}).RegisterMetrics(options.Registry)
	n, err := node.New(options)
	if err != nil {
		return nil, err
	}

	metrics, err := listRegisteredMetrics(options.Registry)
	n.Kill()
	_ = n.Run(context.Background()) // it only closes the ports, and says that it was killed
	return metrics, err
}

func listRegisteredMetrics(registry *prometheus.Registry) (metrics []metric, err error) {
	families, err := registry.Gather()
	if err != nil {
		return nil, err
	}
	kinds := map[string]string{}
	for _, family := range families {
		kinds[family.GetName()] = strings.ToLower(family.GetType().String())
	}

	descriptions := make(chan *prometheus.Desc)
	go func() {
		registry.Describe(descriptions)
		close(descriptions)
	}()
	for description := range descriptions {
		match := descriptionPattern.FindStringSubmatch(description.String())
		switch {
		case match == nil:
			err = fmt.Errorf("cannot read %s", description)
		case strings.HasPrefix(match[1], "gamed_"):
			help, _ := strconv.Unquote(match[2]) // the pattern has matched a quoted text
			labels := strings.Trim(labelValue.ReplaceAllString(match[3], "")+","+match[4], ",")
			metrics = append(metrics, metric{name: match[1], kind: kindOf(match[1], kinds), labels: labels, help: help})
		}
	}

	slices.SortFunc(metrics, func(a, b metric) int { return strings.Compare(a.name, b.name) })
	return slices.Compact(metrics), err
}

// kindOf returns a metric's type. The registry knows it only if the metric has a value; otherwise the name says it.
func kindOf(name string, known map[string]string) string {
	switch {
	case known[name] != "":
		return known[name]
	case strings.HasSuffix(name, "_total"):
		return "counter"
	}
	return "gauge"
}
