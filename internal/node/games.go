package node

import (
	"fmt"
	"slices"
	"strings"

	"gamed/internal/part"
)

// selectGames returns the games that --games names, or all if it names none.
func selectGames(all []part.Game, names []string) ([]part.Game, error) {
	if len(names) == 0 {
		return all, nil
	}

	var known []string
	for i := range all {
		known = append(known, all[i].Name)
	}
	for _, name := range names {
		if !slices.Contains(known, name) {
			return nil, fmt.Errorf("--games: this program has no game %q: choose from %s", name, strings.Join(known, ", "))
		}
	}

	selected := slices.DeleteFunc(slices.Clone(all), func(g part.Game) bool { return !slices.Contains(names, g.Name) })
	for i := range selected {
		for _, needed := range selected[i].Needs {
			if !slices.Contains(names, needed) {
				return nil, fmt.Errorf("--games: %s sends messages to %s: add that too", selected[i].Name, needed)
			}
		}
	}
	return selected, nil
}
