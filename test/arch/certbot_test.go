//go:build integration && unix

package arch

import (
	"os"
	"os/exec"
	"strings"
	"testing"
)

// hookFiles are the certificate and the programs that the hook uses. The third host reports $HEALTH, and each restart prints its host.
var hookFiles = map[string]string{
	"ssh":           "#!/bin/sh\ncase $2 in */etc/gamed*) ;; *) HOST=$1 sh -c \"$2\" ;; esac\n",
	"gamed":         "#!/bin/sh\nif [ $HOST = root@10.0.0.3 ]; then echo \"$HEALTH\"; else echo ready; fi\n",
	"systemctl":     "#!/bin/sh\necho $HOST\n",
	"timeout":       "#!/bin/sh\nshift\n\"$@\"\n",
	"sleep":         "#!/bin/sh\nkill $PPID\n", // the health never changes, so a wait would time out
	"fullchain.pem": "",
	"privkey.pem":   "",
}

// Nobody watches the hook. If it stopped a node while another is down, the cluster would lose its majority.
func TestCertbotHook_RestartsNothingWhileNodeIsDown(t *testing.T) {
	guide, err := os.ReadFile("../../docs/guides/systemd.md")
	if err != nil {
		t.Fatal(err)
	}
	_, hook, _ := strings.Cut(string(guide), "#!/bin/sh -e\n")
	hook, _, _ = strings.Cut(hook, "```")

	dir := t.TempDir()
	for name, text := range hookFiles {
		if err := os.WriteFile(dir+"/"+name, []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}

	for health, want := range map[string]int{"ready": 3, "not ready: starting": 0, "ready\ndegraded: a copy is missing": 0} {
		cmd := exec.CommandContext(t.Context(), "sh", "-ec", hook)
		cmd.Env = []string{"PATH=" + dir + ":" + os.Getenv("PATH"), "RENEWED_LINEAGE=" + dir, "HEALTH=" + health}
		out, err := cmd.Output()
		if restarted := strings.Fields(string(out)); len(restarted) != want || (err == nil) != (want > 0) {
			t.Errorf("health %q: the hook has restarted %v and returned %v, want %d restarts", health, restarted, err, want)
		}
	}
}
