//go:build integration

package formats

import (
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"gamed/internal/testkit"
)

var (
	// changedName matches a line of apidiff, such as "- ./game.(*Context).Cluster, method set of *RoomContext: removed".
	changedName = regexp.MustCompile(`^- (?:package \S+?/|\./)?([^:,]+)[:,]`)
	notPublic   = regexp.MustCompile(`^(test|examples|deploy|cmd)\b`)

	nameTable = regexp.MustCompile(`(?m)^\| old name \| .*\n((?:\|.*\n)+)`)
	goName    = regexp.MustCompile("`([\\w./]+)`")
)

// TestPublicAPI_ChangesOnlyAsListed fails for an incompatible change that the changelog does not list, and for a listed one that was not
// made. Only 0.5 has such a list.
func TestPublicAPI_ChangesOnlyAsListed(t *testing.T) {
	predecessor := testkit.PredecessorSource(t, root)
	changes := incompatibleChanges(t, predecessor)
	listed := listedOldNames(t, predecessor)

	for _, name := range slices.Sorted(maps.Keys(changes)) {
		if !slices.Contains(listed, name) {
			t.Errorf("%s is incompatible with the predecessor, and the public API may only grow: %s", name, changes[name])
		}
	}
	for _, name := range listed {
		if changes[name] == "" {
			t.Errorf("the changelog lists the old name %s, but it has not changed", name)
		}
	}
}

// incompatibleChanges returns apidiff's findings by names such as game.Context.Cluster. A package is named by its directory.
func incompatibleChanges(t *testing.T, predecessor string) map[string]string {
	apidiff := run(t, "testdata/apidiff", "go", "tool", "-n", "apidiff")
	export := func(dir string) string {
		file := filepath.Join(t.TempDir(), "api")
		run(t, dir, apidiff, "-m", "-w", file, run(t, dir, "go", "list", "-m"))
		return file
	}

	changes := map[string]string{}
	for line := range strings.Lines(run(t, root, apidiff, "-m", "-incompatible", export(predecessor), export(root))) {
		match := changedName.FindStringSubmatch(line)
		if match == nil {
			t.Fatalf("cannot read this line of apidiff: %s", line)
		}

		name := strings.NewReplacer("(*", "", ")", "").Replace(match[1])
		if isOfRootPackage := name[0] < 'a'; isOfRootPackage {
			name = "gamed." + name
		}
		if !notPublic.MatchString(name) {
			changes[name] = strings.TrimSpace(line)
		}
	}
	return changes
}

// listedOldNames returns the first column of the tables of old names that the changelog has gained since the predecessor. A name without
// a package has that of the name before it.
func listedOldNames(t *testing.T, predecessor string) (names []string) {
	const file = "CHANGELOG.md"
	heading := regexp.MustCompile(`\n## .*\n`).FindString(readFiles(t, predecessor, file)[file])
	unreleased, _, _ := strings.Cut(readFiles(t, root, file)[file], heading)

	for _, table := range nameTable.FindAllStringSubmatch(unreleased, -1) {
		for row := range strings.Lines(table[1]) {
			inPackage := ""
			for _, match := range goName.FindAllStringSubmatch(strings.Split(row, "|")[1], -1) {
				name := match[1]
				if name[0] < 'a' {
					name = inPackage + "." + name
				}
				inPackage, _, _ = strings.Cut(name, ".")
				names = append(names, name)
			}
		}
	}
	return names
}
