package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"gamed/internal/testkit/tier"
)

// jobTimeout ends a test binary that hangs. The longest tests of the full tier take about 20 minutes.
var jobTimeout = map[tier.Tier]time.Duration{tier.CI: 20 * time.Minute, tier.Full: time.Hour}

// runner is one run of a tier.
type runner struct {
	root      string
	tier      tier.Tier
	seed      uint64
	selection *regexp.Regexp
	promised  map[string]bool
	logDir    string
	binaryDir string
	binaries  map[string]string // by the package's folder

	mu      sync.Mutex // guards out and reports
	out     io.Writer
	reports []report
}

// compile builds the test binaries. If a package does not compile, its binary is missing, and its jobs fail.
func (r *runner) compile(ctx context.Context, stages []stage) {
	// go test names a binary after the last element of its package. So packages with the same last element go into different batches.
	var batches [][]string
	used := map[string]int{}
	for _, s := range stages {
		for _, j := range s.jobs {
			if r.binaries[j.dir] != "" {
				continue
			}

			base := path.Base(j.dir)
			batch := used[base]
			used[base]++
			if batch == len(batches) {
				batches = append(batches, nil)
			}
			batches[batch] = append(batches[batch], "./"+j.dir)
			r.binaries[j.dir] = filepath.Join(r.binaryDir, fmt.Sprint(batch), base+".test")
		}
	}

	for i, batch := range batches {
		batch = slices.DeleteFunc(batch, func(dir string) bool { return dir == "./." })
		r.compileInto(ctx, filepath.Join(r.binaryDir, fmt.Sprint(i))+"/", batch)
	}
	if binary := r.binaries["."]; binary != "" { // the root package, whose binary would be named after the module
		r.compileInto(ctx, binary, []string{"."})
	}
}

func (r *runner) compileInto(ctx context.Context, target string, packages []string) {
	if len(packages) == 0 {
		return
	}

	args := []string{"test", "-c", tagsFlag, "-vet=off", "-ldflags=-s -w", "-o", target}
	cmd := exec.CommandContext(ctx, "go", append(args, packages...)...)
	cmd.Dir = r.root
	if out, err := cmd.CombinedOutput(); err != nil {
		fmt.Fprintf(r.out, "%sgo test -c: %v\n", out, err)
	}
}

func (r *runner) runStage(ctx context.Context, s stage) {
	var jobs errgroup.Group
	jobs.SetLimit(s.width)
	for _, j := range s.jobs {
		jobs.Go(func() error {
			r.runJob(ctx, j)
			return nil
		})
	}
	_ = jobs.Wait() // failures are in the reports
}

// runJob runs a job and adds its report. A panic ends all tests of a binary, so the full tier runs the unfinished ones again, each alone.
func (r *runner) runJob(ctx context.Context, j job) {
	if ctx.Err() != nil {
		r.addReport(r.judge(j, &testLog{}, nil), false)
		return
	}

	began := time.Now()
	log, err := r.execute(ctx, j)
	if ctx.Err() != nil {
		err = nil // the interrupt has ended it
	}
	result := r.judge(j, log, err)
	result.elapsed = time.Since(began)

	var unfinished []testResult
	hasCrashed := err != nil && len(log.records) > 0
	if r.tier == tier.Full && hasCrashed && len(j.tests) > 1 {
		unfinished = result.filter(notRun)
		result.tests = slices.DeleteFunc(result.tests, func(t testResult) bool { return t.status == notRun })
	}
	r.addReport(result, true)

	for _, test := range unfinished {
		r.runJob(ctx, job{dir: j.dir, tests: []string{test.name}})
	}
}

// execute runs the test binary, and writes its log. The log is never nil.
func (r *runner) execute(ctx context.Context, j job) (*testLog, error) {
	timeout := jobTimeout[r.tier] + time.Duration(len(j.tests))*tier.SoakTime()
	ctx, cancel := context.WithTimeout(ctx, timeout+time.Minute)
	defer cancel()

	// The output goes to a file. A pipe would stay open for as long as a forgotten child process lives.
	file, err := os.Create(r.logPath(j))
	if err != nil {
		return &testLog{}, err
	}
	defer file.Close()

	cmd := exec.CommandContext(ctx, r.binaries[j.dir], "-test.v=test2json", "-test.paniconexit0", fmt.Sprint("-test.timeout=", timeout))
	if !j.isWhole {
		cmd.Args = append(cmd.Args, "-test.run=^("+strings.Join(j.tests, "|")+")$")
	}
	cmd.Dir = filepath.Join(r.root, j.dir)
	cmd.Env = append(cmd.Environ(), fmt.Sprint("GAMED_TIER=", r.tier), fmt.Sprint("GAMED_SEED=", r.seed))
	cmd.Stdout = file
	cmd.Stderr = file
	errRun := cmd.Run()
	if errors.Is(errRun, os.ErrNotExist) {
		errRun = errors.New("the tests did not compile")
	}

	log, errRead := readLog(file.Name())
	return log, errors.Join(errRun, errRead)
}

func (r *runner) logPath(j job) string {
	name := strings.ReplaceAll(path.Clean(j.name()), "/", "-")
	return filepath.Join(r.logDir, cmp.Or(strings.Trim(name, "."), "root")+".log")
}

// readLog parses the output of a test binary. It rewrites the file without the control characters that mark the events.
func readLog(name string) (*testLog, error) {
	file, err := os.Open(name)
	if err != nil {
		return &testLog{}, err
	}
	defer file.Close()

	cmd := exec.Command("go", "tool", "test2json", "-t") // it must also run after an interrupt
	cmd.Stdin = file
	events, err := cmd.Output()
	if err != nil {
		return &testLog{}, fmt.Errorf("go tool test2json: %w", err)
	}

	log, err := parseEvents(events)
	if err != nil {
		return log, err
	}
	return log, os.WriteFile(name, []byte(log.text.String()), 0o644)
}

// addReport keeps a report for the table. If the job has run, it prints a line, and the output of what failed.
func (r *runner) addReport(result report, hasRun bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.reports = append(r.reports, result)
	if !hasRun {
		return
	}

	fmt.Fprintf(r.out, "%-7s %6.1f s  %s\n", result.status(), result.elapsed.Seconds(), result.job.name())
	for _, test := range result.filter(failed) {
		fmt.Fprintf(r.out, "%s%s: %s\n", test.output, path.Join(result.job.dir, test.name), test.note)
	}
	if result.status() == failed {
		fmt.Fprintln(r.out, "the whole log is", r.logPath(result.job))
	}
}
