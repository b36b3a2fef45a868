// Package bundle joins the JavaScript modules of a built-in page into one. During an upgrade a proxy may send each request to another
// release, and a module of one release may import a name that the other does not export.
//
// It handles only what those pages use, and returns an error for other imports and exports:
//
//	import { a, b as c } from "./relative.js";
//	export const a = …   // one name; also function, async function and class
package bundle

import (
	"fmt"
	"path"
	"regexp"
	"strings"
)

var (
	importStatement = regexp.MustCompile(`(?m)^import (\{[^}]*\}) from "(\.[^"]+)";`)
	importAlias     = regexp.MustCompile(`\s+as\s+`)
	exportStatement = regexp.MustCompile(`(?m)^export ((?:const|class|function|async function) ([\w$]+))`)

	// The last two alternatives would change where an HTML parser ends the script.
	unsupported = regexp.MustCompile(`(?m)^(import|export)\b.*|\bimport(\(|\.meta)|(?i:</script)|<!--`)
)

// Link returns one module that runs entry after all that it imports. It is safe inside a script element.
func Link(entry string, read func(name string) ([]byte, error)) (string, error) {
	l := linker{read: read, isDone: map[string]bool{}}
	l.out.WriteString("const bundledModules = {};\n")
	if err := l.add(entry); err != nil {
		return "", err
	}
	return l.out.String(), nil
}

type linker struct {
	read   func(name string) ([]byte, error)
	isDone map[string]bool // false while the module's imports are being added
	out    strings.Builder
}

// add appends a module after its imports. Each module becomes a function, so that its names stay private.
func (l *linker) add(name string) error {
	switch isDone, isKnown := l.isDone[name]; {
	case isDone:
		return nil
	case isKnown:
		return fmt.Errorf("%s is part of an import cycle", name)
	}
	l.isDone[name] = false

	source, err := l.read(name)
	if err != nil {
		return err
	}
	code := strings.ReplaceAll(string(source), "\r\n", "\n") // a browser does the same before it checks a script's hash

	for _, match := range importStatement.FindAllStringSubmatch(code, -1) {
		imported := path.Join(path.Dir(name), match[2])
		if err := l.add(imported); err != nil {
			return err
		}
		names := importAlias.ReplaceAllString(match[1], ": ")
		code = strings.Replace(code, match[0], fmt.Sprintf("const %s = bundledModules[%q];", names, imported), 1)
	}

	var exports []string
	for _, match := range exportStatement.FindAllStringSubmatch(code, -1) {
		exports = append(exports, match[2])
	}
	code = exportStatement.ReplaceAllString(code, "$1")
	if found := unsupported.FindString(code); found != "" {
		return fmt.Errorf("%s: %q cannot be bundled: use named imports, and export constants, functions or classes", name, found)
	}

	fmt.Fprintf(&l.out, "bundledModules[%q] = await (async () => {\n%s\nreturn { %s };\n})();\n", name, code, strings.Join(exports, ", "))
	l.isDone[name] = true
	return nil
}
