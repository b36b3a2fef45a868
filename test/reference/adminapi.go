package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/goccy/go-yaml"
)

// apiDescription is what the page needs of an OpenAPI 3.1 file.
type apiDescription struct {
	Info       struct{ Description string }
	Paths      map[string]map[string]operation
	Components struct {
		Responses map[string]body
		Schemas   map[string]*schema
	}
}

type operation struct {
	Summary, Description string
	Parameters           []struct {
		Name, In, Description string
		Required              bool
		Schema                *schema
	}
	RequestBody *body `yaml:"requestBody"`
	Responses   map[string]body
}

type body struct {
	Description string
	Content     map[string]struct{ Schema *schema }
}

type schema struct {
	Ref                 string `yaml:"$ref"`
	Type                any
	Format, Description string
	Items               *schema
	Values              *schema `yaml:"additionalProperties"`
	Properties          map[string]*schema
}

func sortKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func (s *schema) describeType() string {
	switch {
	case s == nil:
		return ""
	case s.Ref != "":
		return formatLink(path.Base(s.Ref))
	case s.Items != nil:
		return "list of " + s.Items.describeType()
	case s.Values != nil:
		return "map of " + s.Values.describeType()
	case len(s.Properties) > 0:
		return quoteCode("{" + strings.Join(sortKeys(s.Properties), ", ") + "}")
	case s.Type == nil:
		return "any"
	}
	return cmp.Or(s.Format, fmt.Sprint(s.Type))
}

func (b body) describeType() string {
	var types []string
	for _, mediaType := range sortKeys(b.Content) {
		types = append(types, cmp.Or(b.Content[mediaType].Schema.describeType(), mediaType))
	}
	return strings.Join(types, ", ")
}

func writeAdminAPI(p *page, file string) error {
	text, err := os.ReadFile(file)
	if err != nil {
		return err
	}
	var api apiDescription
	if err := yaml.Unmarshal(text, &api); err != nil {
		return err
	}

	p.addBlock("# The admin API")
	p.addBlock(api.Info.Description)
	p.addBlock("Send a token as `Authorization: Bearer TOKEN`. [openapi.yaml](openapi.yaml) has this page for programs.")
	failure := api.Components.Responses["Failure"]
	p.addBlock("A request that fails gets a " + failure.describeType() + ".\n" + failure.Description)

	p.addBlock("## Operations")
	for _, route := range sortKeys(api.Paths) {
		for _, method := range sortKeys(api.Paths[route]) {
			p.addBlock("### " + strings.ToUpper(method) + " " + route)
			writeOperation(p, api.Paths[route][method])
		}
	}

	p.addBlock("## Types")
	for _, name := range sortKeys(api.Components.Schemas) {
		s := api.Components.Schemas[name]
		p.addBlock("### " + name)
		p.addBlock(s.Description)
		p.beginTable("key", "type", "meaning")
		for _, key := range sortKeys(s.Properties) {
			p.addRow(quoteCode(key), s.Properties[key].describeType(), s.Properties[key].Description)
		}
	}
	return nil
}

func writeOperation(p *page, o operation) {
	p.addBlock(o.Summary)
	p.addBlock(o.Description)
	p.beginTable("", "type", "meaning")
	for _, parameter := range o.Parameters {
		name := quoteCode(parameter.Name) + " in the " + parameter.In
		if !parameter.Required {
			name += ", optional"
		}
		p.addRow(name, parameter.Schema.describeType(), parameter.Description)
	}

	if o.RequestBody != nil {
		p.addRow("body", o.RequestBody.describeType(), o.RequestBody.Description)
	}
	for _, status := range sortKeys(o.Responses) {
		if status != "default" {
			p.addRow("answer "+status, o.Responses[status].describeType(), o.Responses[status].Description)
		}
	}
}
