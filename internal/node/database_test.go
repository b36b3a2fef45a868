//go:build integration

package node

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"gamed/internal/config"
	"gamed/internal/shard"
	"gamed/internal/store/postgres"
	"gamed/internal/store/storetest"
	"gamed/internal/testkit"
	"gamed/internal/wire"
	"gamed/protocol"
)

// stored returns the checksum of a player's bank state in the database.
func stored(t *testing.T, db *storetest.Postgres, url, name string) string {
	return db.SQL(t, url, fmt.Sprintf("SELECT sum(sum) FROM gamed_sections WHERE key = 'player/%s' AND name = 'p/bank:'", name))
}

// lockRows locks rows, like an operator's forgotten transaction. rows is the SQL that follows FROM.
func lockRows(t testing.TB, url, rows string) (unlock func()) {
	t.Helper()
	psql := exec.Command("psql", url, "-Atq", "-v", "ON_ERROR_STOP=1")
	in, inErr := psql.StdinPipe()
	out, outErr := psql.StdoutPipe()
	testkit.Must(t, errors.Join(inErr, outErr, psql.Start()))
	fmt.Fprintf(in, "BEGIN; SELECT count(*) FROM (SELECT FROM %s FOR UPDATE) locked;\n", rows)

	count := 0
	if _, err := fmt.Fscan(out, &count); count == 0 {
		t.Fatalf("no row of %s is locked: %v", rows, err)
	}
	return func() { _, _ = in.Close(), psql.Wait() }
}

func (r *running) reports(text string) bool {
	return strings.Contains(strings.Join(r.degradedWhy(), "; "), text)
}

// The primary is demoted while the node's connections are open. The promoted standby is missing Ann's deposit, and Ann makes
// no further calls.
func TestDatabase_FailoverToLaggingStandby(t *testing.T) {
	t.Parallel()
	primary := storetest.StartPostgres(t)
	url := primary.URL(t)
	s, err := postgres.Open(url)
	if err != nil || s.Migrate(t.Context(), nil) != nil || s.Close() != nil {
		t.Fatal("creating the tables failed:", err)
	}

	standby := primary.Standby(t) // it is missing even the cluster's claim
	n := startCluster(t, 1, func(c *config.Config) {
		c.Store = strings.Replace(url, primary.Addr(), standby.Addr()+","+primary.Addr(), 1)
	})[0]
	dial(t, "ann", n).deposit(5)
	want := stored(t, primary, url, "ann")
	bob := rawDial(t, n, wire.Hello{Name: "bob"})
	primary.SQL(t, url, "ALTER SYSTEM SET default_transaction_read_only = on")
	primary.SQL(t, url, "SELECT pg_reload_conf()")
	testkit.Await(t, "the demotion to be reported", func() bool { return n.reports("read") })
	standby.SQL(t, url, "SELECT pg_promote()")
	testkit.Await(t, "Ann to be written again", func() bool { return want != "" && stored(t, standby, url, "ann") == want })
	testkit.Await(t, "a deposit", func() bool { return bob.deposit(1).Status == protocol.CodeOK })

	if !n.reports("went back") {
		t.Errorf("degraded reasons = %q, want a report of the rollback", n.degradedWhy())
	}
	dial(t, "cyd", n).deposit(1) // its partition has lost its term, and has no entity in memory
}

func TestDatabase_RowLockBlocksOnePartition(t *testing.T) {
	t.Parallel()
	db := storetest.StartPostgres(t)

	url := db.URL(t)
	n := startCluster(t, 1, func(c *config.Config) { c.Store = db.Pooled(t, url) })[0]
	bob := dial(t, "bob", n)
	for name, rows := range map[string]string{
		"ann": "gamed_sections WHERE key = 'player/ann'",
		"cyd": fmt.Sprint("gamed_partitions WHERE part = ", shard.PartitionOf("player/cyd")),
	} {
		victim := rawDial(t, n, wire.Hello{Name: name})
		testkit.Await(t, "the first deposit", func() bool { return victim.deposit(1).Status == protocol.CodeOK })
		unlock := lockRows(t, url, rows)
		if got := victim.deposit(2); got.Status != protocol.CodeUnavailable {
			t.Errorf("deposit status with locked rows = %s, want unavailable", got.Status)
		}
		testkit.Await(t, "the lock to be reported", func() bool { return n.reports("1 partitions wait for rows") })
		bob.deposit(1)
		unlock()
		testkit.Await(t, "the deposit", func() bool { return victim.deposit(2).Status == protocol.CodeOK })
		testkit.Await(t, "the lock report to clear", func() bool { return !n.reports("database") && !n.reports("rows") })
	}
}

// A node with an old password is not ready, and takes no partition. It joins when its password file is replaced.
func TestDatabase_LeastPrivilegeAndNewPassword(t *testing.T) {
	t.Parallel()
	db := storetest.StartPostgres(t)
	owner := db.URL(t)
	db.SQL(t, owner, "CREATE ROLE app LOGIN PASSWORD 'new'")
	const askPasswords = "host all gamed all trust\nhost all all all scram-sha-256\n"
	testkit.Must(t, os.WriteFile(db.SQL(t, "postgres", "SHOW hba_file"), []byte(askPasswords), 0o600))
	db.Stop(t)
	db.Start(t)

	s, err := postgres.Open(owner)
	if err != nil || s.Migrate(t.Context(), []string{"app"}) != nil || s.Close() != nil {
		t.Fatal("creating the tables failed:", err)
	}

	first := startCluster(t, 1, func(c *config.Config) { c.Store = strings.Replace(owner, "gamed@", "app:new@", 1) })[0]
	dial(t, "ann", first).deposit(1)

	file := filepath.Join(t.TempDir(), "passwords")
	setPassword := func(password string) {
		if err := os.WriteFile(file, []byte("*:*:*:app:"+password), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	setPassword("old")
	second := start(t, "n2", func(c *config.Config) {
		c.Store, c.Join = strings.Replace(owner, "gamed@", "app@", 1)+"&passfile="+file, []string{first.Addrs().Gossip}
	})
	testkit.Await(t, "the authentication failure to be reported", func() bool {
		isReady, why := second.Ready()
		return !isReady && strings.Contains(fmt.Sprint(why), "password authentication failed") && second.ownedPartitionCount() == 0
	})
	setPassword("new")
	testkit.Await(t, "the node to be ready", func() bool { isReady, _ := second.Ready(); return isReady })

	db.SQL(t, owner, "REVOKE DELETE ON gamed_sections FROM app")
	testkit.Await(t, "the missing privilege to be reported", func() bool { return first.reports("gamed_sections") })
	if isReady, why := first.Ready(); !isReady {
		t.Errorf("Ready = false (%q) with a missing privilege, want true", why)
	}
}
