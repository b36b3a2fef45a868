// Package deploy contains the files for running gamed in production, and tests them. Its main test starts the cluster of
// docker-compose.yml in real containers.
package deploy

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"gamed/internal/wait"
	"gamed/test/testkit/port"
	"gamed/test/testkit/tier"
)

// maxImage is the largest allowed size of the container image, in bytes. The binary has about 36 MB since it contains Pebble and Raft.
const maxImage = 40 << 20

// needDocker skips the test in the quick tier. In the others it fails the test if Docker does not work.
func needDocker(t *testing.T) {
	t.Helper()
	tier.RequireProgram(t, "docker-compose", "docker-compose")
	if out, err := exec.CommandContext(t.Context(), "docker", "info", "--format", "{{.ServerVersion}}").CombinedOutput(); err != nil {
		t.Fatalf("docker info: %v: %s", err, out)
	}
}

// building lets one test at a time build the image. The second build finds everything in the caches.
var building sync.Mutex

// linkStatically writes bin/gamed from the packages that go test has compiled, and reports whether that worked. With cgo on, make build
// would compile most of them again without it. With CGO_ENABLED=0, as in CI, make builds the binary that is shipped.
var linkStatically = sync.OnceValue(func() bool {
	if on, err := exec.Command("go", "env", "CGO_ENABLED").Output(); err != nil || string(on) != "1\n" {
		return false
	}
	link := exec.Command("go", "build", "-ldflags=-s -w -linkmode=external -extldflags=-static", "-o", "../bin/gamed", "../cmd/gamed")
	if link.Run() != nil { // the C library is not installed as an archive
		return false
	}
	info, err := os.Stat("../bin/gamed")
	return err == nil && info.Size() < maxImage // the C code makes it larger than the shipped binary, which alone must meet the limit
})

// stack is a running docker-compose project.
type stack struct {
	t       *testing.T // the test or subtest that is running
	project string
	image   string // a tag of its own, so that the end of one test does not take the image from another
	env     []string
	players [3]string // 127.0.0.1:PORT of gamed-1 to gamed-3
	admin   [3]string
}

// startStack builds the image from this tree's binary and starts three nodes on free ports, as make up does. At the end of the test
// everything is removed, also after a failure.
func startStack(t *testing.T, env ...string) *stack {
	t.Helper()
	s := newStack(t, env...)
	s.makeImage()
	s.make("up", "--old-file=build", "--old-file=image")

	if size, err := strconv.Atoi(s.run("docker", "image", "inspect", "--format", "{{.Size}}", s.image)); err != nil || size > maxImage {
		t.Errorf("the image has %d bytes, the limit is %d (%v)", size, maxImage, err)
	}
	for n := range 3 {
		s.await(time.Minute, s.node(n)+" healthy", func() error { return s.health(n, "healthy") })
	}
	return s
}

func newStack(t *testing.T, env ...string) *stack {
	t.Helper()
	needDocker(t)
	s := &stack{t: t, project: "gamedtest" + strconv.FormatInt(time.Now().UnixNano(), 36)}
	s.image = "gamed:" + s.project
	s.env = append(os.Environ(), "GAMED_IMAGE="+s.image, "COMPOSE_PROJECT_NAME="+s.project)
	s.env = append(append(s.env, "RELEASE_FLAGS="), env...) // with those flags all packages would be compiled again

	for i := range 6 {
		free := strconv.Itoa(port.Free(t))
		addr := "127.0.0.1:" + free
		if i < 3 {
			s.players[i] = addr
			s.env = append(s.env, fmt.Sprintf("GAMED_PORT_%d=%s", i+1, free))
		} else {
			s.admin[i-3] = addr
			s.env = append(s.env, fmt.Sprintf("GAMED_ADMIN_PORT_%d=%s", i-2, free))
		}
	}

	s.removeAtEnd()
	return s
}

func (s *stack) makeImage() {
	s.t.Helper()
	building.Lock()
	defer building.Unlock()
	if linkStatically() {
		s.make("image", "--old-file=build")
	} else {
		s.make("image")
	}
}

func (s *stack) make(args ...string) {
	s.t.Helper()
	s.run("make", append([]string{"--no-print-directory", "-C", "..", "IMAGE=" + s.image}, args...)...)
}

// removeAtEnd removes the containers, networks, volumes and the image when the test ends. A shell of its own does this as soon as its
// standard input is closed. So it also happens when the test process is killed or runs into the time limit of go test, which runs no
// cleanup functions.
func (s *stack) removeAtEnd() {
	s.t.Helper()
	const script = `cat >/dev/null
docker-compose -p "$0" --profile more down --volumes --timeout 0 && { docker image rm "$GAMED_IMAGE" || :; } # missing after a failed build`
	t, cmd := s.t, exec.Command("sh", "-c", script, s.project)
	cmd.Env = s.env
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} // a signal to the test's process group must not reach the shell

	said, err := os.CreateTemp("", "gamed-remove-") // a file, because a pipe would break with the test process
	if err != nil {
		t.Fatal(err)
	}

	_ = os.Remove(said.Name()) // it can be read as long as it is open
	cmd.Stdout = said
	cmd.Stderr = said
	in, err := cmd.StdinPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		t.Fatal(err)
	}

	t.Cleanup(func() {
		if t.Failed() {
			out, _ := s.try("docker-compose", "-p", s.project, "logs", "--no-color", "--tail=60")
			t.Logf("logs of the nodes:\n%s", out)
		}
		_ = in.Close() // fails only if the shell has ended, which Wait reports
		if err := cmd.Wait(); err != nil {
			out, _ := io.ReadAll(io.NewSectionReader(said, 0, 1<<20))
			t.Errorf("remove the containers: %v\n%s", err, out)
		}
		_ = said.Close()
	})
}

// node returns the name of a container. The test counts nodes from 0, the names count from 1.
func (s *stack) node(n int) string { return fmt.Sprintf("gamed-%d", n+1) }

// container returns the id of a node's container, also when the container has ended. docker-compose ps would take a second.
func (s *stack) container(n int) string {
	s.t.Helper()
	return s.run("docker", "ps", "--all", "--quiet", "--filter", "label=com.docker.compose.project="+s.project,
		"--filter", "label=com.docker.compose.service="+s.node(n))
}

func (s *stack) try(name string, args ...string) (string, error) {
	ctx, stop := context.WithTimeout(context.Background(), 5*time.Minute)
	defer stop()

	cmd := exec.CommandContext(ctx, name, args...)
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

// gamed runs this tree's gamed on this machine with a node's admin port, and decodes its JSON output.
func (s *stack) gamed(n int, into any, args ...string) error {
	out, err := s.try("../bin/gamed", append(args, "-o", "json", "--admin", s.admin[n])...)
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
		err = fmt.Errorf("%s is %s", s.node(n), state)
	}
	return err
}

// await calls f until it returns no error, at most for limit.
func (s *stack) await(limit time.Duration, what string, f func() error) {
	s.t.Helper()
	begin := time.Now()
	if err := wait.Poll(s.t.Context(), limit, f); err != nil {
		s.t.Fatalf("not %s within %v: %v", what, limit, err)
	}
	s.t.Logf("%s after %v", what, time.Since(begin).Round(100*time.Millisecond))
}
