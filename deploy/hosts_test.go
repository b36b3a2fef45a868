//go:build integration && unix

package deploy

import (
	"cmp"
	"fmt"
	"os"
	"strings"
	"testing"

	"gamed/client"
	"gamed/internal/part"
	"gamed/internal/testkit"
)

// TestCompose_MultipleHosts follows the steps at the top of compose/host.yaml. Each host is a project with a network of its own, so the
// nodes reach each other only through published ports, which all differ from the container ports.
func TestCompose_MultipleHosts(t *testing.T) {
	t.Parallel()
	addr := bridgeAddress(t)
	image := serverImage(t)
	user := cmp.Or(os.Getuid(), 65532)
	secrets := t.TempDir()
	testkit.Must(t, os.Chown(secrets, user, -1))
	output(t, "", nil, "docker", "run", "--rm", "--user", fmt.Sprint(user), "--volume", secrets+":/secrets", image,
		"init", "/secrets", "--hosts", "play.example.com")

	var hosts []*stack
	var join []string
	for n := range 3 {
		s := newStack(t, t.TempDir(), "GAMED_IMAGE="+image, "GAMED_BIND="+addr, "GAMED_MESH_BIND="+addr)
		s.env = append(s.env, "GAMED_NODE="+s.node(n), "GAMED_ADVERTISE="+addr, "GAMED_HOST="+addr, fmt.Sprint("GAMED_USER=", user))
		s.players = strings.Replace(s.players, "127.0.0.1", addr, 1)
		s.choosePort("GAMED_MESH_PORT")
		join = append(join, strings.Replace(s.choosePort("GAMED_GOSSIP_PORT"), "127.0.0.1", addr, 1))
		output(t, "", nil, "cp", "compose/host.yaml", s.dir+"/compose.yaml")
		output(t, "", nil, "cp", "-a", secrets+"/node", s.dir)
		hosts = append(hosts, s)
	}

	for _, s := range hosts {
		s.env = append(s.env, "GAMED_JOIN="+strings.Join(join, ","))
		s.compose("up", "--detach")
	}
	for _, s := range hosts {
		s.awaitHealthy(3, "--admin-token-file", secrets+"/viewer.token")
	}

	// The player knows one host, and learns the published ports of the others from it.
	token := output(t, "", nil, testkit.Gamed(t), "token", "--auth-key-file", secrets+"/auth.json", "--role", "banker", "ann")
	ann, err := client.Dial(t.Context(), []string{hosts[0].players}, client.Options{Token: strings.TrimSpace(token),
		TLS: trust(t, secrets+"/ca.pem")})
	testkit.Must(t, err)
	defer ann.Close()

	call(t, ann, "bank:", "deposit", part.NewMap().Int("amount", 7))
	for n, s := range hosts {
		if s.node(n) == ann.Node() {
			s.compose("kill")
			break
		}
	}
	if balance := call(t, ann, "bank:", "balance", nil).Int("balance"); balance != 7 || ann.Stats().Connects < 2 {
		t.Errorf("after losing a host: balance = %d, Connects = %d; want 7 and at least 2", balance, ann.Stats().Connects)
	}
}
