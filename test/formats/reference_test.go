//go:build integration

package formats

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/goccy/go-yaml"

	"gamed/internal/testkit"
)

// This file compares the generated pages of docs/reference. CI fails unless they match the source, so they stand for it in both trees.

// reportLosses compares two descriptions. atLeast is the number of formats in 0.5.0: fewer mean that a page was misread.
func reportLosses(t *testing.T, was, is schema, atLeast int) {
	t.Helper()
	if len(was) < atLeast {
		t.Errorf("found %d formats in the predecessor, want at least %d", len(was), atLeast)
	}
	report(t, was.breaksIn(is, compareFacts))
}

func describeMetrics(t *testing.T, dir string) schema {
	s := schema{}
	row := regexp.MustCompile("(?m)^\\| `(gamed_\\w+)` \\| (\\w+)(, diagnostic)? \\| (\\S*) \\|")
	for _, match := range row.FindAllStringSubmatch(joinFiles(t, dir, `docs/reference/metrics\.md`), -1) {
		id := formatID{role: match[1]}
		s.add(id, "the type "+match[2])
		if match[3] == "" {
			s.add(id, "its stability: no alert, dashboard or guide uses it any more")
		}
		for label := range strings.FieldsFuncSeq(match[4], func(r rune) bool { return r == ',' }) {
			s.add(id, "the label "+label)
		}
	}
	return s
}

func TestMetrics_StableOnesOnlyGrow(t *testing.T) {
	predecessor := testkit.PredecessorSource(t, root)
	was := describeMetrics(t, predecessor)

	// The page of 0.5.0 marks no metric as diagnostic, so the rule itself decides.
	users := joinFiles(t, predecessor, `deploy/prometheus/alerts\.yml|deploy/grafana/dashboards/.*\.json|docs/guides/.*\.md`)
	maps.DeleteFunc(was, func(id formatID, _ []string) bool {
		return !regexp.MustCompile(id.role + `(_bucket|_sum|_count)?\b`).MatchString(users)
	})
	reportLosses(t, was, describeMetrics(t, root), 73)
}

func describeCodes(t *testing.T, dir string) schema {
	s := schema{}
	row := regexp.MustCompile("(?m)^\\| `(\\w+)` \\| (\\w+) \\|")
	for _, match := range row.FindAllStringSubmatch(joinFiles(t, dir, `docs/reference/codes\.md`), -1) {
		s.add(formatID{role: "code " + match[1]}, "the class "+match[2])
	}
	return s
}

func TestCodes_OnlyGrow(t *testing.T) {
	reportLosses(t, describeCodes(t, testkit.PredecessorSource(t, root)), describeCodes(t, root), 30)
}

// describeCommands returns each command with its flags. Those of a node have a page of their own.
func describeCommands(t *testing.T, dir string) schema {
	s := schema{}
	command := regexp.MustCompile(`^#+ (gamed\b.*)`)
	flag := regexp.MustCompile(`--?[a-z][a-z0-9-]*`)
	for _, page := range readFiles(t, dir, `docs/reference/(commands|flags)\.md`) {
		id := formatID{role: "gamed serve"}
		for line := range strings.Lines(page) {
			if match := command.FindStringSubmatch(line); match != nil {
				id = formatID{role: match[1]}
				s.add(id)
			} else if strings.HasPrefix(line, "| `-") {
				s.add(id, flag.FindAllString(strings.Split(line, "`")[1], -1)...)
			}
		}
	}
	return s
}

func TestCommands_OnlyGrow(t *testing.T) {
	reportLosses(t, describeCommands(t, testkit.PredecessorSource(t, root)), describeCommands(t, root), 69)
}

// openAPI has the parts of openapi.yaml that a client depends on.
type openAPI struct {
	Paths      map[string]map[string]apiOperation
	Components struct {
		Responses map[string]apiBody
		Schemas   map[string]*apiType
	}
}

type apiOperation struct {
	ID          string `yaml:"operationId"`
	Description string
	Parameters  []struct {
		Name, In string
		Required bool
		Schema   *apiType
	}
	Body      *apiBody `yaml:"requestBody"`
	Responses map[string]apiBody
}

type apiBody struct {
	Ref         string `yaml:"$ref"`
	Description string
	Content     map[string]struct{ Schema *apiType }
}

type apiType struct {
	Ref          string `yaml:"$ref"`
	Type, Format string
	Enum         []string
	Default      int
	Required     []string
	Items        *apiType
	Values       *apiType `yaml:"additionalProperties"`
	Properties   map[string]*apiType
}

var (
	neededRoles  = regexp.MustCompile(`It needs (the role [\w ]+|no token)`)
	streamedType = regexp.MustCompile(`^Each data line is one \[(\w+)\]`)
)

func describeAdminAPI(t *testing.T, dir string) schema {
	var api openAPI
	testkit.Must(t, yaml.Unmarshal([]byte(joinFiles(t, dir, `docs/reference/openapi\.yaml`)), &api))

	s := schema{}
	for route, operations := range api.Paths {
		for method, o := range operations {
			s.add(formatID{role: strings.ToUpper(method) + " " + route}, api.factsOfOperation(o)...)
		}
	}
	return s
}

func (api *openAPI) factsOfOperation(o apiOperation) []string {
	facts := []string{"the id " + o.ID, fmt.Sprintf("the access %q", neededRoles.FindString(o.Description)), "request struct"}
	for _, p := range o.Parameters {
		name := "request." + p.In + ":" + p.Name
		facts = append(facts, api.factsOfType(name, p.Schema, nil)...)
		if p.Required {
			facts = append(facts, name+required)
		}
	}

	if o.Body != nil {
		facts = append(facts, "request.body"+required)
		facts = append(facts, api.factsOfBody("request.body", *o.Body)...)
	}
	for status, body := range o.Responses {
		facts = append(facts, api.factsOfBody("response "+status, body)...)
	}
	return facts
}

func (api *openAPI) factsOfBody(name string, b apiBody) (facts []string) {
	if b.Ref != "" {
		b = api.Components.Responses[path.Base(b.Ref)]
	}
	if match := streamedType.FindStringSubmatch(b.Description); match != nil {
		facts = api.factsOfType(name, &apiType{Ref: match[1]}, nil)
	}

	for mediaType, content := range b.Content {
		facts = append(facts, name+" as "+mediaType)
		facts = append(facts, api.factsOfType(name, content.Schema, nil)...)
	}
	return facts
}

// factsOfType returns the path and type of each value inside t. outer has the types that contain t, to end a recursion.
func (api *openAPI) factsOfType(name string, t *apiType, outer []string) []string {
	switch {
	case t == nil || slices.Contains(outer, t.Ref):
		return nil
	case t.Ref != "":
		return api.factsOfType(name, api.Components.Schemas[path.Base(t.Ref)], append(outer, t.Ref))
	}

	facts := []string{strings.TrimSpace(name + " " + strings.Replace(t.Type, "object", "struct", 1) + " " + t.Format)}
	if t.Default != 0 {
		facts = append(facts, fmt.Sprint(name, " has the default ", t.Default))
	}
	for _, value := range t.Enum {
		facts = append(facts, name+" = "+value)
	}
	for _, key := range t.Required {
		facts = append(facts, name+"."+key+required)
	}
	for key, property := range t.Properties {
		facts = append(facts, api.factsOfType(name+"."+key, property, outer)...)
	}
	return slices.Concat(facts, api.factsOfType(name+"[]", t.Items, outer), api.factsOfType(name+"{}", t.Values, outer))
}

func TestAdminAPI_OnlyGrows(t *testing.T) {
	reportLosses(t, describeAdminAPI(t, testkit.PredecessorSource(t, root)), describeAdminAPI(t, root), 45)
}
