//go:build integration

package faults

import (
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"gamed/internal/loadtest/cluster"
	"gamed/internal/testkit"
	"gamed/internal/testkit/tier"
)

// This file has the faults of disks: power cuts that drop what was not synced, flipped bits, and slow syncs.

// disk is a file system of one node, in an image file. A killed process loses nothing that the kernel has, so only this shows a missing
// sync.
type disk struct{ mountPoint, image string }

// mountDisks gives each node a disk until the test ends, under its name in dir.
func mountDisks(t *testing.T, dir string, names []string) map[string]disk {
	t.Helper()
	mkfs := tier.RequireProgram(t, "mkfs.ext4", "e2fsprogs")
	disks := map[string]disk{}
	for _, name := range names {
		d := disk{mountPoint: filepath.Join(dir, name), image: filepath.Join(dir, name+".img")}
		testkit.Must(t, runTool(mkfs, "-q", "-b", "4096", "-J", "size=8", "-E", "lazy_itable_init,lazy_journal_init", d.image, "2G"))
		testkit.Must(t, d.mount())
		t.Cleanup(func() { testkit.Must(t, d.unmount()) })
		disks[name] = d
	}
	return disks
}

func runTool(name string, args ...string) error {
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		return fmt.Errorf("%s %v: %w: %s", name, args, err, out)
	}
	return nil
}

func (d disk) mount() error {
	if err := os.Mkdir(d.mountPoint, 0o700); err != nil {
		return err
	}
	return runTool("mount", "-o", "loop,noinit_itable", d.image, d.mountPoint)
}

// unmount also removes the mount point. Each process in a lab has a copy of all mounts, and only that removes those copies.
func (d disk) unmount() error {
	return errors.Join(runTool("umount", "--lazy", d.mountPoint), os.Remove(d.mountPoint))
}

// dropUnsyncedWrites does to the disk of a dead node what a power cut does.
func (d disk) dropUnsyncedWrites() error {
	if err := errors.Join(shutDownFileSystem(d.mountPoint), d.unmount()); err != nil {
		return err
	}

	isReleased := testkit.Within(testkit.Timeout, func() bool { // otherwise mount would find the file system that is shut down
		devices, err := exec.Command("losetup", "--associated", d.image).Output()
		return err == nil && len(devices) == 0
	})
	if !isReleased {
		return fmt.Errorf("%s is still in use", d.image)
	}
	return d.mount()
}

// flipBit changes one random bit in the data directory of a node that does not run. Each file is as likely as any other. Bytes that are
// zero are left out, because they are mostly reserved space. It returns the file's name.
func (s *stored) flipBit(random *rand.Rand, node string) (file string, err error) {
	var paths []string
	err = filepath.WalkDir(s.dataDir(node), func(path string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() || strings.Contains(path, ".damaged-") { // no node reads the files that a repair has put aside
			return err
		}
		paths = append(paths, path)
		return nil
	})
	if err != nil {
		return "", err
	}

	for _, i := range random.Perm(len(paths)) {
		content, err := os.ReadFile(paths[i])
		if err != nil {
			return "", err
		}

		var used []int
		for at, b := range content {
			if b != 0 {
				used = append(used, at)
			}
		}
		if len(used) == 0 {
			continue
		}

		at := used[random.IntN(len(used))]
		bit := random.IntN(8)
		file = filepath.Base(paths[i])
		s.note("on %s bit %d of byte %d flips in %s, which has %d bytes", node, bit, at, file, len(content))
		return file, overwriteByte(paths[i], at, content[at]^1<<bit)
	}
	return "", fmt.Errorf("node %s has no files", node)
}

func overwriteByte(path string, at int, value byte) error {
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	if err != nil {
		return err
	}
	_, err = f.WriteAt([]byte{value}, int64(at))
	return errors.Join(err, f.Sync(), f.Close())
}

// startDamaged starts a node with a flipped bit in a file. The node repairs its entities by itself. With a damaged Raft log it must refuse
// to start, and tell the operator to empty the directory. startDamaged then does that.
func (s *stored) startDamaged(node, file string) error {
	s.nodes.ExpectDamage()
	err := s.nodes.Start(s.t.Context(), node, cluster.StartOptions{})
	if err == nil || file != "raft.db" {
		return err
	}

	s.note("%v", err)
	if !strings.Contains(err.Error(), "empty") || strings.Contains(err.Error(), ".go:") {
		return fmt.Errorf("the error must advise emptying the directory, without a source location: %w", err)
	}
	return errors.Join(s.loseDisks(node), s.nodes.Start(s.t.Context(), node, cluster.StartOptions{}))
}

// awaitCompleteDisks waits until every repaired directory has been compared with the other nodes, and is trusted again.
func (s *stored) awaitCompleteDisks() error {
	return s.await(func() error {
		markers, err := filepath.Glob(filepath.Join(s.dataDir("*"), "entities", "INCOMPLETE"))
		if len(markers) > 0 {
			return fmt.Errorf("repairs are not finished: %v", markers)
		}
		return err
	})
}

// slowDownSyncs delays each sync of a running node, until restore is called or the node exits.
func (w *world) slowDownSyncs(node string, delay time.Duration) (restore func(), err error) {
	w.note("each sync of %s takes %v", node, delay)
	pid := w.nodes.Process(node).Pid()
	tracer := exec.Command(tier.RequireProgram(w.t, "strace", "strace"), "-f", "-qq", "-o", os.DevNull, "-p", fmt.Sprint(pid),
		"-e", "trace=fsync,fdatasync", "-e", fmt.Sprint("inject=fsync,fdatasync:delay_enter=", delay.Microseconds()))
	if err := tracer.Start(); err != nil {
		return nil, err
	}

	restore = sync.OnceFunc(func() {
		_ = tracer.Process.Kill() // the kernel resumes the node. strace has exited already if the node has
		_ = tracer.Wait()
	})
	w.t.Cleanup(restore)

	return restore, w.await(func() error {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		if err == nil && strings.Contains(string(status), "TracerPid:\t0\n") {
			return fmt.Errorf("strace has not attached to %s", node)
		}
		return err
	})
}
