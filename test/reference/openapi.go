package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"net/http"
	"os"
	"path/filepath"
	"reflect"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-yaml"

	"gamed/internal/admin"
)

const apiIntroduction = `Any node answers for the whole cluster. The role admin includes all others, and operator includes viewer.
A node without admin tokens requires no token, and on loopback a viewer needs none. New versions may add fields.
A player is a name, a user id of the login service, name=NAME or user=ID. Links are followed.
The port also serves the console at /, and Go's profiles at /debug/pprof/.
`

const failureStatuses = `400: invalid request. 401, 403: missing token or insufficient role. 404: not found.
409: conflict with the current state. 421: the Host header is not accepted. 503: retry, or use another node.
`

// openAPI derives the description of the admin API from its operations, and from the Go source of their types.
type openAPI struct {
	paths   map[string]map[string]operation // by path and method
	schemas map[string]*schema
	failure body

	comments map[string]string   // by "Type" and "Type.Field"
	enums    map[string][]string // the constants of each string type
}

type operation struct {
	ID          string          `yaml:"operationId"`
	Summary     string          `yaml:"summary"`
	Description string          `yaml:"description"`
	Parameters  []parameter     `yaml:"parameters,omitempty"`
	RequestBody *body           `yaml:"requestBody,omitempty"`
	Responses   map[string]body `yaml:"responses"`
}

type parameter struct {
	Name        string  `yaml:"name"`
	In          string  `yaml:"in"`
	Description string  `yaml:"description"`
	Required    bool    `yaml:"required,omitempty"`
	Schema      *schema `yaml:"schema"`
}

type body struct {
	Ref         string             `yaml:"$ref,omitempty"`
	Description string             `yaml:"description,omitempty"`
	Required    bool               `yaml:"required,omitempty"`
	Content     map[string]content `yaml:"content,omitempty"`
}

type content struct {
	Schema *schema `yaml:"schema,omitempty"`
}

type schema struct {
	Ref         string             `yaml:"$ref,omitempty"`
	Type        string             `yaml:"type,omitempty"`
	Format      string             `yaml:"format,omitempty"`
	Encoding    string             `yaml:"contentEncoding,omitempty"`
	Description string             `yaml:"description,omitempty"`
	Enum        []string           `yaml:"enum,omitempty,flow"`
	Default     uint64             `yaml:"default,omitempty"`
	Maximum     uint64             `yaml:"maximum,omitempty"`
	Required    []string           `yaml:"required,omitempty,flow"`
	Items       *schema            `yaml:"items,omitempty"`
	Values      *schema            `yaml:"additionalProperties,omitempty"`
	Properties  map[string]*schema `yaml:"properties,omitempty"`
}

// newOpenAPI describes all operations. root is the repository's directory.
func newOpenAPI(root string) (*openAPI, error) {
	api := &openAPI{paths: map[string]map[string]operation{}, schemas: map[string]*schema{}, comments: map[string]string{},
		enums: map[string][]string{}}
	files, err := filepath.Glob(filepath.Join(root, "internal/admin/*.go"))
	if err != nil {
		return nil, err
	}
	for _, name := range append(files, filepath.Join(root, "internal/base/limit/limit.go")) {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments)
		if err != nil {
			return nil, err
		}
		ast.Inspect(file, api.readDeclaration)
	}

	api.failure = body{Description: failureStatuses, Content: api.describeJSON(reflect.TypeFor[admin.Failure]())}
	for _, spec := range admin.Specs() {
		if api.paths[spec.Path()] == nil {
			api.paths[spec.Path()] = map[string]operation{}
		}
		api.paths[spec.Path()][strings.ToLower(spec.Method())] = api.describeOperation(spec)
	}
	return api, nil
}

// readDeclaration collects what reflection cannot see: comments and constants.
func (api *openAPI) readDeclaration(node ast.Node) (descend bool) {
	declaration, ok := node.(*ast.GenDecl)
	if !ok {
		_, isFile := node.(*ast.File)
		return isFile
	}

	for _, spec := range declaration.Specs {
		switch spec := spec.(type) {
		case *ast.ValueSpec:
			for _, value := range spec.Values {
				if literal, ok := value.(*ast.BasicLit); ok && spec.Type != nil {
					name := fmt.Sprint(spec.Type)
					api.enums[name] = append(api.enums[name], strings.Trim(literal.Value, `"`))
				}
			}
		case *ast.TypeSpec:
			api.comments[spec.Name.Name] = joinLines(declaration.Doc.Text())
			if structure, ok := spec.Type.(*ast.StructType); ok {
				api.readFields(spec.Name.Name, structure)
			}
		}
	}
	return false
}

func (api *openAPI) readFields(typeName string, structure *ast.StructType) {
	for _, field := range structure.Fields.List {
		for _, name := range field.Names {
			api.comments[typeName+"."+name.Name] = joinLines(field.Doc.Text() + field.Comment.Text())
		}
	}
}

func joinLines(text string) string { return strings.Join(strings.Fields(text), " ") }

func (api *openAPI) describeOperation(spec *admin.Spec) operation {
	o := operation{ID: spec.ID, Summary: spec.Summary + ".", Description: joinLines(spec.Description + " " + spec.DescribeAccess()),
		Responses: map[string]body{"default": {Ref: "#/components/responses/Failure"}}}
	for _, p := range spec.Params() {
		s := &schema{Type: "string"}
		if p.IsNumber {
			s = &schema{Type: "integer", Maximum: p.Max}
			s.Default, _ = strconv.ParseUint(p.Default, 10, 64) // 0 without a default
		}
		o.Parameters = append(o.Parameters, parameter{Name: p.Name, In: p.In, Description: p.Doc, Required: p.IsRequired, Schema: s})
	}
	if field, ok := spec.Body(); ok {
		o.RequestBody = &body{Required: true, Content: api.describeJSON(field.Type)}
	}

	success := body{Description: http.StatusText(spec.Status), Content: map[string]content{spec.MediaType: {}}}
	if spec.MediaType == "" {
		success.Content = api.describeJSON(spec.Response)
	} else if spec.Response != reflect.TypeFor[admin.None]() {
		success.Description = "Each data line is one " + api.describeType(spec.Response).describeType() + "."
	}
	o.Responses[strconv.Itoa(spec.Status)] = success
	if spec.RejectStatus != 0 {
		o.Responses[strconv.Itoa(spec.RejectStatus)] = body{Description: http.StatusText(spec.RejectStatus), Content: success.Content}
	}
	return o
}

func (api *openAPI) describeJSON(t reflect.Type) map[string]content {
	return map[string]content{"application/json": {Schema: api.describeType(t)}}
}

// describeType returns the schema of a type's JSON. A struct becomes a reference to api.schemas.
func (api *openAPI) describeType(t reflect.Type) *schema {
	switch t {
	case reflect.TypeFor[json.RawMessage]():
		return &schema{Description: "the game decides its shape"}
	case reflect.TypeFor[time.Time]():
		return &schema{Type: "string", Format: "date-time"}
	case reflect.TypeFor[[]byte]():
		return &schema{Type: "string", Encoding: "base64"}
	}

	switch t.Kind() {
	case reflect.Pointer:
		return api.describeType(t.Elem())
	case reflect.String:
		return &schema{Type: "string", Enum: api.enums[t.Name()]}
	case reflect.Bool:
		return &schema{Type: "boolean"}
	case reflect.Int, reflect.Int32, reflect.Int64, reflect.Uint32, reflect.Uint64:
		return &schema{Type: "integer"}
	case reflect.Float64:
		return &schema{Type: "number"}
	case reflect.Slice:
		return &schema{Type: "array", Items: api.describeType(t.Elem())}
	case reflect.Map:
		return &schema{Type: "object", Values: api.describeType(t.Elem())}
	case reflect.Struct:
		api.addStruct(t)
		return &schema{Ref: "#/components/schemas/" + t.Name()}
	}
	panic("no JSON schema for " + t.String())
}

func (api *openAPI) addStruct(t reflect.Type) {
	if api.schemas[t.Name()] != nil {
		return
	}

	s := &schema{Type: "object", Description: api.comments[t.Name()], Properties: map[string]*schema{}}
	api.schemas[t.Name()] = s
	for field := range t.Fields() {
		key, _, _ := strings.Cut(field.Tag.Get("json"), ",")
		if key == "" {
			panic(t.Name() + "." + field.Name + " needs a json tag")
		}

		property := api.describeType(field.Type)
		property.Description = cmp.Or(api.comments[t.Name()+"."+field.Name], property.Description)
		s.Properties[key] = property
		if field.Tag.Get("required") != "" {
			s.Required = append(s.Required, key)
		}
	}
}

func (api *openAPI) writeYAML(file string) error {
	type object = map[string]any
	text, err := yaml.MarshalWithOptions(yaml.MapSlice{
		{Key: "openapi", Value: "3.1.0"},
		{Key: "info", Value: object{"title": "The admin API of gamed", "version": "1", "description": apiIntroduction}},
		{Key: "servers", Value: []object{{"url": "http://127.0.0.1:7303"}}},
		{Key: "security", Value: []object{{"token": []string{}}, {}}},
		{Key: "paths", Value: api.paths},
		{Key: "components", Value: object{"securitySchemes": object{"token": object{"type": "http", "scheme": "bearer"}},
			"responses": object{"Failure": api.failure}, "schemas": api.schemas}},
	}, yaml.UseLiteralStyleIfMultiline(true))
	if err != nil {
		return err
	}
	return os.WriteFile(file, append([]byte("# "+generatedNotice+"\n"), text...), 0o600)
}
