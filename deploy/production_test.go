//go:build integration && unix

package deploy

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/part"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// production is a secure cluster with scheduled backups, in a directory of its own.
type production struct {
	secureStack
	guestToken string // of a guest with seven coins
}

// newProduction prepares a project as the checklist of compose.md describes it.
func newProduction(t *testing.T, settings string) *production {
	t.Helper()
	bind := bridgeAddress(t)
	s := &production{secureStack: secureStack{newStack(t, t.TempDir(), "GAMED_BIND="+bind, "GAMED_HOSTS=play.example.com"), t.TempDir()}}
	s.players = strings.Replace(s.players, "127.0.0.1", bind, 1)
	output(t, "..", nil, "cp", "-r", "compose.yaml", "cluster.sh", "deploy", s.dir)
	settings += "COMPOSE_PROFILES=backup\nGAMED_BACKUP_EVERY=5s\nGAMED_BACKUP_KEEP=2\n"
	testkit.Must(t, os.WriteFile(s.dir+"/.env", []byte(settings), 0o600))
	s.run("docker", "tag", serverImage(t), s.image)
	return s
}

func (s *production) service(name string) string {
	s.t.Helper()
	return s.run("docker", "ps", "--all", "--quiet", "--filter", "label=com.docker.compose.project="+s.project,
		"--filter", "label=com.docker.compose.service="+name)
}

func (s *production) awaitCheck() {
	s.t.Helper()
	s.shell("./cluster.sh secret viewer.token >" + s.file("viewer.token"))
	s.awaitHealthy(3, "--admin-token-file", s.file("viewer.token"))
}

func (s *production) expectGuest(t *testing.T) {
	t.Helper()
	s.awaitCheck()
	guest := s.dial(t, client.Options{Token: s.guestToken})
	if balance := call(t, guest, "bank:", "balance", nil).Int("balance"); balance != 7 {
		t.Errorf("the guest's balance = %d, want 7", balance)
	}
	testkit.Must(t, guest.Close())
}

// nodeKeys returns a checksum of the keys that a node has.
func (s *production) nodeKeys() string {
	s.t.Helper()
	return s.shell("docker cp " + s.container(0) + ":/secrets/node - | tar -xOf - node/{guest.json,gossip.key,players.key,nodes.key} | " +
		"sort | sha256sum")
}

// TestCompose_KeepsKeysAndBackups loses volumes one at a time, and at last the whole project. A guest must keep her account throughout.
func TestCompose_KeepsKeysAndBackups(t *testing.T) {
	t.Parallel()
	s := newProduction(t, "")
	s.runSteps([]step{
		{"up", s.testFirstDay},
		{"a prune", s.testPrune},
		{"lost secrets", s.testLostSecrets},
		{"each other volume is lost", s.testLostVolumes},
		{"a restore in a new project", s.testNewMachine},
	})
}

const operatorUID = 1234

func (s *production) testFirstDay(t *testing.T) {
	s.shell(fmt.Sprintf("install -d -m 700 -o %d backups", operatorUID))
	s.compose("up", "--detach")
	s.awaitCheck()
	s.shell("./cluster.sh export-secrets secrets.tar && tar -xf secrets.tar -C " + s.secrets)

	guest := s.dial(t, client.Options{Guest: true})
	banker := s.dial(t, client.Options{Token: s.shell("./cluster.sh token --role banker banker")})
	call(t, banker, "bank:", "deposit", part.NewMap().Int("amount", 7))
	call(t, banker, "bank:", "transfer", part.NewMap().Text("to", guest.Player()).Int("amount", 7))
	testkit.Await(t, "the guest's coins", func() bool { return call(t, guest, "bank:", "balance", nil).Int("balance") == 7 })
	s.guestToken = guest.Token()
}

// testPrune stops the backups first, because they hold the volume too.
func (s *production) testPrune(t *testing.T) {
	s.run("docker", "stop", s.service("backup"))
	s.shell(`own="--force --filter label=com.docker.compose.project=$COMPOSE_PROJECT_NAME"; docker container prune $own
docker volume prune --all $own || docker volume prune $own`) // before Docker 23 there is no --all, and it is the default
	s.run("docker", "volume", "inspect", s.project+"_secrets")

	if mounts := s.run("docker", "inspect", "--format", "{{range .Mounts}}{{.Name}}{{end}}", s.service("proxy")); mounts != "" {
		t.Errorf("the proxy has the volumes %s, want none", mounts)
	}
	if mounts := fmt.Sprint(s.inspectNodes("{{range .Mounts}}{{.Name}} {{end}}")); strings.Contains(mounts, s.project+"_secrets") {
		t.Errorf("the nodes have the volumes %s, want them without the original keys", mounts)
	}

	s.run("docker", "stop", s.service("init"))
	s.mustFail("./cluster.sh check", "init is stopped")
	s.compose("up", "--detach", "init")
}

func (s *production) testLostSecrets(t *testing.T) {
	keys := s.nodeKeys()
	started := s.inspectNodes("{{.State.StartedAt}}")
	commands := []string{"./cluster.sh import-secrets <secrets.tar", "./cluster.sh recover-secrets"}
	for _, command := range commands[:tier.Pick(1, 1, 2)] {
		s.shell(fmt.Sprintf("docker ps -aq --filter volume=%s_secrets | xargs docker rm --force && docker volume rm %[1]s_secrets", s.project))
		s.mustFail(strings.Join(composeCommand(), " ")+" up --detach", "")
		if log := s.shell("docker logs " + s.service("init") + " 2>&1"); !strings.Contains(log, command) {
			t.Errorf("the log of init = %s, want it to name %s", log, command)
		}

		s.mustFail("./cluster.sh export-secrets secrets.tar", "no secrets to export") // the import needs the old file
		s.shell(command)
		s.compose("up", "--detach")
		s.expectGuest(t)
	}

	if s.nodeKeys() != keys || !slices.Equal(started, s.inspectNodes("{{.State.StartedAt}}")) {
		t.Error("the nodes have other keys or were restarted, want neither")
	}
}

func (s *production) testLostVolumes(t *testing.T) {
	tier.Require(t, tier.Full)
	keys := s.nodeKeys()
	for _, volume := range []string{"node-secrets", "monitoring-secrets", "gamed-1"} {
		s.compose("down")
		s.run("docker", "volume", "rm", s.project+"_"+volume)
		s.compose("up", "--detach")
		s.expectGuest(t)
	}

	copyOfKey := s.run("docker", "volume", "inspect", "--format", "{{.Mountpoint}}", s.project+"_node-secrets") + "/guest.json"
	testkit.Must(t, os.Remove(copyOfKey))
	testkit.Await(t, "init to restore the copy", func() bool { _, err := os.Stat(copyOfKey); return err == nil })
	if s.nodeKeys() != keys {
		t.Error("the nodes have other keys")
	}
	s.shell("./cluster.sh export-secrets secrets.tar")
}

func (s *production) testNewMachine(t *testing.T) {
	// A backup from the middle of the transfer is twice as large as the later ones, and the rotation would rightly keep it.
	s.shell("rm -f backups/*.gamed")
	testkit.Await(t, "a backup to rotate out", func() bool {
		found, _ := fs.Glob(os.DirFS(s.dir+"/backups"), "*.gamed")
		return len(found) > 0
	})

	since := time.Now().UTC().Format("backup-20060102T150405Z.gamed")
	var backups []string
	testkit.Await(t, "two new backups, and no others", func() bool {
		backups, _ = fs.Glob(os.DirFS(s.dir+"/backups"), "*.gamed")
		return len(backups) == 2 && backups[0] > since
	})
	s.run("docker", "stop", s.service("backup"))
	backups, _ = fs.Glob(os.DirFS(s.dir+"/backups"), "*.gamed") // they may have rotated meanwhile
	if owner := s.shell("stat -c '%u %a' backups/" + backups[1]); owner != fmt.Sprint(operatorUID, " 600") {
		t.Errorf("owner and mode of a backup = %s, want those of the directory's owner, and 600", owner)
	}

	next := newProduction(t, "")
	next.guestToken, next.secrets = s.guestToken, s.secrets
	s.run("cp", "-r", ".env", "secrets.tar", "backups", next.dir)
	s.compose("kill")

	next.shell("./cluster.sh import-secrets <secrets.tar")
	next.shell("./cluster.sh restore backups/" + backups[1])
	next.expectGuest(t)

	keys := next.nodeKeys()
	next.shell(testkit.Gamed(t) + " init other >/dev/null && tar -cf other.tar --owner 65532 --group 65532 -C other .")
	next.mustFail("./cluster.sh import-secrets <other.tar", "--replace")
	if next.nodeKeys() != keys {
		t.Error("the keys of another cluster were imported")
	}
	if tier.IsFull() {
		next.shell("./cluster.sh import-secrets --replace <other.tar")
		next.shell("./cluster.sh import-secrets --replace <before-import-*.tar")
		next.expectGuest(t)
	}
}

// monitoringImage returns a stand-in that runs one program of this machine as the user nobody, and has a directory for its data.
func monitoringImage(t *testing.T, program, dataDir string) string {
	t.Helper()
	return sharedImage(program, func(image string) {
		root := rootFS{t, t.TempDir()}
		root.addProgram(program, program)
		templates, _ := filepath.Glob("/usr/share/prometheus/alertmanager/*.tmpl") // Debian does not embed them
		for _, file := range templates {
			root.copy(file, file)
		}
		testkit.Must(t, errors.Join(os.Mkdir(root.dir+dataDir, 0o755), os.Chown(root.dir+dataDir, 65534, 65534)))
		root.importAs(image+"-base", []string{"PATH=/bin"})
		output(t, "", nil, "sh", "-c", `printf 'FROM %s-base\nUSER 65534\nENTRYPOINT ["%s"]\n' "$0" "$1" | docker build --tag "$0" -`,
			image, program)
	})
}

// TestCompose_Monitoring uses the real intervals and delays of the profile monitoring.
func TestCompose_Monitoring(t *testing.T) {
	tier.Require(t, tier.Full)
	t.Parallel()
	hooks := listenForWebhooks(t, bridgeAddress(t))
	s := newProduction(t, "GAMED_ALERTS_TO=http://"+hooks.addr+"/person\nGAMED_HEARTBEAT_URL=http://"+hooks.addr+"/switch\n")
	s.env = append(s.env, "PROMETHEUS_IMAGE="+monitoringImage(t, "prometheus", "/prometheus"),
		"ALERTMANAGER_IMAGE="+monitoringImage(t, alertmanagerProgram, "/alertmanager"))
	page := "http://" + s.choosePort("PROMETHEUS_PORT")
	s.choosePort("ALERTMANAGER_PORT")
	awaitSeries := func(expr string, want int) {
		s.t.Helper()
		s.await(2*time.Minute, expr, func() error {
			found, err := query(page, expr)
			if err == nil && len(found) != want {
				err = fmt.Errorf("%d series, want %d", len(found), want)
			}
			return err
		})
	}

	s.runSteps([]step{
		{"up", func(t *testing.T) {
			s.compose("up", "--detach", "backup", "prometheus", "alertmanager")
			awaitSeries(`gamed_node_ready{instance=~"gamed-.",node=~"gamed-."} == 1`, 3)
			awaitSeries("gamed_backup_last_success_timestamp_seconds > 0", 1)
			awaitSeries(`haproxy_backend_active_servers{proxy="nodes"} == 3`, 1)
			hooks.await(t, "/switch", "Watchdog")
		}},
		{"a reboot that swaps addresses", func(t *testing.T) {
			s.rebootWithSwappedAddresses(t)
			awaitSeries(`gamed_node_ready == 1 and timestamp(gamed_node_ready) > `+fmt.Sprint(time.Now().Unix()), 3)
			awaitSeries(`last_over_time(gamed_build_info[1h])`, 3)
			awaitSeries(`gamed_build_info{exported_node!=""}`, 0)
			for _, expr := range append(dashboardQueries(t), alertQueries(t)...) {
				if _, err := query(page, "("+expr+")[30m:5s]"); err != nil {
					t.Errorf("%s: %v", expr, err)
				}
			}
		}},
		{"a further node", func(*testing.T) {
			s.compose("up", "--detach", "--no-deps", "gamed-4")
			awaitSeries(`gamed_node_ready{instance="gamed-4",node="gamed-4"} == 1`, 1)
		}},
		{"the proxy hangs, and so backups stop", func(t *testing.T) {
			s.pause(s.service("proxy"))
			defer s.run("docker", "unpause", s.service("proxy"))
			hooks.await(t, "/person", "ProxyDown", "firing")
			hooks.await(t, "/person", "BackupOverdue", "firing")
		}},
		{"another receiver", func(t *testing.T) {
			s.shell("sed -i /HEARTBEAT/d .env && sed -i s/person/other/ .env")
			started := s.inspectNodes("{{.State.StartedAt}}")
			s.compose("up", "--detach", "backup", "prometheus", "alertmanager")
			hooks.await(t, "/other", "Watchdog")
			if !slices.Equal(started, s.inspectNodes("{{.State.StartedAt}}")) {
				t.Error("the nodes were restarted")
			}
		}},
	})
}

// rebootWithSwappedAddresses relies on Docker to hand out the lowest free address.
func (s *production) rebootWithSwappedAddresses(t *testing.T) {
	t.Helper()
	address := func(id string) netip.Addr {
		return netip.MustParseAddr(s.run("docker", "inspect", "--format", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", id))
	}
	nodes := []string{s.container(0), s.container(1), s.container(2)}
	slices.SortFunc(nodes, func(a, b string) int { return address(a).Compare(address(b)) })
	lowest := address(nodes[0])

	s.run("docker", append([]string{"stop"}, nodes...)...)
	for _, id := range []string{nodes[1], nodes[0], nodes[2]} {
		s.run("docker", "start", id)
	}
	s.run("docker", "restart", s.service("prometheus"))
	if got := address(nodes[1]); got != lowest {
		t.Fatalf("the node has the address %v, want %v, which another one had", got, lowest)
	}
}
