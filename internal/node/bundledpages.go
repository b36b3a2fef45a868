package node

import (
	"crypto/sha256"
	"encoding/base64"
	"io/fs"
	"net/http"
	"regexp"
	"strings"
	"sync"

	"gamed/internal/node/bundle"
	"gamed/sdk/js"
)

// bundledScript is how a built-in page asks for its code to be served inside its HTML. A separate file would not do: during an upgrade it
// could come from a node of another release.
var bundledScript = regexp.MustCompile(`<script type="module" src="([^"]+)" data-gamed-bundle></script>`)

// The inline script removes its own element first. Otherwise tools that search the document's text would also find the code.
const (
	inlineScriptTag  = `<script type="module" id="gamed-bundle">`
	removeOwnElement = `document.getElementById("gamed-bundle").remove();`
)

// bundledFile is served in place of a page's source file.
type bundledFile struct {
	http.Handler
	directive func() string // returns what the Content Security Policy needs to allow the inline script
}

// bundlePages returns the pages that have a bundledScript, and their scripts, by URL path. It links each at its first request.
func bundlePages(files fs.FS) map[string]bundledFile {
	readModule := func(name string) ([]byte, error) {
		if name == "../gamed.js" {
			return js.Client, nil
		}
		return fs.ReadFile(files, name)
	}

	bundled := map[string]bundledFile{}
	pages, _ := fs.Glob(files, "*.html") // the pattern is well-formed
	for _, page := range pages {
		html, _ := fs.ReadFile(files, page) // the file server reports a page that cannot be read
		match := bundledScript.FindStringSubmatch(string(html))
		if match == nil {
			continue
		}

		element, entry := match[0], match[1]
		link := sync.OnceValues(func() (string, error) { return bundle.Link(entry, readModule) })
		directive := sync.OnceValue(func() string {
			code, _ := link() // the handler reports the error
			sum := sha256.Sum256([]byte(removeOwnElement + code))
			return "; script-src 'self' 'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
		})

		bundled[urlPathOf(page)] = bundledFile{directive: directive, Handler: newStaticHandler(page, func() ([]byte, error) {
			code, err := link()
			return []byte(strings.Replace(string(html), element, inlineScriptTag+removeOwnElement+code+"</script>", 1)), err
		})}

		// The HTML of 0.3.0 loads the script by its address. It must not go on to import modules from an old node.
		bundled[urlPathOf(entry)] = bundledFile{directive: directive, Handler: newStaticHandler(entry, func() ([]byte, error) {
			code, err := link()
			return []byte(code), err
		})}
	}
	return bundled
}
