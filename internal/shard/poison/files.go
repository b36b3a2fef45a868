package poison

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"time"
	"unsafe"
)

// The files in the data directory. None is synced: to lose one costs another crash, and no data.
const (
	marksFile   = "quarantine.json"
	reportFile  = "crash.json"   // empty while the node runs, filled by the reporter, and deleted by a clean stop
	journalFile = "breadcrumbs-" // + the build, which determines the layout
)

// journalTime is how long a node also writes the list of its running handlers to a memory-mapped file, the journal. It does so only after a
// crash, and only if no crash reporter process will outlive the node, because a disk that hangs can block a write to a mapped file.
const journalTime = 10 * time.Minute

const tableBytes = int(unsafe.Sizeof(crumbTable{}))

func (g *Guard) path(name string) string { return filepath.Join(g.opt.Dir, name) }

// load reads what the node's last process has left.
func (g *Guard) load() {
	g.mergeFile(marksFile)
	hasCrashed := g.mergeFile(reportFile)

	journalPath := g.path(journalFile + g.build)
	if b, _ := os.ReadFile(journalPath); len(b) == tableBytes { // usually there is none
		g.Merge(death{node: g.opt.Node, build: g.build}.blame(tableAt(b).activities())...)
	}
	g.closeJournal()
	g.save() // a fatal timer may run before persist does
	g.warn(os.WriteFile(g.path(reportFile), nil, 0o600))

	isInContainer := os.Getpid() < 100 // a container's processes, including the reporter, all end with its first one
	if hasCrashed && (g.reporter == nil || isInContainer) {
		g.warn(g.openJournal(journalPath))
	}
}

func tableAt(b []byte) *crumbTable { return (*crumbTable)(unsafe.Pointer(&b[0])) }

func (g *Guard) mergeFile(name string) (exists bool) {
	b, err := os.ReadFile(g.path(name))
	g.warn(err)
	if len(b) > 0 {
		var marks []Mark
		g.warn(json.Unmarshal(b, &marks))
		g.Merge(marks...)
	}
	return err == nil
}

func (g *Guard) openJournal(path string) error {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()

	if _, err := f.Write(make([]byte, tableBytes)); err != nil { // a write to a sparse mapped file would crash on a full disk
		return err
	}
	journal, err := mapTable(f)
	g.journal.Store(journal)
	return err
}

// closeJournal stops writing the list of running handlers to the journal file. It deletes that file, and those of other builds. The memory
// stays mapped, because a running handler may still have its entry there.
func (g *Guard) closeJournal() {
	g.journal.Store(nil)
	names, _ := fs.Glob(os.DirFS(g.opt.Dir), journalFile+"*") // the pattern is valid
	for _, name := range names {
		g.warn(os.Remove(g.path(name)))
	}
}

// persist keeps the files up to date until ctx ends.
func (g *Guard) persist(ctx context.Context) {
	journalEnd := time.After(journalTime)
	for {
		select {
		case <-g.unsaved:
			g.save()
		case <-journalEnd:
			g.closeJournal()
		case <-ctx.Done():
			g.save()
			g.closeJournal()
			g.warn(os.Remove(g.path(reportFile)))
			return
		}
	}
}

func (g *Guard) save() {
	path := g.path(marksFile)
	marks := g.Marks()
	if len(marks) == 0 {
		g.warn(os.Remove(path))
		return
	}

	err := os.WriteFile(path+".new", encode(marks), 0o600)
	if err == nil {
		err = os.Rename(path+".new", path)
	}
	g.warn(err)
}

func (g *Guard) warn(err error) {
	if err != nil && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, errors.ErrUnsupported) {
		g.opt.Log.Warn("quarantines may not survive a restart of this node", "err", err)
	}
}

func encode(v any) []byte {
	b, _ := json.Marshal(v) // this package's types have only strings and numbers
	return b
}

// buildID hashes the head of the executable, where the linker puts a hash of all the rest. Many builds share one version.
var buildID = sync.OnceValue(func() string {
	f, err := os.Open(executable())
	if err != nil {
		return "unknown"
	}
	defer f.Close()

	hash := sha256.New()
	_, _ = io.CopyN(hash, f, 64<<10) // what could be read is the best there is
	return fmt.Sprintf("%.8x", hash.Sum(nil))
})
