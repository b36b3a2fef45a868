//go:build integration

package faults

import (
	"bytes"
	"context"
	"debug/elf"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"gamed/game"
	"gamed/internal/admin"
	"gamed/internal/base/wait"
	"gamed/internal/loadtest/cluster"
	"gamed/internal/part"
	"gamed/internal/testkit"
)

// mine is a room with a fatal bug, unless the environment says that it is fixed.
type mine struct {
	Bug, Place      string
	Coins, Survived int
}

const (
	fixedVariable   = "MINE_IS_FIXED"
	upgradeVariable = "MINE_UPGRADE_FILE" // if this file exists when a node starts, the state has its second version
)

func recurse(depth int) int {
	if depth < 0 {
		return 0
	}
	return recurse(depth+1) + 1
}

func (m *mine) step(place string) {
	if place != m.Place {
		return
	}

	for os.Getenv(fixedVariable) == "" {
		switch m.Bug {
		case "overflow":
			m.Coins = recurse(0)
		case "exit":
			os.Exit(3)
		default:
			time.Sleep(time.Millisecond) // an endless loop that leaves the processors to other tests
		}
	}
	m.Survived++
}

var mineTask = &game.Task[mine, int]{Name: "dig", RestartOnFailover: true, Run: func(_ context.Context, m mine) (int, error) {
	m.step("task")
	return m.Survived, nil
}}

func mineUpgrades() []game.Handler[mine, *game.RoomContext] {
	if _, err := os.Stat(os.Getenv(upgradeVariable)); err != nil {
		return nil
	}
	return []game.Handler[mine, *game.RoomContext]{game.Upgrade(1, func(m *mine, _ *game.RoomContext, _ struct{}) { m.step("upgrade") })}
}

var mineGame = game.Game{Name: "mine", Room: game.RoomOf(append(mineUpgrades(),
	game.On("plant", func(m *mine, c *game.RoomContext, in struct{ Bug, Place string }) (game.None, error) {
		*m = mine{Bug: in.Bug, Place: in.Place, Coins: 5}
		c.Log().Info("planted")
		slog.Info("plain")
		c.Durable()
		return game.None{}, nil
	}, game.Anyone),
	game.On("step", func(m *mine, c *game.RoomContext, _ game.None) (game.None, error) {
		m.step("call")
		c.After("fuse", 300*time.Millisecond)
		c.SetTickInterval(300 * time.Millisecond)
		c.Deliver(game.Address{Topic: c.Topic()}, "parcel", game.None{})
		return game.None{}, mineTask.Start(c, *m)
	}, game.Anyone),
	game.Read("read", func(m mine, _ *game.RoomContext, _ game.None) (mine, error) { return m, nil }, game.Anyone),
	game.OnTimer("fuse", func(m *mine, _ *game.RoomContext) { m.step("timer") }),
	game.View(func(m mine, _ *game.RoomContext) mine {
		m.step("view")
		return m
	}),
	game.OnLeave(func(m *mine, _ *game.RoomContext) {
		m.step("leave")
		if m.Place == "view" { // a view cannot count, but the join has needed it
			m.Survived++
		}
	}),
	game.OnTick(func(m *mine, _ *game.RoomContext) { m.step("tick") }),
	game.OnDeliver("parcel", func(m *mine, _ *game.RoomContext, _ game.None) error {
		m.step("deliver")
		return nil
	}),
	game.OnResult(mineTask, func(m *mine, _ *game.RoomContext, _ mine, survived int, _ error) { m.Survived += survived }),
)...)}

// writeProgram lets another process write the executable. A file that this one has open for writing is inherited by the children of
// parallel tests, and cannot be executed meanwhile.
func writeProgram(t *testing.T, content []byte) string {
	path := filepath.Join(t.TempDir(), "gamed")
	install := exec.Command("sh", "-c", `cat >"$0" && chmod +x "$0"`, path)
	install.Stdin = bytes.NewReader(content)
	testkit.Must(t, install.Run())
	return path
}

// nextBuild returns a copy of the test binary with another build ID.
func nextBuild(t *testing.T) string {
	program, err := os.ReadFile(itself(t))
	testkit.Must(t, err)
	file, err := elf.NewFile(bytes.NewReader(program))
	testkit.Must(t, err)
	program[file.Section(".note.go.buildid").Offset+20]++
	return writeProgram(t, program)
}

// asFirstProcess wraps a program so that it has the process id 1, as in a container: all its children die with it.
func asFirstProcess(t *testing.T, program string) string {
	return writeProgram(t, fmt.Appendf(nil, "#!/bin/sh\nexec unshare --pid --fork --kill-child %q \"$@\"\n", program))
}

// TestFatalBug_StaysInItsRoom plants a bug, restarts the nodes that die as systemd would, and then deploys a fixed build.
func TestFatalBug_StaysInItsRoom(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"loop call", "loop tick", "loop timer",
		"overflow call", "overflow tick", "overflow timer", "overflow deliver", "overflow task", "overflow call container",
		"overflow leave", "overflow view", "overflow upgrade", "exit call", "exit tick", "exit timer", "exit task", "exit timer container"} {
		t.Run(name, func(t *testing.T) {
			alwaysOnly(t, name, "loop call", "overflow call container", "overflow tick", "exit timer")
			queue(t)
			words := strings.Fields(name)
			testFatalBug(t, words[0], words[1], len(words) > 2)
		})
	}
}

func testFatalBug(t *testing.T, bug, place string, isInContainer bool) {
	binary := itself(t)
	upgradeFile := filepath.Join(t.TempDir(), "upgrade")
	upgradeEnv := upgradeVariable + "=" + upgradeFile
	if place == "upgrade" {
		binary = writeProgram(t, fmt.Appendf(nil, "#!/bin/sh\nexec env %q %q \"$@\"\n", upgradeEnv, binary))
	}
	if isInContainer {
		binary = asFirstProcess(t, binary)
	}
	w := run(t, 3, cluster.NodesOptions{Binary: binary, Args: []string{"--data-dir", filepath.Join(t.TempDir(), "{node}")}})
	topic := "mine:" + w.named("shaft", "b", "", func(id string) string { return "mine/" + id })
	ann := w.watcher(w.named("ann", "a", "", playerKey), "a", "b", "c")
	ann.call(topic, "plant", part.NewMap().Text("bug", bug).Text("place", place))
	if place == "upgrade" {
		w.must(os.WriteFile(upgradeFile, nil, 0o600))
		for _, node := range w.nodes.Names() {
			w.killAndStart(node, cluster.StartOptions{})
		}
		ann = w.watcher("amy", "a", "b", "c")
	}
	if !isInContainer {
		w.replaceReporter("b")
	}
	go stepOnMine(ann, topic)

	deaths, finding := w.restartUntilQuarantine()
	w.note("%d deaths; %s", deaths, finding)
	if !strings.Contains(finding, "mine room "+place) || !strings.Contains(finding, topic) {
		t.Errorf("the finding does not name the %s of %s", place, topic)
	}
	if bug != "exit" && (deaths != 1 || !strings.Contains(finding, "fatal_test.go:")) {
		t.Fatalf("crashes = %d, finding = %q, want 1 crash and a source line", deaths, finding)
	}

	bob := w.watcher("bob", "a", "b", "c")
	bob.call("mine:other", "step", nil)
	if place != "upgrade" { // a quarantined upgrade blocks every handler
		w.must(w.await(func() error { return checkMine(bob, topic, false) }))
	}
	if place == "call" {
		testkit.Await(t, "another player's call is rejected as quarantined", func() bool {
			_, err := bob.Call(t.Context(), topic, "step", part.EmptyMap)
			return strings.Contains(fmt.Sprint(err), "quarantined")
		})
	}

	fixed := cluster.StartOptions{Binary: nextBuild(t), Env: []string{fixedVariable + "=1", upgradeEnv}}
	for _, node := range w.nodes.Names() {
		if alive := w.nodes.Alive(); len(alive) != 3 {
			t.Fatalf("Alive after the quarantine = %v, want 3 nodes", alive)
		}
		w.must(w.says("quarantined", true))
		w.killAndStart(node, fixed)
	}

	w.must(w.says("quarantined", false))
	cat := w.watcher("cat", "a", "b", "c")
	w.must(w.await(func() error {
		if place != "timer" && place != "tick" { // pending timers and ticks run by themselves
			stepOnMine(cat, topic)
		}
		return checkMine(cat, topic, true)
	}))
}

func (w *world) killAndStart(node string, opt cluster.StartOptions) {
	_, err := w.nodes.Kill(node)
	w.must(err)
	w.must(w.await(func() error { return w.nodes.Start(w.t.Context(), node, opt) })) // a container's node may still lock its directory
	w.must(w.whole(w.t.Context(), time.Now()))
}

func stepOnMine(p *watcher, topic string) {
	for _, event := range []string{"join", "leave", "step"} {
		_, _ = p.Call(p.t.Context(), topic, event, part.EmptyMap) // it may be fatal, or quarantined
	}
}

// replaceReporter kills a node's crash reporter, and waits until the next one has mapped the breadcrumbs.
func (w *world) replaceReporter(node string) {
	find := func() (pid int) {
		lists, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/children", w.nodes.Process(node).Pid())) // the pattern is valid
		for _, list := range lists {
			children, _ := os.ReadFile(list) // threads and children may vanish
			pid, _ = strconv.Atoi(strings.TrimSpace(string(children)))
			name, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
			maps, _ := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
			if bytes.HasPrefix(name, []byte("gamed-crash-reporter")) && bytes.Contains(maps, []byte("breadcrumbs")) {
				return pid
			}
		}
		return 0
	}

	testkit.Await(w.t, "a crash reporter", func() bool { return find() != 0 })
	first := find()
	process, err := os.FindProcess(first)
	w.must(err)
	w.must(process.Kill())
	testkit.Await(w.t, "another crash reporter", func() bool { return !slices.Contains([]int{0, first}, find()) })
}

// restartUntilQuarantine returns when a node has died, a handler is quarantined, and the cluster is healthy again.
func (w *world) restartUntilQuarantine() (deaths int, finding string) {
	ctx := w.t.Context()
	w.must(wait.Poll(ctx, 4*testkit.Timeout, func() error {
		for _, node := range without(w.nodes.Names(), w.nodes.Alive()...) {
			if err := w.nodes.Start(ctx, node, cluster.StartOptions{}); err != nil {
				return err // a container's node may still lock its directory
			}
			deaths++
		}

		verdict, err := admin.GetVerdict.Call(ctx, w.nodes.Admin("a"), admin.None{})
		for _, f := range verdict.Findings {
			if deaths > 0 && strings.Contains(f.Text, "quarantined") {
				finding = f.Text
				if err = w.nodes.AwaitHealthy(ctx, time.Second); err == nil && len(w.nodes.Alive()) == 3 {
					return nil
				}
			}
		}
		return errors.Join(err, fmt.Errorf("after %d deaths the findings are %v", deaths, verdict.Findings))
	}))
	return deaths, finding
}

func checkMine(p *watcher, topic string, hasSurvived bool) error {
	reply, err := p.Call(p.t.Context(), topic, "read", part.EmptyMap)
	if f := reply.Fields(); err == nil && (f.Int("coins") != 5 || f.Int("survived") > 0 != hasSurvived) {
		return fmt.Errorf("%s has %d coins and has survived %d steps, want 5 and %t", topic, f.Int("coins"), f.Int("survived"), hasSurvived)
	}
	return err
}

func TestKill_InAHandlerQuarantinesNothing(t *testing.T) {
	queue(t)
	w := monitorGameOnLoopback(t, 3, "--log-level", "debug")
	w.replaceReporter("b")
	ann := w.watcher(w.named("ann", "b", "", playerKey), "a")
	logs := func(node, text string) func() bool {
		return func() bool { return strings.Contains(w.nodes.Process(node).Log(), text) }
	}

	gate := filepath.Join(t.TempDir(), "gate")
	w.must(os.WriteFile(gate, nil, 0o600))
	go func() { _, _ = ann.Call(t.Context(), "watcher:", "block", part.NewMap().Text("while", gate)) }() // the log shows its retry
	testkit.Await(t, "b runs the handler", logs("b", "blocked by a file"))
	_, err := w.nodes.Kill("b")
	w.must(err)
	w.must(os.Remove(gate))

	testkit.Await(t, "a has the crash report", logs("a", "is on probation"))
	testkit.Await(t, "the handler is cleared", func() bool {
		_, err := ann.Call(t.Context(), "watcher:", "block", part.NewMap().Int("ms", 1))
		return err == nil && logs("a", "has passed its probation")()
	})
	if logs("a", "quarantined")() {
		t.Error("a single kill has quarantined a handler")
	}
}
