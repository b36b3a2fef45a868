package protocol

import (
	"cmp"
	"regexp"
	"strconv"
	"strings"
)

// Maximum lengths of names, in bytes.
const (
	MaxPlayer = 64 // a player's name
	MaxGame   = 32 // the part of a topic before the colon
	MaxID     = 64 // the part of a topic after the colon
)

const (
	inPlayer = 1 << iota // allowed in a player's name and a topic's id
	inGame               // allowed in a game's name
)

var nameBytes = func() (t [256]uint8) {
	for c := '0'; c <= '9'; c++ {
		t[c] = inPlayer | inGame
	}
	for c := 'a'; c <= 'z'; c++ {
		t[c] = inPlayer | inGame
		t[c-'a'+'A'] = inPlayer
	}
	t['-'] = inPlayer | inGame
	t['_'] = inPlayer
	t['.'] = inPlayer
	return t
}()

func allBytesInClass[T ~string | ~[]byte](s T, class uint8) bool {
	for i := 0; i < len(s); i++ {
		if nameBytes[s[i]]&class == 0 {
			return false
		}
	}
	return true
}

// ValidPlayer reports whether s can be a player's name: 1–64 characters of A-Z, a-z, 0-9, "_", "." and "-". The names "." and ".." are
// not allowed, because they mean a folder in a path: the request players/../kick would never reach the player.
func ValidPlayer[T ~string | ~[]byte](s T) bool {
	return len(s) > 0 && len(s) <= MaxPlayer && allBytesInClass(s, inPlayer) && string(s) != "." && string(s) != ".."
}

// ValidGame reports whether s can be a game's name: 1–32 characters of a-z, 0-9 and "-".
func ValidGame[T ~string | ~[]byte](s T) bool {
	return len(s) > 0 && len(s) <= MaxGame && allBytesInClass(s, inGame)
}

// ValidTopic reports whether t is well-formed: either "" (the player's own topic) or a topic that SplitTopic accepts.
func ValidTopic[T ~string | ~[]byte](t T) bool {
	if len(t) == 0 {
		return true
	}
	_, _, ok := SplitTopic(t)
	return ok
}

// SplitTopic splits a topic "game:id" at its colon. game is a valid game's name, id has 0–64 characters of the alphabet of players'
// names. ok is false for everything else, also for "".
func SplitTopic[T ~string | ~[]byte](t T) (game, id T, ok bool) {
	for i := 0; i < len(t) && i <= MaxGame; i++ {
		if t[i] == ':' {
			game = t[:i]
			id = t[i+1:]
			return game, id, i > 0 && allBytesInClass(game, inGame) && len(id) <= MaxID && allBytesInClass(id, inPlayer)
		}
	}
	return game, id, false
}

// MaxBranches is the largest number of branches over which a large room can spread its players in one cluster.
const MaxBranches = 64

var branchTopicPattern = regexp.MustCompile(`^([^:]+:.{1,57}\.\.([1-9][0-9]?))(?:\.(0|[1-9][0-9]?))?$`)

// SplitBranch parses the topic of a room with branches, such as "quiz:friday..8" with 8 branches, or the topic of one of those branches,
// such as "quiz:friday..8.3". room is always in the first form. For a topic of that form, branch is -1. ok is false for the topic of an
// ordinary room.
func SplitBranch(topic string) (room string, branches, branch int, ok bool) {
	if !strings.Contains(topic, "..") {
		return "", 0, 0, false
	}
	m := branchTopicPattern.FindStringSubmatch(topic)
	if m == nil {
		return "", 0, 0, false
	}
	branches, _ = strconv.Atoi(m[2]) // the pattern has only digits there
	branch, _ = strconv.Atoi(cmp.Or(m[3], "-1"))
	return m[1], branches, branch, branches <= MaxBranches && branch < branches
}
