package cli

import (
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"unsafe"

	"gamed/internal/base/logging"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/testkit"
)

// openTerminal returns both ends of a pseudo-terminal: the user's end, and the program's end.
func openTerminal(t *testing.T) (window, inside *os.File) {
	t.Helper()
	window, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("pseudo-terminals are unavailable: %v", err)
	}
	t.Cleanup(func() { _ = window.Close() })

	unlock := 0
	n := 0
	for request, arg := range map[uintptr]*int{syscall.TIOCSPTLCK: &unlock, syscall.TIOCGPTN: &n} {
		if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, window.Fd(), request, uintptr(unsafe.Pointer(arg))); errno != 0 {
			t.Skipf("pseudo-terminals are unavailable: %v", errno)
		}
	}

	inside, err = os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("pseudo-terminals are unavailable: %v", err)
	}
	t.Cleanup(func() { _ = inside.Close() })
	return window, inside
}

// A node reloads its settings on SIGHUP. But if the signal was sent because its terminal closed, the node exits.
// Otherwise it would run on unnoticed, and its ports would stay in use.
func TestTerminal_Closed(t *testing.T) {
	window, inside := openTerminal(t)
	if cmdkit.IsClosedTerminal(inside) || cmdkit.IsClosedTerminal(nil) {
		t.Error("isClosedTerminal = true for an open terminal or nil, want false")
	}

	window.Close()
	if !cmdkit.IsClosedTerminal(inside) {
		t.Error("isClosedTerminal = false after the terminal closed, want true")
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
		t.Error("IsTerminal(/dev/null) = true, want false: gamed cluster top >/dev/null would never exit")
	}
}

// On a terminal, forget always asks for confirmation, even if nothing would be lost. Only "yes" confirms.
func TestForget_PromptsOnTerminal(t *testing.T) {
	const endOfInput = "\x04"
	for answer, code := range map[string]int{"yes\n": cmdkit.ExitOK, "y\n": cmdkit.ExitProblem, "no\n": cmdkit.ExitProblem,
		"\n": cmdkit.ExitProblem, "": cmdkit.ExitProblem} {
		lossy := &lossySource{}
		harmless := &source{}
		for s, done := range map[fakeNode]*[]string{lossy: &lossy.done, harmless: &harmless.done} {
			window, inside := openTerminal(t)
			_, err := window.WriteString(answer + endOfInput)
			testkit.Must(t, err)

			tm := newTerminal()
			tm.Stdin = inside
			got := tm.run("forget", "b", "--admin", adminPort(t, s))
			if !strings.Contains(tm.out.String(), "What is lost:") || !strings.Contains(tm.err.String(), "Type yes") {
				t.Errorf("input %q: stdout %q, stderr %q, want the loss and a prompt", answer, tm.out.String(), tm.err.String())
			}
			if got != code || slices.Contains(*done, "forget b") != (code == cmdkit.ExitOK) {
				t.Errorf("input %q: exit code %d, actions %q, want %d, and forget only after yes", answer, got, *done, code)
			}
		}
	}
}
