//go:build integration && unix

package deploy

import (
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"gamed/client"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// studio is a module that gamed new has written outside the repository, with its cluster.
type studio struct {
	*stack
	module
	binary         string           // the studio's server on this machine
	points         map[string]int64 // the expected points of each account
	pointsPerPress int64            // depends on which build is running
	brokenImage    string           // the id of the image whose upgrade has failed
}

// TestStudio_EndToEnd goes from gamed new to a restore. Players earn points between the steps, and every account must stay exact.
// In the full tier the images are built by the real compiler.
func TestStudio_EndToEnd(t *testing.T) {
	t.Parallel()
	s := newStudio(t)
	s.runSteps([]step{
		{"up", s.testUp},
		{"a load test through a kill", s.testOwnLoad},
		{"five nodes", s.testScaleOut},
		{"down and up", s.testDownAndUp},
		{"an upgrade to a broken image and back", s.testBrokenUpgrade},
		{"nodes that an interrupted upgrade has left behind", s.testStoppedNodes},
		{"three nodes again", s.testScaleIn},
		{"an upgrade of a rule and a setting, and a rollback", s.testGoodUpgrade},
		{"backup, delete all volumes, restore", s.testRestore},
	})
}

func newStudio(t *testing.T) *studio {
	t.Helper()
	parent := t.TempDir()
	s := &studio{stack: newStack(t, parent+"/mygame"), binary: parent + "/server", points: map[string]int64{}, pointsPerPress: 1}
	tree, err := filepath.Abs("..")
	testkit.Must(t, err)
	output(t, "", nil, testkit.Gamed(t), "new", s.dir, "--source", tree)

	// With the workspace, the module's copy of gamed need not be compiled. TestReadmeCommands checks that it equals the tree.
	workspace := fmt.Sprintf("go 1.27.0\nuse ./mygame\nreplace gamed => %q\n", tree)
	testkit.Must(t, os.WriteFile(parent+"/go.work", []byte(workspace), 0o600))
	s.module = module{root: s.dir, packages: []string{"."}, usesCompiler: tier.IsFull()}

	s.build(t, ".", s.binary)
	s.importBaseImage("first")
	s.usesCompiler = false // the upgrades use the same Dockerfile, and each real build takes four minutes
	return s
}

func (s *studio) edit(file, old, replacement string) {
	s.t.Helper()
	file = filepath.Join(s.dir, file)
	text, err := os.ReadFile(file)
	if err != nil || !strings.Contains(string(text), old) {
		s.t.Fatalf("%s does not contain %q (read error: %v)", file, old, err)
	}
	testkit.Must(s.t, os.WriteFile(file, []byte(strings.Replace(string(text), old, replacement, 1)), 0o600))
}

// importBaseImage creates the Go image for the current sources.
func (s *studio) importBaseImage(version string) {
	s.t.Helper()
	s.env = append(s.env, "GO_IMAGE="+s.importGoImage(s.t, s.project+"-go:"+version))
}

// expectAccounts checks every account, and then changes it, so that stale state cannot pass the next check.
func (s *studio) expectAccounts(t *testing.T, nodes int) {
	t.Helper()
	s.awaitHealthy(nodes)
	for i := range 100 {
		c := logIn(t, s.players, fmt.Sprint("racer-", i), nil)
		s.expectPoints(t, c)

		room := fmt.Sprint("mygame:room-", i)
		call(t, c, room, "join", nil)
		for range 1 + i%3 {
			call(t, c, room, "press", nil)
			s.points[c.Player()] += s.pointsPerPress
		}

		// The room sends the points after its reply.
		testkit.Await(t, "the new points of "+c.Player(), func() bool { return readPoints(t, c) >= s.points[c.Player()] })
		s.expectPoints(t, c)
		testkit.Must(t, c.Close())
	}
}

func readPoints(t *testing.T, c *client.Client) int64 {
	t.Helper()
	return call(t, c, "mygame:", "account", nil).Int("points")
}

func (s *studio) expectPoints(t *testing.T, c *client.Client) {
	t.Helper()
	if got := readPoints(t, c); got != s.points[c.Player()] {
		t.Fatalf("%s has %d points, want %d", c.Player(), got, s.points[c.Player()])
	}
}

func (s *studio) testUp(t *testing.T) {
	s.compose("up", "--detach")
	s.expectAccounts(t, 3)
	if resp, body := get(t, nil, "http://"+s.players+"/mygame/"); resp.StatusCode != http.StatusOK || !strings.Contains(body, "<title>") {
		t.Errorf("GET /mygame/ = %s %.200s, want 200 with an HTML page", resp.Status, body)
	}
}

// testOwnLoad plays the scenario that gamed new has written: from this machine through a kill, and then from a container.
// The rate is low, because up to five clusters share the processors and the disk.
func (s *studio) testOwnLoad(t *testing.T) {
	const started = "{{.Config.Hostname}} {{.State.StartedAt}}"
	before := s.inspectNodes(started)
	expectNoFailedCall(t, s.run(s.binary, "load", "--compose", s.project, "--players=40", "--stages=5s:40",
		"--fault=1s:kill n2; 3s:start n2", "--save-checks=checks.jsonl", allowUnsent))
	if after := s.inspectNodes(started); before[1] == after[1] {
		t.Errorf("the load test did not restart gamed-2; start times: %v", after)
	}

	s.testLoadProfile(t)
	s.expectAccounts(t, 3)
}

func (s *studio) testScaleOut(t *testing.T) {
	testkit.Must(t, os.WriteFile(s.dir+"/.env", []byte("GAMED_MEMORY=1g"), 0o600))
	s.shell("./cluster.sh scale 5")
	s.expectAccounts(t, 5)
	if settings := s.shell("cat .env"); settings != "GAMED_MEMORY=1g\nCOMPOSE_PROFILES=more" {
		t.Errorf(".env = %q, want the existing setting followed by COMPOSE_PROFILES=more", settings)
	}
}

func (s *studio) testDownAndUp(t *testing.T) {
	s.compose("down")
	s.compose("up", "--detach")
	s.expectAccounts(t, 5)
}

func (s *studio) testBrokenUpgrade(t *testing.T) {
	good := s.imageID(s.image)
	before := s.inspectNodes("{{.Config.Hostname}} {{.Id}}")
	testkit.Must(t, os.WriteFile(s.dir+"/broken.go", []byte("package main\n\nfunc init() { panic(\"a broken build\") }\n"), 0o600))
	s.importBaseImage("broken")

	s.mustFail("./cluster.sh upgrade", "panic: a broken build")
	testkit.Must(t, os.Remove(s.dir+"/broken.go"))
	s.brokenImage = s.imageID(s.image + "-next")
	s.expectImage(good)
	if after := s.inspectNodes("{{.Config.Hostname}} {{.Id}}"); before[0] == after[0] || !slices.Equal(before[1:], after[1:]) {
		t.Errorf("the upgrade must touch the first node only: before %v, after %v", before, after)
	}

	s.expectUpChangesNothing()
	s.expectAccounts(t, 5)
}

// testStoppedNodes begins with an image that has no command. Compose 1.29 stops a node before it finds that it cannot make its container.
func (s *studio) testStoppedNodes(t *testing.T) {
	s.mustFail("./cluster.sh upgrade "+proxyImage(t), "was rolled back")
	s.awaitHealthy(5)

	s.run("docker", "rm", "--force", s.container(4))
	s.pause(s.container(1))
	s.mustFail("./cluster.sh upgrade "+s.image, "do not run: gamed-2 gamed-5.")
	s.mustFail("./cluster.sh scale 3", "do not run: gamed-2.")

	s.shell("./cluster.sh rollback")
	s.expectAccounts(t, 5)
}

func (s *studio) testScaleIn(t *testing.T) {
	s.shell("./cluster.sh scale 3")
	s.expectUpChangesNothing()
	s.expectAccounts(t, 3)
}

// testGoodUpgrade also changes a setting that all nodes should share. gamed check warns while they differ, and the upgrade must continue.
func (s *studio) testGoodUpgrade(t *testing.T) {
	s.edit("game.go", "a.Points += points", "a.Points += 2 * points")
	s.edit("compose.yaml", "    GAMED_DATA_DIR: /data\n", "    GAMED_DATA_DIR: /data\n    GAMED_WEB_ORIGINS: https://play.example.com\n")
	s.importBaseImage("second")

	s.shell("./cluster.sh upgrade")
	if _, err := s.try("docker", "image", "inspect", s.brokenImage); err == nil {
		t.Error("the untagged image of the failed upgrade still exists, want it removed")
	}
	s.pointsPerPress = 2
	s.expectAccounts(t, 3)

	s.shell("./cluster.sh rollback")
	s.pointsPerPress = 1
	s.expectUpChangesNothing()
	s.expectAccounts(t, 3)
}

func (s *studio) testRestore(t *testing.T) {
	s.shell("./cluster.sh backup monday.gamed")
	s.shell("./cluster.sh backup - | gzip >monday.gz")
	s.mustFail("./cluster.sh restore monday.gamed", "--replace")
	s.mustFail("head -c 2000 monday.gamed | ./cluster.sh restore --replace -", "nothing was changed")
	s.mustFail("./cluster.sh restore --replace monday.gamed", "--yes")
	s.mustFail("echo n | script -qec './cluster.sh restore --replace monday.gamed' /dev/null", "nothing was changed")
	// The restore holds the lock while it waits for its input.
	s.mustFail("(until [ -s .cluster*.lock ]; do sleep 0.1; done; ./cluster.sh restart) | ./cluster.sh restore -", "another run")
	s.awaitHealthy(3)

	if mode := s.shell("./cluster.sh export-secrets >secrets.tar && stat -c %a secrets.tar"); mode != "600" {
		t.Errorf("the exported secrets have mode %s, want 600", mode)
	}

	s.compose("down", "--volumes")
	if left := s.run("docker", "volume", "ls", "--quiet", "--filter", "name="+s.project); left != "" {
		t.Fatalf("volumes after down --volumes = %s, want none", left)
	}

	saved := maps.Clone(s.points)
	s.shell("gunzip <monday.gz | ./cluster.sh restore -")
	s.expectAccounts(t, 3)

	replaced := s.points
	s.points = saved
	t.Log(s.shell("echo y | script -qec './cluster.sh restore --replace monday.gamed' /dev/null"))
	s.expectAccounts(t, 3)

	// The restore can be undone, also while the cluster is down.
	s.points = replaced
	s.compose("kill")
	s.shell("./cluster.sh restore --replace --yes before-restore-*.gamed")
	s.shell("tar -tf before-restore-*-gamed-3.tar data/raft.db")
	s.expectAccounts(t, 3)

	// The players of the load test have not played since the kill.
	t.Log(s.run(s.binary, "load", "verify", "checks.jsonl", "--compose", s.project))
}
