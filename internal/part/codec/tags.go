package codec

import (
	"cmp"
	"errors"
	"fmt"
	"reflect"
	"regexp"
	"strings"
)

// fieldTags has the tags of a struct's field.
type fieldTags struct {
	name     string // on the wire
	option   string // the part of the msgpack tag after the comma
	was      string // the name before the field was renamed; "": it never was
	isHidden bool
}

func tagsOf(f reflect.StructField) fieldTags {
	name, option, _ := strings.Cut(f.Tag.Get("msgpack"), ",")
	return fieldTags{
		name:     cmp.Or(name, snakeCase(f.Name)),
		option:   option,
		was:      snakeCase(f.Tag.Get("was")),
		isHidden: f.Tag.Get("json") == "-",
	}
}

var knownTags = regexp.MustCompile(`(^| )(msgpack|json|limit|was):"[^"]*"`)

// validate returns an error for a tag that would have no effect. The game's author may rely on the tag, for example to keep a hand of cards
// secret.
func (t fieldTags) validate(f reflect.StructField) error {
	if rest := strings.TrimSpace(knownTags.ReplaceAllString(string(f.Tag), "")); rest != "" {
		return fmt.Errorf(`the tag %s would be ignored: the supported tags are msgpack:"…", limit:"…", was:"…" and json:"-"`, rest)
	}

	switch json, hasJSON := f.Tag.Lookup("json"); {
	case t.name == "-":
		return errors.New(`msgpack:"-" would lose the field in a crash: hide it from clients with json:"-"`)
	case hasJSON && !t.isHidden && json != t.name:
		return fmt.Errorf(`json:%q would be ignored: clients see the key %s; choose another one with msgpack:"name"`, json, t.name)
	case strings.Contains(t.was, ","):
		return fmt.Errorf("was:%q lists several names: give only the field's original name, from before any rename", t.was)
	}

	switch t.option {
	case "", "optional", "required":
		return nil
	case "omitempty":
		if isEmptyFunc(f.Type) != nil {
			return nil
		}
	}
	return fmt.Errorf("the option %q would be ignored: there are optional, required, and omitempty (not for maps and structs)", t.option)
}
