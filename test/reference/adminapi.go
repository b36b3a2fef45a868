package main

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"
)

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
	case s.Type == "":
		return "any"
	}
	return cmp.Or(s.Format, s.Type)
}

func (b body) describeType() string {
	var types []string
	for _, mediaType := range sortKeys(b.Content) {
		types = append(types, cmp.Or(b.Content[mediaType].Schema.describeType(), mediaType))
	}
	return strings.Join(types, ", ")
}

func (api *openAPI) writePage(p *page) error {
	p.addBlock("# The admin API")
	p.addBlock(apiIntroduction)
	p.addBlock("Send a token as `Authorization: Bearer TOKEN`. [openapi.yaml](openapi.yaml) has this page for programs.")
	p.addBlock("A request that fails gets a " + api.failure.describeType() + ".\n" + api.failure.Description)

	p.addBlock("## Operations")
	for _, route := range sortKeys(api.paths) {
		for _, method := range sortKeys(api.paths[route]) {
			p.addBlock("### " + strings.ToUpper(method) + " " + route)
			writeOperation(p, api.paths[route][method])
		}
	}

	p.addBlock("## Types")
	for _, name := range sortKeys(api.schemas) {
		s := api.schemas[name]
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
