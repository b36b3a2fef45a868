package report

import (
	"bytes"
	_ "embed" // for the page
	"fmt"
	"html/template"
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

// WritePageFile writes the report as a self-contained HTML file with charts.
func (r *Report) WritePageFile(name string) error {
	var b bytes.Buffer
	uplot, uplotStyle, licence := admin.Charts()
	err := page.Execute(&b, map[string]any{
		"Report": r, "Verdict": r.Verdict(),
		"Licence": template.HTML("<!-- uPlot:\n" + licence + "-->"), // html/template would strip a comment in the template
		"Style":   template.CSS(uplotStyle + style),
		"Charts":  template.JS(uplot), "Script": template.JS(script),
	})
	if err != nil {
		return fmt.Errorf("write page: %w", err)
	}
	return os.WriteFile(name, b.Bytes(), 0o666)
}

// IsPageFile reports whether [Report.WritePageFile] has written a file.
func IsPageFile(name string) bool {
	if info, err := os.Stat(name); err != nil || !info.Mode().IsRegular() { // reading a pipe would block
		return false
	}
	text, err := os.ReadFile(name)
	return err == nil && bytes.Contains(text, []byte("<title>Load test "))
}
