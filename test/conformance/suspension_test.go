//go:build integration && linux

package conformance

import (
	"encoding/json"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
	"gamed/sdk/js"
)

// suspendableApp adds the command ["suspend", ms], which stops the driver's process. A blocked callback would not stop the Go client.
type suspendableApp struct {
	App
	process *os.Process
}

func (a suspendableApp) Do(command []any) error {
	if command[0] != "suspend" {
		return a.App.Do(command)
	}

	ms, err := command[1].(json.Number).Int64()
	if err != nil {
		return err
	}
	if err := a.process.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	time.Sleep(time.Duration(ms) * time.Millisecond)
	return a.process.Signal(syscall.SIGCONT)
}

func TestSuspension_OnlyBusyAndRateLimitedMakeCallUnsent(t *testing.T) {
	t.Parallel()
	script, err := Load("testdata/suspended.txt")
	testkit.Must(t, err)

	var all sync.WaitGroup
	defer all.Wait()
	for lib, command := range map[string][]string{
		"go":     {os.Args[0], goDriverArg},
		"python": {tier.RequireProgram(t, "python3", "python3"), "-B", "../../sdk/python/driver.py"},
		"js":     {tier.RequireProgram(t, "node", "nodejs"), embeddedJSDriver(t)},
		"csharp": {tier.RequireProgram(t, "mono", "mono-runtime"), compileCSharpDriver(t)},
	} {
		together(t, &all, lib, func(t *testing.T) {
			driver := program(t, command[0], command[1:]...)
			server, err := Listen()
			testkit.Must(t, err)
			defer server.Close()
			server.playOrFail(t, script, suspendableApp{App: driver.Client(script.Name), process: driver.process}, Dialect{})
		})
	}
}

// embeddedJSDriver returns a driver for the gamed.js that the compiler has embedded, because make mutants changes only that one.
func embeddedJSDriver(t *testing.T) string {
	dir := t.TempDir()
	testkit.Must(t, os.CopyFS(dir, os.DirFS("../../sdk/js")))
	testkit.Must(t, os.WriteFile(filepath.Join(dir, "gamed.js"), js.Client, 0o600))
	return filepath.Join(dir, "driver.js")
}
