//go:build integration

package demo

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"gamed/client"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// background runs a program until the test ends, and returns its output.
func background(t *testing.T, dir, program string, args ...string) *buffer {
	out := &buffer{}
	cmd := exec.Command(program, args...)
	cmd.Dir = dir
	cmd.Stdout = out
	cmd.Stderr = out

	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		cmd.Process.Signal(syscall.SIGINT)
		defer time.AfterFunc(time.Minute, func() { cmd.Process.Kill() }).Stop()
		if err := cmd.Wait(); err != nil || t.Failed() {
			t.Errorf("%s: %v\n%s", args[0], err, out)
		}
	})
	return out
}

// printed waits for a pattern and returns its group.
func printed(t *testing.T, out *buffer, pattern string) string {
	t.Helper()
	re := regexp.MustCompile(pattern)
	testkit.Await(t, pattern, func() bool { return re.MatchString(out.String()) })
	return re.FindStringSubmatch(out.String())[1]
}

// testLoadOfANewGame plays the load test of a new module through a kill. Its checks must hold after a restart from the same disks, and
// fail on empty ones.
func testLoadOfANewGame(t *testing.T, dir string) {
	const disks = "--node-arg=--data-dir=data/{node}"
	for _, step := range []struct {
		args []string
		code int
		says string
	}{
		{[]string{disks, "--players", "40", "--generators", "2", "--stages", "3s:100", "--fault", "1s:kill n2; 2s:start n2",
			"--save-checks", "checks.jsonl"}, 0, "verify duel account: 40 passed, 0 failed"},
		{[]string{"verify", "checks.jsonl", disks}, 0, "verify duel account: 40 passed, 0 failed"},
		{[]string{"verify", "checks.jsonl", "--nodes", "1"}, 1, `returned {"points":0}`},
	} {
		cmd := exec.CommandContext(t.Context(), "./duel", append([]string{"load"}, step.args...)...)
		cmd.Dir = dir
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != step.code || !bytes.Contains(out, []byte(step.says)) {
			t.Fatalf("load %v: %v, want exit code %d and %q\n%s", step.args, err, step.code, step.says, out)
		}
	}
}

// testPageOfANewGame presses twice in a browser. After a reload the same player must have both points.
func testPageOfANewGame(t *testing.T, url string) {
	const hasTwoPoints = `!document.querySelector("#press").disabled && document.querySelector("#points").innerText == "2"`
	v := visit(t, url+"?room=blue", 390, 640)
	v.until(`!document.querySelector("#press").disabled`)
	v.do(chromedp.Click("#press"), chromedp.Click("#press"))
	v.until(hasTwoPoints + ` && document.querySelector("#race progress")?.value == 2`)
	v.shot("pressed")

	v.do(chromedp.Navigate(url + "?room=green"))
	v.until(hasTwoPoints)
}

func TestDev_PreservesStateAcrossCodeChanges(t *testing.T) {
	t.Parallel()
	tier.SkipUnderRace(t, "it only watches other processes")

	dir := filepath.Join(t.TempDir(), "duel")
	for _, want := range []int{exitOK, exitUsage} { // the second time it must not overwrite
		if code, _, errs := gamed(t, "new", dir, "--source", "../../.."); code != want {
			t.Fatalf("gamed new: exit code = %d, want %d: %s", code, want, errs)
		}
	}

	moved := filepath.Join(t.TempDir(), "duel") // as on a colleague's machine
	testkit.Must(t, os.Rename(dir, moved))
	dir = moved
	list := exec.CommandContext(t.Context(), "go", "list", "-deps", "-f", "{{if not .Standard}}{{.Dir}}{{end}}")
	list.Dir = dir

	checkout, _ := filepath.Abs("../../..")
	if out, err := list.Output(); err != nil || bytes.Contains(out, []byte(checkout+"/")) || bytes.Contains(out, []byte("gamed/games")) {
		t.Fatalf("the module needs the checkout, or links a built-in game (%v):\n%s", err, out)
	}

	edit := func(old, text string) {
		b, _ := os.ReadFile(filepath.Join(dir, "game.go"))
		os.WriteFile(filepath.Join(dir, "game.go"), bytes.Replace(b, []byte(old), []byte(text), 1), 0o644)
	}
	edit("toWin = 10", "toWin = 20_000")

	// The build cache has the checkout's packages. TestReadmeCommands checks that the copy is the same.
	for _, args := range [][]string{{"mod", "edit", "-replace", "gamed=" + checkout}, {"test", "-vet=off"}, {"build", "-ldflags=-w"}} {
		cmd := exec.CommandContext(t.Context(), "go", args...)
		cmd.Dir = dir
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("go %s: %v\n%s", args[0], err, out)
		}
	}

	testLoadOfANewGame(t, dir)

	out := background(t, dir, "./duel", "dev", "--listen", "127.0.0.1:0", "--admin", "127.0.0.1:0")
	addr := printed(t, out, `"players":"(.*?)"`)
	t.Run("page", func(t *testing.T) {
		// Under another host name than the node's, the page is like that of a bundler's development server.
		testPageOfANewGame(t, strings.Replace(printed(t, out, `(http://\S+/duel/)`), "127.0.0.1", "localhost", 1))
	})

	ann, err := client.Dial(t.Context(), []string{addr}, client.Options{Name: "ann"})
	if err != nil {
		t.Fatal(err)
	}
	defer ann.Close()

	if _, err := ann.Join(t.Context(), "duel:red"); err != nil {
		t.Fatal(err)
	}

	presses := int64(0)
	longest := time.Duration(0)
	pressUntil := func(said string) (player string) {
		pace := time.Tick(25 * time.Millisecond)
		for end, isSaid := time.Now().Add(3*time.Minute), false; !isSaid; <-pace {
			isSaid = strings.Contains(out.String(), said)
			begun := time.Now()
			p, err := ann.Call(t.Context(), "duel:red", "press", nil)
			f := p.Fields()
			presses++
			if err != nil || f.Int("presses") != presses || begun.After(end) {
				t.Fatalf("before %q, press %d was counted as %d: %v", said, presses, f.Int("presses"), err)
			}
			player, longest = f.Text("player"), max(longest, time.Since(begun))
		}
		return player
	}

	edit("score{c.Player(),", "score{typo,")
	pressUntil("the old code keeps running")
	edit("typo", `"new code"`)
	edit("type room struct {", "type room struct {\nAdded bool")

	if got := pressUntil("the new code runs"); got != "new code" || ann.Stats().Sessions != 1 {
		t.Errorf("player = %q, sessions = %d; want \"new code\" and 1", got, ann.Stats().Sessions)
	}

	// The compiler runs meanwhile. A lost call would be retried after 3 s.
	tier.ReportTime(t, "the longest press", longest, 2500*time.Millisecond)
	t.Logf("the longest of %d presses took %v\n%s", presses, longest, out)
}
