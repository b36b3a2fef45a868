//go:build integration && unix

package arch

import (
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"
)

// TestReadmeCommands runs the blocks of README.md that are marked "sh run", each in one bash. They run in the tree, whose packages are
// in the build cache, and "../" becomes a temporary folder. Only .ci/run runs the block "sh ci". All make targets must exist.
const blockLimit = 8 * time.Minute // a quiet machine takes half a minute

// shared is put before each block. Without it, go test would vet all dependencies of the new module again.
const shared = `export GOFLAGS="$(go env GOFLAGS) -vet=off"` + "\n"

// The module that README makes has a copy of gamed, which takes a minute to compile. A workspace above it names the tree instead.
// sameAsTheTree then checks that this made no difference: the copy gives the compiler the same packages, from the same files.
const (
	workspace     = "go %s\nuse ./button\nreplace " + module + " => %q\n"
	sameAsTheTree = `files='{{.ImportPath}} {{.GoFiles}} {{.SFiles}} {{.EmbedFiles}} {{with .Module}}{{.GoVersion}}{{end}}'
		with=$(go list -deps -test -f "$files")
		without=$(GOWORK=off go list -deps -test -f "$files")
		diff <(echo "$with") <(echo "$without")
		tree=$(go list -m -f '{{.Dir}}' ` + module + `)
		cd third_party/gamed
		find . -type f ! -name VERSION.json | while read -r file; do cmp "$file" "$tree/$file"; done`
)

var block = regexp.MustCompile("(?ms)^```(sh[^\n]*)\n(.*?)^```$")

type shell struct {
	info string // "sh", "sh run", "sh ci"
	text string
}

func shells(text string) []shell {
	var out []shell
	for _, m := range block.FindAllStringSubmatch(text, -1) {
		out = append(out, shell{info: strings.TrimSpace(m[1]), text: m[2]})
	}
	return out
}

var (
	makeCall   = regexp.MustCompile(`(?m)^\s*(?:\$ )?make ([a-z][a-z-]*)`)
	makeTarget = regexp.MustCompile(`(?m)^([a-z][a-z-]*):`)
)

// judgeTargets checks that each make target in the README is in the Makefile.
func judgeTargets(readme, makefile string) (findings []string) {
	targets := map[string]bool{}
	for _, m := range makeTarget.FindAllStringSubmatch(makefile, -1) {
		targets[m[1]] = true
	}

	for _, b := range shells(readme) {
		for _, m := range makeCall.FindAllStringSubmatch(b.text, -1) {
			if !targets[m[1]] {
				findings = append(findings, fmt.Sprintf("README.md says make %s, which the Makefile does not have", m[1]))
			}
		}
	}
	return findings
}

// run runs a block in dir and returns its error with its output. Nothing it started is left running.
func (b shell) run(ctx context.Context, dir string) error {
	ctx, stop := context.WithTimeout(ctx, blockLimit)
	defer stop()

	cmd := exec.CommandContext(ctx, "bash", "-euo", "pipefail", "-c", shared+b.text)
	cmd.Dir = dir
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	cmd.WaitDelay = 5 * time.Second
	var out strings.Builder
	cmd.Stdout = &out
	cmd.Stderr = &out
	err := cmd.Run()

	if cmd.Process != nil {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) // kill its background processes
	}
	if err != nil {
		return fmt.Errorf("%w\n%s\nprinted:\n%s", err, b.text, out.String())
	}
	return nil
}

// clone copies the files that git knows or would add.
func clone(t *testing.T) string {
	t.Helper()
	list, err := exec.Command("git", "-C", root, "ls-files", "-z", "--cached", "--others", "--exclude-standard").Output()
	if err != nil {
		t.Fatalf("list the tree's files: %v", err)
	}

	dir := t.TempDir()
	for name := range strings.SplitSeq(strings.TrimSuffix(string(list), "\x00"), "\x00") {
		if err := copyFile(filepath.Join(root, name), filepath.Join(dir, name)); err != nil && !os.IsNotExist(err) {
			t.Fatalf("copy the tree: %v", err)
		}
	}
	return dir
}

func copyFile(from, to string) error {
	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()

	info, err := in.Stat()
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(to), 0o755); err != nil {
		return err
	}

	out, err := os.OpenFile(to, os.O_CREATE|os.O_WRONLY|os.O_TRUNC, info.Mode().Perm())
	if err != nil {
		return err
	}
	if _, err := io.Copy(out, in); err != nil {
		out.Close()
		return err
	}
	return out.Close()
}

// newWorkspace returns a temporary folder with the file for workspace.
func newWorkspace(t *testing.T) string {
	t.Helper()
	tree, err := filepath.Abs(root)
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	version := regexp.MustCompile(`(?m)^go (\S+)`).FindStringSubmatch(read(t, "go.mod"))[1]
	if err := os.WriteFile(filepath.Join(dir, "go.work"), fmt.Appendf(nil, workspace, version, tree), 0o600); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestReadmeCommands(t *testing.T) {
	t.Parallel()
	readme := read(t, "README.md")
	report(t, judgeTargets(readme, read(t, "Makefile")))

	var dir string
	ci := 0
	for i, b := range shells(readme) {
		switch b.info {
		case "sh ci":
			ci++
		case "sh run":
			if dir == "" {
				dir = newWorkspace(t)
			}
			b.text = strings.ReplaceAll(b.text, "../", dir+"/")
			t.Run(fmt.Sprintf("block %d", i+1), func(t *testing.T) {
				if err := b.run(t.Context(), root); err != nil {
					t.Fatal(err)
				}
			})
		}
	}

	if dir == "" {
		t.Error("README.md has no block marked ```sh run: its commands are not tested")
	} else if err := (shell{text: sameAsTheTree}).run(t.Context(), filepath.Join(dir, "button")); err != nil {
		t.Error(err)
	}

	if ci == 0 {
		t.Error("README.md has no block marked ```sh ci: the test command is not tested")
	}
}

func TestReadme_RulesFindViolations(t *testing.T) {
	text := "```sh run\nmake build\nexit 3\n```\n```sh\nmake nowhere\n$ make check\n```\n```json\nmake neither\n```\n"
	blocks := shells(text)
	if len(blocks) != 2 || blocks[0].info != "sh run" || blocks[1].info != "sh" {
		t.Fatalf("shells = %+v, want the blocks sh run and sh", blocks)
	}

	want(t, judgeTargets(text, "build: ## x\ncheck: build\n"), "make nowhere")
	dir := t.TempDir()
	if err := (shell{text: "echo hi; exit 3"}).run(t.Context(), dir); err == nil || !strings.Contains(err.Error(), "hi") {
		t.Errorf("run(failing block) = %v, want an error with the block's output", err)
	}
	if err := (shell{text: "false | true"}).run(t.Context(), dir); err == nil {
		t.Error("run(failing pipeline) = nil, want an error")
	}
	if err := (shell{text: "test \"$(pwd -P)\" = \"$(cd '" + dir + "' && pwd -P)\""}).run(t.Context(), dir); err != nil {
		t.Errorf("run(successful block) = %v, want nil", err)
	}
}

// The go command must find every import after the renaming, and nothing may still name a package by the old path.
func TestModule_Rename(t *testing.T) {
	t.Parallel()
	const script = `git init -q && git add -A && make -s rename MODULE=example.com/studio/arena
		test "$(go list -m)" = example.com/studio/arena
		go list -tags integration -deps -test ./... >/dev/null
		git grep -q 'c.Label = "gamed/"'
		if git grep -nE '"` + module + `/(cmd|internal|game)' -- '*.go' '*.md'; then exit 1; fi`
	if err := (shell{text: script}).run(t.Context(), clone(t)); err != nil {
		t.Fatal(err)
	}
}
