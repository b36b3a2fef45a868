package config

import (
	"errors"
	"fmt"
	"strings"
	"unicode"

	"github.com/goccy/go-yaml"
	"github.com/goccy/go-yaml/ast"
	"github.com/goccy/go-yaml/parser"

	"gamed/internal/config/textfile"
)

// maxFile is the longest configuration file, in bytes.
const maxFile = 1 << 20

const wantLines = `: want lines such as "listen: 127.0.0.1:7300"`

// readFile sets all settings of a YAML file.
func (l *Loaded) readFile(path string) error {
	b, err := textfile.Read(path, maxFile)
	if err != nil {
		return bad("config", "read configuration: %v", err)
	}

	file, err := parser.ParseBytes(b, 0)
	if err != nil {
		return bad("config", "%s: %s", path, firstLine(err))
	}
	if len(file.Docs) > 1 {
		return bad("config", "%s: has several documents: want one", path)
	}

	for _, doc := range file.Docs {
		if err := l.readMap(path, doc.Body); err != nil {
			return err
		}
	}
	return nil
}

// readMap sets the settings of the file's top level. Errors name the file and the line.
func (l *Loaded) readMap(path string, body ast.Node) error {
	var pairs []*ast.MappingValueNode
	switch n := body.(type) {
	case nil, *ast.NullNode, *ast.CommentGroupNode: // the file is empty
	case *ast.MappingNode:
		pairs = n.Values
	default:
		return &Error{Key: "config", Reason: path + wantLines}
	}

	for _, p := range pairs {
		key, line := p.Key.GetToken().Value, p.Key.GetToken().Position.Line
		where := fmt.Sprintf("%s:%d", path, line)
		f, ok := Lookup(key)
		if !ok && strings.ContainsFunc(key, notOfNames) { // a line that is not a key may be a secret value, so do not show it
			return &Error{Key: "config", Reason: where + wantLines}
		}
		if !ok {
			return bad("config", "%s: unknown key %q%s", where, key, didYouMean(key, keys()))
		}
		if l.origin[f.Key] != "" { // the file is the first source
			return bad("config", "%s: key %q stands there twice (%s)", where, key, l.origin[f.Key])
		}

		values, err := scalars(p.Value, f.List)
		if err == nil && values == nil {
			continue
		}
		if err != nil {
			return bad("config", "%s: %s: %v", where, key, err)
		}
		if err := l.set(f, values, where); err != nil {
			return err
		}
	}
	return nil
}

// scalars returns the texts of a value; nil for null.
func scalars(n ast.Node, list bool) ([]string, error) {
	switch n := n.(type) {
	case *ast.NullNode:
		return nil, nil
	case *ast.SequenceNode:
		if !list {
			return nil, errors.New("want one value, not a list")
		}
		out := []string{""}
		for _, v := range n.Values {
			s, err := scalar(v)
			if err != nil {
				return nil, err
			}
			out = append(out, s)
		}
		return out, nil

	default:
		s, err := scalar(n)
		return []string{s}, err
	}
}

func scalar(n ast.Node) (string, error) {
	switch n := n.(type) {
	case *ast.StringNode:
		return n.Value, nil
	case *ast.IntegerNode, *ast.BoolNode, *ast.FloatNode:
		return n.GetToken().Value, nil
	case *ast.LiteralNode:
		return n.Value.Value, nil
	}
	return "", fmt.Errorf("want text, a number, true or false, not %s", strings.ToLower(n.Type().YAMLName()))
}

func keys() []string {
	out := make([]string, 0, len(Fields()))
	for _, f := range Fields() {
		out = append(out, f.Key)
	}
	return out
}

// firstLine returns the parser's message without the excerpt of the file, which may contain secrets.
func firstLine(err error) string {
	if e, ok := errors.AsType[yaml.Error](err); ok {
		return fmt.Sprintf("%d:%d: %s", e.GetToken().Position.Line, e.GetToken().Position.Column, e.GetMessage())
	}
	s, _, _ := strings.Cut(err.Error(), "\n")
	return s
}

func notOfNames(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_. ", r)
}
