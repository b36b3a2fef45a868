//go:build integration

package mesh

import (
	"fmt"
	"io"
	"os"
	"os/exec"
	"syscall"
	"testing"
)

// A child process has a link and, with higher descriptors, some players. Epoll lists the sockets in the order in which they closed.
func TestLink_ClosesFirstOnKill(t *testing.T) {
	if os.Getenv("GAMED_TEST_VICTIM") != "" {
		link := os.NewFile(3, "link")
		defer link.Close()
		closeFirst(link, linkRank)
		fmt.Print(".")
		_, _ = link.Read(make([]byte, 1)) // until it is killed
		return
	}

	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}

	epoll, err := syscall.EpollCreate1(syscall.EPOLL_CLOEXEC)
	must(err)
	defer syscall.Close(epoll)

	victim := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
	victim.Env = append(os.Environ(), "GAMED_TEST_VICTIM=1")
	events := make([]syscall.EpollEvent, 5)
	for i := range events {
		pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
		must(err)
		defer syscall.Close(pair[0])
		must(syscall.EpollCtl(epoll, syscall.EPOLL_CTL_ADD, pair[0], &syscall.EpollEvent{Events: syscall.EPOLLRDHUP, Fd: int32(i)}))
		victim.ExtraFiles = append(victim.ExtraFiles, os.NewFile(uintptr(pair[1]), "socket"))
	}

	out, err := victim.StdoutPipe()
	must(err)
	must(victim.Start())
	for _, f := range victim.ExtraFiles {
		must(f.Close())
	}

	_, err = io.ReadFull(out, make([]byte, 1))
	must(err)
	must(victim.Process.Kill())
	_ = victim.Wait() // it was killed

	if n, err := syscall.EpollWait(epoll, events, 0); n != len(events) || events[0].Fd != 0 {
		t.Errorf("EpollWait = %d, %v with events %v; want all sockets closed, the link (Fd 0) first", n, err, events)
	}
}
