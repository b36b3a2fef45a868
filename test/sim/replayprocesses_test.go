//go:build integration

package sim

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"gamed/internal/testkit/tier"
)

// The two processes differ in their hash seeds, addresses, threads and garbage collections.
func TestSimReplay_SeparateProcesses(t *testing.T) {
	for seed := range tier.Seeds(t, tier.Pick(6, 6, 100), tier.SoakTime()) {
		scenario := replayedScenarios[seed%uint64(len(replayedScenarios))]
		compareTraces(t, traceInProcess(t, scenario, seed, 1), traceInProcess(t, scenario, seed, 4))
	}
}

var (
	replayedScenarios = []string{"TestSim", "TestSimSwarm", "TestSimOneBadDisk", "TestSimSwarm", "TestSimShow_CheatersAndFaults",
		"TestSimSwarm_SlowNodes"}
	traceLine = regexp.MustCompile(`(?m)^ +\d+\.\d{3} .*`)
)

func traceInProcess(t *testing.T, scenario string, seed uint64, threads int) []string {
	command := exec.CommandContext(t.Context(), os.Args[0], "-test.v", "-test.run", "^"+scenario+"$", "-follow", "player/p3")
	command.Env = append(os.Environ(), fmt.Sprint("GAMED_SEED=", seed), fmt.Sprint("GOMAXPROCS=", threads))
	output, err := command.CombinedOutput()
	if !strings.Contains(string(output), "digest of all traffic") { // a seed that finds a bug must replay too
		t.Fatalf("%s did not finish: %v\n%s", scenario, err, output)
	}
	return traceLine.FindAllString(string(output), -1)
}
