package cli

import (
	"os"
	"strings"
	"testing"
	"unicode/utf8"

	"gamed/internal/cluster"
	"gamed/internal/testkit"
)

func TestRelease_MatchesChangelog(t *testing.T) {
	changelog, err := os.ReadFile("../../CHANGELOG.md")
	testkit.Must(t, err)
	if want := strings.TrimSuffix(versionInChangelog(string(changelog), ""), "-"); "v"+Release != want {
		t.Errorf("Release = %s, but the changelog is at %s", Release, want)
	}
}

func TestNodeVersion_NamesRelease(t *testing.T) {
	for version, want := range map[string]string{"": Release, "v" + Release: Release, "1.4.0": Release + " (build 1.4.0)"} {
		if got := nodeVersion(Program{Version: version}.version()); got != want {
			t.Errorf("node version of a program with version %q = %q, want %q", version, got, want)
		}
	}

	if got := nodeVersion(strings.Repeat("€", 21)); len(got) > cluster.MaxLabelBytes || !utf8.ValidString(got) {
		t.Errorf("node version = %q, want valid UTF-8 of at most %d bytes", got, cluster.MaxLabelBytes)
	}
}
