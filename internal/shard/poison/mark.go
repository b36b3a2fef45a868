package poison

import (
	"cmp"
	"slices"
	"strings"
	"time"
)

// Site is one handler in one entity.
type Site struct {
	Handler string // game, part, kind and name, such as "paint room call fill"
	Entity  string // the key
}

// Phase says whether a site, which is one handler in one entity, may run. The numbers are stored and sent.
type Phase uint8

// The phases.
const (
	Cleared     Phase = iota // it runs normally. The mark only overrides older ones
	Suspect                  // it was running when a node died. It runs on probation
	Released                 // it was quarantined. It runs on probation, even if its handler is disabled in other entities
	Quarantined              // it does not run
)

// Mark is the cluster's verdict on a site (one handler in one entity) that is or was suspected of killing a node.
type Mark struct {
	Site     Site
	Phase    Phase
	Releases uint32 // how often the site has been released
	Version  int64  // when the mark was made, in Unix milliseconds, but later than the mark that it replaces
	Strikes  uint8  // the evidence against a suspect; see maxStrikes

	Node   string // the node that died
	Build  string // identifies that node's executable
	Cause  string
	Source string // function, file and line; "" without a traceback
}

const (
	maxMarks    = 256 // all marks must fit into one message between nodes
	markTTL     = time.Hour
	releasedTTL = 30 * 24 * time.Hour // a node that was switched off during a release must not bring the quarantine back

	disablingEntities = 2 // a handler that has killed nodes in this many entities is disabled in all entities
)

func nextVersion(previous int64) int64 { return max(previous+1, time.Now().UnixMilli()) }

// withPhase returns a newer version of m that has the given phase.
func (m Mark) withPhase(phase Phase) Mark {
	m.Phase = phase
	m.Version = nextVersion(m.Version)
	return m
}

// replaces reports whether m supersedes old, a verdict on the same handler in the same entity. The number of releases is compared first, so
// only a release ends a quarantine, whatever the nodes' clocks say.
func (m Mark) replaces(old Mark) bool {
	return cmp.Or(cmp.Compare(m.Releases, old.Releases), compareImportance(m, old), cmp.Compare(m.Phase, old.Phase)) > 0
}

func compareImportance(a, b Mark) int {
	if (a.Phase == Quarantined) != (b.Phase == Quarantined) {
		return cmp.Compare(a.Phase, b.Phase)
	}
	return cmp.Compare(a.Version, b.Version)
}

func (m Mark) age() time.Duration { return time.Since(time.UnixMilli(m.Version)) }

func (m Mark) isExpired() bool {
	if m.Releases > 0 {
		return m.Phase != Quarantined && m.age() > releasedTTL
	}
	return m.Phase != Quarantined && m.age() > markTTL
}

func (m Mark) isOnProbation() bool { return m.Phase == Suspect || m.Phase == Released }

// blamesHandler reports whether m counts toward disabling its handler in all entities. A node with too little memory is usually killed
// while it restores a large state, which says nothing about the game's other entities.
func (m Mark) blamesHandler() bool {
	words := strings.Fields(m.Site.Handler)
	isRestore := len(words) == 3 && words[2] == "restore"
	isExitInRestore := isRestore && m.Cause == causeExits
	return !isExitInRestore && m.Cause != causeExitsInLongTask
}

func (m Mark) isValid() bool {
	textBytes := len(m.Site.Handler) + len(m.Site.Entity) + len(m.Node) + len(m.Build) + len(m.Cause) + len(m.Source)
	return m.Phase <= Quarantined && m.Site.Handler != "" && textBytes <= 1024
}

// markSet is immutable, so that workers read it without a lock.
type markSet struct {
	list          []Mark              // the most important first
	quarantinedIn map[string][]string // handlers, by entity
	bySite        map[Site]*Mark
	killedIn      map[string]int // for each handler with a mark: the number of entities in which it is quarantined or just released
}

func newMarkSet(list []Mark) *markSet {
	list = slices.DeleteFunc(list, Mark.isExpired)
	slices.SortStableFunc(list, func(a, b Mark) int { return compareImportance(b, a) })
	s := &markSet{list: list[:min(len(list), maxMarks)], bySite: map[Site]*Mark{}, killedIn: map[string]int{},
		quarantinedIn: map[string][]string{}}
	for i, m := range s.list {
		s.bySite[m.Site] = &s.list[i]
		count := s.killedIn[m.Site.Handler]
		if m.Phase >= Released && m.blamesHandler() {
			count++
		}
		s.killedIn[m.Site.Handler] = count
		if m.Phase == Quarantined {
			s.quarantinedIn[m.Site.Entity] = append(s.quarantinedIn[m.Site.Entity], m.Site.Handler)
		}
	}
	return s
}

// get returns the verdict on one handler in one entity, or a blank Mark if there is none.
func (s *markSet) get(site Site) Mark {
	if m := s.bySite[site]; m != nil {
		return *m
	}
	return Mark{Site: site}
}

func (s *markSet) hasHandler(handler string) (isFound bool) {
	if len(s.list) > 0 { // usually the set is empty, which saves a map lookup in each handler run
		_, isFound = s.killedIn[handler]
	}
	return isFound
}

func (s *markSet) denies(m Mark) bool {
	return m.Phase == Quarantined || s.killedIn[m.Site.Handler] >= disablingEntities && m.Phase != Released
}

// with returns a copy of the set in which m replaces any verdict on the same handler in the same entity.
func (s *markSet) with(m Mark) *markSet {
	others := slices.DeleteFunc(slices.Clone(s.list), func(old Mark) bool { return old.Site == m.Site })
	return newMarkSet(append(others, m))
}
