package ops

import (
	"fmt"
	"strings"

	"gamed/internal/admin"
	"gamed/internal/entity"
	"gamed/internal/part"
)

const maxNotesPerSymptomKind = 5

var symptomAdvice = map[entity.SymptomKind]string{
	entity.RefusedCasts: "Clients are not notified. If a release has added a key to this input, make the key optional.",
	entity.Panics:       "The log and gamed cluster deadletters have the stack. Fix the game, or roll back.",
	entity.DroppedTicks: "The game runs slow. Make its ticks cheaper or rarer, or add CPU; see gamed cluster top.",
	entity.UndoneHooks: "Their changes and effects are lost, and gamed cluster deadletters lists them. Make the " +
		"value smaller, or send it in pages.",
	entity.Oversized: "They do not reach other nodes. Make the value smaller, or send it in pages.",
	entity.Lockouts:  "gamed player state PLAYER lists the parts. End old ones with EndWithRoom, Close or ExpireAfter.",
}

// diagnoseSymptoms turns the symptoms of bugs in games into findings. Only lost work, and a panic loop in a game without guests, are
// warnings. The rest are notes: an anonymous client can cause them, and could block an upgrade, which waits until there are no warnings.
func diagnoseSymptoms(symptoms []entity.Symptom, games map[string]*part.Game) (findings []admin.Finding) {
	notes := map[entity.SymptomKind]int{}
	for _, s := range symptoms {
		example := strings.TrimSpace(s.Topic + " " + s.Event)
		text := fmt.Sprintf("game %s has %s: %d, such as %s: %s", s.Game, s.Kind, s.Count, example, s.Cause)
		f := admin.Finding{Level: admin.Note, Text: text, Todo: symptomAdvice[s.Kind]}

		notes[s.Kind]++
		g := games[s.Game]
		isPanicLoop := g != nil && len(g.Guests) == 0 && !s.LoopsUntil.IsZero()
		if isPanicLoop || s.Kind == entity.UndoneHooks || s.Kind == entity.Oversized {
			f.Level = admin.Warning
			f.Kind = admin.KindPanics
		} else if notes[s.Kind] > maxNotesPerSymptomKind {
			continue
		}
		findings = append(findings, f)
	}
	return findings
}
