package player

import (
	"fmt"
	"slices"
	"unique"
)

// commandHistory holds a session's last commands, for operators. It is not part of the state, so it starts empty on each owner. It has no
// payloads, because they may be private.
type commandHistory []historyEntry

type historyEntry struct {
	ref           uint64
	topicAndEvent unique.Handle[[2]string] // interned, because many players send the same ones
}

const commandHistoryLen = 4

func (h *commandHistory) add(ref uint64, topic, event string) {
	if len(*h) == commandHistoryLen {
		*h = slices.Delete(*h, 0, 1)
	}
	if len(event) > 64 { // clients choose the name
		event = event[:64] + "…"
	}
	*h = append(*h, historyEntry{ref, unique.Make([2]string{topic, event})})
}

// formatLines returns the commands as "#7 bank: deposit", oldest first.
func (h commandHistory) formatLines() (all []string) {
	for _, e := range h {
		all = append(all, fmt.Sprintf("#%d %s %s", e.ref, e.topicAndEvent.Value()[0], e.topicAndEvent.Value()[1]))
	}
	return all
}
