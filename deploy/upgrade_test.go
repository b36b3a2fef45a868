//go:build integration && unix

package deploy

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/cli"
	"gamed/internal/part"
	"gamed/internal/testkit"
)

// TestCompose_UpgradeFromPredecessor starts a cluster with the previous release's own Dockerfile and compose.yaml. This tree's cluster.sh
// then upgrades it and rolls it back. The players keep their sessions throughout.
func TestCompose_UpgradeFromPredecessor(t *testing.T) {
	t.Parallel()
	old := module{root: testkit.PredecessorSource(t, ".."), packages: []string{"./cmd/gamed"}}
	s := newStack(t, old.root)
	s.env = append(s.env, "GO_IMAGE="+old.importGoImage(t, s.project+"-go"))
	s.compose("up", "--detach")
	s.awaitHealthy(3)
	oldImage := s.imageID(s.image)

	var players []*client.Client
	for i := range 20 {
		players = append(players, logIn(t, s.players, fmt.Sprint("saver-", i), nil))
	}
	deposit := func(want int64) {
		t.Helper()
		for _, c := range players {
			balance := call(t, c, "bank:", "deposit", part.NewMap().Int("amount", 1)).Int("balance")
			if sessions := c.Stats().Sessions; balance != want || sessions != 1 {
				t.Fatalf("%s has %d coins in session %d, want %d coins in the first session", c.Player(), balance, sessions, want)
			}
		}
	}
	deposit(1)

	const exportKeys = "./cluster.sh export-secrets | tar -xOf - --wildcards '*.key' '*.json' '*.token' | sort | sha256sum"
	keys := s.shell(exportKeys)
	s.dir = t.TempDir() // the rollback writes .env
	const copyTree = `git ls-files -z --cached --others --exclude-standard | tar -c --null -T - --ignore-failed-read | tar -xC "$0"`
	output(t, "..", nil, "sh", "-c", copyTree, s.dir)
	s.env = append(s.env, "GO_IMAGE="+goImage(t))
	s.shell("./cluster.sh upgrade")
	s.awaitHealthy(3)
	// The space keeps a build from counting too, as in "0.5.0 (build v0.5.0-dirty)".
	if list := s.shell("./cluster.sh node list"); strings.Count(list, " "+cli.Release) != 3 {
		t.Errorf("node list printed:\n%s\nwant three nodes of release %s", list, cli.Release)
	}
	deposit(2)
	s.expectUpChangesNothing()
	holders := s.run("docker", "ps", "--quiet", "--filter", "volume="+s.project+"_secrets")
	if s.shell(exportKeys) != keys || holders == "" {
		t.Errorf("after the upgrade the keys differ, or no running container holds them: %q", holders)
	}

	s.shell("./cluster.sh rollback")
	s.awaitHealthy(3)
	s.expectImage(oldImage)
	s.expectUpChangesNothing()
	deposit(3)

	// The predecessor may lack a helper's command.
	helperImage := s.run("docker", "inspect", "--format", "{{.Image}}", s.compose("ps", "--quiet", "init"))
	if helperImage != s.imageID(s.image+"-next") {
		t.Errorf("init has the image %s after the rollback, want the newer one", helperImage)
	}
	s.await(time.Minute, "init to be healthy", func() error {
		id := s.compose("ps", "--quiet", "init")
		if state := s.run("docker", "inspect", "--format", "{{.State.Health.Status}} {{.RestartCount}}", id); state != "healthy 0" {
			return fmt.Errorf("health and restarts: %s", state)
		}
		return nil
	})
	s.shell("./cluster.sh check")
}
