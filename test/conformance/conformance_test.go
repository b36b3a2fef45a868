//go:build integration

package conformance

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"

	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// goDriverArg makes the test binary the driver of the Go client, for tests that need it in a process of its own.
const goDriverArg = "go-driver"

func TestMain(m *testing.M) {
	if slices.Contains(os.Args, goDriverArg) {
		runGoDriver(os.Stdin, os.Stdout)
		return
	}
	testkit.Main(m, 4)
}

// library describes how the suite starts a client library.
type library struct {
	name    string
	prefix  string // prefix of the addresses
	hasBoth bool   // it speaks WebSocket as well as TCP
	start   func(t *testing.T) *Driver
}

func libraries() []library {
	all := []library{
		{name: "go", hasBoth: true, start: goDriver},
		{name: "python", hasBoth: true, start: func(t *testing.T) *Driver {
			return program(t, tier.RequireProgram(t, "python3", "python3"), "-B", "../../sdk/python/driver.py")
		}},
		{name: "js", hasBoth: true, start: func(t *testing.T) *Driver {
			return program(t, tier.RequireProgram(t, "node", "nodejs"), "../../sdk/js/driver.js")
		}},
		{name: "browser", prefix: "ws://", start: browser},
		{name: "csharp", hasBoth: true, start: func(t *testing.T) *Driver {
			return program(t, tier.RequireProgram(t, "mono", "mono-runtime"), compileCSharpDriver(t))
		}},
	}

	if command := strings.Fields(os.Getenv("GAMED_DRIVER")); len(command) > 0 {
		all = append(all, library{name: "own", prefix: os.Getenv("GAMED_DRIVER_SCHEME"), start: func(t *testing.T) *Driver {
			return program(t, command[0], command[1:]...)
		}})
	}
	return all
}

func compileCSharpDriver(t *testing.T) (exe string) {
	exe = filepath.Join(t.TempDir(), "driver.exe")
	runIn(t, "../../sdk/csharp", tier.RequireProgram(t, "mcs", "mono-mcs"), "-langversion:7", "-warnaserror", "-main:Driver", "-out:"+exe,
		"Driver.cs", "Example.cs", "Gamed.cs")
	return exe
}

// TestLibraries plays every transcript with every library. They run in parallel, because they mostly wait.
func TestLibraries(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("transcripts/*.txt")
	if err != nil || len(files) == 0 {
		t.Fatalf("no transcripts: %v", err)
	}

	last := filepath.Join("transcripts", blocking+".txt")
	files = append(slices.DeleteFunc(files, func(file string) bool { return file == last }), last)
	var scripts []Script
	for _, file := range files {
		s, err := Load(file)
		if err != nil {
			t.Fatal(err)
		}
		scripts = append(scripts, s)
	}

	var all sync.WaitGroup
	defer all.Wait()
	for _, lib := range libraries() {
		together(t, &all, lib.name, func(test *testing.T) {
			driver := lib.start(test)
			if lib.name != "own" { // it need not have every transport
				// The table comes last, because Chromium delays new sockets after failed ones.
				defer test.Run("addresses", func(test *testing.T) { checkAddresses(test, t, lib, driver) })
			}

			var plays sync.WaitGroup
			defer plays.Wait()

			turns := make(chan struct{}, 10) // with more sockets opening at once, Chromium delays each by seconds
			for _, script := range scripts {
				if script.Name == blocking {
					plays.Wait()
				}

				for name, dialect := range lib.dialectsFor(script.Name) {
					server, err := Listen()
					if err != nil {
						test.Fatal(err)
					}
					t.Cleanup(server.Close) // not earlier: another play could get the port while this play's client still dials it

					turns <- struct{}{} // in order, so that it is always the same plays that meet a driver which is still starting
					plays.Go(func() {
						defer func() { <-turns }()
						test.Run(name, func(t *testing.T) { server.playOrFail(t, script, driver.Client(name), dialect) })
					})
				}
			}
		})
	}
}

func (s *Server) playOrFail(t *testing.T, script Script, app App, dialect Dialect) {
	if err := s.Play(t.Context(), script, app, dialect); err != nil {
		t.Error(err)
	}
}

// blocking is the transcript that stops the whole driver for seconds. It is played last, and alone.
const blocking = "blocked"

// dialectsFor returns the plays of a transcript by their names. Transcripts about bytes are played in all dialects of the library.
func (lib library) dialectsFor(script string) map[string]Dialect {
	plays := map[string]Dialect{script: {Prefix: lib.prefix}}
	if script == "renewhangs" && lib.hasBoth && lib.name != "go" { // Go opens a slow socket only at its second attempt
		plays[script] = Dialect{Prefix: "ws://"} // the server cannot delay TCP's handshake
	}
	if lib.name == "own" || !slices.Contains([]string{"values", "slow", "part", "garbage", "guest", "login", "heavy", "sync"}, script) {
		return plays
	}
	plays[script+"-msgpack"] = Dialect{Prefix: lib.prefix, Msgpack: true}
	if lib.hasBoth {
		plays[script+"-ws"], plays[script+"-ws-msgpack"] = Dialect{Prefix: "ws://"}, Dialect{Prefix: "ws://", Msgpack: true}
	}
	return plays
}

// together starts a subtest and returns at once. t.Parallel would run only as many subtests as there are processors.
func together(t *testing.T, group *sync.WaitGroup, name string, test func(*testing.T)) {
	group.Go(func() { t.Run(name, test) })
}

// program starts a driver and stops it after the test.
func program(t *testing.T, name string, args ...string) *Driver {
	t.Helper()
	d, err := Run(name, args...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { d.Close() })
	return d
}

// TestTypes compiles a program against gamed.d.ts. The program contains mistakes that the type checker must detect.
func TestTypes(t *testing.T) {
	t.Parallel()
	tsc := tier.RequireProgram(t, "tsc", "node-typescript")
	out, err := exec.CommandContext(t.Context(), tsc, "--noEmit", "--strict", "--target", "es2018",
		"--moduleResolution", "node", "--lib", "es2018,dom", "testdata/types.ts", "../../sdk/js/react.d.ts").CombinedOutput()
	if err != nil {
		t.Errorf("tsc: %v\n%s", err, out)
	}
}
