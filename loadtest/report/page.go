package report

import (
	_ "embed" // for the page
	"errors"
	"fmt"
	"html/template"
	"io"
	"os"

	"gamed/internal/admin"
)

var (
	//go:embed report.html
	pageText string
	//go:embed report.css
	style string
	//go:embed report.js
	script string

	page = template.Must(template.New("report").Parse(pageText))
)

// WritePage writes the report as one HTML file with charts. The file needs nothing else: no server and no network.
func (r *Report) WritePage(w io.Writer) error {
	uplot, uplotStyle, licence := admin.Charts()
	err := page.Execute(w, map[string]any{
		"Report": r, "Verdict": r.Verdict(),
		"Licence": template.HTML("<!-- uPlot:\n" + licence + "-->"), // a template drops comments of its own
		"Style":   template.CSS(uplotStyle + style),
		"Charts":  template.JS(uplot), "Script": template.JS(script),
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
	return errors.Join(r.WritePage(f), f.Close())
}
