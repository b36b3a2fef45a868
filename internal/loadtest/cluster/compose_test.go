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

func TestFindCompose_AcceptsNameOfDirectory(t *testing.T) {
	bin := t.TempDir()
	if err := os.WriteFile(bin+"/docker", []byte(dockerWithProject), 0o700); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PATH", bin)

	for name, isFound := range map[string]bool{"mygame-12_b": true, "My Game-1.2_b": true, "other": false} {
		if _, err := FindCompose(t.Context(), name); (err == nil) != isFound {
			t.Errorf("FindCompose(%q) = %v, want the project found: %t", name, err, isFound)
		}
	}
}
