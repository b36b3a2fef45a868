// Package storetest starts a real PostgreSQL server for tests, which can stop, pause and kill it:
//
//	db := storetest.StartPostgres(t)
//	s, err := postgres.Open(db.URL(t))
//	db.Pause(t) // a database that hangs
package storetest

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"gamed/internal/base/wait"
	"gamed/internal/testkit/port"
)

// Postgres is a dedicated test server, in a temporary directory, on a loopback port.
type Postgres struct {
	dir  string
	port int
	cred *account // nil: this process's own user
	cmd  *exec.Cmd
	done chan struct{} // closed when cmd has exited
	dbs  atomic.Int32
}

// account is a user of the operating system.
type account struct{ uid, gid uint32 }

// StartPostgres starts a server that stops when the test ends. It fails the test if PostgreSQL is not installed.
func StartPostgres(t testing.TB) *Postgres {
	t.Helper()
	if !isSupported {
		t.Skip("NOT TESTED: controlling PostgreSQL needs Unix signals")
	}

	p := newServer(t)
	p.runProgram(t, "initdb", "--pgdata", p.dataDir(), "--username", "gamed", "--auth", "trust",
		"--no-sync", "--encoding", "UTF8", "--locale", "C")
	p.Start(t)
	return p
}

// Standby starts a standby that has what the server has now, and gets nothing more. Promote it with SELECT pg_promote().
func (p *Postgres) Standby(t testing.TB) *Postgres {
	t.Helper()
	s := newServer(t)
	s.runProgram(t, "pg_basebackup", "-h", "127.0.0.1", "-p", strconv.Itoa(p.port), "-U", "gamed", "-D", s.dataDir(),
		"--no-sync", "--checkpoint", "fast")
	s.writeFile(t, "data/standby.signal", "")
	s.Start(t)
	return s
}

// Pooled starts a PgBouncer in transaction mode, and returns the URL that leads to a database through it.
func (p *Postgres) Pooled(t testing.TB, url string) string {
	t.Helper()
	b := newServer(t)
	b.writeFile(t, "users", `"gamed" ""`)

	b.writeFile(t, "pgbouncer.ini", fmt.Sprintf(`[databases]
* = host=127.0.0.1 port=%d
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = %d
unix_socket_dir =
auth_type = trust
auth_file = users
pool_mode = transaction
server_reset_query_always = 1
`, p.port, b.port)) // the last setting resets the session after each transaction, as if the connection had changed

	b.startAndAwaitReady(t, b.newCommand(t, "pgbouncer", "pgbouncer.ini"))
	return strings.Replace(url, p.Addr(), b.Addr(), 1)
}

// Addr returns HOST:PORT.
func (p *Postgres) Addr() string { return fmt.Sprintf("127.0.0.1:%d", p.port) }

// newServer prepares the directory and the port of a server.
func newServer(t testing.TB) *Postgres {
	t.Helper()
	dir, err := os.MkdirTemp("", "gamed-postgres-")
	must(t, err)
	p := &Postgres{dir: dir, cred: unprivilegedUser(t), port: port.Free(t)}
	t.Cleanup(func() {
		p.Kill(t)
		_ = os.RemoveAll(dir)
	})
	p.chownToServerUser(t, dir)
	return p
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// chownToServerUser gives a file to the server's user.
func (p *Postgres) chownToServerUser(t testing.TB, path string) {
	t.Helper()
	if p.cred != nil {
		must(t, os.Chown(path, int(p.cred.uid), int(p.cred.gid)))
	}
}

func (p *Postgres) writeFile(t testing.TB, name, text string) {
	t.Helper()
	must(t, os.WriteFile(filepath.Join(p.dir, name), []byte(text+"\n"), 0o600))
	p.chownToServerUser(t, filepath.Join(p.dir, name))
}

func (p *Postgres) runProgram(t testing.TB, name string, args ...string) {
	t.Helper()
	if out, err := p.newCommand(t, name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", name, err, out)
	}
}

func (p *Postgres) dataDir() string { return filepath.Join(p.dir, "data") }

// unprivilegedUser returns another user when this one is root, because PostgreSQL refuses to run as root.
func unprivilegedUser(t testing.TB) *account {
	if os.Geteuid() != 0 {
		return nil
	}

	for _, name := range []string{"postgres", "nobody"} {
		u, err := user.Lookup(name)
		if err != nil {
			continue
		}
		uid, err1 := strconv.ParseUint(u.Uid, 10, 32)
		gid, err2 := strconv.ParseUint(u.Gid, 10, 32)
		if err1 == nil && err2 == nil {
			return &account{uid: uint32(uid), gid: uint32(gid)}
		}
	}

	t.Fatal("PostgreSQL does not run as root, and there is neither a user postgres nor nobody")
	return nil
}

// newCommand finds a program of PostgreSQL: on the path, or where Debian puts it.
func (p *Postgres) newCommand(t testing.TB, program string, args ...string) *exec.Cmd {
	t.Helper()
	path, err := exec.LookPath(program)
	if err != nil {
		found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/" + program) // the pattern is valid
		if _, err := os.Stat("/usr/sbin/" + program); err == nil {
			found = append(found, "/usr/sbin/"+program)
		}
		if len(found) == 0 {
			t.Fatalf("%s is not installed: apt-get install postgresql pgbouncer (.ci/run does it)", program)
		}
		path = found[len(found)-1]
	}

	cmd := exec.Command(path, args...)
	cmd.Dir = p.dir
	cmd.SysProcAttr = processAttributes(p.cred)
	return cmd
}

// Start starts the server again after Stop or Kill, and returns when it accepts connections.
func (p *Postgres) Start(t testing.TB) {
	t.Helper()
	cmd := p.newCommand(t, "postgres", "-D", p.dataDir(), "-p", strconv.Itoa(p.port), "-k", p.dir, "-h", "127.0.0.1", "-N", "200")
	p.startAndAwaitReady(t, cmd)
}

func (p *Postgres) startAndAwaitReady(t testing.TB, cmd *exec.Cmd) {
	t.Helper()
	p.cmd = cmd
	must(t, p.cmd.Start())
	p.done = make(chan struct{})
	go func() {
		_ = p.cmd.Wait() // an error is expected: tests kill the server
		close(p.done)
	}()

	takesConnections := func() bool {
		return p.newCommand(t, "pg_isready", "-q", "-h", "127.0.0.1", "-p", strconv.Itoa(p.port)).Run() == nil
	}
	if !wait.Within(context.Background(), 30*time.Second, func() bool { return wait.IsClosed(p.done) || takesConnections() }) {
		t.Fatal("postgres does not accept connections after 30 s")
	}
	if wait.IsClosed(p.done) {
		t.Fatal("postgres exited during startup")
	}
}

// URL creates an empty database and returns its URL.
func (p *Postgres) URL(t testing.TB) string {
	t.Helper()
	name := fmt.Sprintf("test%d", p.dbs.Add(1))
	p.SQL(t, "postgres", "CREATE DATABASE "+name)
	return fmt.Sprintf("postgres://gamed@127.0.0.1:%d/%s?sslmode=disable", p.port, name)
}

// MoveTo moves an unused database into an empty directory, for example on a small disk.
func (p *Postgres) MoveTo(t testing.TB, database, dir string) {
	t.Helper()
	p.chownToServerUser(t, dir)
	name := p.SQL(t, database, "SELECT current_database()")
	p.SQL(t, "postgres", fmt.Sprintf("CREATE TABLESPACE %s LOCATION '%s'", name, dir))
	p.SQL(t, "postgres", fmt.Sprintf("ALTER DATABASE %s SET TABLESPACE %[1]s", name))
}

// SQL runs a statement in a database and returns psql's output.
func (p *Postgres) SQL(t testing.TB, database, statement string) string {
	t.Helper()
	database = database[strings.LastIndexByte(database, '/')+1:]
	database, _, _ = strings.Cut(database, "?")
	out, err := p.newCommand(t, "psql", "-h", "127.0.0.1", "-p", strconv.Itoa(p.port), "-U", "gamed", "-d", database, "-Atqc",
		statement).CombinedOutput()
	if err != nil {
		t.Fatalf("%s: %v\n%s", statement, err, out)
	}
	return strings.TrimSpace(string(out))
}

// signalAllProcesses reaches the server and all processes that it started: one for each connection, which leads a process group of its own.
func (p *Postgres) signalAllProcesses(t testing.TB, s syscall.Signal) {
	t.Helper()
	if p.cmd == nil || p.cmd.Process == nil {
		return
	}

	pid := p.cmd.Process.Pid
	children, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/children", pid, pid)) // none when it has exited
	if err := kill(pid, s); err != nil && !errors.Is(err, syscall.ESRCH) {
		t.Error(err)
	}

	for child := range strings.FieldsSeq(string(children)) {
		if n, err := strconv.Atoi(child); err == nil {
			_ = kill(n, s) // it may have exited
		}
	}
}

// Pause stops the server as if its machine hung: connections stay open and nothing responds.
func (p *Postgres) Pause(t testing.TB) { p.signalAllProcesses(t, pauseSignal) }

// Resume lets a paused server continue.
func (p *Postgres) Resume(t testing.TB) { p.signalAllProcesses(t, resumeSignal) }

// Stop shuts the server down gracefully.
func (p *Postgres) Stop(t testing.TB) {
	if p.cmd != nil {
		_ = p.cmd.Process.Signal(syscall.SIGINT) // it may have exited
		<-p.done
	}
}

// Kill kills the server and all its processes as a power cut would.
func (p *Postgres) Kill(t testing.TB) {
	p.signalAllProcesses(t, syscall.SIGKILL)
	if p.done != nil {
		<-p.done
	}
}
