package cli

import (
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"gamed/protocol"
)

// starterFS has the files of a new game. NAME stands for its name, and MODULE for the path of gamed's module.
//
//go:embed starter
var starterFS embed.FS

// nextSteps is printed with the path of the game, its directory and its name.
const nextSteps = `Your game is in %s. Test it and run it:

  cd %s && go test && go build && ./%s dev

Then play at the address that it prints, or with "nc 127.0.0.1 7300":

  hello ann
  join %[3]s:red
  call %[3]s:red press

Its load test is in load.go. This plays it on three nodes, and kills one of them:

  ./%[3]s load --players 2000 --fault '5s:kill n2; 10s:start n2' --html report.html

With Docker, this runs three nodes behind one address. ./cluster.sh --help shows how to scale, upgrade and back up:

  docker compose up --detach
`

func newNew(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "new NAME",
		Short: "Write a Go module with a small game, its test, its page and its load test",
		Long: `Makes the directory NAME, with a game of the same name. It never overwrites anything.
The module also gets a Dockerfile, compose.yaml and cluster.sh, which run the game as a cluster.
gamed has no public module address yet. So the new module gets a copy of a checkout, in third_party/gamed, and builds on any machine.
To update gamed, replace that directory.`,
		Example: `  gamed new duel --source ~/src/gamed`,
		Args:    cobra.ExactArgs(1),
	}

	source := cmd.Flags().String("source", ".", "`DIR` with a checkout of gamed")
	cmd.RunE = Action(func(_ *cobra.Command, args []string) error {
		dir := args[0]
		name := filepath.Base(args[0])
		if !protocol.ValidGame(name) || name == "player" || name[0] == '-' {
			return UsageError(fmt.Errorf("name %q: want 1 to 32 of a-z, 0-9 and -, and not player", name))
		}

		files, err := starterFiles(name, *source)
		if err != nil {
			return UsageError(fmt.Errorf("%s is not a checkout of gamed (%w): name one with --source DIR", *source, err))
		}
		if err := os.Mkdir(dir, 0o755); err != nil {
			return UsageError(fmt.Errorf("%w: choose another name", err))
		}

		for file, text := range files {
			file = filepath.Join(dir, file)
			if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, []byte(text), newFileMode(file))); err != nil {
				return ProblemError(err)
			}
		}

		fmt.Fprintf(e.Stdout, nextSteps, filepath.Join(dir, "game.go"), dir, name)
		return nil
	})
	return cmd
}

// vendorDir is where a new module has its copy of gamed. The go command would claim a directory named vendor for itself.
const vendorDir = "third_party/gamed"

// vendored are the files and directories of gamed that a server and its tests need.
var vendored = []string{"go.mod", "go.sum", "LICENSE", "gamed.go", "client", "sdk/js", "game", "games", "internal", "protocol",
	"show", "loadtest"}

// notVendored are the directories below those that only gamed's own programs and tests need.
var notVendored = []string{"internal/demo", "internal/loadtest/scenario", "internal/testkit", "loadtest/bench", "loadtest/cmd"}

// starterFiles returns the module's files by name. It takes over gamed's own requirements and checksums, so the module builds without
// `go mod tidy`.
func starterFiles(name, source string) (map[string]string, error) {
	files := map[string]string{".gitignore": "/" + name + "\n"}
	for _, root := range vendored {
		if err := readSources(os.DirFS(source), root, files); err != nil {
			return nil, err
		}
	}

	module, requirements, _ := strings.Cut(files[vendorDir+"/go.mod"], "\n")
	module = strings.TrimSpace(strings.TrimPrefix(module, "module"))

	// With the prefix, a game may be called like a package of the standard library, for example maps.
	files["go.mod"] = fmt.Sprintf("module example/%s\n%s\nrequire %s v0.0.0\n\nreplace %[3]s => ./%s\n", name, requirements, module, vendorDir)
	files["go.sum"] = files[vendorDir+"/go.sum"]
	for _, file := range []string{"game.go", "game_test.go", "load.go", "main.go", "page/index.html", "page/app.js", "page/style.css"} {
		b, err := starterFS.ReadFile("starter/" + file + ".txt")
		if err != nil {
			return nil, err
		}
		files[file] = strings.NewReplacer("NAME", name, "MODULE", module).Replace(string(b))
	}
	return files, addDeployFiles(os.DirFS(source), name, module, files)
}

// readSources adds the files below root to those of the new module, without tests and hidden files.
func readSources(checkout fs.FS, root string, files map[string]string) error {
	return fs.WalkDir(checkout, root, func(file string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		isLeftOut := entry.Name() == "testdata" || entry.Name()[0] == '.' || strings.HasSuffix(file, "_test.go") ||
			slices.Contains(notVendored, file)
		switch {
		case isLeftOut && entry.IsDir():
			return fs.SkipDir
		case isLeftOut || entry.IsDir():
			return nil
		}
		b, err := fs.ReadFile(checkout, file)
		files[vendorDir+"/"+file] = string(b)
		return err
	})
}
