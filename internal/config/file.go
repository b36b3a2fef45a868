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

const formatHint = `: want lines such as "listen: 127.0.0.1:7300"`

// applyYAMLFile sets all settings of a YAML file.
func (l *Loaded) applyYAMLFile(path string) error {
	b, err := textfile.Read(path, maxFile)
	if err != nil {
		return settingErrorf("config", "read configuration: %s", Redact(err.Error(), path))
	}

	file, err := parser.ParseBytes(b, 0)
	if err != nil {
		return settingErrorf("config", "%s: %s", path, yamlErrorSummary(err))
	}
	if len(file.Docs) > 1 {
		return settingErrorf("config", "%s: has several documents: want one", path)
	}

	for _, doc := range file.Docs {
		if err := l.applyYAMLMapping(path, doc.Body); err != nil {
			return err
		}
	}
	return nil
}

// applyYAMLMapping sets the settings of the file's top level. Errors name the file and the line.
func (l *Loaded) applyYAMLMapping(path string, body ast.Node) error {
	var pairs []*ast.MappingValueNode
	switch n := body.(type) {
	case nil, *ast.NullNode, *ast.CommentGroupNode: // the file is empty
	case *ast.MappingNode:
		pairs = n.Values
	default:
		return &Error{Key: "config", Reason: path + formatHint}
	}

	for _, p := range pairs {
		key := p.Key.GetToken().Value
		line := p.Key.GetToken().Position.Line
		where := fmt.Sprintf("%s:%d", path, line)
		f, ok := Lookup(key)
		if !ok && strings.ContainsFunc(key, isInvalidKeyChar) { // a line that is not a key may be a secret value, so do not show it
			return &Error{Key: "config", Reason: where + formatHint}
		}
		if !ok {
			return settingErrorf("config", "%s: unknown key %q%s", where, key, didYouMean(key, settingKeys()))
		}
		if l.origin[f.Key] != "" { // the file is read first, so only the file itself can have set this key
			return settingErrorf("config", "%s: key %q appears twice (%s)", where, key, l.origin[f.Key])
		}

		values, err := scalarTexts(p.Value, f.List)
		if err == nil && values == nil {
			continue
		}
		if err != nil {
			return settingErrorf("config", "%s: %s: %v", where, key, err)
		}
		if err := l.setWithOrigin(f, values, where); err != nil {
			return err
		}
	}
	return nil
}

// scalarTexts returns the texts of a value; nil for null.
func scalarTexts(n ast.Node, allowList bool) ([]string, error) {
	switch n := n.(type) {
	case *ast.NullNode:
		return nil, nil
	case *ast.SequenceNode:
		if !allowList {
			return nil, errors.New("want one value, not a list")
		}
		out := []string{""}
		for _, v := range n.Values {
			s, err := scalarText(v)
			if err != nil {
				return nil, err
			}
			out = append(out, s)
		}
		return out, nil
	default:
		s, err := scalarText(n)
		return []string{s}, err
	}
}

func scalarText(n ast.Node) (string, error) {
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

func settingKeys() []string {
	out := make([]string, 0, len(Fields()))
	for _, f := range Fields() {
		out = append(out, f.Key)
	}
	return out
}

// yamlErrorSummary returns the parser's message without the excerpt of the file, which may contain secrets.
func yamlErrorSummary(err error) string {
	if e, ok := errors.AsType[yaml.Error](err); ok {
		return fmt.Sprintf("%d:%d: %s", e.GetToken().Position.Line, e.GetToken().Position.Column, e.GetMessage())
	}
	s, _, _ := strings.Cut(err.Error(), "\n")
	return s
}

func isInvalidKeyChar(r rune) bool {
	return !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("-_. ", r)
}
