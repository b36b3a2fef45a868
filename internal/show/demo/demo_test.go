//go:build integration

package demo

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"gamed/internal/testkit"
)

// The example in the README: a cluster plays a show. One node is killed in the middle of it, another one joins, and one is drained.
func TestDemo_SurvivesKillAddAndDrain(t *testing.T) {
	t.Parallel()
	tm, in, code := demoing(t, "--bots", "12", "--questions", "3", "--seconds", "1s", "--pause", "200ms")
	defer func() {
		if t.Failed() {
			t.Logf("output:\n%s\nlog:\n%s", tm.out.String(), tm.err.String())
		}
	}()

	testkit.Await(t, "the nodes to be ready", tm.has("3 nodes ready"))
	testkit.Await(t, "a question", tm.has("Question 1 of 3"))
	testkit.Await(t, "a result", tm.has("Still in:"))
	say(t, in, "kill 2")
	testkit.Await(t, "the failover report", tm.has("its partitions went to: demo-1 "))
	testkit.Await(t, "the bots to reconnect after the kill", tm.has("all bots were connected again after"))
	testkit.Await(t, "the report that no session was lost", tm.has("are connected to another, 0 lost their session"))
	say(t, in, "kill 2")
	testkit.Await(t, "the second kill to be rejected", tm.has("node 2 is killed already"))
	testkit.Await(t, "the report that the cluster is degraded", tm.has("the cluster is degraded while node 2 is missing"))
	say(t, in, "forget 2")
	testkit.Await(t, "node 2 to be forgotten", tm.has("nobody waited for node 2 any more after"))
	say(t, in, "forget 1")
	testkit.Await(t, "forget of a running node to be rejected", tm.has("node 1 runs: drain 1, or kill 1"))
	say(t, in, "add")
	testkit.Await(t, "a fourth node", tm.has("node 4 owned"))
	say(t, in, "drain 3")
	testkit.Await(t, "the bots to reconnect after the drain", tm.has("all bots were connected elsewhere after"))
	say(t, in, "status")
	testkit.Await(t, "the status", tm.has("bots: 12 of 12 connected"))
	say(t, in, "nonsense")
	testkit.Await(t, "the error for an unknown command", tm.has("help lists them"))
	shows := strings.Count(tm.out.String(), "The show is over")
	testkit.Await(t, "another show", func() bool { return strings.Count(tm.out.String(), "The show is over") > shows })
	say(t, in, "quit")

	if c := <-code; c != exitOK {
		t.Errorf("exit code = %d, want 0", c)
	}
	if strings.Contains(tm.out.String(), "NOT within") {
		t.Error("the demo reported a timeout (NOT within)")
	}
	in.Close()
}

// The page's button simulates a power failure. Neither players nor other nodes are notified: the connections stay open and silent.
// They close when the node has restarted at its old address.
//
// The test is not parallel. A child process that another test starts holds this process's sockets until its exec, so the node could find
// its old port in use.
func TestDemo_UnplugSilencesNode(t *testing.T) {
	tm, in, code := demoing(t, "--bots", "0")
	t.Cleanup(func() {
		say(t, in, "quit")
		if <-code != exitOK || t.Failed() {
			t.Errorf("the demo or the test failed; output:\n%s\nlog:\n%s", tm.out.String(), tm.err.String())
		}
		in.Close()
	})

	testkit.Await(t, "the prompt", tm.has("commands: "))
	find := func(pattern string) string { return regexp.MustCompile(pattern).FindStringSubmatch(tm.out.String())[1] }
	addr := find(`--addr (\S+)`)
	player := dialAndLogIn(t, addr)
	say(t, in, "plug 1")
	testkit.Await(t, "plug of a running node to be rejected", tm.has("node 1 is not unplugged"))

	var pulled time.Time
	testkit.Await(t, "the kill request to be accepted", func() bool {
		pulled = time.Now()
		res, err := http.PostForm(find(`in your browser: (\S+)`)+"kill", url.Values{"node": {"demo-1"}})
		testkit.Must(t, err)
		res.Body.Close()
		return res.StatusCode == http.StatusAccepted
	})

	testkit.Await(t, "the failover", tm.has("a table without node 1 was in force on all after"))
	if took, _ := strconv.ParseFloat(find(`without node 1 was in force on all after (\S+)`), 64); took < 1 {
		t.Errorf("the failover took %v s, want at least 1 s: a silent failure is detected only by a timeout", took)
	}

	console := find(addr + ` +http://([\d.:]+)`)
	if other, err := net.Listen("tcp", console); err == nil {
		other.Close()
		t.Errorf("another program can take the console's port %s, which the node needs for its restart", console)
	}

	fmt.Fprintln(player, `[3,1,"echo:","say",{}]`)
	heard, err := io.ReadAll(player)
	if errors.Is(err, os.ErrDeadlineExceeded) || len(heard) > 0 || time.Since(pulled) < powerCutTime {
		t.Errorf("connection closed after %v with %v and data %q, want no data and a close after the restart", time.Since(pulled), err, heard)
	}

	testkit.Await(t, "node 1 to rejoin", tm.has("node 1 owned"))
	dialAndLogIn(t, addr)
	if newTerminal().run("members", "--admin", console) != exitOK {
		t.Errorf("the admin API at %s is unreachable after the restart", console)
	}
	if strings.Contains(tm.out.String(), "NOT within") {
		t.Error("the demo reported a timeout (NOT within)")
	}
}

// dialAndLogIn returns a connection on which the WELCOME has been read.
func dialAndLogIn(t *testing.T, addr string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	testkit.Must(t, err)
	t.Cleanup(func() { c.Close() })
	testkit.Must(t, c.SetDeadline(time.Now().Add(powerCutTime+testkit.Timeout)))

	fmt.Fprintln(c, `[1,{"v":1,"name":"ann"}]`)
	if line, err := bufio.NewReader(c).ReadString('\n'); !strings.HasPrefix(line, "[2,") {
		t.Fatalf("reply to HELLO = %q, %v; want a WELCOME", line, err)
	}
	return c
}

func TestDemo_NetworkPartitionHeals(t *testing.T) {
	t.Parallel()
	tm, in, code := demoing(t, "--bots", "0", "--seconds", "500ms")
	defer func() {
		if t.Failed() {
			t.Logf("output:\n%s\nlog:\n%s", tm.out.String(), tm.err.String())
		}
	}()

	testkit.Await(t, "the nodes to be ready", tm.has("3 nodes ready"))
	say(t, in, "split 1|23")
	testkit.Await(t, "nodes 2 and 3 to have their own table", tm.has("2 3 had a table of its own after"))
	testkit.Await(t, "both sides to take over and report degraded", func() bool {
		return strings.Count(tm.out.String(), "taken over from copies") == 2 && strings.Count(tm.out.String(), "it says that it is degraded") == 2
	})
	say(t, in, "heal")
	testkit.Await(t, "all nodes and copies to be back", tm.has("every partition had a copy, no running node was missing after"))
	testkit.Await(t, "all nodes to agree on one table", tm.has("one table was in force on all, one owner for each partition after"))
	testkit.Await(t, "the summary", tm.has("in all: "))
	say(t, in, "quit")

	if c := <-code; c != exitOK {
		t.Errorf("exit code = %d, want 0", c)
	}
	in.Close()
}

func TestDemo_WithIslands(t *testing.T) {
	t.Parallel()
	tm, in, code := demoing(t, "--nodes", "1", "--islands", "2", "--bots", "2", "--questions", "1", "--seconds", "500ms", "--pause", "100ms")
	defer in.Close()

	testkit.Await(t, "the islands to be ready", tm.has("or on island 2: http://"))
	say(t, in, "cut 2")
	testkit.Await(t, "island 2 to be cut off", tm.has("island 2 is cut off"))
	say(t, in, "mend 2")
	testkit.Await(t, "the bridge to reconnect", tm.has("island 2 has its bridge again"))
	testkit.Await(t, "a winner on an island", func() bool { return regexp.MustCompile(`is over: .*bot-0[3-6]`).MatchString(tm.out.String()) })
	say(t, in, "quit")

	if <-code != exitOK {
		t.Errorf("the demo exited with an error; output:\n%s\nlog:\n%s", tm.out.String(), tm.err.String())
	}
}

func TestDemo_FirstShowHasAllIslands(t *testing.T) {
	t.Parallel()
	tm, in, code := demoing(t, "--islands", "3", "--bots", "2", "--questions", "1", "--seconds", "2s", "--pause", "100ms")
	_ = in.Close() // so there is only one show
	if <-code != exitOK || !strings.Contains(tm.out.String(), "was right") || strings.Contains(tm.out.String(), "Not counted") {
		t.Errorf("want exit code 0 and a result that counts all islands; output:\n%s\nlog:\n%s", tm.out.String(), tm.err.String())
	}
}
