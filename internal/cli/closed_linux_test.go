package cli

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"gamed/internal/admin"
	"gamed/internal/logging"
	"gamed/internal/testkit"
)

// openTerminal returns both sides of a terminal: the one at which a person types, and the one that a program has.
func openTerminal(t *testing.T) (window, inside *os.File) {
	t.Helper()
	window, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("no terminals here: %v", err)
	}
	t.Cleanup(func() { _ = window.Close() })

	unlock := 0
	n := 0
	for request, arg := range map[uintptr]*int{syscall.TIOCSPTLCK: &unlock, syscall.TIOCGPTN: &n} {
		if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, window.Fd(), request, uintptr(unsafe.Pointer(arg))); errno != 0 {
			t.Skipf("no terminals here: %v", errno)
		}
	}

	inside, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("no terminals here: %v", err)
	}
	t.Cleanup(func() { _ = inside.Close() })
	return window, inside
}

// TestTerminal_Closed: after SIGHUP a node reads its settings again. But if SIGHUP came because its terminal was closed, the node stops.
// Otherwise nobody would know of it, and its ports would stay in use.
func TestTerminal_Closed(t *testing.T) {
	window, inside := openTerminal(t)
	if isClosedTerminal(inside) || isClosedTerminal(nil) {
		t.Error("closed before it is")
	}

	window.Close()
	if !isClosedTerminal(inside) {
		t.Error("nobody noticed")
	}
}

// /dev/null is not a terminal, whatever the file is called: the name of os.Stdout is always /dev/stdout.
func TestTerminal_ExcludesDevNull(t *testing.T) {
	null, err := os.OpenFile("/dev/../dev/null", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	if logging.IsTerminal(null) {
		t.Error("gamed top >/dev/null would never end")
	}
}

// At a terminal forget always asks, also if nothing would be lost. Only the whole word counts.
func TestForgetAsksAtATerminal(t *testing.T) {
	const endOfInput = "\x04"
	for answer, code := range map[string]int{"yes\n": exitOK, "y\n": exitProblem, "no\n": exitProblem, "\n": exitProblem, "": exitProblem} {
		lossy := &lossySource{}
		harmless := &source{}
		for s, done := range map[admin.Source]*[]string{lossy: &lossy.done, harmless: &harmless.done} {
			window, inside := openTerminal(t)
			_, err := window.WriteString(answer + endOfInput)
			testkit.Must(t, err)

			tm := newTerminal()
			tm.Stdin = inside
			got := tm.run("forget", "b", "--admin", adminPort(t, s))
			if !strings.Contains(tm.out.String(), "What is lost:") || !strings.Contains(tm.err.String(), "Type yes") {
				t.Errorf("%q: it said %q and %q", answer, tm.out.String(), tm.err.String())
			}
			if got != code || slices.Contains(*done, "forget b") != (code == exitOK) {
				t.Errorf("%q: exit code %d, and it did %q", answer, got, *done)
			}
		}
	}
}
