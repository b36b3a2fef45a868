package node

import (
	"cmp"
	"io/fs"
	"net/http"

	"gamed/internal/part"
	"gamed/sdk/js"
)

// defaultPagePolicy is a Content Security Policy that lets a page run only its own files. So a nickname that a page fails to escape cannot
// run as a script and read the token. Sockets may go to other nodes, and a show's pictures may be anywhere.
const defaultPagePolicy = "default-src 'self'; connect-src 'self' ws: wss:; img-src 'self' data: blob: https: http:; " +
	"object-src 'none'; base-uri 'none'; form-action 'self'"

// MountPages serves the JavaScript client, and the page of each game that has one. It returns the pages' paths, such as "duel/". The pages
// also need /config.json with the nodes' addresses.
//
// Without authentication there is no token to steal. Then browsers only report what a page's policy would block.
func MountPages(mux *http.ServeMux, games []part.Game, hasAuthentication bool) (paths []string) {
	library := newStaticHandler("gamed.js", func() ([]byte, error) { return js.Client, nil })
	mux.HandleFunc("GET /gamed.js", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Access-Control-Allow-Origin", "*") // browsers ask before a page of another origin imports a module
		library.ServeHTTP(w, r)
	})

	for i := range games {
		if g := &games[i]; g.Page != nil {
			mux.Handle("GET /"+g.Name+"/", http.StripPrefix("/"+g.Name, newPageHandler(g, hasAuthentication)))
			paths = append(paths, g.Name+"/")
		}
	}
	return paths
}

// newPageHandler lets other sites embed only index.html, the players' page. Embedding the others would allow clickjacking of the person who
// hosts a show.
func newPageHandler(g *part.Game, isEnforced bool) http.Handler {
	files, _ := fs.Sub(g.Page, "page") // fails only for a malformed name
	sources := newFileServer(files)
	var bundled map[string]bundledFile
	if g.PagePolicy == "" { // a game's own policy may forbid inline scripts
		bundled = bundlePages(files)
	}

	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		server := sources
		policy := cmp.Or(g.PagePolicy, defaultPagePolicy)
		if file, ok := bundled[r.URL.Path]; ok {
			server = file
			policy += file.directive()
		}

		h := w.Header()
		framing := ""
		if isPlayersPage := r.URL.Path == "/" || r.URL.Path == "/index.html"; !isPlayersPage {
			framing = "frame-ancestors 'none'"
			h.Set("X-Frame-Options", "DENY")
		}

		switch {
		case !isEnforced:
			h.Set("Content-Security-Policy-Report-Only", policy)
		case framing == "":
			h.Set("Content-Security-Policy", policy)
		default:
			h.Set("Content-Security-Policy", framing+"; "+policy)
		}

		server.ServeHTTP(w, r)
	})
}
