package report

import (
	"embed"
	"fmt"
	"html/template"
	"io"
	"os"

	"gamed/internal/admin"
)

//go:embed report.html report.css report.js
var files embed.FS

var page = template.Must(template.ParseFS(files, "report.html"))

// WritePage writes the report as one HTML file with charts. The file needs nothing else: no server and no network.
func (r *Report) WritePage(w io.Writer) error {
	read := func(name string) string {
		b, err := files.ReadFile(name)
		if err != nil {
			panic(err) // the file is part of the binary
		}
		return string(b)
	}
	uplot, uplotStyle, licence := admin.Charts()
	err := page.Execute(w, map[string]any{
		"Report": r, "Verdict": r.Verdict(),
		"Licence": template.HTML("<!-- uPlot:\n" + licence + "-->"), // a template drops comments of its own
		"Style":   template.CSS(uplotStyle + read("report.css")),
		"Charts":  template.JS(uplot), "Script": template.JS(read("report.js")),
	})
	if err != nil {
		return fmt.Errorf("write page: %w", err)
	}
	return nil
}

// WritePageFile writes the page to a file.
func (r *Report) WritePageFile(name string) error {
	f, err := os.Create(name)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := r.WritePage(f); err != nil {
		return err
	}
	return f.Close()
}
