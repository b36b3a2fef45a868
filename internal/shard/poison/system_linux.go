package poison

import (
	"os"
	"os/exec"
	"runtime/debug"
	"syscall"

	"golang.org/x/sys/unix"
)

// executable returns a path that stays valid when an upgrade replaces the file.
func executable() string { return "/proc/self/exe" }

func newSharedFile() (*os.File, error) {
	fd, err := unix.MemfdCreate("breadcrumbs", unix.MFD_CLOEXEC)
	if err != nil {
		return nil, err
	}
	f := os.NewFile(uintptr(fd), "breadcrumbs")
	return f, f.Truncate(int64(tableBytes))
}

func mapTable(f *os.File) (*crumbTable, error) {
	b, err := unix.Mmap(int(f.Fd()), 0, tableBytes, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	if err != nil {
		return nil, err
	}
	return tableAt(b), nil
}

func startReporter(shared *os.File) (*exec.Cmd, error) {
	input, crashOutput, err := os.Pipe()
	if err != nil {
		return nil, err
	}
	defer input.Close()
	defer crashOutput.Close()

	// Shrink the pipe, so that a crashing node blocks on writing its traceback until the crash reporter has notified the peers; see
	// awaitDeathAndReport. If this call fails, the reporter is still very likely to be in time.
	_, _ = unix.FcntlInt(crashOutput.Fd(), unix.F_SETPIPE_SZ, 4096)
	if err := debug.SetCrashOutput(crashOutput, debug.CrashOptions{}); err != nil {
		return nil, err
	}

	process := &exec.Cmd{Path: executable(), Args: []string{reporterName}, Env: append(os.Environ(), "GOMAXPROCS=1"),
		Stdin: input, Stderr: os.Stderr, ExtraFiles: []*os.File{shared}, SysProcAttr: &syscall.SysProcAttr{Setpgid: true}}
	if err := process.Start(); err != nil {
		return nil, err
	}
	return process, nil
}
