//go:build integration && unix

package guide

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"gamed/client"
	stockbank "gamed/games/bank"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// TestRefund_FollowsTheGuide runs the commands of docs/guides/backup.md as they are written, while the player stays connected.
func TestRefund_FollowsTheGuide(t *testing.T) {
	tier.RequireProgram(t, "curl", "curl")
	page, err := os.ReadFile("../../docs/guides/backup.md")
	testkit.Must(t, err)
	recipe := regexp.MustCompile("(?s)## Give back .*?```sh\n(.*?)```.*?```sh\n(.*?)```").FindStringSubmatch(string(page))
	if recipe == nil {
		t.Fatal("the guide has no recipe with two blocks of commands")
	}

	s := startStudio(t, stockbank.Game())
	dir := t.TempDir()
	testkit.Must(t, os.Symlink(testkit.Gamed(t), filepath.Join(dir, "gamed")))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "token"), []byte(adminToken), 0o600))
	run := func(script string, wants ...string) {
		t.Helper()
		script = strings.ReplaceAll(script, "127.0.0.1:7303", s.addrs.Admin)
		cmd := exec.CommandContext(t.Context(), "bash", "-e", "-o", "pipefail", "-c", script)
		cmd.Dir = dir
		cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "GAMED_SERVER=" + s.addrs.Admin, "GAMED_ADMIN_TOKEN_FILE=token",
			"TOKEN=" + s.backend.Token}
		out, err := cmd.CombinedOutput()
		for _, want := range wants {
			if err != nil || !strings.Contains(string(out), want) {
				t.Fatalf("%s printed %s, %v; want %s", script, out, err, want)
			}
		}
	}

	ann := s.login(client.Options{Token: s.token("", "ann")})
	run(strings.NewReplacer("bug-17", "prize", "70}", "100}").Replace(recipe[2]), `"ok"`)
	run("gamed backup monday.gamed", "records of cluster")
	_, err = ann.Call(t.Context(), stockbank.Topic, "withdraw", map[string]int{"amount": 70}) // stands for the bug
	testkit.Must(t, err)

	run(recipe[1], `"bank:":{"balance":100`, `"balance": 30`)
	run(recipe[2], `"ok"`)
	run(recipe[2], `"ok"`)

	var account struct{ Balance int }
	reply, err := ann.Call(t.Context(), stockbank.Topic, "balance", nil)
	testkit.Must(t, err)
	if err := reply.Decode(&account); err != nil || account.Balance != 100 {
		t.Errorf("balance = %d, %v; want 100 after a refund that was sent twice", account.Balance, err)
	}
}
