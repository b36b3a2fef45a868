// Package quizzes parses trivia shows from files, and includes some sample shows.
package quizzes

import (
	"embed"
	"fmt"
	"io/fs"
	"strings"

	"gamed/game"
	"gamed/games/trivia"
	"gamed/protocol/payload"
)

//go:embed *.json
var files embed.FS

// Parse reads a show from JSON that has the same keys as the payload of trivia's "open" event.
func Parse(json []byte) (trivia.Show, error) {
	b, err := payload.FromJSON(json)
	if err != nil {
		return trivia.Show{}, fmt.Errorf("show: %w", err)
	}
	return trivia.ReadShow(game.Payload(b))
}

// Names returns the names of the built-in shows, sorted.
func Names() []string {
	names, _ := fs.Glob(files, "*.json") // fails only for a malformed pattern
	for i, name := range names {
		names[i] = strings.TrimSuffix(name, ".json")
	}
	return names
}

// Named returns one of the built-in shows.
func Named(name string) (trivia.Show, error) {
	b, err := files.ReadFile(name + ".json")
	if err != nil {
		return trivia.Show{}, fmt.Errorf("no set %q: there are %s", name, strings.Join(Names(), ", "))
	}
	return Parse(b)
}

// General returns the built-in questions of general knowledge.
func General() []trivia.Question {
	s, err := Named("general")
	if err != nil {
		panic(fmt.Sprintf("quizzes: embedded questions: %v", err)) // impossible: a test reads them all
	}
	return s.Questions
}
