package state

import (
	_ "embed"
	"regexp"
	"slices"
	"strings"
	"testing"
)

//go:embed names.go
var namesSource string

func sectionNames() (names []string) {
	for _, match := range regexp.MustCompile(`= "(.*?)"`).FindAllStringSubmatch(namesSource, -1) {
		names = append(names, match[1])
	}
	return names
}

func TestSectionNames_DoNotCollide(t *testing.T) {
	names := sectionNames()
	for i, name := range names {
		for j, other := range names {
			covers := name == other || strings.HasSuffix(name, "/") && strings.HasPrefix(other, name)
			if i != j && covers {
				t.Errorf("section %q collides with %q", other, name)
			}
		}
	}
}

func TestSectionNames_KeepReleasedNames(t *testing.T) {
	const released = "! !damaged a/ ac c ck d d/ dl/ done/ e e/ f/ g gt i i/ k k/ li m/ n n/ o o/ p/ q q/ qq rm/ s t u/ uh ul v w x x/ y/ z"
	names := sectionNames()
	for name := range strings.FieldsSeq(released) {
		if !slices.Contains(names, name) {
			t.Errorf("section %q of a released version is missing: stored data may contain it", name)
		}
	}
}
