package cli

import (
	"errors"
	"fmt"
	"go/token"
	"path"
	"reflect"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/spf13/cobra"

	"gamed/internal/codec"
	"gamed/internal/part"
	"gamed/protocol"
)

func newTypes(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "types [TOPIC…]",
		Short: "Write the calls, answers, pushes and state of the games for TypeScript or C#",
		Long: `Writes the types of this server's games to standard output. The compiler then finds a misspelt event or key in your client.
Each game has one type for its topics with an id, and one for the topic without an id. Name a TOPIC whose room is of another kind,
such as duel:ranks. Pushes have types if the game lists them in Game.Pushes.`,
		Example: `  gamed types --ts > games.d.ts        # const game = connect(…) as TypedClient
  gamed types --csharp > Games.cs      # var room = new Games.ChatTopic(client, "chat:lobby")`,
	}

	isTypeScript := cmd.Flags().Bool("ts", false, "write TypeScript")
	isCSharp := cmd.Flags().Bool("csharp", false, "write C#")
	library := cmd.Flags().String("import", "gamed", "`MODULE` from which TypeScript imports the client library")
	cmd.RunE = Action(func(_ *cobra.Command, args []string) error {
		if *isTypeScript == *isCSharp {
			return Usage(errors.New("say --ts or --csharp"))
		}
		s, err := newSchema(e.Games, args)
		switch {
		case err != nil:
			return Usage(err)
		case *isTypeScript:
			s.writeTypeScript(*library)
		default:
			s.writeCSharp()
		}
		_, err = fmt.Fprint(e.Stdout, s.text.String())
		return err
	})
	return cmd
}

// schema is the source file in the making.
type schema struct {
	topics  []topicType // those with one id first, because the first match counts
	structs []reflect.Type
	names   map[reflect.Type]string
	isTaken map[string]bool
	text    strings.Builder
}

// topicType is a kind of topic.
type topicType struct {
	part.API
	name, topic string
	hasAnyID    bool // topic is only the beginning
	pushes      map[string]reflect.Type
}

func newSchema(games []part.Game, topics []string) (*schema, error) {
	s := &schema{names: map[reflect.Type]string{}, isTaken: map[string]bool{}}
	for _, topic := range topics {
		name, id, ok := protocol.SplitTopic(topic)
		i := slices.IndexFunc(games, func(g part.Game) bool { return g.Name == name })
		if !ok || i < 0 || !s.addTopic(&games[i], id, id, false) {
			return nil, fmt.Errorf("this server has no topic %q", topic)
		}
	}

	for i := range games {
		s.addTopic(&games[i], "", "root", false)
		s.addTopic(&games[i], "1", "", true)
	}
	return s, nil
}

func (s *schema) addTopic(g *part.Game, id, suffix string, hasAnyID bool) (exists bool) {
	if g.HasTopic != nil && !g.HasTopic(id) {
		return false
	}

	t := topicType{
		API:      part.APIOf(g, id),
		name:     s.unique(g.Name + "-" + suffix + "-topic"),
		topic:    g.Name + ":" + id,
		hasAnyID: hasAnyID,
		pushes:   map[string]reflect.Type{},
	}

	if hasAnyID {
		t.topic = g.Name + ":"
	}
	for _, p := range g.Pushes {
		event, payload := p.Declared()
		t.pushes[event] = payload
	}

	s.topics = append(s.topics, t)
	return true
}

func (s *schema) printf(format string, args ...any) { fmt.Fprintf(&s.text, format+"\n", args...) }

func (s *schema) unique(words string) string {
	name := pascal(words)
	for n := 2; s.isTaken[name]; n++ {
		name = fmt.Sprint(pascal(words), n)
	}
	s.isTaken[name] = true
	return name
}

// nameOf returns the name of a struct, which is then due to be written. hint names one that has no name in Go.
func (s *schema) nameOf(t reflect.Type, hint string) string {
	if s.names[t] == "" {
		if token.IsIdentifier(t.Name()) {
			hint = path.Base(t.PkgPath()) + "-" + t.Name()
		}
		s.names[t] = s.unique(hint)
		s.structs = append(s.structs, t)
	}
	return s.names[t]
}

// eachStruct also visits the structs that visit finds.
func (s *schema) eachStruct(visit func(name string, fields []codec.Field)) {
	for i := 0; i < len(s.structs); i++ { //nolint:intrange // the list grows
		visit(s.names[s.structs[i]], codec.Fields(s.structs[i]))
	}
}

// pascal makes an identifier: closes_in_ms becomes ClosesInMs.
func pascal(words string) (name string) {
	for word := range strings.FieldsFuncSeq(words, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }) {
		letters := []rune(word)
		name += string(unicode.ToUpper(letters[0])) + string(letters[1:])
	}
	if !token.IsIdentifier(name) {
		return "N" + name
	}
	return name
}

// shapeOf returns what a Go type looks like on the wire: Bool, Int, Float64, String, Slice, Map, Pointer or Struct. Any other kind stands
// for any value.
func shapeOf(t reflect.Type) reflect.Kind {
	zero := reflect.Zero(t)
	switch kind := t.Kind(); {
	case t == reflect.TypeFor[time.Time](), zero.CanInt(), zero.CanUint():
		return reflect.Int
	case zero.CanFloat():
		return reflect.Float64
	case kind == reflect.Slice && t.Elem().Kind() == reflect.Uint8: // a Payload, or bytes, which JSON and msgpack show differently
		return reflect.Interface
	case kind == reflect.Array:
		return reflect.Slice
	}
	return t.Kind()
}

func isEmptyMap(t reflect.Type) bool { return t == nil || t == reflect.TypeFor[struct{}]() }
