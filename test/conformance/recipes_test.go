//go:build integration

package conformance

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"gamed"
	"gamed/games"
	"gamed/internal/auth"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// readRecipes returns the code in the table of a library's README, and the README's second code block.
func readRecipes(t *testing.T, folder string) (recipes []string, secondBlock string) {
	readme, err := os.ReadFile(filepath.Join(folder, "README.md"))
	testkit.Must(t, err)
	_, table, _ := strings.Cut(string(readme), "| you want | write |")
	table, _, _ = strings.Cut(table, "\n\n")
	for _, span := range regexp.MustCompile("`(.*?)`").FindAllStringSubmatch(table, -1) {
		if strings.ContainsAny(span[1], ".({") {
			recipes = append(recipes, span[1])
		}
	}
	if len(recipes) == 0 {
		t.Fatal("the README has no recipes")
	}

	if blocks := strings.Split(string(readme), "```"); len(blocks) > 3 {
		_, secondBlock, _ = strings.Cut(blocks[3], "\n")
	}
	return recipes, secondBlock
}

// TestReadmes_Recipes pastes the recipes into a program of testdata, which runs each with a new client.
func TestReadmes_Recipes(t *testing.T) {
	t.Parallel()
	key, _ := auth.NewKey(auth.EdDSA, "")
	keyFile := filepath.Join(t.TempDir(), "keys.json")
	testkit.Must(t, auth.WriteKeys(keyFile, []*auth.Key{key}))
	addr := serve(t, gamed.Options{Games: games.With(ponds)}, "--auth=jwt", "--auth-key-file="+keyFile, "--guests", "--self-erase")
	local := strings.NewReplacer("wss://play.example.com", "ws://"+addr, "a:7300", addr, "b:7300", addr, "localhost:7300", addr)

	for _, c := range []struct{ folder, file, program, aptPackage, script string }{
		{"js", "recipes.mjs", "node", "nodejs", `mkdir node_modules && ln -s "$0" node_modules/gamed && node "$@"`},
		{"python", "recipes.py", "python3", "python3", `PYTHONPATH="$0" python3 -B "$@"`},
		{"csharp", "Recipes.cs", "mcs", "mono-mcs", `mcs "$1" "$0/Gamed.cs" && mono Recipes.exe "$2" "$3"`},
	} {
		t.Run(c.folder, func(t *testing.T) {
			tier.RequireProgram(t, c.program, c.aptPackage)
			folder, _ := filepath.Abs("../../sdk/" + c.folder)
			recipes, block := readRecipes(t, folder)
			for i, recipe := range recipes {
				recipes[i] = fmt.Sprintf("%q", recipe)
				if c.folder == "csharp" { // it has no eval
					recipes[i] = csharpLambda(recipe)
				}
			}

			program, err := os.ReadFile("testdata/" + c.file)
			testkit.Must(t, err)
			source := strings.NewReplacer("RECIPES", strings.Join(recipes, ",\n"), "SECOND_BLOCK", block).Replace(string(program))
			dir := t.TempDir()
			testkit.Must(t, os.WriteFile(filepath.Join(dir, c.file), []byte(local.Replace(source)), 0o600))

			var tokens []string
			for _, player := range []string{"account", "unlinked"} {
				token, err := auth.Mint(key, "gamed", auth.Claims{Player: c.folder + player}, time.Now(), time.Now().Add(time.Hour))
				testkit.Must(t, err)
				tokens = append(tokens, token)
			}
			runIn(t, dir, "sh", "-c", c.script, folder, c.file, tokens[0], tokens[1])
		})
	}
}

func csharpLambda(recipe string) string {
	if call, isAwaited := strings.CutPrefix(recipe, "await "); isAwaited {
		return "client => { Play(client); return " + call + "; }"
	}
	if strings.HasSuffix(recipe, "()") { // it returns nothing
		return "client => { Play(client); " + recipe + "; return null; }"
	}
	return "client => " + strings.TrimSuffix(recipe, ";")
}
