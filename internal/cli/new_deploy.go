package cli

import (
	"fmt"
	"io/fs"
	"maps"
	"path"
	"slices"
	"strings"
)

// deployFiles are the files and directories with which gamed itself runs in containers. A new module gets them under the same names.
var deployFiles = []string{
	"Dockerfile", ".dockerignore", "compose.yaml", ".env.example", "cluster.sh", "deploy/compose", "deploy/grafana",
	"deploy/prometheus/prometheus.yml", "deploy/prometheus/alerts.yml",
}

// ignoredSecrets begins the last part of gamed's .gitignore, which a new module gets too.
const ignoredSecrets = "# Secrets and backups"

// deployEdit is a text that differs between gamed's own file and that of a new module.
type deployEdit struct{ file, old, replacement string }

func deployEdits(name string) []deployEdit {
	image := strings.Trim(name, "-") + ":dev" // Docker allows no hyphen at either end
	return []deployEdit{
		// The copy of gamed is one of the dependencies, which have their own layer. So a change of the game takes seconds.
		{"Dockerfile", "RUN go mod download\n", fmt.Sprintf("COPY %s %[1]s\nRUN go mod download\n", vendorDir)},
		{"Dockerfile", "./cmd/gamed", "."},
		{"Dockerfile", "PGO=cmd/gamed/cpu.pgo", "PGO=auto"},
		{".dockerignore", "\nbin\ndist\ndocs\n", "\n" + name + "\n"},
		{"compose.yaml", "gamed:dev", image},
		{"compose.yaml", "        PACKAGE: ./loadtest/cmd/gamed-load\n", ""},
		{"compose.yaml", "[/gamed, bank, ", "[/gamed, load, "},
		{".env.example", "gamed:dev", image},
		{"deploy/compose/host.yaml", "gamed:dev", image},
	}
}

// addDeployFiles adds the Dockerfile, the compose file and all that they need to the files of a new module.
func addDeployFiles(checkout fs.FS, name string, files map[string]string) error {
	for _, root := range deployFiles {
		err := fs.WalkDir(checkout, root, func(file string, entry fs.DirEntry, err error) error {
			if err != nil || entry.IsDir() {
				return err
			}
			text, err := fs.ReadFile(checkout, file)
			files[file] = string(text)
			return err
		})
		if err != nil {
			return err
		}
	}

	for _, edit := range deployEdits(name) {
		if !strings.Contains(files[edit.file], edit.old) {
			return fmt.Errorf("%s does not contain %q, so the source is of another gamed version than this program", edit.file, edit.old)
		}
		files[edit.file] = strings.ReplaceAll(files[edit.file], edit.old, edit.replacement)
	}

	ignored, err := fs.ReadFile(checkout, ".gitignore")
	if err != nil {
		return err
	}
	_, secrets, found := strings.Cut(string(ignored), ignoredSecrets)
	if !found {
		return fmt.Errorf(".gitignore does not contain %q, so the source is of another gamed version than this program", ignoredSecrets)
	}
	files[".gitignore"] += ignoredSecrets + secrets
	return nil
}

// findStaleDeployFiles returns the files of a module that lack a line which gamed new would write today. Lines that the studio has added
// do not count. Of a module without compose.yaml, only the files that it has are compared.
func findStaleDeployFiles(checkout, module fs.FS, name string) (stale []string, _ error) {
	current := fileSet{}
	if err := addDeployFiles(checkout, name, current); err != nil {
		return nil, err
	}

	_, noCompose := fs.Stat(module, "compose.yaml")
	for _, file := range slices.Sorted(maps.Keys(current)) {
		text, missing := fs.ReadFile(module, file)
		if missing != nil && noCompose != nil {
			continue
		}

		lines := trimmedLines(string(text))
		if slices.ContainsFunc(trimmedLines(current[file]), func(line string) bool { return !slices.Contains(lines, line) }) {
			stale = append(stale, file)
		}
	}
	return stale, nil
}

// trimmedLines returns the lines of a text that are not empty, without white space at both ends.
func trimmedLines(text string) (lines []string) {
	for line := range strings.Lines(text) {
		if line = strings.TrimSpace(line); line != "" {
			lines = append(lines, line)
		}
	}
	return lines
}

// newFileMode returns the mode of a file in a new module.
func newFileMode(file string) fs.FileMode {
	if path.Ext(file) == ".sh" {
		return 0o755
	}
	return 0o644
}
