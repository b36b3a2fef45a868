package cli

import (
	"embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"gamed/internal/cli/cmdkit"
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
		Short: "Create a Go module with a small game, its test, its page and its load test",
		Long: `Creates the directory NAME, with a game of the same name. It never overwrites anything.
The module also gets a Dockerfile, compose.yaml and cluster.sh, which run the game as a cluster.
gamed has no public module address yet. So the new module gets a copy of a checkout, in third_party/gamed, and builds on any machine.
The copy has the manual and all client libraries. Its version is in go.mod, and gamed update replaces it.`,
		Example: `  gamed new duel --source ~/src/gamed`,
		Args:    cobra.ExactArgs(1),
	}

	source := cmd.Flags().String("source", ".", "`DIR` with a checkout of gamed")
	cmd.RunE = cmdkit.Action(func(cmd *cobra.Command, args []string) error {
		dir := args[0]
		name := filepath.Base(args[0])
		if !protocol.ValidGame(name) || name == "player" || name[0] == '-' {
			return cmdkit.UsageError(fmt.Errorf("name %q: want 1 to 32 of a-z, 0-9 and -, and not player", name))
		}

		checkout, err := readCheckout(cmd.Context(), *source)
		if err != nil {
			return err
		}
		files, err := starterFiles(name, *source, checkout)
		if err != nil {
			return notCheckoutError(*source, err)
		}

		if err := os.Mkdir(dir, 0o755); err != nil {
			return cmdkit.UsageError(fmt.Errorf("%w: choose another name", err))
		}
		if err := errors.Join(files.writeTo(dir), checkout.files.writeTo(filepath.Join(dir, vendorDir))); err != nil {
			return cmdkit.ProblemError(err)
		}

		tidyModule(cmd.Context(), e, dir)
		fmt.Fprintf(e.Stdout, nextSteps, filepath.Join(dir, "game.go"), dir, name)
		return nil
	})
	return cmd
}

// starterFiles returns the module's own files. It copies gamed's requirements and checksums, so the module also builds if `go mod tidy`
// cannot run.
func starterFiles(name, source string, checkout *vendorCopy) (fileSet, error) {
	module := checkout.module
	files := fileSet{".gitignore": "/" + name + "\n", ".gitattributes": vendorAttributes, "go.sum": checkout.files["go.sum"]}

	// With the prefix, a game may have the name of a package of the standard library, for example maps.
	files["go.mod"] = fmt.Sprintf("module example/%s\n%s\nrequire %s %s\n\nreplace %[3]s => ./%[5]s\n",
		name, checkout.requirements, module, checkout.Version, vendorDir)
	for _, file := range []string{"README.md", "deps.go", "game.go", "game_test.go", "load.go", "main.go",
		"page/index.html", "page/app.js", "page/style.css"} {
		b, err := starterFS.ReadFile("starter/" + file + ".txt")
		if err != nil {
			return nil, err
		}
		files[file] = strings.NewReplacer("NAME", name, "MODULE", module).Replace(string(b))
	}
	return files, addDeployFiles(os.DirFS(source), name, files)
}
