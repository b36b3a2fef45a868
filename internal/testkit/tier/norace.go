//go:build !race

package tier

// IsRace says whether the race detector is on.
const IsRace = false
