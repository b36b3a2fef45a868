package cli

import (
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"gamed/internal/testkit"
)

func newDeployFiles(t *testing.T) fileSet {
	t.Helper()
	files := fileSet{".gitignore": "/duel\n"}
	testkit.Must(t, addDeployFiles(os.DirFS("../.."), "duel", files))
	return files
}

// secretInRecipe matches a file in the current directory that a command of the manual names, and that has a key or a token.
var secretInRecipe = regexp.MustCompile(`(?:(?:key|token)-file |[ >])([\w-]+\.(?:key|pem|tokens?|tar))\b|key-file ([\w-]+\.json)\b`)

func TestIgnoreFiles_CoverSecretsOfManual(t *testing.T) {
	manual := fileSet{}
	testkit.Must(t, manual.readFrom(os.DirFS("../.."), "docs"))
	secrets := []string{"own.pem", "secrets.tar.Ab3dEf", "monday.gamed.incomplete-Ab3dEf"}
	for _, text := range manual {
		for _, match := range secretInRecipe.FindAllStringSubmatch(text, -1) {
			secrets = append(secrets, match[1]+match[2])
		}
	}
	if !slices.Contains(secrets, "host.token") || !slices.Contains(secrets, "sign.json") {
		t.Fatalf("the manual has the secrets %v, want host.token and sign.json among them", secrets)
	}

	module := newDeployFiles(t)
	for _, file := range []string{".gitignore", ".dockerignore"} {
		for owner, text := range map[string]string{"gamed": readText(t, "../../"+file), "a new module": module[file]} {
			for _, secret := range slices.Compact(slices.Sorted(slices.Values(secrets))) {
				isIgnored := slices.ContainsFunc(trimmedLines(text), func(pattern string) bool {
					matches, _ := path.Match(strings.TrimPrefix(pattern, "**/"), secret)
					return matches
				})
				if !isIgnored && secret != "check.json" { // it has only public keys
					t.Errorf("%s of %s does not ignore %s", file, owner, secret)
				}
			}
		}
	}
}

func TestUpdate_NamesStaleDeployFiles(t *testing.T) {
	dir := t.TempDir()
	files := newDeployFiles(t)
	files["compose.yaml"] += "  own-volume: {}\n"
	testkit.Must(t, files.writeTo(dir))
	if advice := adviseOnDeployFiles("../..", dir); advice != "" {
		t.Errorf("advice for current files with an added line = %q, want none", advice)
	}

	old := fileSet{".gitignore": "/duel\n/.env\n", "compose.yaml": strings.ReplaceAll(files["compose.yaml"], "profiles: [acme]", "")}
	testkit.Must(t, old.writeTo(dir))
	testkit.Must(t, os.Remove(dir+"/deploy/compose/capacity.lua"))
	advice := adviseOnDeployFiles("../..", dir)
	if !strings.Contains(advice, ": .gitignore, compose.yaml, deploy/compose/capacity.lua\n") || !strings.Contains(advice, "gamed new duel") {
		t.Errorf("advice = %q, want the three stale files, and how to get the current ones", advice)
	}
}
