//go:build integration

package report

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"gamed/internal/testkit/tier"
)

// TestPage_RendersInBrowser opens the page in a browser.
func TestPage_RendersInBrowser(t *testing.T) {
	tier.RequireProgram(t, "chromium", "chromium")
	file := filepath.Join(t.TempDir(), "report.html")
	if err := example().WritePageFile(file); err != nil {
		t.Fatal(err)
	}

	out, err := exec.CommandContext(t.Context(), "chromium", "--headless", "--no-sandbox", "--disable-gpu",
		"--disable-background-networking", "--disable-component-update", "--disable-extensions", "--no-first-run",
		"--virtual-time-budget=2000", "--dump-dom", "file://"+file).Output()
	if err != nil {
		t.Fatal(err)
	}

	_, dom, _ := strings.Cut(string(out), "<body>")
	dom, _, _ = strings.Cut(dom, "<script") // the scripts are at the end
	if n := strings.Count(dom, "<canvas"); n != 6 {
		t.Errorf("%d charts, want 6", n)
	}

	for _, want := range []string{"FAILED", "<dd>20,030</dd>", "<td>kill b</td><td>0:10</td><td>40</td>",
		"&lt;b&gt;ann", "<td>busy</td><td>30</td>"} {
		if !strings.Contains(dom, want) {
			t.Errorf("%q is missing in %s", want, dom)
		}
	}
}
