package subprocess

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

func TestTailKeepsTheEndAndCountsErrors(t *testing.T) {
	var all bytes.Buffer
	log := &logTail{copyTo: &all}
	for i := range 5000 {
		level := "INFO"
		if i%1000 == 0 {
			level = "ERROR"
		}
		line := fmt.Sprintf("time=x level=%s msg=%d %s\n", level, i, strings.Repeat("x", 500))
		half := len(line) / 2 // logs are written in pieces, not line by line
		for _, piece := range []string{line[:half], line[half:]} {
			if n, err := log.Write([]byte(piece)); n != len(piece) || err != nil {
				t.Fatal(n, err)
			}
		}
	}

	if got := log.lastLines(2); strings.Count(got, "\n") != 1 || !strings.Contains(got, "msg=4998 ") || !strings.Contains(got, "msg=4999 ") {
		t.Errorf("last lines: %q", got)
	}
	if log.errorLineCount() != 5 {
		t.Errorf("%d lines of error, want 5", log.errorLineCount())
	}
	if len(log.buf) > 2*tailBytes || strings.Count(all.String(), "\n") != 5000 {
		t.Errorf("%d bytes kept, %d lines copied", len(log.buf), strings.Count(all.String(), "\n"))
	}
}
