package demo

import (
	"bytes"
	"flag"
	"io"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"

	"gamed/internal/cli"
	"gamed/internal/testkit"
)

// TestMain makes this test binary behave like gamed when it is called by that name. So tests can start real processes.
func TestMain(m *testing.M) {
	testscript.Main(leakChecked{m}, map[string]func(){"gamed": func() { os.Exit(Program().Main(os.Args[1:])) }})
}

const (
	exitOK = iota
	exitFinding
	exitUsage
)

// terminal is the input and output of a command in a test.
type terminal struct {
	cli.Env
	out, err buffer
}

func newTerminal() *terminal {
	t := &terminal{}
	t.Env = cli.Env{Program: Program(),
		Stdin: strings.NewReader(""), Stdout: &t.out, Stderr: &t.err,
	}
	return t
}

func (t *terminal) run(args ...string) int { return cli.Run(args, &t.Env) }

func TestUsageErrors(t *testing.T) {
	for _, tc := range []struct {
		args string
		want []string
	}{
		{"show rum x y", []string{"did you mean gamed show run?"}},
		{"show", []string{"gamed show start FILE"}},
		{"show start ../../../examples/questions.csv --kind race", []string{`--kind "race": want elimination or points`}},
		{"show start ../../../examples/questions.csv --delay 2m", []string{"--delay", "0 to 60"}},
		{"show run friday", []string{"FILE is missing", "gamed show run TOPIC FILE"}},
		{"demo --nodes 0", []string{"--nodes 0", "1 to 20"}},
		{"demo --seconds 1ms", []string{"--seconds"}},
		{"show run friday /nowhere.json", []string{"/nowhere.json"}},
		{"show run a/b /dev/null", []string{"a/b"}},
		{"show run friday /dev/null", []string{"/dev/null", "ends too early"}},
	} {
		tm := newTerminal()
		if code := tm.run(strings.Fields(tc.args)...); code != exitUsage {
			t.Errorf("%s: exit code %d, want 2", tc.args, code)
		}
		for _, want := range tc.want {
			if text := tm.err.String(); !strings.Contains(text, want) || strings.Count(text, "\n") != 1 {
				t.Errorf("%s: want one line that mentions %q, got %q", tc.args, want, text)
			}
		}
	}
}

type leakChecked struct{ *testing.M }

func (m leakChecked) Run() int {
	_ = flag.Set("test.parallel", "6") // the parallel tests mostly wait; a flag on the command line still wins
	return testkit.Run(m.M)
}

// buffer is an io.Writer that may be read while it is written.
type buffer struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (b *buffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.Write(p)
}

func (b *buffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.b.String()
}

// say types a line at the prompt.
func say(t *testing.T, in io.Writer, line string) {
	t.Helper()
	if _, err := io.WriteString(in, line+"\n"); err != nil {
		t.Fatal(err)
	}
}

func (t *terminal) has(text string) func() bool {
	return func() bool { return strings.Contains(t.out.String(), text) }
}
