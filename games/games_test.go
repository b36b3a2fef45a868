package games

import (
	"testing"

	"gamed/game/gametest"
	"gamed/protocol"
)

func TestGames_Coexist(t *testing.T) {
	w := gametest.New(t, All()...)
	ann := w.Player("ann")
	ann.OK("echo:", "x", nil)
	ann.OK("bank:", "balance", nil)
	ann.OK("chat:lobby", "join", nil)
	ann.OK("trivia:friday", "join", nil)
	ann.Refused(protocol.CodeNotFound, "chess:1", "join", nil)
}

// Clients address games by name, and people type their text commands. So no two games may share a name or a command, or use one
// that is built into word mode.
func TestGames_NamesAndTextCommandsAreUnique(t *testing.T) {
	words := map[string]string{"hello": "word mode", "join": "word mode", "call": "word mode", "ping": "word mode", "help": "word mode",
		"bye": "word mode"}
	for _, g := range All() {
		if !protocol.ValidTopic(g.Name + ":") {
			t.Errorf("%q is not a valid game name", g.Name)
		}
		for _, w := range g.TextCommands {
			if words[w.Name] != "" {
				t.Errorf("the text command %q of %s is taken by %s", w.Name, g.Name, words[w.Name])
			}
			words[w.Name] = g.Name
			if w.Help == "" || w.Event == "" {
				t.Errorf("text command %q = %+v, want Help and Event set", w.Name, w)
			}
		}
	}

	for _, name := range []string{"deposit", "withdraw", "transfer", "balance", "say", "who", "leave", "answer"} {
		if words[name] == "" {
			t.Errorf("no game has the text command %q", name)
		}
	}
}

// Only package show has the routes for the pages' QR codes, pictures and imports.
func TestAll_HasNoTriviaPages(t *testing.T) {
	for _, g := range All() {
		if g.Name == "trivia" && g.Page != nil {
			t.Error("trivia has pages without package show")
		}
	}
}
