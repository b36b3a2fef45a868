package cli

import (
	"strings"

	"gamed/internal/cluster"
)

// Release is the release of gamed that this source is, or with "-dev" the one that it leads to. It is a constant because many builds have
// no Git history to derive it from: those in a container, and those of a studio's module.
const Release = "0.6.0"

// namesRelease reports whether a program's version is that of gamed itself, as opposed to a commit or a studio's own version.
func namesRelease(version string) bool { return strings.TrimPrefix(version, "v") == Release }

// nodeVersion returns what a node reports to operators and to other nodes: the release, and the program's version if that differs.
// Both share one field, so the commands and the console of the predecessor show them too.
func nodeVersion(version string) string {
	if namesRelease(version) {
		return Release
	}

	const room = cluster.MaxLabelBytes - len(Release+" (build )")
	return Release + " (build " + strings.ToValidUTF8(version[:min(len(version), room)], "") + ")"
}
