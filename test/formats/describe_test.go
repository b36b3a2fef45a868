//go:build integration

package formats

import (
	"cmp"
	"fmt"
	"go/ast"
	"go/types"
	"maps"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// These expressions select what is shared. They are applied to both trees, so after a rename they need the old name and the new one.
var (
	unsharedDirs = regexp.MustCompile(`^(client|cmd|game/gametest|internal/(cli|demo|show|loadtest))`)
	gameDirs     = regexp.MustCompile(`^(game(/crowd|/monitor)?|games/.*|show|internal/part/(branch|typed))$`) // they use codec
	gamePackages = regexp.MustCompile(`^(game|crowd|monitor|typed|part|payload|codec|branch)$`)
	jsonDirs     = regexp.MustCompile(`/(ops|auth|poison|archive|routes)$`)
	msgpackFuncs = regexp.MustCompile(`^envelope\.(Marshal|Unmarshal|AppendItem|Items|Open)$`)
	jsonFuncs    = regexp.MustCompile(`^json\.(Marshal|MarshalIndent|Unmarshal|Encode|Decode)$`)
	clientEvents = regexp.MustCompile(`^(game\.(On|Read|OnJoin|OnSpectate|OnQueue)|trivia\.onHost)$`)
	clientPushes = regexp.MustCompile(`^game\.(Broadcast|Send|Push|View|OnView|Sync|SyncEvery)$`)

	// sharedConstants matches "package/file.go Name type". The values of a type that occurs in a format are shared too.
	sharedConstants = regexp.MustCompile(strings.Join([]string{
		`^(state/names|timing/timing|placement/placement|envelope/keys|protocol/codes|codec/merge)\.go `,
		` (envelope\.(Kind|Flags)|part\.Class|replica\.action|mesh\.Lane|shard\.Role|outcome\.Phase|store\.Kind|(protocol|wire)\.Kind)$`,
		` (Partitions|raftTickInterval|heartbeatTicks|electionTicks) `,
		` (metaFormat|markerLength|schemaVersion|stateFormat|loginShift|sessionIDSize|recordBytes|ErasedText) `,
		`^archive/backup\.go format `,
		` (member(Away|Missed|GotTargetedPush)|frame(Hello|Welcome|Refuse|Ping|Pong|Link)|(prize|refused)Slot) `,
		` \w*(Event|Table|Timer|Prefix|Topic|Role|Tag|Group|Separator) untyped string$`,
		`^(actor/timers|poison/files|deliver/messages|part/(game|room)|ops/revocations|admin/(source|lookahead))\.go .* untyped string$`,
		`^(files/\w+|trivia/(access|show|erase))\.go .* untyped (string|rune)$`,
	}, "|"))

	// unsharedConstants count the values of an enumeration, or only look like shared ones.
	unsharedConstants = regexp.MustCompile(`(Count|\.actions|\.dnsPrefix|\.noSuchTable)$|^(routes|wordmode|handlers)\.`)

	// comparedErrors are recognized by their texts when they come from another node.
	comparedErrors = regexp.MustCompile(`^(game\.errCodeTaken|admin\.Err(NotFound|Invalid|Conflict|Unavailable))$`)

	// storedName tells the names of events, timers and tables from those that only appear in error messages.
	storedName = regexp.MustCompile(`^"[a-z0-9_.-]+"$`)

	wordStart = regexp.MustCompile(`([^A-Z_])([A-Z])|([A-Z])([A-Z](?:[a-rt-z]|s.))`)
)

// encoding decides which fields of a struct are encoded, and under which keys.
type encoding string

const (
	asMsgpack encoding = "msgpack" // envelope.Marshal
	asJSON    encoding = "json"
	asCodec   encoding = "message" // a message between a game's parts
	asPush    encoding = "push"    // a game's message to a client, without the hidden fields
	asRequest encoding = "request" // a game's message from a client, whose keys are required by default
	asState   encoding = "state"   // a game's stored state, where the tag "was" gives the key
)

// describer finds the formats of a tree by following the types that its code encodes. So nobody has to remember to list a new one.
type describer struct {
	formats      schema
	enumerations map[string]bool // the named types that occur in formats
}

// describe returns the shared formats of a tree. The other constants are returned too, because a shared one may have moved there.
func describe(t *testing.T, dir string) (formats, otherConstants schema) {
	t.Helper()
	d := describer{formats: schema{}, enumerations: map[string]bool{}}
	packages := loadServer(t, dir)
	for _, p := range packages {
		if commandDirs.MatchString(p.dir) {
			d.addOutputs(p)
		}
		if unsharedDirs.MatchString(p.dir) {
			continue
		}

		for _, file := range p.files {
			for node := range ast.Preorder(file) {
				switch node := node.(type) {
				case *ast.FuncDecl:
					d.addMessage(p, node)
				case *ast.TypeSpec:
					d.addTaggedStruct(p, p.Defs[node.Name].Type())
				case *ast.ValueSpec:
					d.addComparedError(p, node)
				case *ast.CallExpr:
					d.addCall(p, node)
				}
			}
		}
	}

	otherConstants = schema{}
	for _, p := range packages {
		d.addConstants(p, otherConstants)
	}
	return d.formats, otherConstants
}

func nameOf(t types.Type) string {
	return strings.TrimLeft(types.TypeString(types.Unalias(t), (*types.Package).Name), "*")
}

func (d *describer) addConstants(p *sourcePackage, others schema) {
	for fileName, file := range p.files {
		for _, name := range p.Scope().Names() {
			c, ok := p.Scope().Lookup(name).(*types.Const)
			if !ok || c.Pos() < file.FileStart || c.Pos() > file.FileEnd {
				continue
			}

			kind := nameOf(c.Type())
			if unsharedDirs.MatchString(p.dir) && !d.enumerations[kind] {
				continue
			}

			isShared := d.enumerations[kind] || sharedConstants.MatchString(fmt.Sprintf("%s/%s %s %s", p.Name(), fileName, name, kind))
			target := others
			if isShared && !unsharedConstants.MatchString(p.Name()+"."+name) {
				target = d.formats
			}
			target.add(formatID{role: "const", goName: p.Name() + "." + name}, "= "+c.Val().ExactString())
		}
	}
}

// addComparedError adds the text of an error, which is the last argument of the call that creates it.
func (d *describer) addComparedError(p *sourcePackage, spec *ast.ValueSpec) {
	if name := p.Name() + "." + spec.Names[0].Name; comparedErrors.MatchString(name) {
		args := spec.Values[0].(*ast.CallExpr).Args
		d.formats.add(formatID{role: "error", goName: name}, "= "+p.Types[args[len(args)-1]].Value.ExactString())
	}
}

// addMessage adds the receiver of a method that implements envelope.Message.
func (d *describer) addMessage(p *sourcePackage, f *ast.FuncDecl) {
	if f.Name.Name != "Kind" || f.Recv == nil {
		return
	}
	if statement, ok := f.Body.List[0].(*ast.ReturnStmt); ok {
		if kind := p.Types[statement.Results[0]]; nameOf(kind.Type) == "envelope.Kind" {
			d.addType(fmt.Sprint("kind ", kind.Value), p.TypeOf(f.Recv.List[0].Type), asMsgpack)
		}
	}
}

// addTaggedStruct adds shared settings, and structs that may reach their encoder through an interface.
func (d *describer) addTaggedStruct(p *sourcePackage, t types.Type) {
	fields, ok := t.Underlying().(*types.Struct)
	if !ok {
		return
	}

	for i := range fields.NumFields() {
		switch tag := reflect.StructTag(fields.Tag(i)); {
		case tag.Get("shared") != "":
			d.formats.add(formatID{role: "setting " + tag.Get("key")}, fmt.Sprintf("default %q", tag.Get("default")))
		case tag.Get("msgpack") != "" && !gameDirs.MatchString(p.dir):
			d.addEncoded(t, asMsgpack)
		case tag.Get("json") != "" && jsonDirs.MatchString(p.dir):
			d.addEncoded(t, asJSON)
		}
	}
}

// call is what matters about a function call.
type call struct {
	callee   string                // such as "game.On"
	name     string                // the quoted name of the event, query, timer or table, if it is a constant
	payloads map[string]types.Type // the type arguments by their parameters' names, and under "" an argument of type any
}

func calleeOf(e ast.Expr) *ast.Ident {
	switch e := e.(type) {
	case *ast.Ident:
		return e
	case *ast.SelectorExpr:
		return e.Sel
	case *ast.IndexExpr:
		return calleeOf(e.X)
	case *ast.IndexListExpr:
		return calleeOf(e.X)
	}
	return nil
}

func parseCall(p *sourcePackage, e *ast.CallExpr) (c call) {
	ident := calleeOf(e.Fun)
	f, ok := p.Uses[ident].(*types.Func)
	if !ok || f.Pkg() == nil {
		return c
	}

	c = call{callee: f.Pkg().Name() + "." + f.Name(), payloads: map[string]types.Type{}}
	for i := range p.Instances[ident].TypeArgs.Len() {
		c.payloads[f.Signature().TypeParams().At(i).Obj().Name()] = p.Instances[ident].TypeArgs.At(i)
	}
	for i := range min(len(e.Args), f.Signature().Params().Len()) {
		param, arg := f.Signature().Params().At(i), p.Types[e.Args[i]]
		switch {
		case param.Name() == "event" || param.Name() == "name":
			if arg.Value != nil && storedName.MatchString(arg.Value.ExactString()) {
				c.name = arg.Value.ExactString()
			}
		case types.Identical(param.Type(), types.Universe.Lookup("any").Type()):
			c.payloads[""] = arg.Type
		}
	}
	return c
}

func (d *describer) addCall(p *sourcePackage, e *ast.CallExpr) {
	c := parseCall(p, e)
	owner, _, _ := strings.Cut(c.callee, ".")
	isGameAPI := gamePackages.MatchString(owner) || clientEvents.MatchString(c.callee)
	switch {
	case c.callee == "game.convertEach": // it has type arguments, but encodes nothing
	case c.callee == "ops.newQuery":
		id := formatID{role: "query " + c.name}
		d.formats.add(id, d.factsOf("request", c.payloads["Request"], asMsgpack, nil)...)
		d.formats.add(id, d.factsOf("reply", c.payloads["Response"], asJSON, nil)...)
	case msgpackFuncs.MatchString(c.callee):
		for t := range maps.Values(c.payloads) {
			d.addEncoded(t, asMsgpack)
		}
	case jsonFuncs.MatchString(c.callee) && jsonDirs.MatchString(p.dir):
		d.addEncoded(c.payloads[""], asJSON)
	case gameDirs.MatchString(p.dir) && isGameAPI:
		d.addGameCall(p.Name(), c)
	}
}

// addGameCall adds what a game passes to the API. It relies on the names that package game gives its type parameters.
func (d *describer) addGameCall(game string, c call) {
	id := formatID{role: game + " " + cmp.Or(c.name, c.callee)}
	if c.name != "" {
		d.formats.add(id)
	}

	sent := asCodec
	if clientEvents.MatchString(c.callee) || clientPushes.MatchString(c.callee) {
		sent = asPush
	}

	for param, t := range c.payloads {
		switch {
		case param == "C" || param == "E": // the context, and the type of the event's name
		case param == "S" || param == "Old":
			d.addType(game+" state", t, asState)
		case param == "V":
			d.formats.add(id, d.factsOf("row", t, asState, nil)...)
		case param == "In" && clientEvents.MatchString(c.callee):
			d.formats.add(id, d.factsOf("request", t, asRequest, nil)...)
		case c.name == "":
			d.addType(game+" "+string(sent), t, sent)
		case param == "Out":
			d.formats.add(id, d.factsOf("reply", t, sent, nil)...)
		default:
			d.formats.add(id, d.factsOf(string(sent), t, sent, nil)...)
		}
	}
}

// addEncoded adds a type that has no other role than its encoding. Messages are left to addMessage.
func (d *describer) addEncoded(t types.Type, e encoding) {
	kind, _, _ := types.LookupFieldOrMethod(t, true, nil, "Kind")
	if _, isMessage := kind.(*types.Func); !isMessage {
		d.addType(string(e), t, e)
	}
}

func (d *describer) addType(role string, t types.Type, e encoding) {
	if facts := d.factsOf("", t, e, nil); strings.Contains(strings.Join(facts, ""), ".") { // it has a key
		d.formats.add(formatID{role: role, goName: nameOf(t)}, facts...)
	}
}

// factsOf returns the path and type of each value inside t. outer has the types that contain t, to end a recursion.
func (d *describer) factsOf(path string, t types.Type, e encoding, outer []string) (facts []string) {
	if pointer, ok := t.Underlying().(*types.Pointer); ok {
		return d.factsOf(path, pointer.Elem(), e, outer)
	}

	name := nameOf(t)
	switch {
	case strings.HasPrefix(name, "time."), strings.HasPrefix(name, "netip."):
		return []string{path + " " + name}
	case name == "untyped nil":
		return nil
	case slices.Contains(outer, name):
		return []string{path + " recursive"}
	}

	outer = append(outer, name)
	switch shape := t.Underlying().(type) {
	case *types.Basic:
		d.enumerations[name] = name != shape.Name()
		return []string{path + " " + types.Typ[shape.Kind()].Name()}
	case *types.Slice:
		return d.factsOf(path+"[]", shape.Elem(), e, outer)
	case *types.Array:
		return d.factsOf(fmt.Sprintf("%s[%d]", path, shape.Len()), shape.Elem(), e, outer)
	case *types.Map:
		return append(d.factsOf(path+"{key}", shape.Key(), e, outer), d.factsOf(path+"{}", shape.Elem(), e, outer)...)
	case *types.Struct:
		return d.factsOfFields(path, shape, e, outer)
	}
	return nil
}

func (d *describer) factsOfFields(path string, s *types.Struct, e encoding, outer []string) (facts []string) {
	if e == asRequest {
		facts = append(facts, path+" struct")
	}

	isArray := s.NumFields() > 0 && strings.Contains(s.Tag(0), "as_array")
	if isArray { // the library rejects an array of another length
		facts = append(facts, fmt.Sprintf("%s array of %d", path, s.NumFields()-1))
	}

	for i := range s.NumFields() {
		field := s.Field(i)
		key, isOptional := e.keyOf(field, reflect.StructTag(s.Tag(i)))
		switch {
		case key == "-":
		case key == "":
			facts = append(facts, d.factsOf(path, field.Type(), e, outer)...)
		case isArray:
			facts = append(facts, d.factsOf(fmt.Sprint(path, ".", i), field.Type(), e, outer)...)
		default:
			facts = append(facts, d.factsOf(path+"."+key, field.Type(), e, outer)...)
			if e == asRequest && !isOptional {
				facts = append(facts, path+"."+key+required)
			}
		}
	}
	return facts
}

// keyOf returns "-" for a field that is not encoded, and "" for an embedded struct whose fields are inlined.
func (e encoding) keyOf(field *types.Var, tag reflect.StructTag) (key string, isOptional bool) {
	key, option, _ := strings.Cut(tag.Get("msgpack"), ",")
	if e == asJSON {
		key, option, _ = strings.Cut(tag.Get("json"), ",")
	}
	_, isPointer := field.Type().(*types.Pointer)
	_, isStruct := field.Type().Underlying().(*types.Struct)
	isGame := e != asJSON && e != asMsgpack

	switch {
	case field.Embedded() && key == "" && (isStruct || isPointer && !isGame):
	case field.Name() == "_", !isGame && !field.Exported(), (e == asRequest || e == asPush) && tag.Get("json") == "-":
		key = "-"
	case e == asState:
		key = cmp.Or(snakeCase(tag.Get("was")), key, snakeCase(field.Name()))
	case isGame:
		key = cmp.Or(key, snakeCase(field.Name()))
	default:
		key = cmp.Or(key, field.Name())
	}
	return key, option != "required" && (isPointer || option != "")
}

func snakeCase(name string) string {
	return strings.ToLower(wordStart.ReplaceAllString(name, "${1}${3}_${2}${4}"))
}
