//go:build integration

package game_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

func TestPayload_WrongTypeDoesNotCompile(t *testing.T) {
	const source = `package main
import ("gamed/game"; "gamed/game/crowd")
const paid game.Event[int] = "paid"
var _ = crowd.OnQuery(paid, func(int, *game.PlayerContext, string, crowd.Accumulator) {})
var _ = game.OnDeliver(paid, func(*int, *game.PlayerContext, string) error { return nil })
func main() {}`

	file := filepath.Join(t.TempDir(), "main.go")
	if err := os.WriteFile(file, []byte(source), 0o600); err != nil {
		t.Fatal(err)
	}

	out, _ := exec.CommandContext(t.Context(), "go", "build", "-o", os.DevNull, file).CombinedOutput()
	if text := string(out); !strings.Contains(text, "main.go:4:") || !strings.Contains(text, "main.go:5:") {
		t.Errorf("want errors in lines 4 and 5, got:\n%s", out)
	}
}

func TestPackageDoc_BeginsWithGame(t *testing.T) {
	t.Setenv("GOPROXY", "off") // go doc looks up all modules, and would hang without a network
	out, err := exec.CommandContext(t.Context(), "go", "doc", "-all", ".").Output()
	if err != nil {
		t.Fatal(err)
	}
	lines := strings.Split(string(out), "\n")
	if first := strings.Join(lines[:20], "\n"); !strings.Contains(first, "func main()") {
		t.Errorf("the first 20 lines of go doc have no complete game:\n%s", first)
	}
}
