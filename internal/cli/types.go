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

	"gamed/game/crowd"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/part"
	"gamed/internal/part/codec"
	"gamed/protocol"
)

func newTypes(e *Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "types [TOPIC…]",
		Short: "Generate TypeScript or C# types for the games' calls, replies, pushes and state",
		Long: `Writes the types of this server's games to standard output. The compiler then finds a misspelt event or key in your client.
Each game gets one type for its topics with an id, such as chat:lobby, and one for its topic without an id, such as bank:.
If a topic has other events than the rest of its game, such as duel:ranks, pass it as TOPIC to give it its own type.
Pushes have types if the game lists them in Game.Pushes.`,
		Example: `  gamed types --ts > games.d.ts        # const game = connect(…) as TypedClient
  gamed types --csharp > Games.cs      # var room = new Games.ChatTopic(client, "chat:lobby")`,
	}

	isTypeScript := cmd.Flags().Bool("ts", false, "write TypeScript")
	isCSharp := cmd.Flags().Bool("csharp", false, "write C#")
	library := cmd.Flags().String("import", "gamed", "`MODULE` from which TypeScript imports the client library")
	cmd.RunE = cmdkit.Action(func(_ *cobra.Command, args []string) error {
		if *isTypeScript == *isCSharp {
			return cmdkit.UsageError(errors.New("a language is required: use --ts or --csharp"))
		}
		gen, err := newTypeGenerator(e.Games, args)
		switch {
		case err != nil:
			return cmdkit.UsageError(err)
		case *isTypeScript:
			gen.writeTypeScript(*library)
		default:
			gen.writeCSharp()
		}
		_, err = fmt.Fprint(e.Stdout, gen.text.String())
		return err
	})
	return cmd
}

// typeGenerator builds a TypeScript or C# source file with the types of the games.
type typeGenerator struct {
	topics  []topicType // exact topics come before prefixes, because the first match wins
	structs []reflect.Type
	names   map[reflect.Type]string
	isTaken map[string]bool
	text    strings.Builder
}

// topicType is a kind of topic.
type topicType struct {
	part.API
	name, topic string
	hasAnyID    bool // topic is only a prefix
	pushes      map[string]reflect.Type
}

func newTypeGenerator(games []part.Game, topics []string) (*typeGenerator, error) {
	gen := &typeGenerator{names: map[reflect.Type]string{}, isTaken: map[string]bool{}}
	for _, topic := range topics {
		name, id, ok := protocol.SplitTopic(topic)
		i := slices.IndexFunc(games, func(g part.Game) bool { return g.Name == name })
		if !ok || i < 0 || !gen.addTopic(&games[i], id, id, false) {
			return nil, fmt.Errorf("this server has no topic %q", topic)
		}
	}

	for i := range games {
		gen.addTopic(&games[i], "", "root", false)
		gen.addTopic(&games[i], "1", "", true)
	}
	return gen, nil
}

func (gen *typeGenerator) addTopic(g *part.Game, id, nameSuffix string, hasAnyID bool) (isAdded bool) {
	if !g.TopicExists(id) {
		return false
	}

	t := topicType{
		API:      part.APIOf(g, id),
		name:     gen.reserveUniqueName(g.Name + "-" + nameSuffix + "-topic"),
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

	gen.topics = append(gen.topics, t)
	return true
}

func (gen *typeGenerator) emitLine(format string, args ...any) {
	fmt.Fprintf(&gen.text, format+"\n", args...)
}

func (gen *typeGenerator) reserveUniqueName(words string) string {
	name := pascalCase(words)
	for n := 2; gen.isTaken[name]; n++ {
		name = fmt.Sprint(pascalCase(words), n)
	}
	gen.isTaken[name] = true
	return name
}

// registerStruct returns the name of a struct, and queues the struct to be written. fallbackName is for one that has no name in Go.
func (gen *typeGenerator) registerStruct(t reflect.Type, fallbackName string) string {
	if gen.names[t] == "" {
		if token.IsIdentifier(t.Name()) {
			fallbackName = typePrefix(t) + "-" + t.Name()
		}
		gen.names[t] = gen.reserveUniqueName(fallbackName)
		gen.structs = append(gen.structs, t)
	}
	return gen.names[t]
}

// typePrefix returns the name of a type's package. The types of package crowd were in package game until 0.4.0, and keep that prefix, so
// that client code compiles with types that are generated again.
func typePrefix(t reflect.Type) string {
	if t.PkgPath() == reflect.TypeFor[crowd.Scored]().PkgPath() {
		return "game"
	}
	return path.Base(t.PkgPath())
}

// forEachStruct calls visit for each registered struct, including those that visit itself registers.
func (gen *typeGenerator) forEachStruct(visit func(name string, fields []codec.Field)) {
	for i := 0; i < len(gen.structs); i++ { //nolint:intrange // the list grows
		visit(gen.names[gen.structs[i]], codec.Fields(gen.structs[i]))
	}
}

// pascalCase makes an identifier: closes_in_ms becomes ClosesInMs.
func pascalCase(words string) (name string) {
	for word := range strings.FieldsFuncSeq(words, func(r rune) bool { return !unicode.IsLetter(r) && !unicode.IsDigit(r) }) {
		letters := []rune(word)
		name += string(unicode.ToUpper(letters[0])) + string(letters[1:])
	}
	if !token.IsIdentifier(name) {
		return "N" + name
	}
	return name
}

// wireKind returns what a Go type looks like on the wire: Bool, Int, Float64, String, Slice, Map, Pointer or Struct. Any other kind stands
// for any value.
func wireKind(t reflect.Type) reflect.Kind {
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
