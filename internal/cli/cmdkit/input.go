package cmdkit

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"
)

// ReadLines returns a channel with the lines of the input. It is closed at the end of the input. Reading from a terminal cannot be
// interrupted, so after ctx has ended, the goroutine still waits for one more line.
func ReadLines(ctx context.Context, in io.Reader) <-chan string {
	lines := make(chan string)
	go func() {
		defer close(lines)
		sc := bufio.NewScanner(in)
		for sc.Scan() {
			select {
			case lines <- sc.Text():
			case <-ctx.Done():
				return
			}
		}
	}()
	return lines
}

// AskForYes prints a question on standard error, and reports whether the next line of input is "yes".
func AskForYes(ctx context.Context, e *Process, question string) bool {
	fmt.Fprint(e.Stderr, question)
	select {
	case line := <-ReadLines(ctx, e.Stdin): // without input, the answer is no
		return strings.TrimSpace(line) == "yes"
	case <-ctx.Done():
		return false
	}
}
