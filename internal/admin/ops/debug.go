package ops

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"runtime/pprof"

	"github.com/prometheus/common/expfmt"

	"gamed/internal/admin"
	"gamed/internal/config"
)

var debugQuery = newQuery("debug", (*Service).handleDebugFilesQuery)

func init() {
	implement(admin.GetDebugFiles, (*Service).Debug)
}

// Debug implements admin.GetDebugFiles.
func (s *Service) Debug(ctx context.Context, node string) (files map[string][]byte, err error) {
	return debugQuery.askByName(ctx, s, node, none{})
}

// handleDebugFilesQuery collects what a bug report needs to know of this node, by file name. Only the settings are redacted; the other
// files contain no secrets.
func (s *Service) handleDebugFilesQuery(context.Context, none) (map[string][]byte, error) {
	var settings, stacks, metrics bytes.Buffer
	for _, f := range config.Fields() {
		fmt.Fprintf(&settings, "%s: %s\n", f.Key, f.RedactedText(s.opt.Config))
	}
	if err := pprof.Lookup("goroutine").WriteTo(&stacks, 1); err != nil {
		return nil, fmt.Errorf("goroutines: %w", err)
	}

	families, err := s.opt.Registry.Gather()
	if err != nil {
		return nil, fmt.Errorf("metrics: %w", err)
	}

	for _, f := range families {
		if _, err := expfmt.MetricFamilyToText(&metrics, f); err != nil {
			return nil, fmt.Errorf("metrics: %w", err)
		}
	}

	events, err := json.MarshalIndent(s.Events(0), "", " ")
	if err != nil {
		return nil, fmt.Errorf("events: %w", err)
	}

	return map[string][]byte{"settings.yaml": settings.Bytes(), "goroutines.txt": stacks.Bytes(), "metrics.txt": metrics.Bytes(),
		"events.json": events}, nil
}
