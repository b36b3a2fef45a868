package cmdkit

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"syscall"
	"text/tabwriter"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/base/logging"
	"gamed/internal/base/wait"
)

// Output is the flag -o of a command.
type Output struct {
	Format  string
	formats []string
}

// AddOutput adds the flag -o. extraFormats are the formats besides text and json.
func AddOutput(cmd *cobra.Command, extraFormats ...string) *Output {
	o := &Output{formats: append([]string{"text", "json"}, extraFormats...)}
	cmd.Flags().StringVarP(&o.Format, "output", "o", "text", "output format: `"+strings.Join(o.formats, "|")+"`")
	_ = cmd.RegisterFlagCompletionFunc("output", cobra.FixedCompletions(o.formats, cobra.ShellCompDirectiveNoFileComp))
	AddPreRunCheck(cmd, func() error {
		if !slices.Contains(o.formats, o.Format) {
			return UsageError(fmt.Errorf("--output %q: want %s", o.Format, strings.Join(o.formats, " or ")))
		}
		return nil
	})
	return o
}

// PrintJSONOrText writes v as JSON, or calls writeText to write it as text.
func (o *Output) PrintJSONOrText(w io.Writer, v any, writeText func(io.Writer)) error {
	if o.Format == "json" {
		return PrintJSON(w, v)
	}
	var page bytes.Buffer // one write, so that a terminal does not flicker
	writeText(&page)
	_, err := page.WriteTo(PlainWriter{Writer: w})
	return err
}

// PrintJSON writes v as one line.
func PrintJSON(w io.Writer, v any) error {
	var b bytes.Buffer
	enc := json.NewEncoder(&b)
	enc.SetEscapeHTML(false)
	err := enc.Encode(v)
	if err == nil {
		_, err = w.Write(EscapeJSON(b.Bytes()))
	}
	if err != nil {
		return fmt.Errorf("write answer: %w", err)
	}
	return nil
}

// Operators see untrusted text in their terminals. Players choose topics and events; whoever has the gossip key chooses addresses and
// versions. Control characters in them could move the cursor, change the window's title, and on some terminals even type commands. So they
// are removed.

// IsTerminalControl reports whether a terminal may act on a character instead of showing it. That includes characters that change the
// direction of writing, because they make one text look like another.
func IsTerminalControl(r rune) bool {
	return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) || r == '\u2028' || r == '\u2029'
}

// Printable replaces control characters by spaces, so that a text is harmless for a terminal and stays in its line.
func Printable(s string) string {
	return strings.Map(func(r rune) rune {
		if IsTerminalControl(r) {
			return ' '
		}
		return r
	}, s)
}

// FormatRow formats one row for PrintColumns. Control characters in its texts are replaced, so that no text can start a new cell or row.
func FormatRow(format string, args ...any) string {
	for i, a := range args {
		if s, ok := a.(string); ok {
			args[i] = Printable(s)
		}
	}
	return fmt.Sprintf(format, args...)
}

// PlainWriter replaces all control characters except newlines and tabs by spaces. Commands print their text through it.
type PlainWriter struct{ io.Writer }

func (w PlainWriter) Write(b []byte) (int, error) {
	clean := bytes.Map(func(r rune) rune {
		if r != '\n' && r != '\t' && IsTerminalControl(r) {
			return ' '
		}
		return r
	}, b)
	if _, err := w.Writer.Write(clean); err != nil {
		return 0, err
	}
	return len(b), nil
}

// EscapeJSON escapes the control characters that JSON allows in strings. For a program the JSON stays the same, and for a terminal it is
// harmless.
func EscapeJSON(b []byte) []byte {
	if !bytes.ContainsFunc(b, func(r rune) bool { return r != '\n' && IsTerminalControl(r) }) {
		return b
	}

	var out []byte
	for _, r := range string(b) {
		if r != '\n' && IsTerminalControl(r) {
			out = fmt.Appendf(out, "\\u%04x", r)
			continue
		}
		out = utf8.AppendRune(out, r)
	}
	return out
}

// PrintColumns writes a heading and rows in aligned columns. Cells are separated by tabs. Make rows with FormatRow.
func PrintColumns(w io.Writer, heading string, rows []string) {
	tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', 0)
	fmt.Fprintln(tw, heading)
	for _, r := range rows {
		fmt.Fprintln(tw, r)
	}
	_ = tw.Flush()
}

// runOrWatch calls render once, or with --watch repeatedly until the first signal. A terminal is cleared before each call.
func runOrWatch(ctx context.Context, e *Process, o *Output, interval time.Duration, render func(out io.Writer) error) error {
	if interval == 0 {
		return render(e.Stdout)
	}
	if interval < 100*time.Millisecond {
		return UsageError(fmt.Errorf("--watch %v: want at least 100ms", interval))
	}

	for {
		var page strings.Builder
		if o.Format == "text" && logging.IsTerminal(e.Stdout) {
			page.WriteString(ClearScreen)
		}
		if err := render(&page); errors.Is(err, ErrInterrupted) {
			return nil
		} else if err != nil {
			return err
		}
		if _, err := io.WriteString(e.Stdout, page.String()); err != nil {
			return fmt.Errorf("write answer: %w", err)
		}
		if !wait.Sleep(ctx, interval) {
			return nil
		}
	}
}

// QueryFunc queries a node. arg is the argument of the command, if it has one.
type QueryFunc[T any] func(ctx context.Context, a *admin.Client, arg string) (T, error)

// WithoutArgument returns the query of a command that has no argument.
func WithoutArgument[T any](op admin.Operation[admin.None, T]) QueryFunc[T] {
	return func(ctx context.Context, a *admin.Client, _ string) (T, error) { return op.Call(ctx, a, admin.None{}) }
}

// QueryCommand makes cmd a command that queries a node and shows the response, with the flags --admin, --output and --watch.
func QueryCommand[T any](e *Process, cmd *cobra.Command, query QueryFunc[T], writeText func(io.Writer, T)) *cobra.Command {
	return CheckCommand(e, cmd, query, writeText, func(T) bool { return false })
}

// CheckCommand is like QueryCommand, but the exit code is 1 if the last response was bad.
func CheckCommand[T any](e *Process, cmd *cobra.Command, query QueryFunc[T], writeText func(io.Writer, T),
	isBad func(T) bool) *cobra.Command {
	a := AddAdminClient(cmd, e)
	o := AddOutput(cmd)
	every := cmd.Flags().DurationP("watch", "w", 0, "refresh every `TIME` (without a value: 2s) until interrupted")
	cmd.Flags().Lookup("watch").NoOptDefVal = "2s"

	cmd.RunE = e.Interruptible(func(ctx context.Context, args []string) error {
		wasBad := false
		err := runOrWatch(ctx, e, o, *every, func(out io.Writer) error {
			v, err := query(ctx, a, strings.Join(args, ""))
			if err != nil {
				return err
			}
			wasBad = isBad(v)
			return o.PrintJSONOrText(out, v, func(out io.Writer) { writeText(out, v) })
		})
		if err == nil && wasBad {
			return ProblemError(nil)
		}
		return err
	})
	return cmd
}

// ClearScreen is the escape sequence that clears a terminal.
const ClearScreen = "\x1b[H\x1b[2J"

// IsClosedTerminal reports whether w is a terminal that has been closed. A program that was started in it should then exit too.
func IsClosedTerminal(w any) bool {
	if !logging.IsTerminal(w) {
		return false
	}
	_, err := w.(*os.File).Write(nil)
	return errors.Is(err, syscall.EIO)
}

// FormatNodes formats names of nodes. If there are none, it says so, because an empty cell would look like a mistake.
func FormatNodes(nodes ...string) string {
	return cmp.Or(strings.Join(nodes, " "), "(nobody)")
}
