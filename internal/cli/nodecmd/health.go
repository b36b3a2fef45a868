package nodecmd

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"gamed/internal/admin"
	"gamed/internal/cli/cmdkit"
)

func newHealth(e *cmdkit.Process) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "health",
		Short: "Check that the local node accepts players (for container health checks)",
		Long: "Queries /readyz. The exit code is 0 if the node accepts players, 1 (with the reasons) if not, " +
			"and 3 if it does not respond.",
		Args: cobra.NoArgs,
	}
	return cmdkit.CheckCommand(e, cmd, cmdkit.WithoutArgument(admin.GetReadiness), printHealth,
		func(r admin.Readiness) bool { return !r.Ready })
}

func printHealth(out io.Writer, r admin.Readiness) {
	if r.Ready {
		fmt.Fprintln(out, "ready")
	} else {
		fmt.Fprintln(out, "not ready:", cmdkit.Printable(strings.Join(r.Reasons, "; ")))
	}
	for _, d := range r.Degraded {
		fmt.Fprintln(out, "degraded:", cmdkit.Printable(d))
	}
}
