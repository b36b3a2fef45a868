// Command verdict reads the events of go test -json for what gotestsum cannot know. The scripts in .ci run it in the module's root:
//
//	verdict check EVENTS SELECTED    fails if a test failed, a selected one did not finish, or a promised one was skipped
//	verdict times EVENTS PREVIOUS    prints the measured times of two runs side by side
//
// SELECTED is a file with a line such as test/faults/TestKill for each test.
package main

import (
	"errors"
	"fmt"
	"os"
	"strings"
)

const module = "gamed"

func main() {
	if err := run(os.Args[1:]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(args []string) error {
	if len(args) != 3 || args[0] != "check" && args[0] != "times" {
		return errors.New("usage: verdict check EVENTS SELECTED, or verdict times EVENTS PREVIOUS")
	}
	results, err := readResults(args[1])
	if err != nil {
		return err
	}

	if args[0] == "times" {
		previous, err := readResults(args[2])
		fmt.Print(compareTimes(results, previous))
		return err
	}

	selected, errSelected := os.ReadFile(args[2])
	promises, errPromises := os.ReadFile("docs/reference/promises.md")
	security, errSecurity := os.ReadFile("SECURITY.md")
	if err := errors.Join(errSelected, errPromises, errSecurity); err != nil {
		return err
	}
	if findings := check(results, strings.Fields(string(selected)), string(promises)+string(security)); len(findings) > 0 {
		return fmt.Errorf("\n%sthe whole output is in %s", summarize(findings), args[1])
	}
	return nil
}
