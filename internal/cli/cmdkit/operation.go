package cmdkit

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"reflect"
	"strings"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
)

// AddOperations adds the commands that operations declare in [admin.Spec.Commands]. It panics if the parent of one does not exist.
func AddOperations(root *cobra.Command, e *Process, specs []*admin.Spec) {
	for _, spec := range specs {
		for _, usage := range spec.Commands {
			words := strings.Fields(usage)
			name := len(words) - 1 - strings.Count(spec.Route, "{")
			Find(root, words[:name]...).AddCommand(newOperationCommand(e, spec, strings.Join(words[name:], " ")))
		}
	}
}

// newOperationCommand returns a command that sends one request. Its argument is the {id} of the path, and the other parameters and the
// body are flags. It prints the response as JSON, unless that is only [admin.Done].
func newOperationCommand(e *Process, spec *admin.Spec, use string) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: spec.Summary, Args: ArgsFromUsage,
		Long: cmp.Or(spec.Description, spec.Summary+".") + "\n" + spec.DescribeAccess()}
	client := AddAdminClient(cmd, e)
	output := AddOutput(cmd)

	flags := map[string]*string{}
	for _, p := range spec.Params() {
		if p.In != "path" {
			flags[p.Name] = cmd.Flags().String(strings.ToLower(p.Name), p.Default, p.Doc)
		}
	}
	var body string
	if field, ok := spec.Body(); ok {
		cmd.Flags().StringVar(&body, "body", "", "the request as `JSON`: "+field.Tag.Get("hint"))
	}

	cmd.RunE = e.Interruptible(func(ctx context.Context, args []string) error {
		request := admin.RawRequest{Params: map[string]string{"id": strings.Join(args, "")}, Body: []byte(body)}
		for name, value := range flags {
			request.Params[name] = *value
		}

		if spec.Response == reflect.TypeFor[admin.Done]() {
			var done admin.Done
			if err := spec.Send(ctx, client, request, &done); err != nil {
				return err
			}
			return output.PrintJSONOrText(e.Stdout, done, func(w io.Writer) {
				fmt.Fprintln(w, strings.ReplaceAll(cmp.Or(spec.Outcome, "Done."), "%s", request.Params["id"]))
				WarnIfUnknown(w, done)
			})
		}

		var response json.RawMessage
		if err := spec.Send(ctx, client, request, &response); err != nil {
			return err
		}
		return PrintJSON(e.Stdout, response)
	})
	return cmd
}

// WarnIfUnknown tells an operator who may have mistyped a player's name.
func WarnIfUnknown(w io.Writer, done admin.Done) {
	if done.IsUnknown {
		fmt.Fprintf(w, "Warning: %s is unknown: the cluster had no login and no state under that name. Check the spelling.\n",
			Printable(done.Target))
	}
}
