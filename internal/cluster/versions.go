package cluster

import (
	"fmt"

	"gamed/internal/cluster/consensus"
)

// updateVersionConflict tells the consensus machine whether a running node has an incompatible wire version. Such a node never gets a link,
// so the machine would otherwise take it for absent.
func (l *eventLoop) updateVersionConflict() {
	text := ""
	if m := l.findIncompatibleVersion(); m != nil {
		text = fmt.Sprintf("node %s runs the incompatible version %q: %s. Run the same version on all nodes. "+
			"To change between these two, stop all nodes first: see docs/guides/upgrade.md", m.id.Name, m.meta.Version, m.incompatibility)
	}

	if text != l.versionConflict {
		l.versionConflict = text
		l.stepWithSuspendCheck(consensus.VersionConflict{Text: text})
	}
}

// findIncompatibleVersion returns the first running node, by name, that shares no wire version with this one, or nil.
func (l *eventLoop) findIncompatibleVersion() (first *peerProcess) {
	for _, m := range l.members {
		if !m.isAliveInGossip || m.incompatibility == "" || m.meta.sharesWireVersion(&l.meta) {
			continue
		}

		isEarlier := first == nil || m.id.Name < first.id.Name
		if isEarlier && !l.isReplacedByOtherProcess(m) {
			first = m
		}
	}
	return first
}
