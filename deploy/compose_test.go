//go:build integration && unix

// Package deploy contains the files for running gamed in production, and tests them. Its main tests start the cluster of compose.yaml in
// real containers.
package deploy

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/testkit"
	"gamed/internal/testkit/port"
	"gamed/internal/testkit/tier"
)

// maxImage bounds the container image, in bytes, so that nothing gets into it by accident. The binary is about 51 MB.
const maxImage = 54 << 20

// composeCommand returns the Compose plugin if it is installed, and otherwise 1.29. cluster.sh makes the same choice.
var composeCommand = sync.OnceValue(func() []string {
	if exec.Command("docker", "compose", "version").Run() == nil {
		return []string{"docker", "compose"}
	}
	return []string{"docker-compose"}
})

// needDocker fails the test if Docker does not work.
func needDocker(t *testing.T) {
	t.Helper()
	tier.RequireProgram(t, composeCommand()[0], "docker-compose")
	output(t, "", nil, "docker", "info", "--format", "{{.ServerVersion}}")
}

// removeScript removes the containers, networks and volumes whose names contain $0.
const removeScript = `set -e
docker ps --all --quiet --filter "name=$0" | xargs -r docker rm --force
docker network ls --quiet --filter "name=$0" | xargs -r docker network rm
docker volume ls --quiet --filter "name=$0" | xargs -r docker volume rm`

// lifeline is the pipe to the cleanup shell of runID. It stays open until this process exits.
var lifeline *os.File

// runID is the name prefix of all Docker objects that this process creates. A separate shell removes them when its standard input is
// closed. This also works when the process is killed or go test times out, in which case no cleanup functions run.
var runID = sync.OnceValue(func() string {
	const script = "cat >/dev/null\n(" + removeScript + `)
docker image ls --format '{{.Repository}}:{{.Tag}}' "$0*" | xargs -r docker image rm
docker image prune --force --filter "label=$0"`
	id := "gamedtest" + strconv.FormatInt(time.Now().UnixNano(), 36)
	cmd := exec.Command("sh", "-c", script, id)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // a signal to the test's process group must not reach the shell

	var err error
	if cmd.Stdin, lifeline, err = os.Pipe(); err == nil {
		err = cmd.Start()
	}
	if err != nil {
		panic(err)
	}
	return id
})

var stackCount atomic.Int32

// stack is a compose project.
type stack struct {
	t       *testing.T // the test or subtest that is running
	dir     string     // where its commands run
	project string
	image   string
	env     []string
	players string    // HOST:PORT of the proxy
	console string    // HOST:PORT of the proxy's admin port
	admin   [3]string // admin ports of gamed-1 to gamed-3, which only tests publish
}

// newStack prepares a project on free ports. At the end of the test everything is removed, also after a failure.
func newStack(t *testing.T, dir string, env ...string) *stack {
	t.Helper()
	needDocker(t)
	s := &stack{t: t, dir: dir, project: fmt.Sprintf("%s-%dx", runID(), stackCount.Add(1))}
	s.image = s.project + ":dev"
	s.env = append(os.Environ(), "GAMED_IMAGE="+s.image, "COMPOSE_PROJECT_NAME="+s.project, "HAPROXY_IMAGE="+proxyImage(t))
	s.env = append(s.env, "GAMED_BIND=127.0.0.1", "WAIT_SECONDS=120")
	s.env = append(append(s.env, "RELEASE_FLAGS="), env...) // with those flags all packages would be compiled again
	s.players = s.choosePort("GAMED_PORT")
	s.console = s.choosePort("GAMED_CONSOLE_PORT")

	t.Cleanup(func() {
		if t.Failed() {
			out, _ := s.tryCompose("logs", "--no-color", "--tail=40")
			t.Logf("logs of the containers:\n%s", out)
		}
		output(t, "", nil, "sh", "-c", removeScript, s.project)
	})
	return s
}

// choosePort sets a variable to a free port, and returns its address.
func (s *stack) choosePort(variable string) string {
	free := strconv.Itoa(port.Free(s.t))
	s.env = append(s.env, variable+"="+free)
	return "127.0.0.1:" + free
}

// startStack runs "docker compose up" at the top of this tree, and waits for three nodes.
func startStack(t *testing.T, env ...string) *stack {
	t.Helper()
	override := filepath.Join(t.TempDir(), "admin-ports.yaml") // first, so that it is still there when the cleanup reads the logs
	s := newStack(t, "..", env...)
	serverImage(t) // fills Docker's cache once, so that tests do not build the same layers concurrently

	services := "services:\n"
	for n := range s.admin {
		s.admin[n] = fmt.Sprint("127.0.0.1:", port.Free(t))
		services += fmt.Sprintf("  %s: {ports: ['%s:7303']}\n", s.node(n), s.admin[n])
	}

	testkit.Must(t, os.WriteFile(override, []byte(services), 0o600))
	s.env = append(s.env, "GO_IMAGE="+goImage(t), "COMPOSE_FILE=compose.yaml:"+override)
	s.compose("up", "--detach")

	if size, err := strconv.Atoi(s.run("docker", "image", "inspect", "--format", "{{.Size}}", s.image)); err != nil || size > maxImage {
		t.Errorf("image size = %d bytes, want at most %d (error: %v)", size, maxImage, err)
	}
	for n := range 3 {
		s.await(time.Minute, s.node(n)+" to be healthy", func() error { return s.health(n, "healthy") })
	}
	return s
}

// step is a subtest that depends on the steps before it.
type step struct {
	name string
	test func(*testing.T)
}

func (s *stack) runSteps(steps []step) {
	parent := s.t
	defer func() { s.t = parent }()

	for _, step := range steps {
		hasPassed := parent.Run(step.name, func(t *testing.T) {
			s.t = t
			step.test(t)
		})
		if !hasPassed {
			return
		}
	}
}

func (s *stack) tryCompose(args ...string) (string, error) {
	command := slices.Concat(composeCommand(), args)
	return s.try(command[0], command[1:]...)
}

func (s *stack) compose(args ...string) string {
	s.t.Helper()
	command := slices.Concat(composeCommand(), args)
	return s.run(command[0], command[1:]...)
}

// shell runs a line as an operator would type it.
func (s *stack) shell(line string) string {
	s.t.Helper()
	return s.run("bash", "-o", "pipefail", "-c", line)
}

// mustFail runs a command line that must fail with output that contains words.
func (s *stack) mustFail(line, words string) {
	s.t.Helper()
	if out, err := s.try("bash", "-o", "pipefail", "-c", line); err == nil || !strings.Contains(out, words) {
		s.t.Fatalf("%s: %v, want a failure with %q:\n%s", line, err, words, out)
	}
}

// awaitHealthy waits until gamed check, run through the proxy, reports a healthy cluster with the given number of nodes.
func (s *stack) awaitHealthy(nodes int, flags ...string) {
	s.t.Helper()
	want := fmt.Sprint(nodes, " nodes, the cluster is healthy")
	s.await(2*time.Minute, want, func() error {
		out, err := s.try(testkit.Gamed(s.t), append([]string{"check", "--admin", s.console}, flags...)...)
		if err != nil || !strings.Contains(out, want) {
			return fmt.Errorf("gamed check printed: %s", out)
		}
		return nil
	})
}

// inspectNodes returns one line for each node's container, in a format of docker inspect.
func (s *stack) inspectNodes(format string) []string {
	s.t.Helper()
	ids := s.run("docker", "ps", "--all", "--quiet", "--filter", "label=com.docker.compose.project="+s.project,
		"--filter", "label=gamed.role=node")
	out := s.run("docker", append([]string{"inspect", "--format", format}, strings.Fields(ids)...)...)
	return slices.Sorted(strings.SplitSeq(out, "\n"))
}

// expectImage checks that all nodes run the image with this id.
func (s *stack) expectImage(want string) {
	s.t.Helper()
	if got := slices.Compact(s.inspectNodes("{{.Image}}")); !slices.Equal(got, []string{want}) {
		s.t.Fatalf("node images = %v, want %s", got, want)
	}
}

func (s *stack) imageID(name string) string {
	s.t.Helper()
	return s.run("docker", "image", "inspect", "--format", "{{.Id}}", name)
}

// expectUpChangesNothing checks that the next "docker compose up" does not replace all nodes at once.
func (s *stack) expectUpChangesNothing() {
	s.t.Helper()
	before := s.inspectNodes("{{.Id}} {{.State.StartedAt}}")
	s.compose("up", "--detach")
	if after := s.inspectNodes("{{.Id}} {{.State.StartedAt}}"); !slices.Equal(before, after) {
		s.t.Fatalf("compose up replaced nodes, want no change: before %v, after %v", before, after)
	}
}

// node returns the name of a container. The test counts nodes from 0, the names count from 1.
func (s *stack) node(n int) string { return fmt.Sprintf("gamed-%d", n+1) }

// container returns the id of a node's container, also when the container has exited. docker compose ps would take a second.
func (s *stack) container(n int) string {
	s.t.Helper()
	return s.run("docker", "ps", "--all", "--quiet", "--filter", "label=com.docker.compose.project="+s.project,
		"--filter", "label=com.docker.compose.service="+s.node(n))
}

func (s *stack) try(name string, args ...string) (string, error) {
	ctx, stop := context.WithTimeout(context.Background(), 20*time.Minute)
	defer stop()

	cmd := exec.CommandContext(ctx, name, args...)
	cmd.Dir = s.dir
	cmd.Env = s.env
	var stderr strings.Builder
	cmd.Stderr = &stderr

	out, err := cmd.Output()
	if err != nil {
		return string(out) + stderr.String(), fmt.Errorf("%s %s: %w", name, strings.Join(args, " "), err)
	}
	return strings.TrimSpace(string(out)), nil
}

func (s *stack) run(name string, args ...string) string {
	s.t.Helper()
	out, err := s.try(name, args...)
	if err != nil {
		s.t.Fatalf("%v\n%s", err, out)
	}
	return out
}

// pause freezes a container. With cgroup v1 that may take several tries.
func (s *stack) pause(container string) {
	s.t.Helper()
	s.await(time.Minute, "a paused container", func() error {
		_, err := s.try("docker", "pause", container)
		return err
	})
}

// gamed runs this tree's gamed on this machine with a node's admin port, and decodes its JSON output.
func (s *stack) gamed(n int, into any, args ...string) error {
	out, err := s.try(testkit.Gamed(s.t), append(args, "-o", "json", "--admin", s.admin[n])...)
	if err != nil {
		return fmt.Errorf("%w: %s", err, out)
	}
	if err := json.Unmarshal([]byte(out), into); err != nil {
		return fmt.Errorf("gamed %v on %s: %w in %q", args, s.node(n), err, out)
	}
	return nil
}

func (s *stack) health(n int, want string) error {
	state, err := s.try("docker", "inspect", "--format", "{{.State.Health.Status}}", s.container(n))
	if err == nil && state != want {
		probes, _ := s.try("docker", "inspect", "--format", "{{json .State.Health.Log}}", s.container(n))
		err = fmt.Errorf("%s is %s; its last health checks: %s", s.node(n), state, probes)
	}
	return err
}

// await polls f until it succeeds. It fails the test after limit.
func (s *stack) await(limit time.Duration, what string, f func() error) {
	s.t.Helper()
	begin := time.Now()
	if err := wait.Poll(s.t.Context(), limit, f); err != nil {
		s.t.Fatalf("timed out waiting for %s after %v: %v", what, limit, err)
	}
	s.t.Logf("waiting for %s took %v", what, time.Since(begin).Round(100*time.Millisecond))
}
