package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"gamed/internal/cli/cmdkit"
)

func newUpdate(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "update [DIR]",
		Short: "Update the copy of gamed in a module that gamed new has written",
		Long: `Replaces third_party/gamed in the module DIR, by default the current directory, with a checkout. It records the version in go.mod,
and runs go mod tidy. Your game, Dockerfile, compose.yaml and cluster.sh do not change, but it lists the files for Docker and Compose
that are stale. It stops if the copy was edited.

Run a program that was built from the new checkout, because it knows which files that version needs:
go -C ~/src/gamed run ./cmd/gamed update "$PWD"`,
		Example: `  gamed update --source ~/src/gamed ~/src/mygame`,
		Args:    cobra.MaximumNArgs(1),
	}

	source := cmd.Flags().String("source", ".", "`DIR` with a checkout of gamed")
	isForced := cmd.Flags().Bool("force", false, "discard edits in third_party/gamed")
	cmd.RunE = cmdkit.Action(func(cmd *cobra.Command, args []string) error {
		dir := cmp.Or(strings.Join(args, ""), ".")
		next, err := readCheckout(cmd.Context(), *source)
		if err != nil {
			return err
		}
		edits, err := moduleEdits(dir, next)
		if err != nil {
			return cmdkit.UsageError(fmt.Errorf("%s is not a Go module created by \"gamed new\": %w", dir, err))
		}

		target := filepath.Join(dir, vendorDir)
		old, err := verifyCopy(target)
		if err != nil && !*isForced {
			return cmdkit.ProblemError(fmt.Errorf("%s: %w: save your changes as a patch, and repeat with --force", target, err))
		}

		mayHaveEdits := !*isForced && hasUnverifiedFiles(target, old)
		switch backup, err := replaceDir(target, next.files); {
		case err != nil:
			return cmdkit.ProblemError(err)
		case backup == "":
		case mayHaveEdits || os.RemoveAll(backup) != nil:
			fmt.Fprintf(e.Stdout, "The old copy is kept in %s. Take over any files or edits of yours, and delete it.\n", backup)
		}
		if err := edits.writeTo(dir); err != nil {
			return cmdkit.ProblemError(err)
		}

		tidyModule(cmd.Context(), e, dir)
		fmt.Fprintf(e.Stdout, "Updated gamed from %s to %s. Read %s, and run go test.\n",
			cmp.Or(old.Version, "an unknown version"), next.Version, filepath.Join(target, "CHANGELOG.md"))
		fmt.Fprint(e.Stdout, adviseOnScenarios(dir))
		fmt.Fprint(e.Stdout, adviseOnDeployFiles(*source, dir))
		return nil
	})
	return cmd
}

// scenariosOption matches what "gamed new" wrote into main.go until 0.4.0.
var scenariosOption = regexp.MustCompile(`\bScenarios:\s*\[\]loadtest\.Scenario\{([\w., ]*)\}`)

// adviseOnScenarios returns the edit that a module's main.go needs if it still sets Options.Scenarios, or else "". The compiler would only
// report an unknown field.
func adviseOnScenarios(dir string) string {
	file := filepath.Join(dir, "main.go")
	text, _ := os.ReadFile(file) // a module without this file needs no advice
	found := scenariosOption.FindSubmatch(text)
	if found == nil {
		return ""
	}
	return fmt.Sprintf("In %s, import the package loadtest/loadcmd instead of loadtest, and replace\n  %s\nwith\n"+
		"  Extensions: []gamed.Extension{loadcmd.New(%s)}\n", file, found[0], found[1])
}

// buildOutput matches the line of .gitignore with the module's executable, which has the name that gamed new was given.
var buildOutput = regexp.MustCompile(`^/([a-z0-9-]+)\r?\n`)

// adviseOnDeployFiles names the module's stale files for Docker and Compose, and says how to update them. It returns "" if there are none.
func adviseOnDeployFiles(source, dir string) string {
	absolute, _ := filepath.Abs(dir) // without it, the name is only a worse guess
	name := filepath.Base(absolute)
	ignored, _ := os.ReadFile(filepath.Join(dir, ".gitignore")) // a missing file is reported as stale
	if found := buildOutput.FindSubmatch(ignored); found != nil {
		name = string(found[1])
	}

	stale, err := findStaleDeployFiles(os.DirFS(source), os.DirFS(dir), name)
	if err != nil {
		return fmt.Sprintf("Cannot tell whether the files for Docker and Compose are stale: %v\n", err)
	}
	if len(stale) == 0 {
		return ""
	}

	source, _ = filepath.Abs(source)
	return fmt.Sprintf("These files are stale, or you have edited them: %s\nTo get the current ones, run this in an empty directory, and "+
		"merge them with yours:\n  gamed new %s --source %s\n", strings.Join(stale, ", "), name, source)
}

// moduleEdits returns the module's own files that an update changes.
func moduleEdits(dir string, next *vendorCopy) (fileSet, error) {
	goMod, err := os.ReadFile(filepath.Join(dir, "go.mod"))
	if err != nil {
		return nil, err
	}
	requirement := regexp.MustCompile(`(?m)^((?:require)?\s+` + regexp.QuoteMeta(next.module) + ` )v\S+`)
	if !requirement.Match(goMod) || !strings.Contains(string(goMod), "./"+vendorDir) {
		return nil, fmt.Errorf("its go.mod must require %s, and replace it with ./%s", next.module, vendorDir)
	}
	edits := fileSet{"go.mod": requirement.ReplaceAllString(string(goMod), "${1}"+next.Version)}

	attributes, err := os.ReadFile(filepath.Join(dir, ".gitattributes"))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	if !strings.Contains(string(attributes), vendorDir) {
		edits[".gitattributes"] = strings.TrimLeft(strings.TrimRight(string(attributes), "\n")+"\n", "\n") + vendorAttributes
	}
	return edits, nil
}

// verifyCopy returns the stamp (version and checksum) of a vendored copy of gamed, and an error if the files do not match the checksum. A
// copy of version 0.1.0 has no stamp, and passes.
func verifyCopy(dir string) (stamp vendorStamp, _ error) {
	text, err := os.ReadFile(filepath.Join(dir, stampFile))
	if errors.Is(err, fs.ErrNotExist) {
		return stamp, nil
	}

	files := fileSet{}
	if err := cmp.Or(err, json.Unmarshal(text, &stamp), files.readFrom(os.DirFS(dir), ".")); err != nil {
		return stamp, err
	}
	if files.checksum() != stamp.SHA256 {
		return stamp, errors.New("its files were edited")
	}
	return stamp, nil
}

// hasUnverifiedFiles reports whether a vendored copy of gamed has files that no checksum covers. Without a stamp that is true of all files.
// With one, it is true of files that the checksum skips, such as added tests.
func hasUnverifiedFiles(dir string, stamp vendorStamp) bool {
	verified := fileSet{stampFile: ""}
	if stamp.SHA256 == "" || verified.readFrom(os.DirFS(dir), ".") != nil {
		return true
	}

	count := 0
	err := filepath.WalkDir(dir, func(_ string, entry fs.DirEntry, err error) error {
		if err == nil && !entry.IsDir() {
			count++
		}
		return err
	})
	return err != nil || count != len(verified)
}

// replaceDir writes the new files first, so that a full disk leaves the old ones intact. It returns the directory to which it has moved the
// old files, or "" if there were none.
func replaceDir(dir string, files fileSet) (backup string, _ error) {
	parent := filepath.Dir(dir)
	if err := os.MkdirAll(parent, 0o755); err != nil {
		return "", err
	}
	scratch, err := os.MkdirTemp(parent, filepath.Base(dir)+"-")
	if err != nil {
		return "", err
	}
	defer os.RemoveAll(scratch)

	next := filepath.Join(scratch, "new")
	if err := files.writeTo(next); err != nil {
		return "", err
	}

	backup = scratch + ".old"
	switch err := os.Rename(dir, backup); {
	case errors.Is(err, fs.ErrNotExist):
		return "", os.Rename(next, dir)
	case err != nil:
		return "", err
	}
	if err := os.Rename(next, dir); err != nil {
		return "", errors.Join(err, os.Rename(backup, dir))
	}
	return backup, nil
}
