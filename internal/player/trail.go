package player

import (
	"fmt"
	"slices"
	"unique"
)

// trail has a session's last commands, for operators. It is not part of the state, so it begins anew on each owner. It has no payloads,
// because they may be private.
type trail []trailEntry

type trailEntry struct {
	ref  uint64
	what unique.Handle[[2]string] // topic and event, which a crowd has in common
}

const trailLength = 4

func (t *trail) add(ref uint64, topic, event string) {
	if len(*t) == trailLength {
		*t = slices.Delete(*t, 0, 1)
	}
	if len(event) > 64 { // clients choose the name
		event = event[:64] + "…"
	}
	*t = append(*t, trailEntry{ref, unique.Make([2]string{topic, event})})
}

// lines returns the commands as "#7 bank: deposit", oldest first.
func (t trail) lines() (all []string) {
	for _, e := range t {
		all = append(all, fmt.Sprintf("#%d %s %s", e.ref, e.what.Value()[0], e.what.Value()[1]))
	}
	return all
}
