package cli

import (
	"fmt"
	"os"
	"syscall"
	"testing"
	"unsafe"

	"gamed/internal/logging"
)

// TestAClosedTerminal: after SIGHUP a node reads its settings again. But if SIGHUP came because its terminal was closed, the node stops.
// Otherwise nobody would know of it, and its ports would stay in use.
func TestAClosedTerminal(t *testing.T) {
	window, err := os.OpenFile("/dev/ptmx", os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("no terminals here: %v", err)
	}
	defer window.Close()

	unlock := 0
	n := 0
	for request, arg := range map[uintptr]*int{syscall.TIOCSPTLCK: &unlock, syscall.TIOCGPTN: &n} {
		if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, window.Fd(), request, uintptr(unsafe.Pointer(arg))); errno != 0 {
			t.Skipf("no terminals here: %v", errno)
		}
	}

	inside, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|syscall.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("no terminals here: %v", err)
	}
	defer inside.Close()

	if isClosedTerminal(inside) || isClosedTerminal(nil) {
		t.Error("closed before it is")
	}

	window.Close()
	if !isClosedTerminal(inside) {
		t.Error("nobody noticed")
	}
}

// /dev/null is not a terminal, whatever the file is called: the name of os.Stdout is always /dev/stdout.
func TestNothingIsNoTerminal(t *testing.T) {
	null, err := os.OpenFile("/dev/../dev/null", os.O_WRONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer null.Close()
	if logging.IsTerminal(null) {
		t.Error("gamed top >/dev/null would never end")
	}
}
