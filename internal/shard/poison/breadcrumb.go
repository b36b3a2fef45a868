package poison

import (
	"runtime"
	"strconv"
	"strings"
	"sync/atomic"
)

// Thread is the state of one goroutine that runs game code. The zero value is ready, and only that goroutine may use it.
type Thread struct {
	IsTask bool // it may block for long, so it is not watched for loops

	goroutine uint64 // its id in tracebacks
	runs      uint64
	depth     int // of nested handlers
}

func currentGoroutine() uint64 {
	var header [40]byte
	return parseGoroutine(string(header[:runtime.Stack(header[:], false)]))
}

// parseGoroutine returns the id in a line such as "goroutine 7 [running]:", or 0 for any other line.
func parseGoroutine(line string) uint64 {
	rest, ok := strings.CutPrefix(line, "goroutine ")
	if !ok {
		return 0
	}
	number, _, _ := strings.Cut(rest, " ")
	id, _ := strconv.ParseUint(number, 10, 64) // 0 after an error
	return id
}

// MaxHandlerBytes is the longest Site.Handler. An entity's key is always shorter.
const MaxHandlerBytes = 174

// breadcrumb describes a handler that is running. Other processes read it, so it has no pointers.
type breadcrumb struct {
	goroutine uint64
	history
	handlerLen, entityLen uint8
	handler, entity       [MaxHandlerBytes]byte
}

// history holds fields of the Mark, the cluster's verdict on one handler in one entity. They are stored in shared memory while the handler
// runs, so that whoever reads them after a crash can compute the next Mark.
type history struct {
	version    int64
	releases   uint32
	strikes    uint8
	isReleased bool
	isFirstRun bool // of a suspect
}

func (b *breadcrumb) site() Site {
	return Site{
		Handler: string(b.handler[:min(b.handlerLen, MaxHandlerBytes)]),
		Entity:  string(b.entity[:min(b.entityLen, MaxHandlerBytes)]),
	}
}

// slot fills six cache lines, so workers do not share one.
type slot struct {
	run atomic.Uint64 // Thread.runs; 0: the slot is free
	breadcrumb
}

// slotsPerClass limits how many running handlers are recorded in shared memory at one time, and likewise how many tasks. Further ones run
// unrecorded.
const slotsPerClass = 512

// crumbTable has the slots of handlers, and then those of tasks.
type crumbTable [2 * slotsPerClass]slot

// claim records in a free slot which handler the thread is running, and in which entity. It returns nil if no slot is free.
func (t *crumbTable) claim(thread *Thread, site Site, past *history) *slot {
	slots := t[:slotsPerClass]
	if thread.IsTask {
		slots = t[slotsPerClass:]
	}

	for i := range uint64(slotsPerClass) {
		s := &slots[(2*thread.goroutine+i)%slotsPerClass] // the factor 2 leaves a free slot for a nested handler
		if s.run.CompareAndSwap(0, thread.runs) {
			s.goroutine = thread.goroutine
			s.history = *past
			s.handlerLen = uint8(copy(s.handler[:], site.Handler))
			s.entityLen = uint8(copy(s.entity[:], site.Entity))
			return s
		}
	}
	return nil
}

func (s *slot) free() {
	if s != nil {
		s.run.Store(0)
	}
}

// activity is what one goroutine is doing.
type activity struct {
	breadcrumb        // of the innermost handler
	innerRun   uint64 // identifies that handler's run
	outerRun   uint64
	isTask     bool
	isSlow     bool // it has been running for timing.HandlerSuspected; see stopwatch.markSlow
}

// read copies a slot without stopping its writer, so the copy may be torn. A torn copy names a handler and entity that do not exist, or
// makes a healthy handler a Suspect, which still runs. Neither does harm.
//
//go:norace
//go:noinline
func (s *slot) read() breadcrumb { return s.breadcrumb }

// activities returns what is running, by goroutine.
func (t *crumbTable) activities() map[uint64]activity {
	found := map[uint64]activity{}
	for i := range t {
		run := t[i].run.Load()
		if run == 0 {
			continue
		}
		crumb := t[i].read()
		if t[i].run.Load() != run {
			continue
		}

		a, isNested := found[crumb.goroutine]
		if !isNested || run < a.outerRun {
			a.outerRun = run
		}
		if run > a.innerRun {
			a.breadcrumb = crumb
			a.innerRun = run
		}
		a.isTask = i >= slotsPerClass
		found[crumb.goroutine] = a
	}
	return found
}
