//go:build integration

package faults

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"strings"
	"time"
)

// resource is something of which a node must not need more and more.
type resource struct {
	name      string
	read      func(context.Context) (float64, error)
	warmUp    time.Duration // earlier samples are only printed
	tolerance float64       // see findGrowth
	profile   string        // the pprof profile that explains a leak, if there is one
	samples   []float64
}

// listResources returns what the soak samples on the survivor.
func (s *showSoak) listResources() []*resource {
	metric := func(name string) func(context.Context) (float64, error) {
		return func(ctx context.Context) (float64, error) { return s.nodes.SumMetric(ctx, survivor, name, "") }
	}

	// A node remembers rounds and closed sockets for 10 minutes.
	heap := &resource{name: "heap MiB", read: s.readLiveHeap, warmUp: 11 * time.Minute, tolerance: 2, profile: "heap"}
	if s.db == nil {
		heap.tolerance += 3 // the file store's cache fills slowly
	}

	list := []*resource{
		heap,
		{name: "goroutines", read: metric("go_goroutines"), warmUp: time.Minute, tolerance: 3, profile: "goroutine"},
		{name: "descriptors", read: metric("process_open_fds"), warmUp: time.Minute, tolerance: 3},
		{name: "pending seconds", read: metric("gamed_node_pending_work_age_seconds"), tolerance: 20},
	}
	if s.db != nil {
		return list
	}

	// The store must keep the players and the room of each show, and its write-ahead logs take up to 1/16 of the memory limit.
	return append(list,
		&resource{name: "data files", read: s.sumFiles(func(int64) float64 { return 1 }), warmUp: time.Minute, tolerance: 4},
		&resource{name: "data MiB", read: s.sumFiles(func(bytes int64) float64 { return float64(bytes) / (1 << 20) }), tolerance: 8})
}

// readLiveHeap returns the survivor's heap after a garbage collection, in MiB. The metrics would also count the profile's garbage.
func (s *showSoak) readLiveHeap(ctx context.Context) (float64, error) {
	var profile string
	if err := s.get(ctx, survivor, "/debug/pprof/heap?gc=1&debug=1", &profile); err != nil {
		return 0, err
	}

	var bytes float64
	_, rest, _ := strings.Cut(profile, "# HeapAlloc = ")
	_, err := fmt.Sscan(rest, &bytes)
	return bytes / (1 << 20), err
}

// sumFiles returns a function that adds up the weights of the files in the survivor's data directory.
func (s *showSoak) sumFiles(weigh func(bytes int64) float64) func(context.Context) (float64, error) {
	return func(context.Context) (sum float64, err error) {
		err = filepath.Walk(s.dataDir(survivor), func(path string, info fs.FileInfo, err error) error {
			if errors.Is(err, fs.ErrNotExist) && path != s.dataDir(survivor) {
				return nil // a compaction has just deleted it
			}
			if err == nil && !info.IsDir() {
				sum += weigh(info.Size())
			}
			return err
		})
		return sum, err
	}
}

// checkLeaks prints a sample of each resource, and returns an error if one keeps growing.
func (s *showSoak) checkLeaks(ctx context.Context) (leaks error) {
	var line []string
	for _, r := range s.resources {
		value, err := r.read(ctx)
		if err != nil {
			return fmt.Errorf("read %s: %w", r.name, err)
		}

		line = append(line, fmt.Sprintf("%s %.4g", r.name, value))
		if time.Since(s.began) >= r.warmUp {
			r.samples = append(r.samples, value)
		}
		if minimums := findGrowth(r.samples, r.tolerance); minimums != nil {
			leak := fmt.Errorf("%s of node %s keep growing: the minimums of successive periods are %.4g", r.name, survivor, minimums)
			leaks = errors.Join(leaks, leak, s.printProfile(ctx, r.profile))
		}
	}

	s.note("%s: %s", s.t.Name(), strings.Join(line, ", "))
	return leaks
}

// printProfile prints the beginning of one of the survivor's profiles, which has the largest entries.
func (s *showSoak) printProfile(ctx context.Context, name string) error {
	if name == "" {
		return nil
	}
	var profile string
	err := s.get(ctx, survivor, "/debug/pprof/"+name+"?debug=1", &profile)
	s.note("%.30000s", profile)
	return err
}
