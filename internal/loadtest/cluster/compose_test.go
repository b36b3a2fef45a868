//go:build unix

package cluster

import (
	"os"
	"testing"
)

// dockerWithProject knows only the project mygame-12_b.
const dockerWithProject = `#!/bin/sh
[ "$3" = label=com.docker.compose.project=mygame-12_b ] || exit 0
echo 'gamed-1 1 role=node 7300/tcp'
echo 'proxy 2 role= 0.0.0.0:443->7300/tcp'
`

// busyDocker fails the first time, as it does when a health check runs in the container.
const busyDocker = `#!/bin/sh
[ -e "$0.tried" ] && exit 0
: >"$0.tried"
echo 'OCI runtime pause failed: unable to freeze: unknown'
exit 1
`

func installDocker(t *testing.T, script string) {
	t.Helper()
	bin := t.TempDir()
	if err := os.WriteFile(bin+"/docker", []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin)
}

func TestCompose_RetriesPause(t *testing.T) {
	installDocker(t, busyDocker)
	c := &Compose{ids: map[string]string{"gamed-1": "1"}, down: map[string]string{}}
	if err := c.applyFault(t.Context(), faultStep{action: "stop", node: "gamed-1"}); err != nil {
		t.Errorf("stopping a node: %v", err)
	}
}

func TestFindCompose_AcceptsNameOfDirectory(t *testing.T) {
	installDocker(t, dockerWithProject)
	for name, isFound := range map[string]bool{"mygame-12_b": true, "My Game-1.2_b": true, "other": false} {
		if _, err := FindCompose(t.Context(), name); (err == nil) != isFound {
			t.Errorf("FindCompose(%q) = %v, want the project found: %t", name, err, isFound)
		}
	}
}
