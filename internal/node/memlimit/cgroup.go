package memlimit

import (
	"math"
	"os"
	"path"
	"slices"
	"strconv"
	"strings"
)

// controlGroup is the directory of a control group (cgroup) that has the memory controller.
type controlGroup struct {
	dir        string
	isVersion1 bool
}

// findMemoryLimit returns the smallest limit of the process's control group and of all groups above it, in bytes, and the group that has
// it. The limit is 0 if there is none. root is the root of the file system.
func findMemoryLimit(root string) (limit uint64, limiting controlGroup) {
	limit = noLimit
	for _, group := range listControlGroups(root) {
		if n := group.readLimit(); n < limit {
			limit = n
			limiting = group
		}
	}

	if limit == noLimit {
		return 0, controlGroup{}
	}
	return limit, limiting
}

// noLimit is below the huge number that cgroup v1 writes instead of "max".
const noLimit = 1 << 60

// mount describes where a hierarchy of control groups is mounted, and which of its groups is visible there.
type mount struct {
	controlGroup
	topGroup string
}

// listControlGroups returns the process's groups, each followed by its visible ancestors.
func listControlGroups(root string) (groups []controlGroup) {
	for _, m := range listMounts(root) {
		own := path.Clean("/" + readOwnGroup(root, m.isVersion1))
		below, isInside := strings.CutPrefix(own+"/", strings.TrimSuffix(m.topGroup, "/")+"/")
		if !isInside { // a container that sees its own group at the top, under another name
			below = ""
		}

		for dir := path.Clean("/" + below); ; dir = path.Dir(dir) {
			groups = append(groups, controlGroup{dir: path.Join(root, m.dir, dir), isVersion1: m.isVersion1})
			if dir == "/" {
				break
			}
		}
	}
	return groups
}

// listMounts returns the hierarchies that may have the memory controller. Without a list of mounts, it returns the usual places.
func listMounts(root string) (mounts []mount) {
	unescape := strings.NewReplacer(`\040`, " ", `\134`, `\`).Replace
	b, _ := os.ReadFile(path.Join(root, "proc/self/mountinfo"))
	for line := range strings.Lines(string(b)) {
		before, after, _ := strings.Cut(line, " - ")
		place := strings.Fields(before) // id, parent, device, top, mount point, …
		kind := strings.Fields(after)   // file system, source, options
		if len(place) < 5 || len(kind) < 3 {
			continue
		}

		isVersion1 := kind[0] == "cgroup" && slices.Contains(strings.Split(kind[2], ","), "memory")
		if isVersion1 || kind[0] == "cgroup2" {
			group := controlGroup{dir: unescape(place[4]), isVersion1: isVersion1}
			mounts = slices.DeleteFunc(mounts, func(hidden mount) bool { return hidden.dir == group.dir })
			mounts = append(mounts, mount{controlGroup: group, topGroup: unescape(place[3])})
		}
	}

	if mounts == nil {
		return []mount{{dir: "/sys/fs/cgroup"},
			{dir: "/sys/fs/cgroup/memory", isVersion1: true}}
	}
	return mounts
}

// readOwnGroup returns the path of the process's group within its hierarchy.
func readOwnGroup(root string, isVersion1 bool) string {
	controller := "" // the line of version 2 names none
	if isVersion1 {
		controller = "memory"
	}

	b, _ := os.ReadFile(path.Join(root, "proc/self/cgroup"))
	for line := range strings.Lines(string(b)) {
		_, rest, _ := strings.Cut(strings.TrimSpace(line), ":")
		controllers, group, _ := strings.Cut(rest, ":")
		if slices.Contains(strings.Split(controllers, ","), controller) {
			return group
		}
	}
	return "/"
}

// readLimit returns the group's limit in bytes, or math.MaxUint64. memory.high counts too: above it the kernel all but stops a process
// without swap. Cgroup v1 also reports the limits of groups above it that a container cannot see.
func (g controlGroup) readLimit() uint64 {
	limits := []uint64{g.readNumber("memory.max", ""), g.readNumber("memory.high", "")}
	if g.isVersion1 {
		limits = []uint64{g.readNumber("memory.limit_in_bytes", ""), g.readNumber("memory.stat", "hierarchical_memory_limit ")}
	}
	return slices.Min(append(slices.DeleteFunc(limits, func(n uint64) bool { return n == 0 }), math.MaxUint64))
}

// readSocketMemory returns the bytes that the kernel uses for the group's sockets. In cgroup v2 they count towards the limit, and they grow
// when players do not read.
func (g controlGroup) readSocketMemory() uint64 {
	if g.dir == "" || g.isVersion1 {
		return 0
	}
	return g.readNumber("memory.stat", "sock ")
}

// readNumber returns the number in the first line of a file that begins with prefix, or 0.
func (g controlGroup) readNumber(file, prefix string) uint64 {
	b, _ := os.ReadFile(path.Join(g.dir, file))
	for line := range strings.Lines(string(b)) {
		if value, ok := strings.CutPrefix(line, prefix); ok {
			n, _ := strconv.ParseUint(strings.TrimSpace(value), 10, 64)
			return n
		}
	}
	return 0
}
