//go:build integration && unix

package deploy

import (
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// Tests download no image. They import stand-ins for the images of Go and HAProxy, which are built from this machine's programs.

// cachedGo is the go command of the usual stand-in. A build in a container cannot use this machine's build cache, and takes minutes.
// So the test compiles outside, and the script hands the result over only if the Dockerfile has copied each source file unchanged.
const cachedGo = `#!/bin/sh
set -eu
[ -f go.mod ] && [ -f go.sum ] && [ "$CGO_ENABLED" = 0 ] || exit 1
[ "$*" != "mod download" ] || exit 0
if [ "$1" = list ]; then
	for package; do :; done
	[ -d "$package" ]
	echo dependencies
	exit
fi
[ "$1" = build ]
output= flag=
for word; do
	case $flag in
	-o) output=$word ;;
	-pgo) [ "$word" = auto ] || [ -f "$word" ] || exit 1 ;;
	esac
	flag=$word
done
[ "$word" != dependencies ] || exit 0
sha256sum --check --quiet "/built/$word/sources"
cp "/built/$word/binary" "$output"
`

// rootFS is a directory that becomes an image.
type rootFS struct {
	t   *testing.T
	dir string
}

func (r rootFS) write(name string, content []byte) {
	r.t.Helper()
	file := filepath.Join(r.dir, name)
	testkit.Must(r.t, os.MkdirAll(filepath.Dir(file), 0o755))
	testkit.Must(r.t, os.WriteFile(file, content, 0o755))
}

func (r rootFS) copy(from, to string) {
	r.t.Helper()
	content, err := os.ReadFile(from)
	testkit.Must(r.t, err)
	r.write(to, content)
}

var sharedLibrary = regexp.MustCompile(`(/\S+) \(0x`)

// addProgram copies a program of this machine into /bin, with its libraries.
func (r rootFS) addProgram(name, aptPackage string) {
	r.t.Helper()
	path := tier.RequireProgram(r.t, name, aptPackage)
	r.copy(path, "bin/"+name)
	for _, match := range sharedLibrary.FindAllStringSubmatch(output(r.t, "", nil, "ldd", path), -1) {
		r.copy(match[1], match[1])
	}
}

// importAs creates the image. Each tar argument adds a directory of this machine under its own path.
func (r rootFS) importAs(image string, env []string, tarArgs ...string) string {
	r.t.Helper()
	testkit.Must(r.t, os.Chmod(r.dir, 0o755))
	const script = `image=$0 label=$1 env=$2; shift 2; tar -c "$@" | docker import --change "LABEL $label" --change "ENV $env" - "$image"`
	args := []string{"-o", "pipefail", "-c", script, image, runID() + "=1", strings.Join(env, " "), "-C", r.dir, "."}
	output(r.t, "", nil, "bash", append(args, tarArgs...)...)
	return image
}

// module is a Go module from which images are built.
type module struct {
	root     string
	packages []string // the programs, as the Dockerfile names them

	usesCompiler bool // the stand-in has the real compiler and this machine's modules, and a build takes minutes
}

// listSources returns the module's own files that a package needs, in the format of sha256sum.
func (m module) listSources(t *testing.T, pkg string) []byte {
	t.Helper()
	const format = `{{$dir := .Dir}}{{range .GoFiles}}{{$dir}}/{{.}}{{"\n"}}{{end}}{{range .EmbedFiles}}{{$dir}}/{{.}}{{"\n"}}{{end}}`
	dir, err := filepath.Abs(m.root)
	testkit.Must(t, err)

	var sums []byte
	for file := range strings.SplitSeq(output(t, dir, []string{"GOWORK=off"}, "go", "list", "-deps", "-f", format, pkg), "\n") {
		if name, isOwn := strings.CutPrefix(file, dir+"/"); isOwn {
			content, err := os.ReadFile(file)
			testkit.Must(t, err)
			sums = fmt.Appendf(sums, "%x  %s\n", sha256.Sum256(content), name)
		}
	}
	return sums
}

func (m module) build(t *testing.T, pkg, binary string) {
	t.Helper()
	output(t, m.root, nil, "go", "build", "-ldflags=-s -w", "-o", binary, pkg)
}

// importGoImage creates the stand-in for the Go image.
func (m module) importGoImage(t *testing.T, image string) string {
	t.Helper()
	root := rootFS{t, t.TempDir()}
	for _, program := range []string{"sh", "mkdir", "cp", "cat", "sha256sum"} {
		root.addProgram(program, "coreutils")
	}
	root.copy(caRoots, caRoots)

	if m.usesCompiler {
		root.write("tmp/.keep", nil)
		goRoot := output(t, "", nil, "go", "env", "GOROOT")
		downloads := output(t, "", nil, "go", "env", "GOMODCACHE") + "/cache/download"
		env := []string{"PATH=/bin:" + goRoot + "/bin", "HOME=/root", "GOSUMDB=off", "GOPROXY=file://" + downloads}
		output(t, m.root, nil, "go", "mod", "download")
		return root.importAs(image, env, "-C", "/", goRoot[1:], downloads[1:])
	}

	root.write("bin/go", []byte(cachedGo))
	for _, pkg := range m.packages {
		root.write("built/"+pkg+"/sources", m.listSources(t, pkg))
		m.build(t, pkg, filepath.Join(root.dir, "built", pkg, "binary"))
	}
	return root.importAs(image, []string{"PATH=/bin"})
}

const caRoots = "/etc/ssl/certs/ca-certificates.crt"

// sharedImages records the stand-ins that all tests of this process use, by name.
var sharedImages = struct {
	sync.Mutex
	isMade map[string]bool
}{isMade: map[string]bool{}}

func sharedImage(name string, create func(image string)) string {
	sharedImages.Lock()
	defer sharedImages.Unlock()

	image := runID() + "-" + name
	if !sharedImages.isMade[name] {
		create(image)
		sharedImages.isMade[name] = true
	}
	return image
}

// goImage returns the stand-in that builds this tree.
func goImage(t *testing.T) string {
	t.Helper()
	tree := module{root: "..", packages: []string{"./cmd/gamed", "./loadtest/cmd/gamed-load"}}
	return sharedImage("go", func(image string) { tree.importGoImage(t, image) })
}

// serverImage returns the server image, built from this tree with docker build.
func serverImage(t *testing.T) string {
	t.Helper()
	base := goImage(t)
	return sharedImage("server", func(image string) {
		output(t, "..", nil, "docker", "build", "--build-arg", "GO_IMAGE="+base, "--tag", image, ".")
	})
}

func proxyImage(t *testing.T) string {
	t.Helper()
	return sharedImage("haproxy", func(image string) {
		root := rootFS{t, t.TempDir()}
		root.addProgram("haproxy", "haproxy")
		root.importAs(image, []string{"PATH=/bin"})
	})
}

// output runs a command in a directory, with extra environment variables, and returns its output. It fails the test if the command fails.
func output(t *testing.T, dir string, env []string, name string, args ...string) string {
	t.Helper()
	cmd := exec.Command(name, args...) // not with the test's context: cleanup functions call it too
	cmd.Dir = dir
	cmd.Env = append(append(os.Environ(), "CGO_ENABLED=0"), env...)
	var stderr strings.Builder
	cmd.Stderr = &stderr

	out, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s %s: %v\n%s%s", name, strings.Join(args, " "), err, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}
