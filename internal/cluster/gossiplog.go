package cluster

import (
	"bytes"
	"context"
	"log/slog"
	"strings"
	"unicode"

	"gamed/internal/base/logging"
)

// logWriter passes memberlist's log lines to slog, with suitable levels. It throttles each kind of line to one per ten seconds, and reports
// how many were suppressed. A misconfigured neighbour or an outsider makes memberlist complain about every packet.
type logWriter struct {
	log      logging.Throttle
	refusals *gossipRefusalCounters
}

var memberlistLevels = []struct {
	prefix []byte
	level  slog.Level
}{
	{[]byte("[DEBUG] "), slog.LevelDebug},
	{[]byte("[INFO] "), slog.LevelDebug}, // interesting only when gossip itself is being debugged
	{[]byte("[WARN] "), slog.LevelInfo},
	{[]byte("[ERR] "), slog.LevelWarn},
	{[]byte("[ERROR] "), slog.LevelWarn},
}

func (w *logWriter) Write(line []byte) (int, error) {
	text := bytes.TrimSpace(line)
	level := slog.LevelInfo
	for _, l := range memberlistLevels {
		if rest, ok := bytes.CutPrefix(text, l.prefix); ok {
			text = rest
			level = l.level
		}
	}

	text = bytes.TrimPrefix(text, []byte("memberlist: "))
	w.refusals.countRefusalInLogLine(text)
	message := string(text)
	if !w.log.To.Enabled(context.Background(), level) {
		return len(line), nil
	}

	w.log.Log(level, logLineKind(message), "gossip", "text", message)
	return len(line), nil
}

// logLineKind returns the text that lines of the same kind have in common. It removes numbers, quoted names, addresses, and everything
// after the first colon.
func logLineKind(text string) string {
	text, _, _ = strings.Cut(text, " from=")
	text, _, _ = strings.Cut(text, ": ")
	var b strings.Builder
	quoted := false
	for _, r := range text {
		switch {
		case r == '"':
			quoted = !quoted
		case !quoted && !unicode.IsDigit(r) && r < 0x80:
			b.WriteRune(r)
		}
	}
	return b.String()
}
