package admin

import (
	"cmp"
	"embed"
	"net/http"
	"path"
	"strings"
	"time"
)

// The console is plain files: a page, a script, a style, and uPlot (see uPlot.LICENSE) for the charts.
//
//go:embed console
var consoleFiles embed.FS

var started = time.Now()

// serveConsole serves the files of the console.
func serveConsole(w http.ResponseWriter, r *http.Request) {
	name := cmp.Or(strings.TrimPrefix(path.Clean(r.URL.Path), "/"), "console/index.html")
	b, err := consoleFiles.ReadFile(name)
	if err != nil {
		writeFailure(w, http.StatusNotFound, "no such file: "+r.URL.Path, "the console is at /")
		return
	}
	w.Header().Set("Cache-Control", "no-cache")
	http.ServeContent(w, r, name, started, strings.NewReader(string(b)))
}

// Charts returns the chart library of the console, for other pages with charts: its script, its style and its licence.
func Charts() (script, style, licence string) {
	read := func(name string) string {
		b, _ := consoleFiles.ReadFile("console/" + name) // the file is part of the binary
		return string(b)
	}
	return read("uPlot.iife.min.js"), read("uPlot.min.css"), read("uPlot.LICENSE")
}
