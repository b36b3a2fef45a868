package cli

import (
	"io/fs"
	"net/http"

	"gamed/clients/js"
	"gamed/internal/entity/part"
)

// mountGamePages serves the JavaScript client, and the page of each game that has one. It returns the pages' paths, such as "duel/". The pages
// also need /config.json with the nodes' addresses.
func mountGamePages(mux *http.ServeMux, games []part.Game) (paths []string) {
	mux.HandleFunc("GET /gamed.js", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "text/javascript")
		_, _ = w.Write(js.Client)
	})
	for _, g := range games {
		if g.Page != nil {
			files, _ := fs.Sub(g.Page, "page") // fails only for a malformed name
			mux.Handle("GET /"+g.Name+"/", http.StripPrefix("/"+g.Name, http.FileServerFS(files)))
			paths = append(paths, g.Name+"/")
		}
	}
	return paths
}
