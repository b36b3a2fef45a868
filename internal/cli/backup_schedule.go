package cli

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"gamed/internal/base/logging/metric"
	"gamed/internal/base/retry"
	"gamed/internal/base/wait"
	"gamed/internal/cli/cmdkit"
)

// scheduleBackoff spaces the attempts after a failure. Each costs the cluster a scan, and a full disk makes all of them fail.
var scheduleBackoff = retry.Backoff{Min: 2 * time.Second, Max: 10 * time.Minute}

// BackupSchedule takes a backup whenever the last complete one is older than an interval.
type BackupSchedule struct {
	client   backupClient
	dir      string
	keep     int
	interval time.Duration

	lastSuccess atomic.Int64 // Unix time in seconds at which the last complete backup began; 0: there is none
}

// RegisterMetrics registers the metrics that the alert BackupOverdue needs.
func (s *BackupSchedule) RegisterMetrics(reg prometheus.Registerer) {
	group := metric.Of(reg, "backup")
	group.GaugeFunc("last_success_timestamp_seconds", "Unix time at which the last complete backup began; 0 if there is none.",
		func() float64 { return float64(s.lastSuccess.Load()) })
	group.GaugeFunc("interval_seconds", "Planned time between two backups.", s.interval.Seconds)
}

// run takes backups until ctx is done. metricsAddr may be "".
func (s *BackupSchedule) run(ctx context.Context, metricsAddr string) error {
	if err := s.resume(); err != nil {
		return cmdkit.UsageError(err)
	}

	if metricsAddr != "" {
		registry := prometheus.NewRegistry()
		s.RegisterMetrics(registry)
		mux := http.NewServeMux()
		mux.Handle("GET /metrics", promhttp.HandlerFor(registry, promhttp.HandlerOpts{}))
		_, stop, err := serveInBackground(metricsAddr, mux)
		if err != nil {
			return cmdkit.UsageError(fmt.Errorf("--metrics: %w", err))
		}
		defer stop()
	}

	var retryDelay time.Duration
	for next := time.Unix(s.lastSuccess.Load(), 0).Add(s.interval); s.sleepUntil(ctx, next); {
		began := time.Now()
		err := s.takeBackup(ctx, began)
		if err != nil && ctx.Err() == nil {
			fmt.Fprintln(s.client.env.Stderr, "the backup has failed:", cmdkit.Printable(err.Error()))
		}

		if err == nil || errors.Is(err, errDamagedRecords) { // another attempt would find the same damage, and leave another file
			retryDelay = 0
			next = began.Add(s.interval)
		} else {
			retryDelay = min(scheduleBackoff.Next(retryDelay), s.interval)
			next = time.Now().Add(retryDelay)
		}
	}
	return nil
}

func (s *BackupSchedule) sleepUntil(ctx context.Context, next time.Time) bool {
	if time.Until(next) > 0 {
		fmt.Fprintln(s.client.env.Stdout, "the next backup begins at", next.UTC().Format(time.RFC3339))
	}
	return wait.Sleep(ctx, time.Until(next)) && ctx.Err() == nil
}

// resume continues the schedule from the directory's newest backup. So frequent restarts neither delay backups, nor rotate the old ones
// out. It also deletes the partial file of a process that was killed.
func (s *BackupSchedule) resume() error {
	entries, err := os.ReadDir(s.dir)
	for _, entry := range entries {
		name, _, isPartial := strings.Cut(entry.Name(), ".incomplete-")
		switch began, notDated := time.Parse(datedBackupName, name); {
		case notDated != nil:
		case isPartial:
			err = errors.Join(err, os.Remove(filepath.Join(s.dir, entry.Name())))
		case began.Before(time.Now()): // a file from a time with a wrong clock must not stop the backups
			s.lastSuccess.Store(began.Unix())
		}
	}
	return err
}

func (s *BackupSchedule) takeBackup(ctx context.Context, began time.Time) error {
	if err := s.client.ResolveURLAndToken(); err != nil { // the token may have been rotated
		return err
	}

	path, err := s.client.saveDatedBackup(ctx, s.dir, began)
	if path == "" {
		return err
	}

	giveToDirectoryOwner(path)
	if err == nil {
		s.lastSuccess.Store(began.Unix())
	}
	if err := s.client.rotateBackups(path, s.keep); err != nil { // no reason to take another backup
		fmt.Fprintln(s.client.env.Stderr, "cannot delete old backups:", err)
	}
	return err
}
