//go:build race

package tier

// IsRace reports whether the race detector is on.
const IsRace = true
