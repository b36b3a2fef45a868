//go:build integration

package cli

import (
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/testkit/port"
	"gamed/internal/testkit/tier"
)

// Whatever happens to the reader of its output, a node keeps running, accepts players and exits with code 0.
func TestNode_SurvivesClosedOutput(t *testing.T) {
	tier.SkipUnderRace(t, "it starts processes")
	gone := func() *os.File { // a pipe whose reader has exited
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		r.Close()
		return w
	}

	stuck := func() *os.File { // a full pipe whose reader does not read
		r, w, err := os.Pipe()
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { r.Close() })
		if _, err := w.Write(make([]byte, 65536)); err != nil {
			t.Fatal(err)
		}
		return w
	}

	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}

	for name, file := range map[string]*os.File{"gone": gone(), "stuck": stuck(), "full disk": full} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			addr := fmt.Sprint("127.0.0.1:", port.Free(t)) // a node without output cannot report which port it picked
			cmd := exec.CommandContext(t.Context(), "gamed", "serve", "--node", "quiet", "--listen", addr, "--mesh", "127.0.0.1:0", "--gossip",
				"127.0.0.1:0", "--admin", "127.0.0.1:0")
			cmd.Stdout = file
			cmd.Stderr = file

			if err := cmd.Start(); err != nil {
				t.Fatal(err)
			}

			_ = file.Close()
			answer := make([]byte, 1024)
			logsIn := func() bool {
				c, err := net.DialTimeout("tcp", addr, time.Second)
				if err != nil {
					return false
				}
				defer c.Close()
				_ = c.SetDeadline(time.Now().Add(testkit.Timeout))
				if _, err := c.Write([]byte(`[1,{"v":1,"name":"ann"}]` + "\n")); err != nil {
					return false
				}
				n, _ := c.Read(answer)
				return strings.HasPrefix(string(answer[:n]), "[2,")
			}

			// A connection alone does not show that the node handles signals yet. If another subtest forked while port.Free listened, its
			// child keeps that listener until exec.
			testkit.Await(t, "a login", logsIn)
			_ = cmd.Process.Signal(syscall.SIGHUP) // makes the node write to its log
			testkit.Await(t, "a login after SIGHUP", logsIn)
			_ = cmd.Process.Signal(syscall.SIGTERM)

			if err := cmd.Wait(); err != nil {
				t.Errorf("node exited with %v, want exit code 0", err)
			}
		})
	}
}
