//go:build integration

package conformance

import (
	"os/exec"
	"path/filepath"
	"testing"

	"gamed/client"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// Each program uses its client before it is connected, and after it was closed. Nothing may hang.
func TestMisuse_FailsWithReason(t *testing.T) {
	t.Parallel()
	addr := testkit.Serve(t, exec.CommandContext(t.Context(), testkit.Gamed(t))).Players
	expect := func(t *testing.T, got, want string) {
		t.Helper()
		if got != want {
			t.Errorf("the program printed %q, want %q", got, want)
		}
	}

	t.Run("python", func(t *testing.T) {
		python := tier.RequireProgram(t, "python3", "python3")
		const hint = "the client is not connected\n"
		expect(t, runIn(t, "testdata", python, "-B", "misuse.py", addr), hint+hint+"closed\nclosed\na client can be entered only once\n")
	})

	t.Run("javascript", func(t *testing.T) {
		node := tier.RequireProgram(t, "node", "nodejs")
		expect(t, runIn(t, "testdata", node, "misuse.mjs", addr), "ok\nclosed\nclosed\n")
	})

	t.Run("csharp", func(t *testing.T) {
		mcs := tier.RequireProgram(t, "mcs", "mono-mcs")
		mono := tier.RequireProgram(t, "mono", "mono-runtime")
		program := filepath.Join(t.TempDir(), "misuse.exe")
		runIn(t, ".", mcs, "-out:"+program, "testdata/Misuse.cs", "../../sdk/csharp/Gamed.cs")
		expect(t, runIn(t, ".", mono, program, addr), "timeout, names Poll\nclosed\nclosed\ntimeout, names Poll\n")
	})

	t.Run("go", func(t *testing.T) {
		_, err := new(client.Client).Call(t.Context(), "echo:", "x", nil)
		expect(t, err.Error(), "call echo: x: not connected: create the Client with Dial")

		c, err := client.Dial(t.Context(), []string{addr}, client.Options{Name: "ann"})
		testkit.Must(t, err)
		testkit.Must(t, c.Close())
		_, err = c.Join(t.Context(), "chat:lobby")
		expect(t, err.Error(), "call chat:lobby join: client closed")
	})
}
