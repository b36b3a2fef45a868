package files

import (
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/cockroachdb/pebble/v2/vfs"
)

// retryingFS is a file system whose writes do not fail: they retry until the disk works again. Pebble exits the process when a write to its
// log fails, but a game must keep running from memory while the disk is full. To the rest of gamed such a disk looks like a slow one.
type retryingFS struct {
	vfs.FS
	shouldRetry atomic.Bool  // false while the store is being opened: then errors are returned
	waiting     atomic.Int64 // number of blocked operations
	lastError   atomic.Pointer[error]
	isDamaged   atomic.Bool // a block could not be read, or its checksum was wrong
}

func newRetryingFS(fs vfs.FS) *retryingFS { return &retryingFS{FS: fs} }

const (
	retryInterval = 200 * time.Millisecond // delay between retries of a write
	hangTimeout   = 5 * time.Second        // an operation that takes this long counts as a failure of the disk
)

var errHangs = fmt.Errorf("the disk has not responded for %v", hangTimeout)

func (fs *retryingFS) currentFailure() error {
	if fs.waiting.Load() <= 0 {
		return nil
	}
	return *fs.lastError.Load()
}

// diskErrors mean that the disk is full, read-only, broken or gone. An operator can repair that while the node runs.
var diskErrors = []error{syscall.ENOSPC, syscall.EDQUOT, syscall.EFBIG, syscall.EMFILE, syscall.EROFS, syscall.EACCES, syscall.EPERM,
	syscall.EIO, syscall.ENOENT}

func isDiskError(err error) bool {
	return err != nil && slices.ContainsFunc(diskErrors, func(known error) bool { return errors.Is(err, known) })
}

func (fs *retryingFS) recordBlockedOperation(cause error) {
	fs.lastError.Store(&cause)
	fs.waiting.Add(1)
}

// retryOnDiskError calls operation until it succeeds.
func (fs *retryingFS) retryOnDiskError(operation func() error) error {
	hangs := time.AfterFunc(hangTimeout, func() { fs.recordBlockedOperation(errHangs) })
	err := operation()
	if !hangs.Stop() {
		fs.waiting.Add(-1) // the timer's function may still be running, so the count can be negative for a moment
	}
	if !isDiskError(err) || !fs.shouldRetry.Load() {
		return err
	}

	fs.recordBlockedOperation(err)
	defer fs.waiting.Add(-1)

	for isDiskError(err) {
		time.Sleep(retryInterval)
		err = operation()
	}
	return err
}

func (fs *retryingFS) openWithRetry(open func() (vfs.File, error)) (file vfs.File, err error) {
	err = fs.retryOnDiskError(func() error {
		file, err = open()
		return err
	})
	if err != nil {
		return nil, err
	}
	return retryingFile{file, fs}, nil
}

// Create implements vfs.FS.
func (fs *retryingFS) Create(name string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.openWithRetry(func() (vfs.File, error) { return fs.FS.Create(name, category) })
}

// ReuseForWrite implements vfs.FS.
func (fs *retryingFS) ReuseForWrite(oldName, newName string, category vfs.DiskWriteCategory) (vfs.File, error) {
	return fs.openWithRetry(func() (vfs.File, error) {
		if file, err := fs.FS.ReuseForWrite(oldName, newName, category); err == nil {
			return file, nil
		}
		return fs.FS.Create(newName, category) // the failed attempt may have renamed the old file
	})
}

// OpenDir implements vfs.FS.
func (fs *retryingFS) OpenDir(name string) (vfs.File, error) {
	return fs.openWithRetry(func() (vfs.File, error) { return fs.FS.OpenDir(name) })
}

// Open implements vfs.FS.
func (fs *retryingFS) Open(name string, opts ...vfs.OpenOption) (vfs.File, error) {
	file, err := fs.FS.Open(name, opts...)
	if err != nil {
		return nil, err
	}
	return retryingFile{file, fs}, nil
}

// Unwrap implements vfs.FS.
func (fs *retryingFS) Unwrap() vfs.FS { return fs.FS }

type retryingFile struct {
	vfs.File
	fs *retryingFS
}

func (f retryingFile) Write(b []byte) (written int, err error) {
	err = f.fs.retryOnDiskError(func() error {
		n, err := f.File.Write(b[written:])
		written += n
		return err
	})
	return written, err
}

// ReadAt detects a bad sector. The error is returned unchanged: the next read may work, so no entity is marked as lost for it.
func (f retryingFile) ReadAt(b []byte, offset int64) (int, error) {
	n, err := f.File.ReadAt(b, offset)
	if errors.Is(err, syscall.EIO) {
		f.fs.isDamaged.Store(true)
	}
	return n, err
}

// Preallocate does nothing. Pebble would reserve megabytes for each log, also on a disk that is nearly full.
func (retryingFile) Preallocate(int64, int64) error { return nil }

func (f retryingFile) Sync() error     { return f.syncOrHangOnFailure(f.File.Sync) }
func (f retryingFile) SyncData() error { return f.syncOrHangOnFailure(f.File.SyncData) }

func (f retryingFile) SyncTo(length int64) (isFull bool, err error) {
	err = f.syncOrHangOnFailure(func() (err error) {
		isFull, err = f.File.SyncTo(length)
		return err
	})
	return isFull, err
}

// syncOrHangOnFailure never returns after a failed sync. The kernel has dropped the pages then, so a second sync would succeed without
// writing them.
func (f retryingFile) syncOrHangOnFailure(flush func() error) error {
	once := sync.OnceValue(flush)
	return f.fs.retryOnDiskError(func() error {
		if err := once(); err != nil {
			return fmt.Errorf("%w; repair the disk and start the node again", err)
		}
		return nil
	})
}
