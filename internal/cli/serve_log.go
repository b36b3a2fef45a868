package cli

import (
	"bytes"
	"io"
	"log"
	"log/slog"
	"slices"
	"strconv"
	"strings"

	"gamed/internal/base/logging"
	"gamed/internal/cli/cmdkit"
	"gamed/internal/part/codec"
)

// devNodeFlag is how gamed dev marks its nodes. They keep a quiet log with readable stacks, and accept pages on loopback. It is not a
// setting, so no configuration file or environment can carry it into production.
const devNodeFlag = "dev-log"

var builtinLogger = slog.Default()

// setDefaultLogger makes slog.Info write to the node's log, unless the program has chosen a logger. Package log keeps writing directly: the
// node's log is buffered, and would lose the message of log.Fatal.
func setDefaultLogger(logger *slog.Logger) {
	if slog.Default() != builtinLogger {
		return
	}

	output := log.Writer()
	flags := log.Flags()
	slog.SetDefault(logger)
	log.SetOutput(output)
	log.SetFlags(flags)
}

// logNonFiniteNumbers is throttled, because a NaN in a view comes again with every tick.
func logNonFiniteNumbers(logger *slog.Logger) {
	throttle := &logging.Throttle{To: logger}
	codec.OnNonFinite(func(typeName, field string) {
		throttle.Warn(typeName, "a game sends NaN or infinity, which clients with JSON receive as null", "type", typeName, "field", field)
	})
}

// stackExpander prints the "stack" attribute of a text log line as separate lines, so that it is readable. Each Write must be one line.
type stackExpander struct{ to io.Writer }

func (s stackExpander) Write(line []byte) (int, error) {
	before, after, _ := bytes.Cut(line, []byte(" stack="))
	quoted, err := strconv.QuotedPrefix(string(after))
	if err != nil {
		return s.to.Write(line)
	}

	stack, _ := strconv.Unquote(quoted) // QuotedPrefix has checked it
	frames := strings.Split(strings.TrimSpace(stack), "\n")
	if i := slices.IndexFunc(frames, func(frame string) bool { return strings.HasPrefix(frame, "panic(") }); i >= 0 {
		frames = frames[min(i+2, len(frames)):] // skip the frames that only recovered the panic
	}

	text := slices.Concat(before, after[len(quoted):])
	for _, frame := range frames {
		text = append(text, "    "+cmdkit.Printable(strings.ReplaceAll(frame, "\t", "    "))+"\n"...)
	}
	_, err = s.to.Write(text)
	return len(line), err
}
