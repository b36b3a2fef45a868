package subprocess

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
)

func TestLogTail_RetainsLastLinesAndCountsErrors(t *testing.T) {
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
				t.Fatalf("Write = %d, %v, want %d, nil", n, err, len(piece))
			}
		}
	}

	if got := log.lastLines(2); strings.Count(got, "\n") != 1 || !strings.Contains(got, "msg=4998 ") || !strings.Contains(got, "msg=4999 ") {
		t.Errorf("lastLines(2) = %q, want messages 4998 and 4999", got)
	}
	if log.errorLineCount() != 5 {
		t.Errorf("errorLineCount = %d, want 5", log.errorLineCount())
	}
	if len(log.buf) > 2*tailBytes || strings.Count(all.String(), "\n") != 5000 {
		t.Errorf("%d bytes buffered, %d lines copied, want at most %d and 5000", len(log.buf), strings.Count(all.String(), "\n"), 2*tailBytes)
	}
}
