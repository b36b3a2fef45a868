package admin

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"os"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/goccy/go-yaml"
)

type schema struct {
	Ref        string `yaml:"$ref"`
	Type       string
	Items      *schema
	Values     *schema `yaml:"additionalProperties"`
	Properties map[string]*schema
}

type operation struct {
	ID         string `yaml:"operationId"`
	Parameters []struct{ Name, In string }
	Responses  map[string]struct {
		Content map[string]struct{ Schema *schema }
	}
}

type openAPI struct {
	Paths      map[string]map[string]operation
	Components struct{ Schemas map[string]*schema }
}

func readOpenAPI(t *testing.T) (doc openAPI) {
	t.Helper()
	text, err := os.ReadFile("../../docs/reference/openapi.yaml")
	if err := errors.Join(err, yaml.Unmarshal(text, &doc)); err != nil {
		t.Fatal(err)
	}
	return doc
}

func TestOpenAPI_CoversAllRoutes(t *testing.T) {
	source, err := os.ReadFile("api.go") // a ServeMux does not list its patterns
	if err != nil {
		t.Fatal(err)
	}

	var routes, described []string
	isPage := regexp.MustCompile(`^GET /(debug/pprof/|console/|\{\$\})|^/api/$`)
	for _, m := range regexp.MustCompile(`mux\.Handle(?:Func)?\(\s*"([^"]+)"`).FindAllStringSubmatch(string(source), -1) {
		if !isPage.MatchString(m[1]) {
			routes = append(routes, m[1])
		}
	}

	for path, methods := range readOpenAPI(t).Paths {
		for method := range methods {
			described = append(described, strings.ToUpper(method)+" "+path)
		}
	}

	slices.Sort(routes)
	slices.Sort(described)
	if !slices.Equal(routes, described) {
		t.Errorf("the routes are\n%q\ndocs/reference/openapi.yaml has\n%q", routes, described)
	}
}

// Each operation has a method of Client, which sends the described request and returns the described type.
func TestClient_FollowsOpenAPI(t *testing.T) {
	doc := readOpenAPI(t)
	requests := make(chan *http.Request, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { requests <- r }))
	defer server.Close()

	client := reflect.ValueOf(&Client{URL: server.URL, Token: "secret", HTTP: server.Client()})
	for path, methods := range doc.Paths {
		for verb, op := range methods {
			if path == "/livez" || path == "/metrics" { // they are for probes and Prometheus
				continue
			}

			method := client.MethodByName(op.ID)
			if !method.IsValid() {
				t.Fatalf("%s %s: Client has no method %q", verb, path, op.ID)
			}

			method.Call(arguments(t.Context(), method.Type()))
			r := <-requests
			query := []string{}
			for _, p := range op.Parameters {
				if p.In == "query" {
					query = append(query, p.Name)
				}
			}

			slices.Sort(query)
			got := []any{strings.ToLower(r.Method), r.URL.Path, slices.Sorted(maps.Keys(r.URL.Query())), r.Header.Get("Authorization")}
			want := []any{verb, strings.ReplaceAll(path, "{id}", "a?b"), query, "Bearer secret"}
			if fmt.Sprint(got) != fmt.Sprint(want) {
				t.Errorf("%s sends %v, want %v", op.ID, got, want)
			}

			body := op.Responses["200"].Content["application/json"].Schema
			if method.Type().NumOut() == 2 && method.Type().Out(0) != reflect.TypeFor[io.ReadCloser]() {
				doc.compare(t, op.ID, body, method.Type().Out(0))
			} else if verb == "post" {
				doc.compare(t, op.ID, cmp.Or(body, op.Responses["202"].Content["application/json"].Schema), reflect.TypeFor[Done]())
			}
		}
	}

	doc.compare(t, "TraceLine", doc.Components.Schemas["TraceLine"], reflect.TypeFor[TraceLine]())
	doc.compare(t, "Message", doc.Components.Schemas["Message"], reflect.TypeFor[Message]())
	doc.compare(t, "Failure", doc.Components.Schemas["Failure"], reflect.TypeFor[Failure]())
}

func arguments(ctx context.Context, method reflect.Type) []reflect.Value {
	list := []reflect.Value{reflect.ValueOf(ctx)}
	for i := 1; i < method.NumIn(); i++ {
		v := reflect.New(method.In(i)).Elem()
		if v.Kind() == reflect.String {
			v.SetString("a?b") // it must be escaped
		}
		list = append(list, v)
	}
	return list
}

// compare checks that a schema describes the JSON of a Go type.
func (doc *openAPI) compare(t *testing.T, at string, s *schema, typ reflect.Type) {
	t.Helper()
	if typ == reflect.TypeFor[json.RawMessage]() { // the game decides its shape
		return
	}
	if s != nil && s.Ref != "" {
		s = doc.Components.Schemas[strings.TrimPrefix(s.Ref, "#/components/schemas/")]
	}
	if s == nil {
		t.Errorf("%s is not described", at)
		return
	}
	if typ.Kind() == reflect.Pointer {
		typ = typ.Elem()
	}

	want := map[reflect.Kind]string{reflect.String: "string", reflect.Bool: "boolean", reflect.Float64: "number"}[typ.Kind()]
	switch {
	case typ == reflect.TypeFor[time.Time](), typ == reflect.TypeFor[[]byte]():
		want = "string"
	case typ.Kind() == reflect.Slice:
		want = "array"
		doc.compare(t, at+"[]", s.Items, typ.Elem())
	case typ.Kind() == reflect.Map:
		want = "object"
		doc.compare(t, at+"{}", s.Values, typ.Elem())
	case typ.Kind() == reflect.Struct:
		want = "object"
		for field := range typ.Fields() {
			name, _, _ := strings.Cut(field.Tag.Get("json"), ",")
			doc.compare(t, at+"."+name, s.Properties[name], field.Type)
		}
		if len(s.Properties) != typ.NumField() {
			t.Errorf("%s has %d fields, %d are described", at, typ.NumField(), len(s.Properties))
		}
	}

	want = cmp.Or(want, "integer")
	if s.Type != want {
		t.Errorf("%s is described as %q, want %q", at, s.Type, want)
	}
}
