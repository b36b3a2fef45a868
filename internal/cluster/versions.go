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
		text = fmt.Sprintf("node %s runs the incompatible version %q: %s. "+
			"To change directly between these two, stop all nodes first: see docs/guides/upgrade.md", m.id.Name, m.meta.Version, m.incompatibility)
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

// wouldSkipRelease reports whether a link to other would let a node join beside a member that is two releases away from it. The handshake
// cannot tell: halfway through an upgrade, the upgraded nodes share a wire version with both. Both ends check this, so neither dials.
func (l *eventLoop) wouldSkipRelease(other *peerProcess) bool {
	if other.meta.WireMax == l.meta.WireMax {
		return false
	}

	for _, m := range l.members {
		isRunning := m.isAliveInGossip && !m.hasLeft
		if isRunning && (skipsRelease(&l.meta, &other.meta, &m.meta) || skipsRelease(&other.meta, &l.meta, &m.meta)) {
			return true
		}
	}
	return false
}

// skipsRelease reports whether newcomer is yet to join, and is incompatible with a member that via is compatible with.
func skipsRelease(newcomer, via, member *nodeMeta) bool {
	// If both seem to be starting, the newer one waits. Gossip may not have reported yet that the older one serves.
	mustYield := !newcomer.HasServed && (member.HasServed || member.WireMax < newcomer.WireMax)
	return mustYield && via.sharesWireVersion(member) && !newcomer.sharesWireVersion(member)
}

// describeSkippedRelease names the release after the older of two incompatible nodes, as the end of a sentence. It returns "" if no release
// lies between them.
func describeSkippedRelease(a, b *nodeMeta) string {
	next := int(min(a.WireMax, b.WireMax)) + 1
	if next < firstRollingWire || next >= int(max(a.WireMax, b.WireMax)) {
		return ""
	}
	return fmt.Sprintf(", and release %s lies between them: upgrade all nodes to %[1]s first", releaseOfWire(next))
}

// firstRollingWire is the wire version of 0.3, the first release that can be upgraded without a stop.
const firstRollingWire = 5

// releaseOfWire returns the release whose WireMax this is. It is computed, because a node must also name releases that came after its own.
func releaseOfWire(version int) string { return fmt.Sprintf("0.%d", 3+version-firstRollingWire) }
