package cli

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"gamed/internal/cli/cmdkit"
)

const (
	// vendorDir is where a studio's module has its copy of gamed. The go command would claim a directory named vendor for itself.
	vendorDir = "third_party/gamed"
	stampFile = "VERSION.json" // in vendorDir

	// vendorAttributes hides the copy in statistics and diffs. -text keeps Git from changing line endings, which would change the checksum.
	vendorAttributes = vendorDir + "/** linguist-vendored linguist-generated -text\n"
)

// vendored are the files and directories of gamed that a studio needs for its server, its clients and their tests.
var vendored = []string{"go.mod", "go.sum", "LICENSE", "README.md", "CHANGELOG.md", "SECURITY.md", "gamed.go", "client", "docs", "sdk",
	"game", "games", "internal", "protocol", "show", "loadtest"}

// notVendored are the subdirectories of vendored that are left out: those that only gamed's own programs and tests need, and the build
// output of the client libraries.
var notVendored = []string{"docs/adr", "internal/show/demo", "internal/loadtest/scenario", "internal/testkit", "loadtest/cmd",
	"sdk/csharp/bin", "sdk/csharp/obj", "sdk/js/node_modules", "sdk/python/__pycache__", "sdk/python/build", "sdk/python/gamed.egg-info"}

// fileSet maps slash-separated paths to file contents.
type fileSet map[string]string

// readFrom adds the files below root, without tests, hidden files and stampFile.
func (files fileSet) readFrom(checkout fs.FS, root string) error {
	return fs.WalkDir(checkout, root, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || file == "." {
			return err
		}

		isTest := entry.Name() == "testdata" || strings.HasSuffix(file, "_test.go")
		isHidden := entry.Name()[0] == '.' || file == stampFile
		switch isLeftOut := isTest || isHidden || slices.Contains(notVendored, file); {
		case isLeftOut && entry.IsDir():
			return fs.SkipDir
		case isLeftOut || entry.IsDir():
			return nil
		}

		b, err := fs.ReadFile(checkout, file)
		files[file] = string(b)
		return err
	})
}

func (files fileSet) writeTo(dir string) error {
	for file, text := range files {
		file = filepath.Join(dir, file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), newFileMode(file))); err != nil {
			return err
		}
	}
	return nil
}

func (files fileSet) checksum() string {
	sum := sha256.New()
	for _, file := range slices.Sorted(maps.Keys(files)) {
		fmt.Fprintf(sum, "%q %d\n%s", file, len(files[file]), files[file])
	}
	return fmt.Sprintf("%x", sum.Sum(nil))
}

// vendorStamp is the content of stampFile.
type vendorStamp struct {
	Version string `json:"version"`
	Commit  string `json:"commit,omitempty"` // as git describe names it
	SHA256  string `json:"sha256"`           // checksum of all other files of the copy
}

// vendorCopy is the subset of a checkout of gamed that is copied into a studio's module.
type vendorCopy struct {
	vendorStamp

	module       string // gamed's module path
	requirements string // the rest of its go.mod
	files        fileSet
}

func readCheckout(ctx context.Context, source string) (*vendorCopy, error) {
	c := &vendorCopy{files: fileSet{}}
	for _, root := range vendored {
		if err := c.files.readFrom(os.DirFS(source), root); err != nil {
			return nil, notCheckoutError(source, err)
		}
	}

	c.module, c.requirements, _ = strings.Cut(c.files["go.mod"], "\n")
	c.module = strings.TrimSpace(strings.TrimPrefix(c.module, "module"))
	c.SHA256 = c.files.checksum()
	c.Version = versionInChangelog(c.files["CHANGELOG.md"], c.SHA256)
	git := exec.CommandContext(ctx, "git", "--git-dir=.git", "describe", "--tags", "--always")
	git.Dir = source
	commit, _ := git.Output() // a source archive has no commit
	c.Commit = strings.TrimSpace(string(commit))

	stamp, _ := json.MarshalIndent(c.vendorStamp, "", "  ") // it has only strings
	c.files[stampFile] = string(stamp) + "\n"
	return c, nil
}

func notCheckoutError(source string, cause error) error {
	return cmdkit.UsageError(fmt.Errorf("%s is not a checkout of gamed (%w): name one with --source DIR", source, cause))
}

var releaseHeading = regexp.MustCompile(`(?m)^## (\d+)\.(\d+)\.(\d+)`)

// versionInChangelog returns the newest release of a checkout, which may differ from this program's [Release]. With unreleased changes it
// returns a pre-release of the next minor version.
func versionInChangelog(changelog, checksum string) string {
	release := releaseHeading.FindStringSubmatch(changelog + "\n## 0.0.0") // the default, for a changelog without a release
	if strings.Contains(changelog, "\n## Unreleased") {
		minor, _ := strconv.Atoi(release[2]) // it has only digits
		return fmt.Sprintf("v%s.%d.0-dev-%.12s", release[1], minor+1, checksum)
	}
	return "v" + strings.Join(release[1:], ".")
}

// tidyModule runs go mod tidy. That needs Go and usually the network, so a failure is only reported.
func tidyModule(ctx context.Context, e *Env, dir string) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()

	tidy := exec.CommandContext(ctx, "go", "mod", "tidy")
	tidy.Dir = dir
	tidy.WaitDelay = time.Second
	if _, err := tidy.Output(); err != nil {
		fmt.Fprintf(e.Stderr, "go mod tidy has failed (%v). Run it in %s, to see why: it may need the network.\n", err, dir)
	}
}
