//go:build integration

package formats

import (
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

	// gameName matches a name in the package of a built-in game. Its group omits fields and methods, as in trivia.Credit.
	gameName = regexp.MustCompile(`^games/(\w+\.\w+)`)
	// gameSetup matches the names that register or configure a game.
	gameSetup = regexp.MustCompile(`\.(Game|New|Options)$|^odds\.(Ingest|Caller)$`)
)

func TestPublicAPI_OnlyGrows(t *testing.T) {
	predecessor := testkit.PredecessorSource(t, root)
	manual := joinFiles(t, predecessor, `README\.md|docs/(tutorials|guides|reference|how-it-works)/.*\.md`)

	var breaks []string
	for name, change := range incompatibleChanges(t, predecessor) {
		if !isExempt(name, manual) {
			breaks = append(breaks, change)
		}
	}
	slices.Sort(breaks)
	report(t, breaks)
}

// isExempt reports whether a name belongs to a built-in game, does not register or configure it, and is not in the manual.
func isExempt(name, manual string) bool {
	match := gameName.FindStringSubmatch(name)
	if match == nil || gameSetup.MatchString(match[1]) {
		return false
	}
	return !regexp.MustCompile(`\b` + regexp.QuoteMeta(match[1]) + `\b`).MatchString(manual)
}

func TestPublicAPI_ExemptsOnlyDetailsOfGames(t *testing.T) {
	for name, want := range map[string]bool{
		"games/trivia.Pace": true, "games/cards.Table.Seats": true, "games/trivia.Cred": true,

		"games/trivia.Credit.Amount": false, "games/trivia.Options.Prizes": false, "games/bank.Game": false,
		"games/bank": false, "games.All": false, "game.Table": false,
	} {
		if got := isExempt(name, "It gets a `trivia.Credit`."); got != want {
			t.Errorf("isExempt(%s) = %t, want %t", name, got, want)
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
