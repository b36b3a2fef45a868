package cmdkit

import (
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
)

// ListFlags are the flags of a command that lists players or rooms.
type ListFlags struct {
	query admin.ListQuery
	isAll bool
}

// AddListFlags adds --filter, --cursor, --limit and --all.
func AddListFlags(cmd *cobra.Command) *ListFlags {
	f := &ListFlags{}
	cmd.Flags().StringVar(&f.query.Filter, "filter", "", "only names that contain this `TEXT`")
	cmd.Flags().StringVar(&f.query.Cursor, "cursor", "", "start after this `CURSOR`, from the previous page")
	cmd.Flags().IntVar(&f.query.Limit, "limit", 100, "rows per page, at most 1000")
	cmd.Flags().BoolVar(&f.isAll, "all", false, "all pages")
	return f
}

// EachPage calls fetch for each page that the flags ask for.
func (f *ListFlags) EachPage(fetch func(admin.ListQuery) (cursor string, err error)) (err error) {
	query := f.query
	if query.Limit < 1 || query.Limit > 1000 {
		return UsageError(fmt.Errorf("--limit %d: want 1 to 1000", query.Limit))
	}
	for {
		if query.Cursor, err = fetch(query); err != nil || !f.isAll || query.Cursor == "" {
			return err
		}
	}
}

// PrintFooter names the nodes that did not respond, and the command for the next page.
func (f *ListFlags) PrintFooter(out io.Writer, command, cursor string, problems []string) {
	for _, problem := range problems {
		fmt.Fprintln(out, "incomplete:", Printable(problem))
	}
	if f.query.Filter != "" {
		command += " --filter " + f.query.Filter
	}
	if cursor != "" {
		fmt.Fprintf(out, "more: %s --cursor %s\n", command, Printable(cursor))
	}
}
