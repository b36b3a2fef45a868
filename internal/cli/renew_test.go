//go:build integration

package cli

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"gamed/client"
	"gamed/internal/auth"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/config"
	"gamed/internal/testkit"
)

// All certificates expire in ten days, including the CA's. The nodes share one certificate.
func TestCertsRenew_KeepsPlayersConnected(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	testkit.Must(t, signCertificate(t, nil, x509.Certificate{IsCA: true, KeyUsage: x509.KeyUsageCertSign | x509.KeyUsageCRLSign}, -3640, 10).
		Write(file("ca")))
	ok(t, "certs", "node", dir, "nodes", "--shared")
	ok(t, "certs", "node", dir, "stolen")
	ok(t, "certs", "revoke", dir, "stolen")
	ok(t, "certs", "server", dir, "players", "127.0.0.1")
	ageCertificates(t, dir, -355, 10)
	stolen, err := os.ReadFile(file("stolen.pem"))
	testkit.Must(t, err)
	oldRoots, err := auth.LoadRoots(file("ca.pem"), nil)
	testkit.Must(t, err)

	var nodes []*testNode
	addNode := func() {
		cfg := loopbackConfig(fmt.Sprint("n", len(nodes)), nodes...)
		cfg.MeshCA = file("ca.pem")
		cfg.MeshCert = file("nodes.pem")
		cfg.MeshKey = file("nodes.key")
		cfg.TLSCert = file("players.pem")
		cfg.TLSKey = file("players.key")
		nodes = append(nodes, runNode(t, cfg))
		testkit.Await(t, "the new node to be ready", func() bool { ready, _ := nodes[len(nodes)-1].Ready(); return ready })
	}

	addNode()
	addNode()
	for _, name := range []string{"mesh ca", "mesh certificate", "players certificate"} {
		testkit.Await(t, "the warning about the "+name, func() bool { return nodes[0].says("node n1: its " + name + " expires on") })
	}

	trust := &tls.Config{RootCAs: oldRoots.Pool()}
	ann, err := client.Dial(t.Context(), []string{nodes[0].Addrs().Players}, client.Options{Name: "ann", TLS: trust})
	testkit.Must(t, err)
	defer ann.Close()
	account{ann, t}.bank("deposit", "", 5)

	ok(t, "certs", "renew", dir)
	testkit.Must(t, nodes[0].Reload())
	addNode() // n1 may still have the old files
	nodes[0].awaitHealthy(t)
	if got := (account{ann, t}).bank("balance", "", 0); got != 5 || ann.Stats().Connects != 1 {
		t.Errorf("balance = %d, connects = %d, want 5 and 1", got, ann.Stats().Connects)
	}
	if events := nodes[0].ask(t, cmdkit.ExitOK, "events"); strings.Contains(events, "link_down") {
		t.Errorf("a link went down during the renewal:\n%s", events)
	}

	fresh, err := tls.Dial("tcp", nodes[1].Addrs().Players, trust)
	testkit.Must(t, err)
	defer fresh.Close()
	if left := time.Until(fresh.ConnectionState().PeerCertificates[0].NotAfter); left < 364*day {
		t.Errorf("served certificate expires in %v, want at least 364 days", left)
	}

	ok(t, "certs", "renew", dir) // the renewed CA must still have its revocation list
	if after, _ := os.ReadFile(file("stolen.pem")); string(after) != string(stolen) {
		t.Error("a revoked certificate was renewed")
	}
}

// loopbackConfig returns the settings of a node on free ports. It joins the first of the others, or else founds a cluster.
func loopbackConfig(name string, others ...*testNode) config.Config {
	cfg := config.Default()
	cfg.Node = name
	cfg.Listen = "127.0.0.1:0"
	cfg.Mesh = "127.0.0.1:0"
	cfg.Gossip = "127.0.0.1:0"
	cfg.Admin = "127.0.0.1:0"
	cfg.Cluster = fmt.Sprint("c", rand.Uint32())
	if len(others) > 0 {
		cfg.Cluster = others[0].cfg.Cluster
		cfg.Join = []string{others[0].Addrs().Gossip}
	}
	return cfg
}
