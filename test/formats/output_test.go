//go:build integration

package formats

import (
	"go/ast"
	"go/constant"
	"regexp"
)

var (
	commandDirs = regexp.MustCompile(`^(internal/cli(/.*)?|show|internal/loadtest/(command|report))$`)
	printFuncs  = regexp.MustCompile(`^(cmdkit\.(PrintJSON|PrintJSONOrText|QueryCommand|CheckCommand)|json\.Encode)$`)
)

// addOutputs adds the JSON that a package of commands prints. Each function that prints is one format.
func (d *describer) addOutputs(p *sourcePackage) {
	for _, file := range p.files {
		for _, declaration := range file.Decls {
			if f, ok := declaration.(*ast.FuncDecl); ok {
				d.addOutput(p, f)
			}
		}
	}
}

func (d *describer) addOutput(p *sourcePackage, f *ast.FuncDecl) {
	var typeFacts, keyFacts []string
	isPrinting := f.Name.Name == "MarshalJSON"
	for node := range ast.Preorder(f) {
		switch node := node.(type) {
		case *ast.CallExpr:
			if c := parseCall(p, node); printFuncs.MatchString(c.callee) {
				isPrinting = true
				for _, t := range c.payloads {
					typeFacts = append(typeFacts, d.factsOf("", t, asJSON, nil)...)
				}
			}
		case *ast.KeyValueExpr:
			keyFacts = append(keyFacts, d.factsOfEntry(p, node.Key, node.Value)...)
		case *ast.AssignStmt:
			if entry, ok := node.Lhs[0].(*ast.IndexExpr); ok {
				keyFacts = append(keyFacts, d.factsOfEntry(p, entry.Index, node.Rhs[0])...)
			}
		}
	}

	if facts := append(typeFacts, keyFacts...); isPrinting && len(facts) > 0 {
		d.formats.add(formatID{role: "output", goName: p.Name() + "." + f.Name.Name}, facts...)
	}
}

// factsOfEntry describes an entry of a map that is built by hand, if its key is a constant.
func (d *describer) factsOfEntry(p *sourcePackage, key, value ast.Expr) []string {
	name := p.Types[key].Value
	if name == nil || name.Kind() != constant.String {
		return nil
	}
	return d.factsOf("."+constant.StringVal(name), p.TypeOf(value), asJSON, nil)
}
