package cli

import (
	"embed"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/spf13/cobra"

	"gamed/protocol"
)

// starter has the files of a new game. NAME stands for its name.
//
//go:embed starter
var starter embed.FS

func newNew(e *env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "new NAME",
		Short: "Write a Go module with a small game, its test and a server",
		Long: `Makes the directory NAME, with a game of the same name. It never overwrites anything.
gamed has no public module address yet, so the new module refers to a checkout of gamed.`,
		Example: `  gamed new duel --source ~/src/gamed`,
		Args:    cobra.ExactArgs(1),
	}
	source := cmd.Flags().String("source", ".", "`DIR` with a checkout of gamed")
	cmd.RunE = action(func(_ *cobra.Command, args []string) error {
		dir, name := args[0], filepath.Base(args[0])
		if !protocol.ValidGame(name) || name == "player" || name[0] == '-' {
			return usage(fmt.Errorf("name %q: want 1 to 32 of a-z, 0-9 and -, and not player", name))
		}
		files, err := starterFiles(name, *source)
		if err != nil {
			return usage(fmt.Errorf("%s is not a checkout of gamed (%w): name one with --source DIR", *source, err))
		}
		if err := os.Mkdir(dir, 0o755); err != nil {
			return usage(fmt.Errorf("%w: choose another name", err))
		}
		for file, text := range files {
			if err := os.WriteFile(filepath.Join(dir, file), []byte(text), 0o644); err != nil {
				return finding(err)
			}
		}
		fmt.Fprintf(e.stdout, "Your game is in %s. Test it and run it:\n\n  cd %s && go test && go build && ./%s dev\n\n"+
			"Then play with `nc 127.0.0.1 7300`:\n\n  hello ann\n  join %[3]s:red\n  call %[3]s:red press\n", filepath.Join(dir, "game.go"), dir, name)
		return nil
	})
	return cmd
}

// starterFiles returns the module's files by name. It takes over gamed's own requirements and checksums, so the module builds without `go mod tidy`.
func starterFiles(name, source string) (map[string]string, error) {
	source, err := filepath.Abs(source)
	if err != nil {
		return nil, err
	}
	files := map[string]string{".gitignore": "/" + name + "\n"}
	for _, file := range []string{"go.mod", "go.sum"} {
		b, err := os.ReadFile(filepath.Join(source, file))
		if err != nil {
			return nil, err
		}
		files[file] = string(b)
	}
	module, requirements, _ := strings.Cut(files["go.mod"], "\n")
	if strings.TrimSpace(module) != "module gamed" {
		return nil, errors.New("its go.mod is of another module")
	}
	// With the prefix, a game may be called like a package of the standard library, for example maps.
	files["go.mod"] = fmt.Sprintf("module example/%s\n%s\nrequire gamed v0.0.0\n\nreplace gamed => %q\n", name, requirements, source)
	for _, file := range []string{"game.go", "game_test.go", "main.go"} {
		b, err := starter.ReadFile("starter/" + file + ".txt")
		if err != nil {
			return nil, err
		}
		files[file] = strings.ReplaceAll(string(b), "NAME", name)
	}
	return files, nil
}
