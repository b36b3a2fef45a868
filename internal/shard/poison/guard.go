package poison

import (
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"gamed/internal/base/localhealth"
	"gamed/internal/base/wait"
)

// Options configure a Guard. Only Dir and HasReporter are optional.
type Options struct {
	Node        string
	Dir         string // the data directory
	Log         *slog.Logger
	LocalHealth *localhealth.DelayMonitor // may be nil
	// HasReporter starts the crash reporter, a separate process. That takes over debug.SetCrashOutput and lowers Go's limit for stacks, so the
	// node must be the only one in its process.
	HasReporter bool

	OnLoop func(Mark) // a handler of this node has not returned for timing.HandlerLoops. It must not block
}

// Guard decides which handlers a node may run. It is safe for concurrent use.
type Guard struct {
	opt      Options
	build    string
	key      []byte // decrypts the reports for this node
	crumbs   *crumbTable
	journal  atomic.Pointer[crumbTable] // a second table, in a file; usually nil
	reporter *reporter                  // may be nil
	peers    atomic.Pointer[[]Peer]
	holds    holds

	marks           atomic.Pointer[markSet] // written under mu
	unsent, unsaved chan struct{}           // capacity 1: signaled when the marks change
	handlerTurn     chan struct{}           // capacity 1: held during the first run of a suspect handler
	taskTurn        chan struct{}           // the same for tasks

	mu         sync.Mutex
	survivedAt map[Site]time.Time // when a site on probation first returned on this node
}

// New returns a guard with the quarantines and suspicions (see Mark) that are saved in the data directory. Call Run afterwards.
func New(opt Options) *Guard {
	g := &Guard{opt: opt, build: buildID(), key: newKey(), survivedAt: map[Site]time.Time{},
		unsent: make(chan struct{}, 1), unsaved: make(chan struct{}, 1),
		handlerTurn: make(chan struct{}, 1), taskTurn: make(chan struct{}, 1)}
	g.marks.Store(newMarkSet(nil))
	g.peers.Store(new([]Peer))
	if opt.HasReporter {
		g.attachReporter()
	}
	if g.crumbs == nil {
		g.crumbs = new(crumbTable)
	}
	if opt.Dir != "" {
		g.load()
	}
	return g
}

// Pass is one run of a handler.
type Pass struct {
	thread            *Thread // nil: nothing was entered
	slot, journalSlot *slot
	endTrial          func()
}

// Enter must be called before game code runs. If the code is admitted, call Pass.Leave after it, also after a panic. Calls may nest. A nil
// Guard admits everything. Enter blocks only before the first run of a handler that is suspected of a crash or was released from
// quarantine, for at most maxTurnWait.
func (g *Guard) Enter(thread *Thread, site Site) (pass Pass, isAdmitted bool) {
	if g == nil {
		return pass, true
	}

	var past history
	if marks := g.marks.Load(); marks.hasHandler(site.Handler) {
		m := marks.get(site)
		switch {
		case marks.denies(m):
			return pass, false
		case m.isOnProbation():
			pass.endTrial = g.beginTrial(thread, site)
		}
		past = history{version: m.Version, releases: m.Releases, strikes: m.Strikes, isFirstRun: pass.endTrial != nil,
			isReleased: m.Phase == Released}
	}

	if thread.goroutine == 0 {
		thread.goroutine = currentGoroutine()
	}
	thread.runs++
	// A write to the journal can block on the disk. So it comes before the handler is marked as running in memory (g.crumbs), or the wait
	// would look like an endless loop in the handler.
	if journal := g.journal.Load(); journal != nil && thread.depth == 0 {
		pass.journalSlot = journal.claim(thread, site, &past)
	}
	thread.depth++
	pass.thread = thread
	pass.slot = g.crumbs.claim(thread, site, &past)
	return pass, true
}

// IsEntered is false for the zero Pass, which needs no Leave.
func (p Pass) IsEntered() bool { return p.thread != nil }

// Leave records that the handler has ended.
func (p Pass) Leave() {
	if !p.IsEntered() {
		return
	}

	p.thread.depth--
	p.slot.free()
	p.journalSlot.free()
	if p.endTrial != nil {
		p.endTrial()
	}
}

// maxTurnWait limits how long a suspect handler waits for another suspect's first run, so that a slow one does not block other workers.
const maxTurnWait = 500 * time.Millisecond

// beginTrial serializes the first runs of handlers that are suspected of a crash, so that another crash points at exactly one of them. It
// returns nil if the handler has already survived a run in this entity.
func (g *Guard) beginTrial(thread *Thread, site Site) (end func()) {
	g.mu.Lock()
	_, hasSurvived := g.survivedAt[site]
	g.mu.Unlock()
	if hasSurvived {
		return nil
	}

	turn := g.handlerTurn
	if thread.IsTask {
		turn = g.taskTurn
	}
	hasTurn := false
	select {
	case turn <- struct{}{}:
		hasTurn = true
	case <-time.After(maxTurnWait):
	}

	return func() {
		if hasTurn {
			<-turn
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		g.survivedAt[site] = time.Now()
	}
}

// IsHeld reports whether another node is still in a handler of an entity, which may be a loop. The entity must not start here meanwhile.
func (g *Guard) IsHeld(entity string) bool { return g != nil && g.holds.has(entity, g.opt.Node) }

// Denies reports whether Enter would reject this handler in this entity.
func (g *Guard) Denies(site Site) bool {
	marks := g.marks.Load()
	return marks.denies(marks.get(site))
}

// QuarantinedIn returns the quarantined handlers of an entity. The caller must not change them.
func (g *Guard) QuarantinedIn(entity string) []string {
	if g == nil {
		return nil
	}
	return g.marks.Load().quarantinedIn[entity]
}

// Marks returns the verdicts on all handlers that were suspected of killing a node, the quarantines first. The caller must not change them.
func (g *Guard) Marks() []Mark { return g.marks.Load().list }

// IsDisabled reports whether a handler is disabled in all entities.
func (g *Guard) IsDisabled(handler string) bool {
	return g.marks.Load().killedIn[handler] >= disablingEntities
}

// Changed returns a channel that receives a value when this node has verdicts (see Mark) that other nodes may not have.
func (g *Guard) Changed() <-chan struct{} { return g.unsent }

// Build identifies this node's executable.
func (g *Guard) Build() string { return g.build }

// Merge adopts each verdict that supersedes this node's Mark for the same handler and entity.
func (g *Guard) Merge(marks ...Mark) {
	g.mu.Lock()
	defer g.mu.Unlock()

	for _, m := range marks[:min(len(marks), maxMarks)] {
		old := g.marks.Load().get(m.Site)
		if !m.isValid() || !m.replaces(old) {
			continue
		}
		next := g.marks.Load().with(m)
		if next.get(m.Site) == old { // it has expired, or the set is full
			continue
		}

		g.marks.Store(next)
		wait.TrySignal(g.unsent)
		wait.TrySignal(g.unsaved)
		if m.Strikes != old.Strikes {
			delete(g.survivedAt, m.Site)
		}
		if m.Phase != old.Phase {
			g.logPhase(m)
		}
	}
}

func (g *Guard) logPhase(m Mark) {
	log := g.opt.Log.With("handler", m.Site.Handler, "key", m.Site.Entity)
	switch m.Phase {
	case Quarantined:
		log.Error("a handler is quarantined", "cause", m.Cause, "on", m.Node, "at", m.Source)
	case Released:
		log.Info("a handler is released from quarantine")
	case Suspect:
		log.Debug("a handler is on probation", "died", m.Node)
	case Cleared:
		log.Debug("a handler has passed its probation")
	}
}

// Release ends the quarantines of one entity. It reports whether there was one.
func (g *Guard) Release(entity string) (isFound bool) {
	for _, m := range g.Marks() {
		if m.Phase == Quarantined && m.Site.Entity == entity {
			g.release(m)
			isFound = true
		}
	}
	return isFound
}

func (g *Guard) release(m Mark) {
	m.Releases++
	m.Strikes = 0
	g.Merge(m.withPhase(Released))
}

// releaseInterval is the pause between two releases from quarantine. It lets a released timer or tick run, and crash or get stuck, before
// the next handler is released.
const releaseInterval = 5 * time.Second

// AdvanceRelease ends one quarantine that was imposed under another build of the executable. A handler that has also killed this build
// stays quarantined. One node calls it regularly, while no node is missing and all have the same build.
func (g *Guard) AdvanceRelease() {
	marks := g.Marks()
	isUndecided := func(m Mark) bool {
		return m.Phase == Released && (m.age() < releaseInterval || g.holds.has(m.Site.Entity, ""))
	}
	if slices.ContainsFunc(marks, isUndecided) {
		return
	}

	isStillFatal := map[string]bool{}
	for _, m := range marks {
		if m.Phase >= Released && m.Strikes > 0 && m.Build == g.build {
			isStillFatal[m.Site.Handler] = true
		}
	}
	for _, m := range marks {
		switch {
		case isStillFatal[m.Site.Handler]:
		case m.Phase == Quarantined:
			g.release(m)
			return
		case m.Phase == Released: // the released handler has not run yet, and the other entities must not wait for it forever
			g.Merge(m.withPhase(Suspect))
		}
	}
}
