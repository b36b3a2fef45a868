// Command tiers runs the ci tier or the full tier of the tests, and judges the result. Run it in the module's root, as make test-ci and
// make test-full do:
//
//	tiers ci|full [REGEXP]
//
// REGEXP selects tests by their folder and name, such as test/faults/TestKill.
//
// The command compiles all tests first, so that no compiler runs beside real nodes. It goes on after a failure, a panic or a timeout. It
// ends with one table, also when it is interrupted. The table and the logs are in a new folder under bin.
//
// The exit code is 1 if a test failed or did not run. A test that docs/reference/promises.md or SECURITY.md names also fails by being
// skipped.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/signal"
	"path/filepath"
	"regexp"
	"strconv"
	"syscall"
	"time"

	"gamed/internal/testkit/tier"
)

var (
	errUsage  = errors.New("usage: tiers ci|full [REGEXP]")
	errFailed = errors.New("not all tests passed")
)

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, ".", os.Args[1:], os.Stdout)
	stop()

	if err != nil {
		fmt.Fprintln(os.Stderr, "tiers:", err)
		os.Exit(1)
	}
}

// run tests the module in the folder root.
func run(ctx context.Context, root string, args []string, out io.Writer) error {
	r, err := newRunner(root, args, out)
	if err != nil {
		return err
	}

	packages, err := listPackages(ctx, root)
	if err != nil {
		return err
	}
	r.promised, err = readPromises(root, packages)
	if err != nil {
		return err
	}
	stages := plan(r.tier, packages, r.selection)
	if len(stages) == 0 {
		return fmt.Errorf("no test matches %q; the names look like test/faults/TestKill", r.selection)
	}

	r.binaryDir, err = os.MkdirTemp("", "tiers")
	if err != nil {
		return err
	}
	defer os.RemoveAll(r.binaryDir)
	if err := os.MkdirAll(r.logDir, 0o755); err != nil {
		return err
	}

	began := time.Now()
	fmt.Fprintf(out, "GAMED_TIER=%s GAMED_SEED=%d; the logs are in %s\n", r.tier, r.seed, r.logDir)
	r.compile(ctx, stages)
	fmt.Fprintf(out, "compiled in %v\n", time.Since(began).Round(time.Second))
	for _, s := range stages {
		r.runStage(ctx, s)
	}

	title := fmt.Sprintf("GAMED_TIER=%s GAMED_SEED=%d, %v", r.tier, r.seed, time.Since(began).Round(time.Second))
	table, isOK := formatTable(title, r.reports, r.tier == tier.Full)
	fmt.Fprint(out, "\n", table)
	err = os.WriteFile(filepath.Join(r.logDir, "results.md"), []byte(table), 0o644)
	if !isOK {
		return errors.Join(errFailed, err)
	}
	return err
}

// newRunner reads the arguments and the seed. Without GAMED_SEED the full tier draws one.
func newRunner(root string, args []string, out io.Writer) (*runner, error) {
	if len(args) < 1 || len(args) > 2 {
		return nil, errUsage
	}
	level, err := tier.Parse(args[0])
	if err != nil || level == tier.Quick {
		return nil, errUsage
	}

	r := &runner{root: root, tier: level, out: out, binaries: map[string]string{}}
	r.logDir = filepath.Join(root, "bin", "test-"+level.String(), time.Now().Format("20060102-150405"))
	r.selection, err = regexp.Compile(append(args, "")[1])
	if err != nil {
		return nil, err
	}

	seed := os.Getenv("GAMED_SEED")
	if seed == "" && level == tier.Full {
		seed = strconv.Itoa(1 + rand.N(1_000_000_000))
	}
	r.seed, err = tier.ParseSeed(seed)
	return r, err
}
